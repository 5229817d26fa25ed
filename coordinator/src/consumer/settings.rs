//! Consumer group timeouts and intervals: broker defaults, or group overrides clamped to the
//! broker's bounds.

use std::time::Duration;

use crate::shard::Context;

/// The effective session timeout.
pub(super) fn session_timeout(context: &Context<'_>, group: &str) -> Duration {
    of_group(
        context,
        group,
        "consumer.session.timeout.ms",
        context.config.consumer_session_timeout,
        context.config.consumer_min_session_timeout,
        context.config.consumer_max_session_timeout,
    )
}

/// The heartbeat interval returned to members.
pub(super) fn heartbeat_interval(context: &Context<'_>, group: &str) -> Duration {
    of_group(
        context,
        group,
        "consumer.heartbeat.interval.ms",
        context.config.consumer_heartbeat_interval,
        context.config.consumer_min_heartbeat_interval,
        context.config.consumer_max_heartbeat_interval,
    )
}

/// The minimum time between target assignments.
pub(super) fn assignment_interval(context: &Context<'_>, group: &str) -> Duration {
    of_group(
        context,
        group,
        "consumer.assignment.interval.ms",
        context.config.consumer_assignment_interval,
        context.config.consumer_min_assignment_interval,
        context.config.consumer_max_assignment_interval,
    )
}

/// The group's own value of `key` within the bounds, or else the broker's default.
pub(crate) fn of_group(
    context: &Context<'_>,
    group: &str,
    key: &str,
    broker_default: Duration,
    min: Duration,
    max: Duration,
) -> Duration {
    context
        .topics
        .group_config(group, key)
        .and_then(|text| text.trim().parse().ok())
        .map_or(broker_default, |ms| Duration::from_millis(ms).min(max).max(min))
}

/// Converts to protocol milliseconds, saturating.
pub(crate) fn to_ms(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Converts from protocol milliseconds. Negative values become zero.
pub(super) fn from_ms(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
