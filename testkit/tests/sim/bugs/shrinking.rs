//! A shrunk run is minimal and can be reproduced from its event numbers.

use replication::bugs::HistoricalBug;
use testkit::sim::{RandomRun, Script, SimPlan};

fn first_failure(plan: &SimPlan) -> Script {
    let mut scripts = (0..100).map(|seed| plan.script(seed));
    scripts
        .find(|script| RandomRun::new(script.clone(), plan).play(None).is_err())
        .expect("a run that fails")
}

#[test]
fn a_failing_run_shrinks_to_a_few_events_that_break_the_same_invariant() {
    let plan = with!(SimPlan::default(), bugs = vec![HistoricalBug::TruncateToHighWatermark]);
    let whole = first_failure(&plan);
    let failure = RandomRun::new(whole.clone(), &plan).play(None).expect_err("the run fails");
    let shrunk = RandomRun::new(whole.clone(), &plan).shrink(300).expect("the run fails");
    assert_eq!(shrunk.failure.by, failure.by);
    assert!(shrunk.script.events.len() * 2 <= whole.events.len(), "{:#?}", shrunk.script.events);
    // The event numbers reproduce the failure, and every event is necessary.
    let numbers: Vec<u32> = shrunk.script.events.iter().map(|event| event.number).collect();
    let mut again = plan.script(whole.seed);
    again.events.retain(|event| numbers.contains(&event.number));
    let failed = RandomRun::new(again.clone(), &plan).play(None).expect_err("the shrunk run fails");
    assert_eq!((failed.by, failed.whole), (shrunk.failure.by, shrunk.failure.whole));
    for left_out in &numbers {
        let mut less = again.clone();
        less.events.retain(|event| event.number != *left_out);
        assert!(
            RandomRun::new(less.clone(), &plan)
                .play(None)
                .err()
                .is_none_or(|other| other.by != failure.by),
            "#{left_out} was not needed"
        );
    }
}

#[test]
fn passing_run_is_not_shrunk() {
    let plan = SimPlan::default();
    assert!(RandomRun::new(plan.script(0), &plan).shrink(10).is_none());
}
