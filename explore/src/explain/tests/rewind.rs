//! A consumer that stalls after an abort.

use super::*;
use crate::accept::replayed_ids;

fn aborted() -> Run {
    Run::new().fetch(0).transaction("tx", ("ab", 0), Some(2), false)
}

fn joined(run: Run) -> Run {
    run.request("JoinGroup", json!({"group": "billing"}))
}

fn stalled(run: Run) -> Recording {
    run.recording("", |observation| observation.end = End::Stalled)
}

#[test]
fn a_consumer_that_stalls_during_its_rewind_is_not_advised_to_rewind() {
    let failure = |error: &str| json!({"errors": [error], "applied": "no"});
    let prefetched = || aborted().fetch(4);
    for (case, run) in [
        ("in a rebalance", joined(prefetched())),
        ("after its lookup", prefetched().input("OffsetFetch", Some(0))),
        ("in its lookup", prefetched().input("OffsetFetch", None).failing("UNKNOWN_TOPIC_ID")),
        ("in its fetch", prefetched().fetch(0).failing("NOT_LEADER_OR_FOLLOWER")),
        ("without a coordinator", prefetched().request("OffsetFetch", failure("NOT_COORDINATOR"))),
        ("fenced", prefetched().request("ConsumerGroupHeartbeat", failure("FENCED_MEMBER_EPOCH"))),
        ("in a validation", prefetched().input("OffsetForLeaderEpoch", None)),
        ("during a long poll", joined(aborted()).fetch(4).with(json!({"latency_us": 15_000}))),
        ("without a response", prefetched().fetch(0).without_response()),
    ] {
        assert_eq!(stalled(run).explain().unwrap().cause, Cause::Stall, "{case}");
    }
}

#[test]
fn a_consumer_that_stays_past_the_record_is_not_rewound() {
    let lookup = |run: Run| run.input("OffsetFetch", Some(0));
    let polling = aborted().fetch(4).with(json!({"repeats": 9}));
    for (case, run) in [
        ("polls at the end", aborted().fetch(4)),
        ("ignores its lookup", lookup(joined(aborted())).fetch(4)),
        ("repeats an earlier poll", lookup(polling.with(json!({"last_repeat_us": 9_000_000})))),
        ("reads another partition", lookup(aborted()).with_partition(json!({"partition": 1}))),
        ("fails without an offset", aborted().input("Fetch", None).failing("FENCED_LEADER_EPOCH")),
        ("shuts down", lookup(aborted().program(json!("stopped")))),
        ("has committed", joined(aborted().transaction("tx", ("cd", 3), Some(4), true))),
    ] {
        assert_eq!(stalled(run).explain().unwrap().cause, Cause::AbortWithoutRedo, "{case}");
    }
}

#[test]
fn the_released_id_names_only_a_stall_that_had_it() {
    let accepted = Accepted::new(&["abort-without-redo".to_owned()], 0);
    for (run, is_accepted) in [(joined(aborted()), true), (joined(aborted().fetch(0)), false)] {
        let failure = Verdict::of(&stalled(run), &accepted, Duration::ZERO).failure.unwrap();
        assert_eq!(failure.signature.id(None), "stall");
        assert_eq!(!accepted.naming(&failure).is_empty(), is_accepted);
        let former = if is_accepted { "abort-without-redo" } else { "stall/rebalances" };
        let ids = replayed_ids(&failure.signature, Some("stall/rebalances"));
        assert_eq!(ids, ["stall/rebalances", former]);
    }
}
