//! Replica-to-directory assignments and log directory failures (C08, KIP-858).
//!
//! Replicas in a failed directory lose leadership and leave every ISR that has another member. The
//! broker's other directories are unaffected. A directory comes back online when a restarted broker
//! registers it again.

use protocol::ErrorCode;
use protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData as Requested, TopicData as RequestedTopic,
};
use protocol::messages::assign_replicas_to_dirs_response::{
    DirectoryData, PartitionData, TopicData,
};
use protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerRegistrationRequest,
};
use protocol::types::{NodeId, TopicId, Uuid};
use replication::bugs::HistoricalBug;

use super::ControllerState;
use super::partition_change::Election;
use crate::image::directory_id;
use crate::records::{BrokerChange, Id, IdList};

impl ControllerState {
    /// Rejects directory ids that are reserved, duplicated or registered by another broker.
    pub(super) fn check_directories(
        &self,
        request: &BrokerRegistrationRequest,
    ) -> Result<(), ErrorCode> {
        let dirs = &request.log_dirs;
        let is_wrong = |at: usize| {
            directory_id::is_reserved(dirs[at])
                || dirs[..at].contains(&dirs[at])
                || self.image.brokers().any(|broker| {
                    broker.id.get() != request.broker_id && broker.log_dirs.contains(&dirs[at])
                })
        };
        if (0..dirs.len()).any(is_wrong) {
            return Err(ErrorCode::InvalidRegistration);
        }
        Ok(())
    }

    /// Takes directories offline as reported in a heartbeat. Idempotent, because every heartbeat
    /// repeats the list.
    pub(super) fn take_dirs_offline(&mut self, id: NodeId, failed: &[Uuid]) {
        let Some(broker) = self.image.broker(id).cloned() else {
            return;
        };
        let (gone, left): (Vec<Uuid>, Vec<Uuid>) =
            broker.log_dirs.iter().copied().partition(|dir| failed.contains(dir));
        if gone.is_empty() || left.is_empty() {
            // A broker with no directory left is fenced instead; see `has_no_dir_left`.
            return;
        }
        let lost: Vec<(TopicId, i32)> = self
            .image
            .partitions()
            .filter(|(_, _, partition)| gone.contains(&partition.directory_of(id)))
            .map(|(topic, index, _)| (topic.id, index))
            .collect();
        for (topic, index) in lost {
            self.leave_isr(topic, index, id);
        }
        self.sessions.add_failed_dirs(id, gone);
        let left = IdList { ids: left.into_iter().map(Id::from).collect() };
        self.emit(BrokerChange { log_dirs: Some(left), ..self.broker_change(id) });
    }

    /// Whether all of a broker's directories have failed. It then stays fenced until it restarts
    /// with a usable one.
    pub(super) fn has_no_dir_left(&self, id: NodeId, failed: &[Uuid]) -> bool {
        self.image.broker(id).is_some_and(|broker| {
            !broker.log_dirs.is_empty() && broker.log_dirs.iter().all(|dir| failed.contains(dir))
        })
    }

    /// Revokes a replica's leadership and removes it from the ISR, if that has another member.
    fn leave_isr(&mut self, topic: TopicId, index: i32, id: NodeId) {
        self.elect(topic, index, None, |builder| {
            builder.excluded = Some(id);
            builder.target_isr.retain(|member| *member != id);
        });
    }

    pub(super) fn on_assign_replicas_to_dirs(
        &mut self,
        request: &AssignReplicasToDirsRequest,
    ) -> AssignReplicasToDirsResponse {
        let broker = match self.check_broker_epoch(request.broker_id, request.broker_epoch) {
            Ok(broker) => broker,
            Err(error) => {
                return AssignReplicasToDirsResponse {
                    error_code: error.code(),
                    ..Default::default()
                };
            }
        };
        let directories = request
            .directories
            .iter()
            .map(|requested| self.assign_to_dir(broker, requested))
            .collect();
        AssignReplicasToDirsResponse { directories, ..Default::default() }
    }

    fn assign_to_dir(&mut self, broker: NodeId, requested: &Requested) -> DirectoryData {
        let topics =
            requested.topics.iter().map(|topic| self.assign_topic(broker, requested.id, topic));
        DirectoryData { id: requested.id, topics: topics.collect(), ..Default::default() }
    }

    fn assign_topic(&mut self, broker: NodeId, dir: Uuid, requested: &RequestedTopic) -> TopicData {
        let partitions = requested.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            let outcome = self.assign_replica(broker, dir, requested.topic_id, index);
            PartitionData {
                partition_index: index,
                error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
                ..Default::default()
            }
        });
        TopicData {
            topic_id: requested.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    }

    fn assign_replica(
        &mut self,
        broker: NodeId,
        dir: Uuid,
        topic_id: TopicId,
        index: i32,
    ) -> Result<(), ErrorCode> {
        let topic = self.image.topic(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partitions.get(&index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !partition.replicas.contains(&broker) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let recorded = partition.directory_of(broker);
        let has_online =
            |dir| self.image.broker(broker).is_none_or(|broker| broker.has_online_dir(dir));
        // A broker recreates no log of a failed directory (C08), so it must have moved this one in time.
        let was_moved = self.sessions.has_failed_dir(broker, recorded);
        let mut excluded = None;
        if !has_online(dir) {
            self.leave_isr(topic_id, index, broker);
        } else if !directory_id::is_reserved(recorded) && !has_online(recorded) && !was_moved {
            // The previous directory was wiped or removed from the broker's configuration, so this
            // replica is empty unless an operator moved its files (C09).
            self.exclude_lost_replica(topic_id, index, broker);
            if self.rules.has(HistoricalBug::LostLogStaysEligible) {
                self.skip_next_election((topic_id, index), broker);
                excluded = Some(broker);
            }
        }
        // A directory assignment implies nothing about log contents, so never elect uncleanly for
        // it.
        self.elect(topic_id, index, Some(Election::Online), |builder| {
            builder.target_directory = Some((broker, dir));
            builder.excluded = excluded;
        });
        Ok(())
    }
}
