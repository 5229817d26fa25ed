//! What a report counts, and what it names as unchecked.

use testkit::model::{Action, Ledger};
use testkit::sim::Simulation;

use super::*;
use crate::file::{RunOptions, ScenarioFile};

const CLEANER: &str = "segment.ms: 100, min.cleanable.dirty.ratio: 0";
const SUPERSEDE: &str =
    "produce: {topic: c, key: k, values: [a, b]}, compact: {topic: c, offset: 0}";

fn run(body: &str) -> Result<(Report, Harness<Simulation>)> {
    let text = format!("{{version: 1, title: t, {body}}}");
    let file = ScenarioFile::parse("test.yaml", text.as_bytes())?;
    let mut cluster = Harness::new(file.simulation(1)?);
    Ok((file.report_on(&mut cluster, &RunOptions::default(), &mut |_| {}), cluster))
}

#[test]
fn a_compacted_record_is_uncounted_wherever_the_policy_came_from() -> Result<()> {
    let topic = |config| format!("topics: {{c: {{replicas: [[1]], config: {{{config}}}}}}}");
    let (plain, own) =
        (topic(CLEANER.to_owned()), topic(format!("{CLEANER}, cleanup.policy: compact")));
    for start in [
        format!("{own}, steps: ["),
        format!("{plain}, steps: [set-config: {{topic: c, config: {{cleanup.policy: compact}}}},"),
        format!("cluster: {{config: {{log.cleanup.policy: compact}}}}, {plain}, steps: ["),
    ] {
        let (report, mut cluster) =
            run(&format!("{start} {SUPERSEDE}, expect: {{topic: c, lost: []}}]"))?;
        assert_eq!(report.verdict, Verdict::Passed, "{}", report.transcript);
        let [omission] = report.omissions.as_slice() else { panic!("{:?}", report.omissions) };
        assert!(omission.starts_with("not checked in c-0: "), "{omission}");
        let tally = cluster.tally()?;
        assert!(tally.lost == 0 && tally.uncounted > 0, "{tally}");
        assert_eq!(report.tally, Some(tally));
    }
    Ok(())
}

#[test]
fn the_engine_discovers_a_policy_that_it_did_not_set() -> Result<()> {
    let (_, mut cluster) = run(&format!(
        "topics: {{c: {{replicas: [[1]], config: {{{CLEANER}, cleanup.policy: compact}}}}}},
         steps: [{SUPERSEDE}]"
    ))?;
    let forget_policy = |cluster: &Harness<Simulation>| {
        let mut ledger = cluster.engine().ledger();
        *ledger = Ledger::default();
        ledger.acknowledged("c", 0, 0, &["a".to_owned(), "b".to_owned()]);
    };
    forget_policy(&cluster);
    let count =
        "2 acknowledged, 0 lost, 0 duplicated; not counted: 1 that compaction may have removed";
    assert_eq!(cluster.tally()?.to_string(), count);
    for lost in [vec![], vec!["a"]] {
        forget_policy(&cluster);
        // The new ledger takes the records that `compact` wrote for those of another client.
        let condition = serde_json::json!({"topic": "c", "lost": lost, "duplicated": ["filler"]});
        let outcome = cluster.perform(&Action::Expect(serde_json::from_value(condition)?))?;
        let warning = "not checked in c-0: 1 acknowledged record and duplicates that compaction may have removed";
        assert_eq!(outcome.warning.as_deref(), Some(warning));
    }
    Ok(())
}

#[test]
fn a_loss_in_a_compacted_topic_is_counted() -> Result<()> {
    let (report, _) =
        run("topics: {c: {replicas: [[1, 2, 3]], config: {cleanup.policy: compact}}},
         steps: [produce: {topic: c, key: k, values: [a]}, produce: {topic: c, key: k, values: [b]},
                 lose-records: {topic: c, count: 1}, expect: {topic: c, lost: []}]")?;
    assert_eq!(report.verdict, Verdict::Failed);
    assert!(report.reason.contains("lost: expected [], actual [b]"), "{}", report.reason);
    assert!(report.transcript.contains("records: 2 acknowledged, 1 lost"), "{}", report.transcript);
    Ok(())
}

#[test]
fn skipped_steps_and_unawaited_responses_are_omissions() -> Result<()> {
    let (report, _) = run("topics: {t: {replicas: [[1]]}}, steps: [
        produce: {topic: t, values: [a], pending: true},
        produce: {topic: t, values: [b], pending: true},
        await-produce, consume: {topic: t, pending: true},
        poll: {topic: t, pending: true}, {await-poll: null, only: [real]},
        reset, create-topic: {topic: t}, produce: {topic: t, values: [c], pending: true}]")?;
    let unawaited = |line, name| {
        format!("not checked: the response to line {line}, because no `await-{name}` follows")
    };
    let expected = [
        "not run: the step on line 5, because of `only`".to_owned(),
        unawaited(3, "produce"),
        unawaited(4, "consume"),
        unawaited(5, "poll"),
        unawaited(6, "produce"),
    ];
    assert_eq!(report.omissions, expected, "{}", report.transcript);
    Ok(())
}
