//! Routing, batching and retries of the persister.

use std::sync::mpsc::TryRecvError;

use coordinator::share_state::{StateBatch, StoredState};

use super::*;
use crate::core::host::CallError;

/// A broker whose share coordinator is broker 2, and a broker that plays that part.
fn client_and_coordinator() -> (TestBroker, TestBroker) {
    (broker_with(&[], &[(2, &[2, 1])]).0, broker_with(&[], &[(1, &[1])]).0)
}

fn read(broker: &TestBroker, leader_epoch: i32) -> Pending<StoredState> {
    let (pending, reply) = Pending::new();
    broker.core.persister.read(key(0), LeaderEpoch(leader_epoch), Vec::new(), reply);
    pending
}

#[test]
fn every_call_reaches_a_coordinator_on_another_broker() {
    let (broker, peer) = client_and_coordinator();
    let batches = vec![StateBatch {
        first_offset: Offset(4),
        last_offset: Offset(6),
        delivery_state: 2,
        delivery_count: 1,
    }];
    let change = StateWrite {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(5),
        start_offset: Offset(3),
        delivery_complete_count: 3,
        batches: batches.clone(),
    };
    let (initialized, (written, reply)) = (initialize(&broker, 0, 2), Pending::new());
    broker.core.persister.write(key(0), change, reply);
    let (late_deletion, state, fenced) =
        (delete(&broker, 0, 0), read(&broker, 6), read(&broker, 5));
    let (summarized, deleted) = (summary(&broker, 0), delete(&broker, 0, 1));
    relay_all(&broker, &peer);
    for pending in [initialized, written, late_deletion, deleted] {
        assert_eq!(pending.take(), Some(Ok(())));
    }
    let (state_epoch, start_offset) = (1, Offset(3));
    assert_eq!(state.take(), Some(Ok(StoredState { state_epoch, start_offset, batches })));
    assert_eq!(fenced.take(), Some(Err(ErrorCode::FencedLeaderEpoch)));
    let leader_epoch = LeaderEpoch(6);
    let expected =
        StateSummary { state_epoch, leader_epoch, start_offset, delivery_complete_count: 3 };
    assert_eq!(summarized.take(), Some(Ok(expected)));
    assert_eq!(committed(&peer), []);
}

#[test]
fn calls_beyond_the_requests_in_flight_leave_together() {
    let (broker, peer) = client_and_coordinator();
    let mut calls: Vec<_> = (0..PARTITIONS).map(|index| initialize(&broker, index, 0)).collect();
    // A partition appears only once in a request.
    calls.extend([initialize(&broker, PARTITIONS - 1, 0), write(&broker, 0, 1, 0)]);
    assert_eq!(relay_all(&broker, &peer), 8 + 3);
    assert!(calls.iter().all(|call| call.take() == Some(Ok(()))));
}

#[test]
fn queued_groups_are_served_round_robin_until_their_deadline() {
    let (broker, peer) = client_and_coordinator();
    let summary_of = |group: &str| {
        let (pending, reply) = Pending::new();
        let key = SharePartitionKey { group: group.into(), ..key(0) };
        broker.core.persister.read_summary(key, reply);
        pending
    };
    let backlog: Vec<_> = (0..40).map(|_| summary_of("busy")).collect();
    let other = summary_of("other");
    for _ in 0..2 {
        broker.peer_calls().into_iter().for_each(|(_, call)| relay(call, &peer));
    }
    assert!(matches!(other.take(), Some(Ok(_))));
    broker.clock.advance(15_000);
    assert_eq!(relay_all(&broker, &peer), 8);
    let results: Vec<_> = backlog.iter().map(|call| call.take().unwrap()).collect();
    assert!(results[..23].iter().all(Result::is_ok));
    assert_eq!(results[23..], [Err(ErrorCode::CoordinatorNotAvailable); 17]);
}

#[test]
fn calls_follow_the_coordinator_when_it_moves() {
    let (broker, _) = client_and_coordinator();
    let calls: Vec<_> = (0..PARTITIONS).map(|index| initialize(&broker, index, 0)).collect();
    let in_flight = broker.peer_calls();
    broker.apply(&[controller::records::PartitionChange {
        topic_id: Some(topic_id(1).into()),
        leader: Some(1),
        isr: Some(controller::records::NodeList { nodes: vec![1] }),
        ..Default::default()
    }
    .into()]);
    in_flight.into_iter().for_each(|(_, call)| call.fail(CallError::TimedOut));
    advance(&broker, 500);
    assert!(broker.peer_calls().is_empty());
    assert!(calls.iter().all(|call| call.take() == Some(Ok(()))));
}

#[test]
fn the_first_call_creates_the_topic_and_retries_end() {
    let broker = TestBroker::new();
    broker.add_topic("t", TOPIC, &[(1, &[1])]);
    assert!(broker.calls().is_empty());
    let first = initialize(&broker, 0, 0);
    (0..20).for_each(|_| advance(&broker, 500));
    assert_eq!(first.take(), None);
    let second = initialize(&broker, 0, 0);
    (0..10).for_each(|_| advance(&broker, 500));
    assert_eq!(first.take(), Some(Err(ErrorCode::CoordinatorNotAvailable)));
    assert!(matches!(&broker.one_call().request,
        RequestBody::CreateTopics(request) if request.topics[0].name == SHARE_STATE_TOPIC));
    broker.add_share_state_topic(1, &[(1, &[1])]);
    advance(&broker, 500);
    assert_eq!(second.take(), Some(Ok(())));
}

#[test]
fn a_killed_broker_keeps_no_reply() {
    let (broker, _) = client_and_coordinator();
    let calls: Vec<_> = (0..PARTITIONS).map(|index| initialize(&broker, index, 0)).collect();
    broker.core.drop_pending_requests();
    broker.peer_calls().into_iter().for_each(|(_, call)| call.fail(CallError::TimedOut));
    assert!(calls.iter().all(|call| call.0.try_recv() == Err(TryRecvError::Disconnected)));
}
