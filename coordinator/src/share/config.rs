//! The broker configs that apply to share groups, with Kafka's defaults, and a group's overrides.

use std::time::Duration;

use crate::consumer::group_setting;
use crate::shard::Context;

/// The `group.share.*` configs of the group coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareGroupConfig {
    /// `group.share.max.size`
    pub max_size: usize,
    /// `group.share.session.timeout.ms`
    pub session_timeout: Duration,
    /// `group.share.min.session.timeout.ms`
    pub min_session_timeout: Duration,
    /// `group.share.max.session.timeout.ms`
    pub max_session_timeout: Duration,
    /// `group.share.heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `group.share.min.heartbeat.interval.ms`
    pub min_heartbeat_interval: Duration,
    /// `group.share.max.heartbeat.interval.ms`
    pub max_heartbeat_interval: Duration,
    /// `group.share.assignment.interval.ms`
    pub assignment_interval: Duration,
    /// `group.share.min.assignment.interval.ms`
    pub min_assignment_interval: Duration,
    /// `group.share.max.assignment.interval.ms`
    pub max_assignment_interval: Duration,
}

impl Default for ShareGroupConfig {
    fn default() -> ShareGroupConfig {
        let ms = Duration::from_millis;
        ShareGroupConfig {
            max_size: 200,
            session_timeout: ms(45_000),
            min_session_timeout: ms(45_000),
            max_session_timeout: ms(60_000),
            heartbeat_interval: ms(5000),
            min_heartbeat_interval: ms(5000),
            max_heartbeat_interval: ms(15_000),
            assignment_interval: ms(1000),
            min_assignment_interval: ms(0),
            max_assignment_interval: ms(15_000),
        }
    }
}

impl ShareGroupConfig {
    pub(super) fn session_timeout_of(&self, context: &Context<'_>, group: &str) -> Duration {
        let (min, max) = (self.min_session_timeout, self.max_session_timeout);
        group_setting(context, group, "share.session.timeout.ms", self.session_timeout, min, max)
    }

    pub(super) fn heartbeat_interval_of(&self, context: &Context<'_>, group: &str) -> Duration {
        let (min, max) = (self.min_heartbeat_interval, self.max_heartbeat_interval);
        group_setting(
            context,
            group,
            "share.heartbeat.interval.ms",
            self.heartbeat_interval,
            min,
            max,
        )
    }

    pub(super) fn assignment_interval_of(&self, context: &Context<'_>, group: &str) -> Duration {
        let (min, max) = (self.min_assignment_interval, self.max_assignment_interval);
        group_setting(
            context,
            group,
            "share.assignment.interval.ms",
            self.assignment_interval,
            min,
            max,
        )
    }
}
