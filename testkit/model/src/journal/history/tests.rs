//! The fold, on entries that are written as JSON.

use serde_json::{Value, json};

use super::TransactionState::*;
use super::*;

fn history(requests: &[Value]) -> ClientHistory {
    let entry = |request: &Value| {
        let mut entry = json!({"event": "request", "node": 1, "applied": "yes", "group": "g",
            "transactional_id": "x", "producer_id": 7, "producer_epoch": 0});
        entry.as_object_mut().unwrap().extend(request.as_object().unwrap().clone());
        serde_json::from_value(entry).unwrap()
    };
    ClientHistory::of(&Vec::from_iter(requests.iter().map(entry)))
}

#[test]
fn a_commit_with_an_unknown_outcome_is_in_doubt_until_it_is_repeated() {
    let offsets = json!({"api": "TxnOffsetCommit", "partitions": [{"offset": 4, "applied": true}]});
    let end = |commit, applied| json!({"api": "EndTxn", "commit": commit, "applied": applied});
    let fence = || json!({"api": "InitProducerId", "producer_epoch": 1});
    for (rest, state) in [
        (vec![end(true, "no")], Open),
        (vec![end(true, "unknown")], InDoubt),
        (vec![end(true, "unknown"), fence()], InDoubt),
        (vec![end(true, "unknown"), end(true, "yes")], Committed),
        (vec![end(true, "unknown"), end(false, "yes")], Aborted),
        (vec![end(true, "yes"), end(true, "unknown")], Committed),
        (vec![fence()], Aborted),
        // The response was held until the successor had started.
        (vec![fence(), end(true, "yes")], Committed),
    ] {
        let history = history(&[vec![offsets.clone()], rest.clone()].concat());
        assert_eq!(history.transactions.all[&history.transaction_of[&0]].state, state, "{rest:?}");
        assert_eq!(history.commits.len(), usize::from(state == Committed), "{rest:?}");
    }
}

#[test]
fn the_assignment_of_a_worker_group_names_no_topic() {
    for (protocol_type, topics) in [(None, 1), (Some("connect"), 0)] {
        let join = json!({"api": "JoinGroup", "protocol_type": protocol_type});
        let sync = json!({"api": "SyncGroup", "assignment": [{"topic": "t"}]});
        assert_eq!(history(&[join, sync]).groups["g"].topics.len(), topics);
    }
}
