//! Consumer group timers: session, revocation, classic join and sync, and regex resolution.

use std::sync::Arc;
use std::time::Duration;

use super::settings;
use crate::shard::{Context, TimerKey};

fn session(group: &Arc<str>, member: &str) -> TimerKey {
    TimerKey::ConsumerSession { group: group.clone(), member: member.into() }
}

fn rebalance(group: &Arc<str>, member: &str) -> TimerKey {
    TimerKey::ConsumerRebalance { group: group.clone(), member: member.into() }
}

fn join(group: &Arc<str>, member: &str) -> TimerKey {
    TimerKey::ConsumerJoin { group: group.clone(), member: member.into() }
}

fn sync(group: &Arc<str>, member: &str) -> TimerKey {
    TimerKey::ConsumerSync { group: group.clone(), member: member.into() }
}

fn set(context: &mut Context<'_>, key: TimerKey, after: Duration) {
    context.timers.set(key, context.now.monotonic + after);
}

/// Starts or restarts the member's session timer.
pub(super) fn start_session(
    context: &mut Context<'_>,
    group: &Arc<str>,
    member: &str,
    timeout: Duration,
) {
    set(context, session(group, member), timeout);
}

/// Whether the member's session timer is running.
pub(super) fn has_session(context: &Context<'_>, group: &Arc<str>, member: &str) -> bool {
    context.timers.get(&session(group, member)).is_some()
}

/// Starts the revocation timer if `revokes` is set, and cancels it otherwise.
pub(super) fn set_rebalance(
    context: &mut Context<'_>,
    group: &Arc<str>,
    member: &str,
    revokes: bool,
    timeout_ms: i32,
) {
    let key = rebalance(group, member);
    if revokes {
        set(context, key, settings::from_ms(timeout_ms));
    } else {
        context.timers.cancel(&key);
    }
}

/// Starts a classic member's rejoin timer, unless it is already running.
pub(super) fn expect_join(
    context: &mut Context<'_>,
    group: &Arc<str>,
    member: &str,
    timeout_ms: i32,
) {
    let key = join(group, member);
    if context.timers.get(&key).is_none() {
        set(context, key, settings::from_ms(timeout_ms));
    }
}

/// Replaces a classic member's rejoin timer with its sync timer.
pub(super) fn expect_sync(
    context: &mut Context<'_>,
    group: &Arc<str>,
    member: &str,
    timeout_ms: i32,
) {
    context.timers.cancel(&join(group, member));
    set(context, sync(group, member), settings::from_ms(timeout_ms));
}

/// Cancels a classic member's sync timer.
pub(super) fn synced(context: &mut Context<'_>, group: &Arc<str>, member: &str) {
    context.timers.cancel(&sync(group, member));
}

/// Cancels all of a member's timers.
pub(super) fn cancel(context: &mut Context<'_>, group: &Arc<str>, member: &str) {
    for key in
        [session(group, member), rebalance(group, member), join(group, member), sync(group, member)]
    {
        context.timers.cancel(&key);
    }
}

/// Schedules regex resolution for immediately after the current input.
pub(super) fn resolve_regexes(context: &mut Context<'_>, group: &Arc<str>) {
    set(context, TimerKey::ConsumerRegex { group: group.clone() }, Duration::ZERO);
}

/// Whether regex resolution is scheduled.
pub(super) fn will_resolve_regexes(context: &Context<'_>, group: &Arc<str>) -> bool {
    context.timers.get(&TimerKey::ConsumerRegex { group: group.clone() }).is_some()
}
