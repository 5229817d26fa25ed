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
        assert_eq!(
            history.transactions.get(&history.transaction_of[&0]).unwrap().state,
            state,
            "{rest:?}"
        );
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

#[test]
fn a_batch_is_readable_unless_a_new_leader_may_lack_it() {
    let entry = |at_us: u64, node: i32, mut fields: Value, applied: bool| -> Entry {
        fields["partitions"] = json!([{"offset": 0, "end_offset": 1, "applied": applied}]);
        (fields["event"], fields["node"]) = (json!("request"), json!(node));
        fields["at_us"] = json!(at_us);
        serde_json::from_value(fields).unwrap()
    };
    let produce = |acks, applied, delivery| {
        let fields =
            json!({"api": "Produce", "acks": acks, "applied": applied, "delivery": delivery});
        entry(1, 1, fields, applied == "yes")
    };
    let elsewhere = || entry(2, 2, json!({"api": "Produce"}), true);
    let read = entry(3, 2, json!({"api": "Fetch"}), false);
    for (entries, state, is_readable) in [
        (vec![produce(-1, "no", "closed")], BatchState::Rejected, false),
        (vec![produce(-1, "unknown", "broker-stopped")], BatchState::InDoubt, false),
        (vec![produce(0, "no", "not-expected")], BatchState::InDoubt, false),
        (vec![produce(1, "yes", "closed")], BatchState::Appended, true),
        (vec![produce(1, "yes", "delivered"), elsewhere()], BatchState::Appended, false),
        (vec![produce(1, "yes", "delivered"), elsewhere(), read], BatchState::Appended, true),
        (vec![produce(-1, "yes", "closed"), elsewhere()], BatchState::Replicated, true),
    ] {
        let uses = Vec::from_iter(program_calls(&entries).flat_map(Call::parts));
        assert_eq!(Batch::of(uses[0]).state, state, "{entries:?}");
        assert_eq!(
            ClientHistory::of(&entries).is_readable(uses[0], &uses),
            is_readable,
            "{entries:?}"
        );
    }
}
