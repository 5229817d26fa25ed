//! Performs the share groups' operations on the share coordinator, through the persister.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use coordinator::share_state::{SharePartitionKey, StateError};
use coordinator::{ShareGroupConfig, StateFailures, StateOperation};
use protocol::{ErrorCode, Uuid};

use super::GroupCoordinator;
use super::shard::GroupShard;
use crate::core::coordinators::runtime::ShardHandle;
use crate::core::coordinators::share_state::Persister;
use crate::core::gather::gather;
use crate::core::share_settings::ShareSettings;

/// What the coordinator needs for share groups.
pub(super) struct ShareGroups {
    pub(super) config: ShareGroupConfig,
    persister: Arc<Persister>,
}

impl GroupCoordinator {
    /// Connects the coordinator to the share coordinators. Call this before it has any shard.
    pub(crate) fn enable_share_groups(&self, settings: &ShareSettings, persister: Arc<Persister>) {
        let mut config = ShareGroupConfig::default();
        config.max_size = settings.max_group_size;
        config.session_timeout = settings.session_timeout.default;
        config.min_session_timeout = settings.session_timeout.min;
        config.max_session_timeout = settings.session_timeout.max;
        config.heartbeat_interval = settings.heartbeat_interval.default;
        config.min_heartbeat_interval = settings.heartbeat_interval.min;
        config.max_heartbeat_interval = settings.heartbeat_interval.max;
        config.assignment_interval = settings.assignment_interval.default;
        config.min_assignment_interval = settings.assignment_interval.min;
        config.max_assignment_interval = settings.assignment_interval.max;
        self.share.get_or_init(|| ShareGroups { config, persister });
    }

    /// The name, id and initialized partitions of each topic of a share group, sorted by name. An
    /// unknown group, or one of another type, has none.
    pub(crate) fn initialized_share_partitions(
        &self,
        group: &str,
    ) -> Result<Vec<(String, Uuid, Vec<i32>)>, ErrorCode> {
        let handle = self.partition_of(group).and_then(|index| self.runtime.get(index));
        let topics = self.topics();
        let read = |shard: &GroupShard| shard.machine.initialized_share_partitions(group, &topics);
        handle.ok_or(ErrorCode::NotCoordinator)?.read(read)
    }

    /// How often this broker has bumped the epoch of a share group.
    pub(crate) fn share_rebalances(&self) -> u64 {
        self.share_rebalances.load(Ordering::Relaxed)
    }

    /// Performs operations whose records are committed. The shard must be unlocked.
    pub(super) fn perform(
        &self,
        handle: &Arc<ShardHandle<GroupShard>>,
        operations: Vec<StateOperation>,
    ) {
        for operation in operations {
            if let Some(share) = self.share.get() {
                self.call_persister(&share.persister, handle, operation);
            } else {
                self.run(handle, &self.topics(), |shard, context| {
                    shard.fail_operation(&operation, context);
                });
            }
        }
    }

    /// Makes all the operation's calls at once. The last response completes it.
    fn call_persister(
        &self,
        persister: &Arc<Persister>,
        handle: &Arc<ShardHandle<GroupShard>>,
        operation: StateOperation,
    ) {
        let (coordinator, handle) = (self.this.clone(), Arc::downgrade(handle));
        let StateOperation { group, state_epoch, changes, .. } = operation.clone();
        let replies = gather(changes.len(), move |results: Vec<Result<(), StateError>>| {
            let keys = operation.changes.iter().map(|change| (change.topic_id, change.partition));
            let failures = keys.zip(results).filter_map(|(key, result)| Some((key, result.err()?)));
            let failures: StateFailures = failures.collect();
            if let Some((coordinator, handle)) = coordinator.upgrade().zip(handle.upgrade()) {
                coordinator.run(&handle, &coordinator.topics(), |shard, context| {
                    shard.on_state_result(&operation, &failures, context);
                });
            }
        });
        for (change, reply) in changes.into_iter().zip(replies) {
            let (topic_id, partition) = (change.topic_id, change.partition);
            let key = SharePartitionKey { group: group.clone(), topic_id, partition };
            match change.start_offset {
                Some(start_offset) => persister.initialize(key, state_epoch, start_offset, reply),
                None => persister.delete(key, state_epoch, reply),
            }
        }
    }
}
