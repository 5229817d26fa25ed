//! Operations on a group's state in the share coordinator: initialization, reset and deletion.
//!
//! An operation has three steps. A ShareGroupStatePartitionMetadata record orders it, the host
//! performs it once that record is committed, and a second record stores the outcome. A group runs
//! one operation at a time.
//!
//! # State epochs
//!
//! A call to the share coordinator can arrive late or twice, and from a deposed group coordinator.
//! Each therefore carries a state epoch, which is the *offset* of the group's last such record:
//!
//! - A committed offset is in every later coordinator's log, so epochs never decrease. Kafka uses
//!   the group epoch, which restarts when a group is deleted and created again.
//! - The share coordinator fences a lower epoch, and ignores an initialization with an equal one.
//! - A partition is assigned only after the call with its highest epoch has succeeded, so no call
//!   that is still under way can reset or delete its state.
//! - A retry writes no record, so it has the epoch of the first attempt, also after a failover.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use protocol::{ErrorCode, Offset, ResponseBody, Uuid};

use super::admin::{self, AdminRequest};
use super::group::{ShareGroup, StatePartitions};
use super::record::Records;
use super::{Continuation, ShareRecord, Step};
use crate::group::{Group, Groups};
use crate::shard::{self, Context, Response, Token, Topics, Write, fail_response};
use crate::share_state::StateError;

/// The start offset that leaves the choice to `share.auto.offset.reset`.
const UNKNOWN_START: Offset = Offset(-1);

/// The highest state epoch. Records at later offsets have it too.
pub(super) const LAST_STATE_EPOCH: i32 = i32::MAX;

/// Calls for the host to make to the share coordinator, once the high watermark passes `seen`. The
/// host then passes the operation to [`crate::Shard::handle_state_result`], whatever the outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StateOperation {
    /// The group id.
    pub group: Arc<str>,
    /// The offset of the record that ordered the operation.
    pub seen: Offset,
    /// The state epoch of every call.
    pub state_epoch: i32,
    /// One call for each share partition. Never empty.
    pub changes: Vec<StateChange>,
}

/// A change to the state of one share partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StateChange {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition: i32,
    /// The start offset for InitializeShareGroupState, or `None` for DeleteShareGroupState.
    pub start_offset: Option<Offset>,
}

/// The calls of an operation that failed, by topic id and partition.
pub type StateFailures = BTreeMap<(Uuid, i32), StateError>;

/// A group's operation in progress, and the requests that wait for it to end.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The request that started the operation and its response so far. Heartbeats do not wait.
    pub requester: Option<(Token, ResponseBody)>,
    pub waiting: VecDeque<(Token, AdminRequest)>,
}

impl Queue {
    fn fail(token: Token, response: ResponseBody, error: ErrorCode) -> Response {
        Response { token, response: fail_response(0, response, error), seen: None }
    }
}

/// Writes a group's records, then responds.
pub(super) fn write(
    context: &mut Context<'_>,
    id: &Arc<str>,
    share_records: Vec<ShareRecord>,
    response: Option<(Token, ResponseBody)>,
    step: Step,
) {
    context.output.writes.push(Write {
        records: Vec::new(),
        share_records,
        producer: None,
        responses: response.into_iter().collect(),
        then: shard::Continuation::Share(Continuation { group: id.clone(), step }),
    });
}

/// The group's state partitions, which are none if it does not exist.
pub(super) fn state_of(groups: &Groups, id: &str) -> StatePartitions {
    groups.get(id).and_then(Group::as_share).map(|group| group.state.clone()).unwrap_or_default()
}

/// The changes that initialize the subscribed partitions without state. A partition that was added
/// to a topic in use starts at offset 0, so that `latest` skips none of its records.
pub(super) fn uninitialized(group: &ShareGroup, topics: &dyn Topics) -> Vec<StateChange> {
    let mut changes = Vec::new();
    for name in group.subscribed_topics() {
        let Some((topic_id, count)) = topics.topic_id(name).zip(topics.partition_count(name))
        else {
            continue;
        };
        let is_in_use = group.state.initialized.contains_key(&topic_id);
        let start_offset = Some(if is_in_use { Offset::ZERO } else { UNKNOWN_START });
        let missing = (0..count).filter(|at| !group.state.is_initialized(topic_id, *at));
        changes.extend(missing.map(|partition| StateChange { topic_id, partition, start_offset }));
    }
    changes
}

/// Starts a heartbeat's initialization, unless the group is busy. If that needs a record, it is
/// added to the heartbeat's `records`, which must be written with the returned step.
pub(super) fn initialize(
    groups: &Groups,
    context: &mut Context<'_>,
    id: &Arc<str>,
    changes: Vec<StateChange>,
    records: &mut Vec<ShareRecord>,
) -> Step {
    if changes.is_empty() || context.share.queues.contains_key(id) {
        return Step::Nothing;
    }
    context.share.queues.insert(id.clone(), Queue::default());
    let before = state_of(groups, id);
    let mut state = before.clone();
    for change in &changes {
        state.start_initializing(change.topic_id, change.partition);
    }
    if state == before {
        send(groups, context, id, changes);
        return Step::Nothing;
    }
    records.push(Records(id).state(&state, context.topics));
    Step::Start(changes)
}

/// Passes an operation whose record is in the log to the host.
pub(super) fn send(
    groups: &Groups,
    context: &mut Context<'_>,
    id: &Arc<str>,
    changes: Vec<StateChange>,
) {
    let Some(group) = groups.get(id).and_then(Group::as_share) else { return };
    let seen = group.state_offset;
    let state_epoch = i32::try_from(seen.0).unwrap_or(LAST_STATE_EPOCH);
    let operation = StateOperation { group: id.clone(), seen, state_epoch, changes };
    context.output.state_operations.push(operation);
}

/// Stores the outcome of an operation, and responds to the request that started it.
pub(crate) fn on_state_result(
    groups: &Groups,
    context: &mut Context<'_>,
    operation: &StateOperation,
    failures: &StateFailures,
) {
    let id = &operation.group;
    let Some(queue) = context.share.queues.get_mut(id) else { return };
    let mut requester = queue.requester.take();
    // A higher stored epoch means that this log has lost records in an unclean election. The state
    // exists, and no retry could replace it.
    let is_usable = |error: &StateError| error.code == ErrorCode::FencedStateEpoch;
    if requester.is_none() && !failures.values().all(is_usable) {
        // The next heartbeat retries the whole operation. Storing a part of it would change the
        // state epoch and the start offset of the rest.
        return resume(groups, context, id);
    }
    let before = state_of(groups, id);
    let mut state = before.clone();
    let failed_topics: BTreeSet<Uuid> = failures.keys().map(|(topic, _)| *topic).collect();
    for &StateChange { topic_id, partition, start_offset } in &operation.changes {
        if start_offset.is_none() {
            if !failed_topics.contains(&topic_id) {
                state.deleting.remove(&topic_id);
            }
        } else if requester.is_none() || !failures.contains_key(&(topic_id, partition)) {
            state.finish_initializing(topic_id, partition);
        }
    }
    let deletes_group = requester
        .as_mut()
        .is_some_and(|(_, response)| admin::complete(groups, id, response, failures));
    if deletes_group {
        write(context, id, Records(id).remove_group().into(), requester, Step::Finish);
    } else if state != before {
        let records = vec![Records(id).state(&state, context.topics)];
        write(context, id, records, requester, Step::Finish);
    } else {
        if let Some((token, response)) = requester {
            context.output.respond(token, response);
        }
        resume(groups, context, id);
    }
}

/// Ends the group's operation, and handles the waiting requests until one starts another.
pub(super) fn resume(groups: &Groups, context: &mut Context<'_>, id: &Arc<str>) {
    let Some(Queue { mut waiting, .. }) = context.share.queues.remove(id) else { return };
    while let Some((token, request)) = waiting.pop_front() {
        admin::admin(groups, context, token, request);
        if let Some(queue) = context.share.queues.get_mut(id) {
            queue.waiting = waiting;
            return;
        }
    }
}

/// Ends an operation whose record could not be appended.
pub(super) fn abandon(groups: &Groups, context: &mut Context<'_>, id: &Arc<str>, error: ErrorCode) {
    let requester = context.share.queues.get_mut(id).and_then(|queue| queue.requester.take());
    let failed = requester.map(|(token, response)| Queue::fail(token, response, error));
    context.output.responses.extend(failed);
    resume(groups, context, id);
}

/// Fails the requests that wait for an operation with `NOT_COORDINATOR`.
pub(crate) fn on_unloaded(shared: &mut super::Shared) -> Vec<Response> {
    let queues = std::mem::take(&mut shared.queues).into_values();
    let pending = queues.flat_map(|Queue { requester, waiting }| {
        let waiting = waiting.into_iter().map(|(token, it)| (token, it.empty_response()));
        requester.into_iter().chain(waiting)
    });
    pending.map(|(token, it)| Queue::fail(token, it, ErrorCode::NotCoordinator)).collect()
}

/// Removes deleted topics from every group. The share coordinator deletes their state by itself.
///
/// No other input does this, because its metadata may be older than a topic that is in use.
pub(crate) fn on_topics_changed(groups: &Groups, context: &mut Context<'_>) {
    for (id, group) in groups {
        let Some(group) = group.as_share() else { continue };
        let mut deleted = group.state.topics();
        deleted.retain(|topic| context.topics.topic_name(*topic).is_none());
        if !deleted.is_empty() {
            let mut state = group.state.clone();
            deleted.into_iter().for_each(|topic| state.remove(topic));
            let records = vec![Records(id).state(&state, context.topics)];
            write(context, id, records, None, Step::Nothing);
        }
    }
}
