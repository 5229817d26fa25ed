//! What the rules return to the host: wake-ups, trace events, positions and change flags. The
//! in-memory cluster polls, so it would not notice if one were missing.

use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset};
use replication::epoch_cache::EpochEntry;
use replication::isr::LeaderRecoveryState;
use replication::partition::{HighWatermarkMove, Wake};
use replication::replica_state::ReplicaState;
use replication::trace::{Event, Why};
use replication::{
    AlterPartitionResponse, Effects, LeaderEpochCache, LogFacts, LogOffsetMetadata, PartitionError,
};

use crate::support::{Cluster, TestLog, seconds};

const WAKE_FETCH: Wake = Wake { fetch: true, ..Wake::NONE };

/// A log from offset 0 to `end`, whose end has a physical position.
fn log_to(end: i64) -> LogFacts {
    let log_end = LogOffsetMetadata::new(Offset(end), Offset(0), 100 * end as u32);
    LogFacts { log_start: Offset(0), log_end, first_unstable: None }
}

/// The reported move of the high watermark, which must have its trace event.
fn moved(effects: &Effects) -> (i64, i64) {
    let HighWatermarkMove { from, to } = effects.high_watermark.expect("a move");
    assert!(matches!(effects.events[..], [Event::HighWatermarkMoved { .. }]), "{effects:?}");
    (from.offset.get(), to.offset.get())
}

#[test]
fn f04_a_follower_wakes_fetches_when_its_high_watermark_moves() {
    let mut cluster = Cluster::new(2, 1);
    let (state, log) = (&mut cluster.node_mut(2).state, log_to(5));
    let effects = state.on_fetch_response(LeaderEpoch(1), Offset(3), Offset(0), &log).unwrap();
    assert_eq!((moved(&effects), effects.wake), ((0, 3), WAKE_FETCH));
    assert_eq!(state.high_watermark(), LogOffsetMetadata::message_only(Offset(3)));
    let effects = state.on_fetch_response(LeaderEpoch(1), Offset(9), Offset(0), &log).unwrap();
    assert_eq!((moved(&effects), state.high_watermark()), ((3, 5), log.log_end));
    let effects = state.on_truncated(&log_to(2), Why::CommonEpochEnd);
    assert_eq!((moved(&effects), effects.wake), ((5, 2), WAKE_FETCH));
}

#[test]
fn f04_a_leader_wakes_everything_when_it_commits_or_goes_offline() {
    let mut cluster = Cluster::new(1, 1);
    let node = cluster.node_mut(1);
    let effects = node.state.on_leader_append(&log_to(2), &node.metadata, seconds(100));
    assert_eq!((moved(&effects), effects.wake), ((0, 2), Wake::ALL));
    let effects = node.state.mark_offline();
    assert_eq!(effects.wake, Wake::ALL);
    assert!(matches!(effects.events[..], [Event::ReplicaOffline { .. }]), "{effects:?}");
}

#[test]
fn h07_a_shrink_below_the_minimum_isr_wakes_waiting_produces() {
    let mut cluster = Cluster::new(2, 2);
    cluster.produce(1, &[1]);
    cluster.now = seconds(200);
    cluster.check_lag(1);
    let sent = cluster.node_mut(1).outbox.pop().expect("a shrink");
    let confirmed = cluster.controller.alter_partition(1, &sent);
    let node = cluster.node_mut(1);
    assert!(matches!(node.events.last(), Some(Event::IsrProposed { .. })), "{:?}", node.events);
    let (log, now) = (node.log.facts(), seconds(200));
    let mut respond = |response| {
        node.state.on_alter_partition_response(&sent, &response, &log, &node.metadata, now)
    };
    let effects = respond(AlterPartitionResponse::Error(ErrorCode::RequestTimedOut));
    assert_eq!(effects.propose_again.as_ref(), Some(&sent));
    assert!(matches!(effects.events[..], [Event::IsrRejected { .. }]), "{effects:?}");
    let effects = respond(confirmed);
    assert_eq!(effects.wake, Wake { produce: true, ..Wake::NONE });
    assert!(matches!(effects.events[..], [Event::IsrChanged { .. }]), "{effects:?}");
}

#[test]
fn the_high_watermark_takes_only_its_own_position_and_only_once() {
    let mut cluster = Cluster::new(2, 1);
    cluster.open(2, TestLog::of(&[(1, 5)]), Some(3));
    let state = &mut cluster.node_mut(2).state;
    let at = |offset, position| LogOffsetMetadata::new(Offset(offset), Offset(0), position);
    for position in [at(4, 400), at(3, 300), at(3, 7)] {
        state.set_high_watermark_position(position);
    }
    assert_eq!(state.high_watermark(), at(3, 300));
}

#[test]
fn h09_only_an_isr_member_at_the_end_of_a_committed_log_is_idle() {
    let is_idle = |cluster: &Cluster, id| {
        cluster.node(1).state.is_follower_idle(NodeId(id), Offset(cluster.log_end(1)))
    };
    let mut cluster = Cluster::new(3, 1);
    assert!(!is_idle(&cluster, 2), "it has not fetched");
    cluster.produce(1, &[1]);
    cluster.catch_up(2);
    assert!(!is_idle(&cluster, 2), "the log is not committed");
    cluster.shrink_away(1, 3);
    assert!(is_idle(&cluster, 2));
    cluster.catch_up(3);
    assert!(!is_idle(&cluster, 3), "it is not in the confirmed ISR");

    cluster.node_mut(1).state.on_idle_follower_fetch(NodeId(2), seconds(500));
    let state = cluster.node(1).state.follower(NodeId(2)).expect("a follower");
    let now = Some(seconds(500));
    assert_eq!((state.last_fetch_time, state.last_caught_up_time), (now, now));
}

#[test]
fn h09_a_new_epoch_restarts_the_clocks_of_isr_members_and_clears_the_others() {
    let earlier = Some(seconds(1));
    let known = ReplicaState {
        last_fetch_time: earlier,
        last_caught_up_time: earlier,
        ..ReplicaState::UNKNOWN
    };
    for (is_in_isr, expected) in [(true, Some(seconds(9))), (false, None)] {
        let reset = known.reset(seconds(9), Offset(12), false, is_in_isr);
        assert_eq!((reset.last_fetch_time, reset.last_caught_up_time), (expected, expected));
    }
}

/// The host writes the epoch checkpoint only if the cache reports a change.
#[test]
fn t12_the_epoch_cache_reports_exactly_its_changes() {
    let entries = [(1, 2), (2, 4), (3, 6)].map(|(epoch, start)| EpochEntry {
        epoch: LeaderEpoch(epoch),
        start_offset: Offset(start),
    });
    for before in [LeaderEpochCache::new(), LeaderEpochCache::from_entries(entries)] {
        let check = |change: &dyn Fn(&mut LeaderEpochCache) -> bool| {
            let mut after = before.clone();
            let has_changed = change(&mut after);
            assert_eq!(has_changed, after != before, "{before:?} became {after:?}");
        };
        check(&LeaderEpochCache::clear);
        for end in (0..8).map(Offset) {
            check(&|cache| cache.truncate_from_start(end));
            check(&|cache| cache.truncate_from_end(end));
            check(&|cache| cache.assign(LeaderEpoch(3), end));
            for start in (0..=end.get()).map(Offset) {
                check(&|cache| cache.trim_to(start, end));
            }
        }
    }
}

#[test]
fn t05_an_offset_below_the_log_start_is_reported_before_an_unknown_epoch() {
    let cluster = Cluster::new(1, 1);
    let node = cluster.node(1);
    let log = LogFacts { log_start: Offset(2), ..log_to(5) };
    let epoch = LeaderEpoch(9);
    let check =
        |offset| node.state.check_fetch_offset(&node.log.epochs, &log, Some(epoch), Offset(offset));
    assert!(matches!(check(1), Err(PartitionError::OffsetOutOfRange { .. })));
    for offset in [2, 3] {
        assert_eq!(check(offset), Err(PartitionError::UnknownEpochEnd { epoch }));
    }
}

#[test]
fn the_leader_recovery_state_has_kafkas_wire_values() {
    for (state, wire) in [(LeaderRecoveryState::Recovered, 0), (LeaderRecoveryState::Recovering, 1)]
    {
        assert_eq!((state.wire(), LeaderRecoveryState::from_wire(wire)), (wire, Some(state)));
    }
    assert_eq!(LeaderRecoveryState::from_wire(2), None);
}
