//! Reports each replica's log directory to the controller (KIP-858), so that it knows which
//! replicas a directory failure affects (C08).
//!
//! The controller infers this for a broker with one directory. Other brokers report where a replica
//! was created, moved or found after a restart. A replica in an offline directory is reported as
//! lost. One request is in flight at a time, and unconfirmed assignments are retried after a backoff.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::PartitionImage;
use controller::image::directory_id;
use protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use protocol::{ErrorCode, RequestBody, ResponseBody, TopicIdPartition, Uuid};
use replication::time::{Instant, Now};

use super::ReplicaManager;
use crate::core::host::CallError;
use crate::core::partition::Partition;

const VERSION: i16 = 0;
/// Controller request timeout.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff before resending an unconfirmed assignment.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// Maximum replicas per request, as in Kafka.
const MAX_PER_REQUEST: usize = 2250;

impl ReplicaManager {
    /// Reports the replica's directory if it differs from the metadata.
    pub(super) fn check_assignment(&self, partition: &Partition, image: &PartitionImage) {
        let dir_id = self.logs.dir_id(partition.dir());
        if !dir_id.is_zero() && image.directory_of(self.config.node) != dir_id {
            self.assign(partition.id().clone(), dir_id);
        }
    }

    /// Reports a replica as lost, if the controller has no real directory on record for it.
    pub(super) fn assign_lost(&self, id: TopicIdPartition, image: &PartitionImage) {
        let recorded = image.directory_of(self.config.node);
        if directory_id::is_reserved(recorded) && recorded != directory_id::LOST {
            self.assign(id, directory_id::LOST);
        }
    }

    pub(super) fn assign(&self, id: TopicIdPartition, dir: Uuid) {
        self.assignments.lock().put(id, dir);
        (self.host.wake_by)(self.now().monotonic);
    }

    /// Sends the queued updates unless a request is in flight. Returns the end of any backoff.
    pub(super) fn send_assignments(self: &Arc<Self>, now: Now) -> Option<Instant> {
        let taken = self.assignments.lock().take(MAX_PER_REQUEST, now.monotonic);
        let sent = match taken {
            Ok(sent) => sent,
            Err(again) => return again,
        };
        let request = self.assignment_request(&sent);
        let manager = Arc::downgrade(self);
        let reply = Box::new(move |result: Result<ResponseBody, CallError>| {
            if let Some(manager) = manager.upgrade() {
                manager.on_assignments_response(sent, result);
            }
        });
        let request = RequestBody::AssignReplicasToDirs(request);
        self.host.controller.call(None, VERSION, request, TIMEOUT, reply);
        None
    }

    fn assignment_request(
        &self,
        sent: &BTreeMap<TopicIdPartition, Uuid>,
    ) -> AssignReplicasToDirsRequest {
        let mut by_dir: BTreeMap<Uuid, Vec<TopicData>> = BTreeMap::new();
        for (id, dir) in sent {
            let topics = by_dir.entry(*dir).or_default();
            if topics.last().is_none_or(|topic| topic.topic_id != id.topic_id) {
                topics.push(TopicData { topic_id: id.topic_id, ..TopicData::default() });
            }
            if let Some(topic) = topics.last_mut() {
                let partition_index = id.topic_partition.partition;
                let partition = PartitionData { partition_index, ..PartitionData::default() };
                topic.partitions.push(partition);
            }
        }
        let directories = by_dir.into_iter().map(|(id, topics)| DirectoryData {
            id,
            topics,
            ..DirectoryData::default()
        });
        AssignReplicasToDirsRequest {
            broker_id: self.config.node.get(),
            broker_epoch: self.metadata().local_epoch.get(),
            directories: directories.collect(),
            ..AssignReplicasToDirsRequest::default()
        }
    }

    /// Requeues each assignment unless it succeeded, was superseded, or its topic or replica no
    /// longer exists.
    fn on_assignments_response(
        &self,
        sent: BTreeMap<TopicIdPartition, Uuid>,
        result: Result<ResponseBody, CallError>,
    ) {
        let finished = match result {
            Ok(ResponseBody::AssignReplicasToDirs(response)) if response.error_code == 0 => {
                finished(&response)
            }
            _ => BTreeMap::new(),
        };
        let now = self.now().monotonic;
        let wake_at = {
            let mut queue = self.assignments.lock();
            queue.on_response();
            for (id, dir) in sent {
                let key = (id.topic_id, id.topic_partition.partition);
                if !finished.contains_key(&key) {
                    queue.put_back(id, dir);
                    queue.back_off_until(now + RETRY_BACKOFF);
                }
            }
            queue.next_send_at(now)
        };
        if let Some(at) = wake_at {
            (self.host.wake_by)(at);
        }
    }
}

/// The partitions whose assignments need no retry.
fn finished(
    response: &AssignReplicasToDirsResponse,
) -> BTreeMap<(protocol::TopicId, i32), ErrorCode> {
    let topics = response.directories.iter().flat_map(|dir| &dir.topics);
    topics
        .flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let code = ErrorCode::from_code(partition.error_code);
                ((topic.topic_id, partition.partition_index), code)
            })
        })
        .filter(|(_, code)| {
            matches!(
                code,
                ErrorCode::None
                    | ErrorCode::UnknownTopicId
                    | ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::NotLeaderOrFollower
            )
        })
        .collect()
}
