//! Share groups (KIP-932): membership and assignment as in a consumer group, except that several
//! members can have one partition, so nothing is revoked.
//!
//! The progress of each share partition is stored by the share coordinator. The group records which
//! partitions have such state, and assigns only those.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `heartbeat` | ShareGroupHeartbeat and session timeouts |
//! | `target` | The target assignment and the `simple` assignor's input |
//! | `admin` | AlterShareGroupOffsets, DeleteShareGroupOffsets and DeleteGroups |
//! | `operations` | Calls to the share coordinator, and their state epochs |
//! | `describe` | ShareGroupDescribe and views |
//! | `group`, `record` | Persisted state and its records |

mod admin;
mod config;
mod describe;
mod group;
mod heartbeat;
mod operations;
mod record;
mod target;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{ErrorCode, Offset};

pub(crate) use admin::{AdminRequest, admin, alter_error, delete_error};
pub use config::ShareGroupConfig;
pub(crate) use describe::describe;
pub(crate) use group::ShareGroup;
pub(crate) use heartbeat::{expire_session, heartbeat, validate_heartbeat};
pub use operations::{StateChange, StateFailures, StateOperation};
pub(crate) use operations::{on_state_result, on_topics_changed, on_unloaded};
pub use record::ShareRecord;

use crate::consumer::{ApiError, Replay};
use crate::group::{Group, GroupKind, Groups};
use crate::shard::Context;

/// What the share groups of a shard have in common.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub config: ShareGroupConfig,
    /// The groups with an operation in progress.
    queues: BTreeMap<Arc<str>, operations::Queue>,
}

/// The action to run after a share group's write.
#[derive(Debug)]
pub(crate) struct Continuation {
    group: Arc<str>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// The write is not part of an operation.
    Nothing,
    /// The write orders an operation, which makes these changes.
    Start(Vec<StateChange>),
    /// The write ends an operation.
    Finish,
}

/// Looks up an existing share group and its id.
fn existing<'g>(groups: &'g Groups, id: &str) -> Result<(&'g Arc<str>, &'g ShareGroup), ApiError> {
    let not_found =
        |reason| ApiError::new(ErrorCode::GroupIdNotFound, format!("Group {id} {reason}."));
    let (id, group) = groups.get_key_value(id).ok_or_else(|| not_found("not found"))?;
    Ok((id, group.as_share().ok_or_else(|| not_found("is not a share group"))?))
}

/// Applies a record. Any value creates the group, and the epoch tombstone deletes it.
pub(crate) fn replay(groups: &mut Groups, record: &ShareRecord, offset: Offset) {
    let id = record.group();
    if groups.get(id).is_none_or(|group| group.as_share().is_none()) {
        if record.is_tombstone() {
            return;
        }
        let kind = GroupKind::Share(ShareGroup::default());
        groups.insert(id.into(), Group { written: None, kind });
    }
    if let ShareRecord::Metadata(_, None) = record {
        groups.remove(id);
    } else if let Some(Group { written, kind: GroupKind::Share(group) }) = groups.get_mut(id) {
        *written = Some(offset);
        group.apply(record);
        if let ShareRecord::StatePartitionMetadata(..) = record {
            group.state_offset = offset;
        }
    }
}

/// Runs the continuation of a write that was appended and replayed.
pub(crate) fn on_written(groups: &Groups, context: &mut Context<'_>, then: Continuation) {
    match then.step {
        Step::Nothing => {}
        Step::Start(changes) => operations::send(groups, context, &then.group, changes),
        Step::Finish => operations::resume(groups, context, &then.group),
    }
}

/// Restores the session timers and ends the operation of a failed write.
pub(crate) fn on_write_failed(
    groups: &Groups,
    context: &mut Context<'_>,
    then: Continuation,
    error: ErrorCode,
) {
    heartbeat::start_sessions(groups, context, &then.group);
    if !matches!(then.step, Step::Nothing) {
        operations::abandon(groups, context, &then.group, error);
    }
}

/// Restarts all member sessions after loading. Heartbeats resume an unfinished initialization.
pub(crate) fn on_loaded(groups: &Groups, context: &mut Context<'_>) {
    for id in groups.keys() {
        heartbeat::start_sessions(groups, context, id);
    }
}
