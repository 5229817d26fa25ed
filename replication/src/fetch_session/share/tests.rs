//! The lifecycle of share sessions, and which partitions their responses include.

use protocol::Uuid;

use super::*;

const TOPIC: TopicId = Uuid([7; 16]);

fn order(context: &ShareContext) -> Vec<(i32, bool)> {
    let partitions = context.partitions(&|_| Some("t".into()), true);
    partitions.iter().map(|partition| (partition.id.1, partition.is_new)).collect()
}

fn members(closed: Vec<ClosedShareSession>) -> Vec<(String, bool)> {
    closed.iter().map(|one| (format!("{}/{}", one.group, one.member), one.was_last)).collect()
}

#[test]
fn epochs_advance_by_one_and_a_rejected_request_changes_nothing() {
    let sessions = ShareSessions::default();
    let resume = |epoch| sessions.resume("g", "m", SessionEpoch(epoch)).map(|_| ());
    assert_eq!(resume(1), Err(ErrorCode::ShareSessionNotFound));
    assert_eq!(resume(-1), Err(ErrorCode::ShareSessionNotFound));
    let first = sessions.open("g", "m", None, 1).unwrap();
    for epoch in [0, 2, -2] {
        assert_eq!(resume(epoch), Err(ErrorCode::InvalidShareSessionEpoch));
    }
    assert_eq!(first.state(), ShareSessionState::Current);
    assert_eq!(resume(1), Ok(()));
    assert_eq!(first.state(), ShareSessionState::Superseded);
    assert_eq!(resume(1), Err(ErrorCode::InvalidShareSessionEpoch));
    let last = sessions.resume("g", "m", SessionEpoch::FINAL).unwrap();
    assert!(sessions.close(&last).is_some_and(|closed| closed.was_last));
    assert_eq!(first.state(), ShareSessionState::Closed);
    assert_eq!(resume(2), Err(ErrorCode::ShareSessionNotFound));
}

#[test]
fn a_full_shard_rejects_new_members_but_lets_a_member_replace_its_session() {
    let sessions = ShareSessions::default();
    let old = sessions.open("g", "a", Some(1), 1).unwrap();
    let rejected = sessions.open("g", "b", Some(2), 1);
    assert_eq!(rejected.err(), Some(ErrorCode::ShareSessionLimitReached));
    let new = sessions.open("g", "a", Some(3), 1).unwrap();
    assert_eq!(old.state(), ShareSessionState::Replaced);
    // Neither the old session's request nor its connection can end the new one.
    assert_eq!(sessions.close(&old), None);
    assert_eq!(sessions.on_connection_closed(1), []);
    assert_eq!(new.state(), ShareSessionState::Current);
}

#[test]
fn a_connection_takes_all_its_sessions_with_it() {
    let sessions = ShareSessions::default();
    for (group, member, connection) in [("g", "a", 1), ("g", "b", 2), ("h", "a", 1)] {
        sessions.open(group, member, Some(connection), 9).unwrap().update([(TOPIC, 0)], []);
    }
    let closed = members(sessions.on_connection_closed(1));
    assert_eq!(closed, [("g/a".into(), false), ("h/a".into(), true)]);
    assert_eq!(sessions.stats(), ShareSessionStats { sessions: 1, partitions: 1, evictions: 2 });
    sessions.clear();
    assert_eq!(sessions.on_connection_closed(2), []);
    assert_eq!(sessions.stats().sessions, 0);
}

#[test]
fn an_incremental_response_includes_only_news() {
    let sessions = ShareSessions::default();
    let first = sessions.open("g", "m", None, 1).unwrap();
    first.update([(TOPIC, 0), (TOPIC, 1), (TOPIC, 2)], []);
    assert_eq!(order(&first), [(0, true), (1, true), (2, true)]);
    assert!(first.report((TOPIC, 0), true, false));
    assert!(first.report((TOPIC, 1), false, false));

    let next = sessions.resume("g", "m", SessionEpoch(1)).unwrap();
    next.update([(TOPIC, 1), (TOPIC, 3), (TOPIC, 4)], [(TOPIC, 2), (TOPIC, 4)]);
    assert_eq!(order(&next), [(1, false), (0, false), (3, true)]);
    assert!(!next.report((TOPIC, 1), false, false));
    assert!(next.report((TOPIC, 3), false, false), "just added");
    assert!(!next.report((TOPIC, 3), false, false));
    assert!(next.report((TOPIC, 1), false, true));
    assert!(next.report((TOPIC, 1), false, false), "recovered");
    assert!(!next.report((TOPIC, 1), false, false));
}
