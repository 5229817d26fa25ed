//! Compares two brokers' outcomes and reports the differences that `known.txt` does not list.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::diff::{Difference, differences, shown};
use super::known::{self, Known};
use super::recording::RECORD_COMMAND;
use super::runner::{ABORTED, Outcome};
use super::suite::{Responses, Suite};

/// Fails on an unlisted difference and, unless the suite is filtered, on an unused table entry.
pub fn compare(suite: &Suite, ours: &Responses, kafka: &Responses) -> Result<()> {
    let mut known = known::table(suite.known)?;
    let (mut equal, mut accepted, mut failed) = (0, 0, 0);
    for name in suite.selected() {
        let (ours, kafka) = (&ours[name], kafka.get(name).map_or(&[][..], Vec::as_slice));
        if let Err(error) = check_same_cases(ours, kafka) {
            println!("\n{name}: {error}");
            failed += 1;
        }
        for (ours, kafka) in ours.iter().zip(kafka).filter(|(ours, kafka)| ours.case == kafka.case)
        {
            let mut found = differences(&ours.response, &kafka.response);
            if found.is_empty() {
                equal += 1;
                continue;
            }
            found.retain(|difference| !mark_known(&mut known, &ours.case, difference));
            if found.is_empty() {
                accepted += 1;
                continue;
            }
            println!("\n{}\n    request {}", ours.case, shown(&ours.request, false));
            found.iter().for_each(|difference| println!("{difference}"));
            if failed == 0 {
                println!("    full request {}\n    our response {}", ours.request, ours.response);
            }
            failed += 1;
        }
    }
    println!("{equal} responses are equal, {accepted} differ as listed in known.txt");
    ensure!(failed == 0, "{failed} responses differ from Kafka's; see the output above");
    let unused: Vec<_> = known.iter().filter(|entry| entry.used == 0).map(Known::line).collect();
    ensure!(
        suite.is_filtered() || unused.is_empty(),
        "remove these entries from known.txt; they match no difference:\n{}",
        unused.join("\n")
    );
    Ok(())
}

/// Both brokers must have completed the sequence. One that aborted on both has shown nothing.
fn check_same_cases(ours: &[Outcome], kafka: &[Outcome]) -> Result<()> {
    for (broker, outcomes) in [("Highwater", ours), ("Kafka", kafka)] {
        for outcome in outcomes {
            ensure!(!outcome.case.ends_with(ABORTED), "on {broker}, {}", outcome.response);
        }
    }
    for index in 0..ours.len().max(kafka.len()) {
        let [ours, kafka] = [ours, kafka].map(|all| all.get(index).map(|outcome| &outcome.case));
        ensure!(
            ours == kafka,
            "Highwater ran {ours:?} where Kafka ran {kafka:?}; if the recording is stale, run `{RECORD_COMMAND}`"
        );
    }
    Ok(())
}

fn mark_known(known: &mut [Known], case: &str, difference: &Difference) -> bool {
    let entry = known.iter_mut().find(|entry| entry.covers(case, difference));
    entry.map(|entry| entry.used += 1).is_some()
}

#[test]
fn a_different_missing_or_aborted_response_fails() -> Result<()> {
    let suite = Suite::load("describe cluster")?;
    let responses = |cases: &[(&str, i16)]| {
        let outcomes = cases.iter().map(|(case, code)| Outcome {
            case: (*case).to_owned(),
            request: Value::Null,
            response: json!({ "errorCode": code }),
        });
        Responses::from([("describe cluster".to_owned(), outcomes.collect())])
    };
    let kafka = responses(&[("a", 0), ("b", 0)]);
    compare(&suite, &kafka, &kafka)?;
    for ours in [responses(&[("a", 0), ("b", 3)]), responses(&[("a", 0)])] {
        assert!(compare(&suite, &ours, &kafka).is_err());
        assert!(compare(&suite, &kafka, &ours).is_err());
    }
    let aborted = responses(&[(ABORTED, 0)]);
    assert!(compare(&suite, &aborted, &aborted).is_err());
    Ok(())
}
