//! Validation and resolution of regular expression subscriptions.
//!
//! Resolution runs after the triggering request and writes its own records. The response uses the
//! previous result, and the group epoch is bumped once the matching topics change.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::ErrorCode;

use super::base;
use super::draft::Draft;
use super::error::ApiError;
use super::group::{ConsumerGroup, ResolvedRegex};
use super::member::Member;
use super::records::Records;
use super::{subscription, timers};
use crate::group::Groups;
use crate::pattern::Pattern;
use crate::shard::Context;

/// The minimum interval between resolutions.
const MIN_REFRESH_INTERVAL_MS: i64 = 10_000;

/// The effect of a member update on the group's regular expressions.
pub(super) struct RegexChange<'a> {
    /// The member's expression was added, changed or removed.
    pub changed: bool,
    /// The target must be recomputed immediately. False while the new expression is unresolved.
    pub changes_target: bool,
    /// An expression that lost its last subscriber.
    pub unsubscribed: Option<&'a str>,
    /// The member is the new expression's first subscriber.
    pub must_resolve: bool,
}

impl<'a> RegexChange<'a> {
    /// Compares two versions of a member. `group` is the state before the update.
    pub(super) fn of(
        group: &ConsumerGroup,
        before: &'a Member,
        after: &Member,
    ) -> Result<RegexChange<'a>, ApiError> {
        let mut change = RegexChange {
            changed: before.regex != after.regex,
            changes_target: false,
            unsubscribed: None,
            must_resolve: false,
        };
        if !change.changed {
            return Ok(change);
        }
        if !before.regex.is_empty() && group.regex_subscribers(&before.regex) == 1 {
            change.unsubscribed = Some(&before.regex);
        }
        if after.regex.is_empty() {
            change.changes_target = true;
        } else if group.regex_subscribers(&after.regex) == 0 {
            check(&after.regex)?;
            change.must_resolve = true;
        } else {
            change.changes_target = group.regexes.contains_key(&after.regex);
        }
        Ok(change)
    }
}

fn check(regex: &str) -> Result<(), ApiError> {
    Pattern::compile(regex).map(drop).map_err(|reason| {
        ApiError::new(
            ErrorCode::InvalidRegularExpression,
            format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {reason}."),
        )
    })
}

/// Schedules resolution if it is due, comparing the draft's subscriptions with the last resolution.
pub(super) fn maybe_refresh(
    draft: &Draft<'_>,
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    must_resolve: bool,
) {
    let group = draft.base();
    let subscribed = draft.group().subscribed_regexes().count();
    if subscribed == 0 || timers::will_resolve_regexes(context, group_id) {
        return;
    }
    let now_ms = context.now.wall_clock_ms;
    let due = match group.last_resolution() {
        None => true,
        Some(last) if now_ms <= last.timestamp_ms.saturating_add(MIN_REFRESH_INTERVAL_MS) => false,
        Some(last) => {
            let interval = context.config.consumer_regex_refresh_interval.as_millis();
            let interval_ms = i64::try_from(interval).unwrap_or(i64::MAX);
            must_resolve
                || subscribed != group.regexes.len()
                || last.version != version(context)
                || now_ms > last.timestamp_ms.saturating_add(interval_ms)
        }
    };
    if due {
        timers::resolve_regexes(context, group_id);
    }
}

/// The cluster metadata version as stored in records.
fn version(context: &Context<'_>) -> i64 {
    i64::try_from(context.topics.version()).unwrap_or(i64::MAX)
}

/// Resolves all regular expressions of the group.
pub(super) fn resolve(groups: &mut Groups, context: &mut Context<'_>, group_id: &Arc<str>) {
    let Some(group) = groups.get(group_id).and_then(|group| group.as_consumer()) else { return };
    let records = Records::of(group_id);
    let mut draft = Draft::of(group);
    let mut bump = false;
    for regex in group.subscribed_regexes() {
        // A stored pattern that only another implementation can compile matches nothing.
        let topics = match Pattern::compile(regex) {
            Ok(pattern) => subscription::matching(&pattern, context.topics),
            Err(_) => BTreeSet::new(),
        };
        let before = group.regexes.get(regex).map(|resolved| &resolved.topics);
        bump |= before.map_or(!topics.is_empty(), |before| *before != topics);
        let timestamp_ms = context.now.wall_clock_ms;
        let resolved = ResolvedRegex { topics, version: version(context), timestamp_ms };
        draft.push(records.regex(regex, &resolved));
    }
    let names = draft.group().subscribed_topics();
    let hash = subscription::metadata_hash(names.iter().map(String::as_str), context.topics);
    bump |= hash != group.metadata_hash;
    let epoch = group.epoch + i32::from(bump);
    if bump {
        draft.push(records.epoch(epoch, hash));
    }
    let records = draft.into_records();
    base::write(context, group_id, records, Vec::new());
    base::note_checked(groups, group_id, (context.topics.version(), epoch));
}
