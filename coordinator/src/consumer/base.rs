//! Looks up, creates or upgrades the group that a request targets, and emits the resulting records
//! and response.

use std::sync::Arc;

use protocol::messages::ResponseBody;
use protocol::{ErrorCode, Offset};

use super::Continuation;
use super::draft::Draft;
use super::error::ApiError;
use super::group::ConsumerGroup;
use super::migration;
use super::{settings, timers};
use crate::classic::ClassicGroup;
use crate::group::{Group, GroupKind, Groups};
use crate::record::Record;
use crate::shard::{Context, Token, Write};

/// The group before the request.
pub(super) struct Base<'g> {
    pub group_id: Arc<str>,
    /// The last offset written for the group.
    pub written: Option<Offset>,
    found: Found<'g>,
    fresh: ConsumerGroup,
}

enum Found<'g> {
    /// No group exists; this request creates it.
    Nothing,
    /// A consumer group.
    Consumer(&'g ConsumerGroup),
    /// A classic group without members, to be deleted first.
    Empty(&'g ClassicGroup),
    /// A classic group with members, to be converted first.
    Classic(&'g ClassicGroup),
}

impl<'g> Base<'g> {
    /// Looks up the group. Only a joining member can create or convert one.
    pub(super) fn find(groups: &'g Groups, id: &str, joins: bool) -> Result<Base<'g>, ApiError> {
        let fresh = ConsumerGroup::default();
        let Some((group_id, group)) = groups.get_key_value(id) else {
            if joins {
                let group_id = Arc::from(id);
                return Ok(Base { group_id, written: None, found: Found::Nothing, fresh });
            }
            return Err(ApiError::new(
                ErrorCode::GroupIdNotFound,
                format!("Consumer group {id} not found."),
            ));
        };
        let found = match &group.kind {
            GroupKind::Consumer(group) => Found::Consumer(group),
            GroupKind::Share(_) => return Err(not_a_consumer_group(id)),
            GroupKind::Classic(_) if !joins => return Err(not_a_consumer_group(id)),
            GroupKind::Classic(group) if group.is_empty() => Found::Empty(group),
            GroupKind::Classic(group) => Found::Classic(group),
        };
        Ok(Base { group_id: group_id.clone(), written: group.written, found, fresh })
    }

    /// Starts a draft of the group, including any conversion records.
    pub(super) fn draft(&self, context: &Context<'_>) -> Result<Draft<'_>, ApiError> {
        let mut draft = match &self.found {
            Found::Consumer(group) => return Ok(Draft::of(group)),
            Found::Nothing | Found::Empty(_) | Found::Classic(_) => Draft::of(&self.fresh),
        };
        match &self.found {
            Found::Empty(classic) => draft.extend(classic.tombstones(&self.group_id)),
            Found::Classic(classic) => {
                migration::upgrade(&mut draft, classic, context, &self.group_id)?;
            }
            Found::Nothing | Found::Consumer(_) => {}
        }
        Ok(draft)
    }

    /// Whether the request upgrades a non-empty classic group.
    pub(super) fn is_upgrade(&self) -> bool {
        matches!(self.found, Found::Classic(_))
    }
}

/// Looks up an existing consumer group, with its id and last written offset.
pub(super) fn existing<'g>(
    groups: &'g Groups,
    id: &str,
) -> Result<(Arc<str>, &'g ConsumerGroup, Option<Offset>), ApiError> {
    let Some((group_id, group)) = groups.get_key_value(id) else {
        return Err(ApiError::new(ErrorCode::GroupIdNotFound, format!("Group {id} not found.")));
    };
    match group.as_consumer() {
        Some(consumer) => Ok((group_id.clone(), consumer, group.written)),
        None => Err(not_a_consumer_group(id)),
    }
}

fn not_a_consumer_group(id: &str) -> ApiError {
    ApiError::new(ErrorCode::GroupIdNotFound, format!("Group {id} is not a consumer group."))
}

/// Responds after `records` are written or, if there are none, once `seen` is committed.
pub(super) fn respond(
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    token: Token,
    records: Vec<Record>,
    response: impl Into<ResponseBody>,
    seen: Option<Offset>,
) {
    if records.is_empty() {
        context.output.respond_after_commit(token, response, seen);
    } else {
        write(context, group_id, records, vec![(token, response.into())]);
    }
}

/// Writes group records. A failure restores the group's timers.
pub(super) fn write(
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    records: Vec<Record>,
    responses: Vec<(Token, ResponseBody)>,
) {
    write_then(context, records, responses, Continuation::Nothing { group: group_id.clone() });
}

/// Writes records with a continuation.
pub(super) fn write_then(
    context: &mut Context<'_>,
    records: Vec<Record>,
    responses: Vec<(Token, ResponseBody)>,
    then: Continuation,
) {
    if !records.is_empty() {
        let then = crate::shard::Continuation::Consumer(then);
        context.output.writes.push(Write { responses, ..Write::new(records, then) });
    }
}

/// Caches the metadata version and group epoch of the last hash check. The check repeats until that
/// epoch is in the log.
pub(super) fn note_checked(groups: &mut Groups, group_id: &Arc<str>, checked: (u64, i32)) {
    if let Some(group) = groups.get_mut(group_id).and_then(Group::as_consumer_mut) {
        group.checked = Some(checked);
    }
}

/// On upgrade, fails pending classic requests so that their members rejoin, and starts consumer
/// group sessions for them.
pub(super) fn release_classic(groups: &mut Groups, context: &mut Context<'_>, group_id: &Arc<str>) {
    let Some(group) = groups.get_mut(group_id).and_then(Group::as_classic_mut) else { return };
    group.reject_all_waiting(context, ErrorCode::RebalanceInProgress);
    for member in group.members() {
        let timeout = settings::from_ms(member.session_timeout_ms);
        timers::start_session(context, group_id, &member.id, timeout);
    }
}
