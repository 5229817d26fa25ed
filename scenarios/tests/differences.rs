//! Checks the table of differences from Kafka against its scenarios and its page.

use scenarios::catalog::{find, select};
use scenarios::file::{ScenarioFile, Verdict};
use scenarios::source;
use testkit::HistoricalBug;
use testkit::harness::Harness;
use testkit::model::Rules;
use testkit::model::internal::DIFFERENCES;

fn name_of(bug: HistoricalBug) -> String {
    format!("differences/{}", bug.name())
}

#[test]
fn each_difference_has_a_scenario_with_kafkas_outcome() -> anyhow::Result<()> {
    let names = Vec::from_iter(Rules::KAFKA.differences().into_iter().map(name_of));
    assert_eq!(Vec::from_iter(select("differences")?.iter().map(|it| it.name)), names);
    for (name, seed) in names.iter().flat_map(|name| [(name, 1), (name, 100)]) {
        let mut scenario = find(name)?.clone();
        scenario.cluster.rules = Rules::KAFKA;
        scenario.run_on(&mut Harness::new(scenario.simulation(seed)?), &mut |_| {})?;
    }
    Ok(())
}

/// A script asserts one outcome or its opposite, so passing under both rules shows this for it.
#[test]
fn no_other_difference_explains_that_outcome() -> anyhow::Result<()> {
    let all = Rules::KAFKA.differences();
    for bug in &all {
        let others = all.iter().filter(|other| *other != bug).map(|other| other.name());
        let others: Rules = Vec::from_iter(others).join(",").parse().unwrap();
        let name = name_of(*bug);
        let Ok(text) = source(&name) else {
            let mut scenario = find(&name)?.clone();
            scenario.cluster.rules = others;
            scenario.run_on(&mut Harness::new(scenario.simulation(1)?), &mut |_| {})?;
            continue;
        };
        let mut runs = ScenarioFile::parse(&name, text.as_bytes())?.runs_under(Rules::KAFKA);
        let [file] = &mut runs[..] else { panic!("{name} has no variant for Kafka") };
        file.cluster.rules = others;
        let mut cluster = Harness::new(file.simulation(1)?);
        let report = file.report_on(&mut cluster, &Default::default(), &mut |_| {});
        assert_eq!(report.verdict, Verdict::Failed, "{}", report.transcript);
    }
    Ok(())
}

#[test]
fn the_page_has_the_table() {
    let rows = DIFFERENCES.iter().map(|(bug, instead)| {
        format!("| `{}` | {} | {instead} |\n", bug.name(), bug.description().what)
    });
    let table =
        format!("| name | Kafka | Highwater |\n|---|---|---|\n{}\n", String::from_iter(rows));
    let page = include_str!("../../docs/reference/kafka-differences.md");
    assert!(
        page.contains(&table),
        "docs/reference/kafka-differences.md needs this table:\n{table}"
    );
}
