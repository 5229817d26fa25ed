//! Feeds the invariant checker with what the tier serves to each replica, and with what allows records
//! to be deleted. Also counts the reads that the tier has served.
//!
//! A replica's part of the tier is read when it opens or empties its log, and as its local log start
//! rises. It is read again in full when whole logs are compared, if the store has changed.

use std::sync::Arc;

use anyhow::{Context, ensure};
use broker::core::partition::{Partition, Replica};
use broker::internal::{RemoteBatches, read_remote};
use controller::ConfigResource;
use controller::config::ConfigLayers;
use protocol::records::BatchView;
use protocol::{ErrorCode, NodeId, Offset, Records, RequestBody, ResponseBody, TopicId};
use protocol::{LeaderEpoch, TopicIdPartition, TopicPartition};
use storage::internal::{damage, is_tiered, lost_prefix};
use testkit_checker::internal::{Retention, TierChecks, TierFacts};
use testkit_checker::invariants::LogChange;

use super::parse_batches;
use crate::network::RpcOutcome;
use crate::world::Simulation;

impl Simulation {
    /// Whether a replica has lost its topic id, or the files that say that it is tiered, and has no
    /// role yet. Until then it serves nothing. Nor does one that started with a damaged log, unless it leads.
    pub(super) fn is_unidentified(
        &self,
        id: NodeId,
        partition: &Partition,
        replica: &Replica,
    ) -> bool {
        let key = (id, partition.id().topic_partition.clone());
        let is_seen = self.observer.seen.contains_key(&key);
        if damage(&replica.log).is_some() && !is_seen && replica.state.leader() != id {
            return true;
        }
        let mut lost = self.tier.iter().flat_map(|tier| &tier.lost_checkpoints);
        replica.state.leader_epoch() == LeaderEpoch::NONE
            && (partition.id().topic_id.is_zero()
                || !is_tiered(&replica.log)
                    && lost.any(|(node, of)| (*node, of) == (id, partition.id())))
    }

    /// Reads a replica's records from `from` up to its local log start, if the cluster has a tier.
    /// With `excuses_damage`, a damaged batch whose read fails counts as served.
    pub(super) fn read_tier(
        &mut self,
        id: NodeId,
        partition: &Partition,
        from: Offset,
        excuses_damage: bool,
    ) -> Option<TierFacts> {
        let (tier, process) = (self.tier.as_mut()?, self.nodes[&id].running()?);
        let wall_clock_ms = self.observer.clocks.values().copied().max().unwrap_or(i64::MAX);
        let replica = partition.lock();
        let (log, end) = (&replica.log, replica.log.local_log_start_offset());
        let expiration_ms = log.config().producer_id_expiration.as_millis() as i64;
        let mut facts = TierFacts {
            local_log_start: end,
            read_from: from,
            producers: (from < end).then(|| log.producers().active_producers().collect()),
            producers_expire_ms: wall_clock_ms.saturating_sub(expiration_ms),
            wall_clock_ms,
            clock_lag_ms: tier.clock_lag_ms,
            ..TierFacts::default()
        };
        let key = (id, partition.id().clone());
        facts.has_lost_prefix = lost_prefix(log).is_some() && tier.lost_checkpoints.contains(&key);
        if !facts.has_lost_prefix {
            tier.epochs.insert(key.clone(), log.epochs().clone());
        }
        drop(replica);
        let epochs = tier.epochs.get(&key).cloned().unwrap_or_default();
        if facts.has_lost_prefix {
            facts.deleted_below = epochs.earliest().map_or(end, |first| first.start_offset);
        }
        let excused = |offset| {
            let batch = tier.batch_at(partition.id(), epochs.epoch_at(offset)?, offset)?;
            (excuses_damage && (facts.has_lost_prefix || tier.is_damaged(batch))).then_some(batch)
        };
        // Another broker may have removed the directory of a deleted topic.
        if self.cluster.topic(partition.id().topic_id).is_none() {
            return Some(TierFacts { is_topic_deleted: true, deleted_below: end, ..facts });
        }
        let _inspection = tier.disk.inspect();
        let mut next = from.max(facts.deleted_below);
        let mut read = || {
            while next < end {
                let before = next;
                match read_remote(&process.broker, partition, next, &self.cluster) {
                    Ok(RemoteBatches::DeletedBelow(offset)) => {
                        (facts.deleted_below, next) = (offset, offset);
                        facts.served.clear();
                    }
                    Ok(RemoteBatches::Found(bytes)) => {
                        parse_batches(bytes, &mut facts.served, &mut Vec::new())?;
                        next = facts.served.last().map_or(next, |batch| batch.next);
                    }
                    Err(error) => {
                        let batch =
                            excused(next).with_context(|| format!("offset {next}: {error}"))?;
                        facts.served.push(batch.clone());
                        next = batch.next;
                    }
                }
                ensure!(next > before, "offset {before}: the read is empty");
            }
            Ok(())
        };
        facts.error = read().err().map(|error| format!("{error:#}"));
        facts.served.retain(|batch| batch.base < end);
        Some(facts)
    }

    /// Reads every replica's part of the tier again, if `is_forced` or the store has changed.
    pub(super) fn reread_tier(&mut self, is_forced: bool) {
        let Some(tier) = &mut self.tier else { return };
        tier.is_reread_due = false;
        let syncs = tier.disk.syncs();
        if std::mem::replace(&mut tier.checked_syncs, syncs) == syncs && !is_forced {
            return;
        }
        let tiered =
            self.observer.seen.iter().filter(|(_, it)| it.facts.log_start < it.local_start);
        let tiered = tiered.map(|((id, _), it)| (*id, Arc::clone(&it.partition), it.facts.clone()));
        for (id, partition, facts) in Vec::from_iter(tiered) {
            if let Some(tier) = self.read_tier(id, &partition, facts.log_start, true) {
                let change =
                    LogChange { wall_clock_ms: tier.wall_clock_ms, ..LogChange::default() };
                self.checker.on_tiered_replica(id, partition.id(), (facts, change), tier);
            }
        }
    }

    /// Reports the topic configurations in a node's metadata, if that has changed.
    pub(super) fn observe_retention(&mut self, id: NodeId) {
        let node = &self.nodes[&id];
        let (Some(tier), Some(process)) = (&mut self.tier, node.running()) else { return };
        let image = &process.image;
        if tier.metadata_offsets.insert(id, image.offset()) == Some(image.offset()) {
            return;
        }
        let layers = ConfigLayers {
            dynamic_broker: image.configs(&ConfigResource::broker(id)),
            dynamic_default: image.configs(&ConfigResource::default_broker()),
            static_broker: Some(&node.config.properties),
        };
        for topic in image.topics().filter(|topic| !topic.name.starts_with("__")) {
            let configs = image.configs(&ConfigResource::topic(&*topic.name));
            let value = |key| layers.topic_value(key, configs);
            let limit = |key| value(key).and_then(|value| value.as_i64()).unwrap_or(-1);
            let retention = Retention {
                is_tiered: value("remote.storage.enable").and_then(|it| it.as_bool()) == Some(true),
                ms: limit("retention.ms"),
                bytes: limit("retention.bytes"),
            };
            for index in topic.partitions.keys() {
                let topic_partition = TopicPartition::new(topic.name.clone(), *index);
                let partition = TopicIdPartition { topic_id: topic.id, topic_partition };
                self.checker.on_retention(id, &partition, retention);
            }
        }
    }

    /// Reports the offsets in a DeleteRecords request that reaches a broker.
    pub(crate) fn observe_delete_records(&mut self, request: &RequestBody) {
        let RequestBody::DeleteRecords(request) = request else { return };
        for topic in &request.topics {
            for partition in &topic.partitions {
                if let Ok(id) = self.partition_id(&topic.name, partition.partition_index) {
                    self.checker.on_delete_records(&id, Offset(partition.offset));
                }
            }
        }
    }

    /// Counts the partitions of a response whose first batch is below the node's local log start.
    pub(crate) fn observe_fetch_response(&mut self, id: NodeId, response: &RpcOutcome) {
        let (Some(tier), RpcOutcome::Kafka(body)) = (&mut self.tier, response) else { return };
        let is_remote = |topic: (&str, TopicId), index: i32, records: &Records| {
            let name = self.cluster.topic(topic.1).map_or(topic.0, |topic| &topic.name);
            let seen = self.observer.seen.get(&(id, TopicPartition::new(name, index)));
            let first = records.read().ok().and_then(|bytes| {
                BatchView::parse(&bytes).ok().map(|view| view.header().next_offset())
            });
            seen.zip(first).is_some_and(|(seen, next)| next <= seen.local_start)
        };
        match body {
            ResponseBody::Fetch(response) => {
                for topic in &response.responses {
                    for data in &topic.partitions {
                        tier.is_reread_due |= data.error_code == ErrorCode::OffsetOutOfRange.code();
                        let key = (&*topic.topic, topic.topic_id);
                        if data.records.iter().any(|it| is_remote(key, data.partition_index, it)) {
                            tier.coverage.reads += 1;
                            tier.coverage.read_committed_reads +=
                                u64::from(data.aborted_transactions.is_some());
                        }
                    }
                }
            }
            ResponseBody::ShareFetch(response) => {
                for topic in &response.responses {
                    let key = ("", topic.topic_id);
                    let all = topic.partitions.iter();
                    let count =
                        all.filter(|it| is_remote(key, it.partition_index, &it.records)).count();
                    tier.coverage.reads += count as u64;
                    tier.coverage.share_reads += count as u64;
                }
            }
            _ => {}
        }
    }
}
