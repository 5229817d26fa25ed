//! Tests for altering and deleting offsets, and for deleting groups.

use protocol::messages::{
    AlterShareGroupOffsetsResponse, DeleteGroupsResponse, DeleteShareGroupOffsetsResponse,
};

use super::*;

const UNAVAILABLE: ErrorCode = ErrorCode::CoordinatorNotAvailable;
const UNKNOWN: ErrorCode = ErrorCode::UnknownTopicOrPartition;
const OK: ErrorCode = ErrorCode::None;

/// The top-level error of a response, or else the error of each entry.
fn errors(response: ResponseBody) -> Vec<ErrorCode> {
    let codes: Vec<i16> = match response {
        ResponseBody::AlterShareGroupOffsets(AlterShareGroupOffsetsResponse {
            error_code, ..
        })
        | ResponseBody::DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse {
            error_code,
            ..
        }) if error_code != 0 => vec![error_code],
        ResponseBody::AlterShareGroupOffsets(it) => {
            it.responses[0].partitions.iter().map(|it| it.error_code).collect()
        }
        ResponseBody::DeleteShareGroupOffsets(it) => {
            it.responses.iter().map(|it| it.error_code).collect()
        }
        ResponseBody::DeleteGroups(DeleteGroupsResponse { results, .. }) => {
            results.iter().map(|it| it.error_code).collect()
        }
        other => panic!("not an admin response: {other:?}"),
    };
    codes.into_iter().map(ErrorCode::from_code).collect()
}

/// An empty group that has used topic `t`.
fn used() -> Host {
    let mut host = Host::new();
    host.join("a", &["t"]);
    host.heartbeat("a", -1, &[]);
    host
}

#[test]
fn a_group_with_members_is_not_changed() {
    let mut host = Host::new();
    assert_eq!(errors(host.call(0, delete_offsets(&["t"]))), [ErrorCode::GroupIdNotFound]);
    host.join("a", &["t"]);
    let requests: [RequestBody; 3] =
        [alter("t", &[(0, 5)]).into(), delete_offsets(&["t"]).into(), delete_group().into()];
    for request in requests {
        assert_eq!(errors(host.call(0, request)), [ErrorCode::NonEmptyGroup]);
    }
    assert_eq!(host.starts("t"), [-1, -1]);
}

#[test]
fn every_alteration_takes_effect_and_outlasts_a_join() {
    let mut host = Host::new();
    let request = alter("t", &[(0, 9), (2, 1), (-1, 1), (1, 8)]);
    assert_eq!(errors(host.call(0, request)), [OK, UNKNOWN, UNKNOWN, OK]);
    assert_eq!(errors(host.call(0, alter("t", &[(0, 4)]))), [OK]);
    let joined = host.heartbeat("a", 0, &["t"]);
    assert_eq!(host.assigned(&joined).unwrap(), "t0 t1");
    assert_eq!((host.operations.len(), host.starts("t")), (0, vec![4, 8]));
}

#[test]
fn a_failed_alteration_does_not_initialize_a_partition_again() {
    let mut host = used();
    assert_eq!(errors(host.call(0, alter("t", &[(0, 5), (1, 5)]))), [OK, OK]);
    let token = host.send(0, alter("t", &[(0, 7), (1, 7)]));
    host.complete(Some(("t", 1)));
    assert_eq!(errors(host.response(token)), [OK, UNAVAILABLE]);
    host.reload(true);
    host.join("a", &["t"]);
    assert_eq!(host.starts("t"), [7, 5]);
}

#[test]
fn an_alteration_fails_once_state_epochs_have_run_out() {
    let mut host = used();
    let record = host.log.last().cloned().flatten().unwrap();
    host.shard.replay_share(&record, Offset(i32::MAX.into()));
    assert_eq!(errors(host.call(0, alter("t", &[(0, 5)]))), [ErrorCode::FencedStateEpoch]);
}

#[test]
fn deleting_offsets_can_be_retried_until_it_succeeds() {
    let mut host = used();
    let token = host.send(0, delete_offsets(&["u", "nosuch", "t", "t"]));
    host.complete(Some(("t", 1)));
    assert_eq!(errors(host.response(token)), [UNAVAILABLE, UNKNOWN, UNKNOWN]);
    assert_eq!(host.shard.initialized_share_partitions(GROUP, &host.cluster), []);
    host.reload(true);
    assert_eq!(errors(host.call(0, delete_offsets(&["t"]))), [OK]);
    assert_eq!(host.store, Store::default());
    assert_eq!(errors(host.call(0, delete_offsets(&["t"]))), [UNKNOWN]);
}

#[test]
fn a_group_is_deleted_only_after_its_state() {
    let mut host = used();
    let token = host.send(2, delete_group());
    host.complete(Some(("t", 0)));
    assert_eq!(errors(host.response(token)), [UNAVAILABLE]);
    assert!(host.group().is_some());
    assert_eq!(errors(host.call(2, delete_group())), [OK]);
    assert_eq!((host.group(), &host.store), (None, &Store::default()));
    assert!(host.loaded(true).groups().is_empty(), "every key has a tombstone");
}

#[test]
fn a_member_that_joins_during_the_deletion_keeps_the_group() {
    let mut host = used();
    let token = host.send(2, delete_group());
    let joined = host.heartbeat("b", 0, &["t"]);
    assert_eq!(host.assigned(&joined).unwrap(), "");
    host.complete(None);
    assert_eq!(errors(host.response(token)), [ErrorCode::NonEmptyGroup]);
    let assigned = host.join("b", &["t"]);
    assert_eq!(
        (host.assigned(&assigned).unwrap(), host.starts("t")),
        ("t0 t1".into(), vec![-1; 2])
    );
}

#[test]
fn late_calls_of_a_deleted_group_do_not_affect_its_successor() {
    let mut host = used();
    host.send(0, alter("t", &[(0, 5)]));
    let alteration = host.complete(None);
    host.send(2, delete_group());
    let deletion = host.complete(None);
    // One copy of the alteration arrives between the two groups.
    host.store.apply(alteration.state_epoch, alteration.changes[0]).unwrap();
    assert_eq!(host.join("a", &["t"]).member_epoch, 3);
    assert_eq!(host.starts("t"), [-1, -1]);
    let before = host.store.clone();
    for late in [alteration, deletion] {
        let _ = host.store.apply(late.state_epoch, late.changes[0]);
    }
    assert_eq!(host.store, before);
}

#[test]
fn requests_wait_for_the_operation_in_progress() {
    let mut host = Host::new();
    host.heartbeat("a", 0, &["t"]);
    host.heartbeat("a", -1, &[]);
    let altered = host.send(0, alter("t", &[(0, 5)]));
    let deleted = [(); 2].map(|()| host.send(2, delete_group()));
    assert_eq!((host.operations.len(), host.responses.len()), (1, 0));
    host.complete(None);
    host.complete(None);
    assert_eq!((errors(host.response(altered)), host.starts("t")), (vec![OK], vec![5, -1]));
    host.reload(false);
    assert_eq!(deleted.map(|token| errors(host.response(token))), [[ErrorCode::NotCoordinator]; 2]);
}
