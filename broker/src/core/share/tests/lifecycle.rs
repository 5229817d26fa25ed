//! Loading, storing and dropping a share partition (W02, W03, W04).

use protocol::ErrorCode;
use protocol::records::ProducerStamp;
use replication::bugs::{self, HistoricalBug, SimulationScope};

use super::{ACCEPT, Fixture, MAX_WAIT_MS, RELEASE, acknowledged, fetched};
use crate::core::host::CallError;
use crate::handlers::testing::{NOW_MS, batch, share_version};

/// Member `a` holds offsets 0 to 2.
fn with_acquired_records() -> Fixture {
    let mut fixture = Fixture::new(0);
    fixture.produce(3);
    assert_eq!(fixture.fetch("a"), "0-2x1");
    fixture
}

/// Fails the call in flight after the persister's time for retries has passed.
fn time_out(fixture: &Fixture) {
    let call = fixture.one_call();
    fixture.leader.clock.advance(16_000);
    call.fail(CallError::TimedOut);
}

#[test]
fn w01_locks_expire_on_the_tick_with_the_current_group_config() {
    let mut fixture = with_acquired_records();
    fixture.configure("share.record.lock.duration.ms", "15000");
    fixture.configure("share.delivery.count.limit", "2");
    fixture.advance(29_800);
    assert_eq!(fixture.fetch("b"), "");
    fixture.advance(100);
    assert_eq!(fixture.fetch("b"), "0-2x2");
    fixture.advance(15_000);
    assert_eq!((fixture.start_offset(), fixture.stored_progress()), (Some(3), 3));
    let counts = fixture.leader.core.shares.stats().counts;
    assert_eq!((counts.expired, counts.archived_at_limit), (6, 3));
}

#[test]
fn w02_acknowledgements_wait_for_their_write_and_share_the_next_one() {
    let mut fixture = with_acquired_records();
    let inboxes = [0, 1, 2].map(|offset| fixture.send_acknowledgement("a", offset, offset, ACCEPT));
    let first = fixture.one_call();
    assert!(inboxes.iter().all(|inbox| inbox.is_empty()));
    fixture.relay(first);
    assert_eq!(acknowledged(&inboxes[0]), ErrorCode::None);
    assert!(inboxes[1].is_empty());
    fixture.relay(fixture.one_call());
    assert_eq!([1, 2].map(|at| acknowledged(&inboxes[at])), [ErrorCode::None; 2]);
    assert_eq!(fixture.stored_progress(), 3);
}

#[test]
fn w02_after_a_failed_write_the_member_still_holds_its_records() {
    let mut fixture = with_acquired_records();
    let inbox = fixture.send_acknowledgement("a", 0, 2, RELEASE);
    time_out(&fixture);
    assert_eq!(acknowledged(&inbox), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(fixture.fetch("b"), "");
    fixture.acknowledge("a", 0, 2, ACCEPT);
}

#[test]
fn w02_the_write_of_an_expired_lock_is_repeated() {
    let mut fixture = with_acquired_records();
    fixture.leader.clock.advance(30_000);
    fixture.leader.core.on_tick();
    time_out(&fixture);
    assert!(fixture.leader.peer_calls().is_empty());
    fixture.advance(1000);
    assert_eq!(fixture.fetch("b"), "0-2x2");
}

#[test]
fn w02_a_new_leader_epoch_keeps_stored_changes_and_fences_late_ones() {
    let mut fixture = with_acquired_records();
    fixture.acknowledge("a", 1, 1, ACCEPT);
    let late = fixture.send_acknowledgement("a", 0, 0, ACCEPT);
    let write = fixture.one_call();
    let queued = fixture.send_acknowledgement("a", 2, 2, ACCEPT);
    fixture.change_leader(|_| {});
    assert_eq!(fixture.start_offset(), None);
    assert_eq!(acknowledged(&queued), ErrorCode::NotLeaderOrFollower);
    assert_eq!(fixture.fetch("b"), "0-0x1 2-2x1");
    fixture.relay(write);
    assert_eq!(acknowledged(&late), ErrorCode::NotLeaderOrFollower);
    fixture.acknowledge("b", 0, 0, ACCEPT);
}

#[test]
fn w03_each_offset_reset_strategy_chooses_its_start_offset() {
    let cases = [("earliest", 0), ("latest", 3), ("by_duration:PT1M", 1), ("by_duration:PT1S", 3)];
    for (strategy, expected) in cases {
        let mut fixture = Fixture::new(-1);
        fixture.configure("share.auto.offset.reset", strategy);
        for age_ms in [90_000, 50_000, 10_000] {
            fixture.append(batch(&[NOW_MS - age_ms], ProducerStamp::NONE));
        }
        fixture.fetch("a");
        let actual = (fixture.start_offset(), fixture.stored_progress());
        assert_eq!(actual, (Some(expected), expected), "{strategy}");
    }
}

#[test]
fn w03_the_start_offset_is_stored_before_the_first_delivery() {
    let mut fixture = Fixture::new(-1);
    fixture.produce(1);
    let inbox = fixture.send_fetch("a");
    fixture.relay(fixture.one_call());
    fixture.produce(2);
    assert!(inbox.is_empty());
    fixture.relay(fixture.one_call());
    assert_eq!(fetched(&inbox), "1-2x1");
    fixture.change_leader(|_| {});
    assert_eq!(fixture.fetch("a"), "1-2x1");
}

#[test]
fn w04_a_new_member_sees_altered_offsets_although_an_old_session_remains() {
    let mut fixture = with_acquired_records();
    fixture.acknowledge("a", 0, 2, ACCEPT);
    fixture.initialize(2, 1);
    assert_eq!(fixture.fetch("b"), "1-2x1");
    fixture.acknowledge("b", 1, 2, ACCEPT);

    fixture.leader.core.persister.delete(fixture.key(), 3, Result::unwrap);
    fixture.settle();
    fixture.produce(1);
    assert_eq!(fixture.fetch("c"), "UnknownServerError");
    assert_eq!(fixture.start_offset(), None);
}

#[test]
fn w04_a_new_member_waits_for_the_coordinator_without_disturbing_the_others() {
    let mut fixture = with_acquired_records();
    let inbox = fixture.send_fetch("b");
    time_out(&fixture);
    fixture.produce(1);
    assert_eq!(fetched(&fixture.send_fetch("a")), "3-3x1");
    fixture.advance(MAX_WAIT_MS);
    assert_eq!(fetched(&inbox), "");
    fixture.produce(1);
    fixture.advance(1000);
    assert_eq!(fixture.fetch("b"), "4-4x1");
    fixture.acknowledge("a", 0, 3, ACCEPT);
}

#[test]
fn w04_a_member_that_kept_its_session_sees_altered_offsets_within_a_minute() {
    let mut fixture = with_acquired_records();
    fixture.acknowledge("a", 0, 2, ACCEPT);
    fixture.initialize(2, 1);
    fixture.advance(60_000);
    assert_eq!(fixture.fetch("a"), "1-2x1");
}

#[test]
fn w04_a_fenced_state_epoch_drops_the_share_partition() {
    let mut fixture = with_acquired_records();
    fixture.initialize(2, 2);
    let inbox = fixture.send_acknowledgement("a", 0, 2, ACCEPT);
    fixture.settle();
    assert_eq!(acknowledged(&inbox), ErrorCode::NotLeaderOrFollower);
    assert_eq!(fixture.fetch("a"), "2-2x1");
}

#[test]
fn w04_an_unused_share_partition_is_dropped_once_its_changes_are_stored() {
    let mut fixture = with_acquired_records();
    fixture.sessions.insert("a", -1);
    fixture.acknowledge("a", 0, 0, ACCEPT);
    assert_eq!(fixture.start_offset(), None);

    assert_eq!(fixture.fetch("b"), "1-2x2");
    fixture.advance(299_000);
    assert_eq!(fixture.start_offset(), Some(1));
    fixture.advance(1000);
    assert_eq!(fixture.start_offset(), None);
    assert_eq!(fixture.fetch("b"), "1-2x3");
}

#[test]
fn a_feature_downgrade_drops_the_share_partition() {
    let fixture = with_acquired_records();
    fixture.leader.apply(&[share_version(0)]);
    assert_eq!(fixture.start_offset(), None);
}

#[test]
fn w01_a_fetch_passes_over_records_that_another_member_holds() {
    let mut fixture = with_acquired_records();
    fixture.acknowledge("a", 0, 0, RELEASE);
    assert_eq!(fixture.fetch("b"), "0-0x2");
}

#[test]
fn each_planted_bug_breaks_its_rule() {
    use HistoricalBug::{
        ShareAckBeforeCommit, ShareAcquiresHeldRecords, ShareStartOffsetNotStored,
    };
    let cases: [(HistoricalBug, fn()); 3] = [
        (ShareAcquiresHeldRecords, w01_a_fetch_passes_over_records_that_another_member_holds),
        (ShareAckBeforeCommit, w02_acknowledgements_wait_for_their_write_and_share_the_next_one),
        (ShareStartOffsetNotStored, w03_the_start_offset_is_stored_before_the_first_delivery),
    ];
    for (bug, test) in cases {
        bugs::enable(&[bug]);
        let _scope = SimulationScope::enter();
        assert!(std::panic::catch_unwind(test).is_err(), "{bug:?}");
    }
}
