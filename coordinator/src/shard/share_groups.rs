//! The shard's entry points that only a host with share groups calls.

use protocol::{Offset, Uuid};
use replication::time::Now;

use super::{Shard, ShardOutput, Topics};
use crate::group::Group;
use crate::share::{self, ShareGroupConfig, ShareRecord, StateFailures, StateOperation};

impl Shard {
    /// Replaces the configuration of share groups. Running timers keep their deadlines.
    pub fn set_share_config(&mut self, config: ShareGroupConfig) {
        self.share.config = config;
    }

    /// Applies one record of a share group during loading.
    pub fn replay_share(&mut self, record: &ShareRecord, offset: Offset) {
        self.written = Some(offset);
        share::replay(&mut self.groups, record, offset);
    }

    /// Handles the outcome of an operation. A call whose outcome is unknown counts as failed.
    pub fn handle_state_result(
        &mut self,
        operation: &StateOperation,
        failures: &StateFailures,
        topics: &dyn Topics,
        now: Now,
    ) -> ShardOutput {
        self.with_scope(topics, now, |groups, _, context| {
            share::on_state_result(groups, context, operation, failures);
        })
    }

    /// The name, id and initialized partitions of each of a share group's topics, sorted by name.
    pub fn initialized_share_partitions(
        &self,
        group: &str,
        topics: &dyn Topics,
    ) -> Vec<(String, Uuid, Vec<i32>)> {
        let group = self.groups.get(group).and_then(Group::as_share);
        group.map(|group| group.initialized(topics)).unwrap_or_default()
    }
}
