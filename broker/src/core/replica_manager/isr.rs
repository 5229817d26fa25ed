//! ISR changes: the periodic check for lagging followers (H09), and AlterPartition requests.
//!
//! At most one request is in flight, and proposals made meanwhile are batched into the next. A
//! proposal with an unknown outcome is retried after a backoff (H13).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::alter_partition_request::TopicData;
use protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use protocol::{ErrorCode, NodeId, RequestBody, ResponseBody, TopicIdPartition};
use replication::internal::{alter_partition_entry, alter_partition_result};
use replication::isr::{AlterPartitionResponse as IsrResult, IsrProposal};
use replication::time::{Instant, Now};

use super::ReplicaManager;
use crate::core::host::CallError;
use crate::core::partition::{Replica, Task};

/// The version that carries topic ids and the broker epochs of the proposed members.
pub(super) const ALTER_PARTITION_VERSION: i16 = 3;
/// Controller request timeout.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff before resending a proposal with an unknown outcome.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

impl ReplicaManager {
    pub(super) fn enqueue_proposal(
        &self,
        partition: TopicIdPartition,
        proposal: IsrProposal,
        again: bool,
    ) {
        {
            let mut queue = self.alter_partition.lock();
            queue.put(partition, proposal);
            if again {
                let at = self.now().monotonic + RETRY_BACKOFF;
                queue.back_off_until(at);
                (self.host.wake_by)(at);
            }
        }
        // Send on the next tick, to keep the controller call off the request path.
        (self.host.wake_by)(self.now().monotonic);
    }

    /// Sends the queued updates unless a request is in flight. Returns the end of any backoff.
    pub fn send_proposals(self: &Arc<Self>, now: Now) -> Option<Instant> {
        let taken = self.alter_partition.lock().take(usize::MAX, now.monotonic);
        let sent = match taken {
            Ok(sent) => sent,
            Err(again) => return again,
        };
        let request = self.alter_partition_request(&sent);
        let manager = Arc::downgrade(self);
        let reply = Box::new(move |result: Result<ResponseBody, CallError>| {
            if let Some(manager) = manager.upgrade() {
                manager.on_alter_partition_response(&sent, result);
            }
        });
        self.host.controller.call(
            None,
            ALTER_PARTITION_VERSION,
            RequestBody::AlterPartition(request),
            TIMEOUT,
            reply,
        );
        None
    }

    fn alter_partition_request(
        &self,
        proposals: &BTreeMap<TopicIdPartition, IsrProposal>,
    ) -> AlterPartitionRequest {
        let mut topics: Vec<TopicData> = Vec::new();
        for (partition, proposal) in proposals {
            if topics.last().is_none_or(|topic| topic.topic_id != partition.topic_id) {
                topics.push(TopicData { topic_id: partition.topic_id, ..TopicData::default() });
            }
            let data = alter_partition_entry(partition.topic_partition.partition, proposal);
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(data);
            }
        }
        AlterPartitionRequest {
            broker_id: self.config.node.get(),
            broker_epoch: self.metadata().local_epoch.get(),
            topics,
            ..AlterPartitionRequest::default()
        }
    }

    fn on_alter_partition_response(
        self: &Arc<Self>,
        sent: &BTreeMap<TopicIdPartition, IsrProposal>,
        result: Result<ResponseBody, CallError>,
    ) {
        let mut results = match result {
            Ok(ResponseBody::AlterPartition(response)) if response.error_code == 0 => {
                partition_results(&response)
            }
            Ok(ResponseBody::AlterPartition(response)) => {
                let error = ErrorCode::from_code(response.error_code);
                same_result_for_all(sent, &IsrResult::Error(error))
            }
            Ok(_) | Err(_) => {
                same_result_for_all(sent, &IsrResult::Error(ErrorCode::RequestTimedOut))
            }
        };
        self.alter_partition.lock().on_response();
        for (id, proposal) in sent {
            let key = (id.topic_id, id.topic_partition.partition);
            let lost = IsrResult::Error(ErrorCode::UnknownServerError);
            let result = results.remove(&key).unwrap_or(lost);
            self.on_proposal_response(id, proposal, &result);
        }
        let now = self.now();
        if let Some(at) = self.send_proposals(now) {
            (self.host.wake_by)(at);
        }
    }

    fn on_proposal_response(
        &self,
        id: &TopicIdPartition,
        proposal: &IsrProposal,
        result: &IsrResult,
    ) {
        let Ok(partition) = self.partition(&id.topic_partition, id.topic_id) else {
            return;
        };
        let metadata = self.metadata();
        let now = self.now();
        let mut replica = partition.lock();
        let facts = replica.facts();
        let effects = replica.state.on_alter_partition_response(
            proposal,
            result,
            &facts,
            metadata.as_ref(),
            now.monotonic,
        );
        let deferred = replica.apply_effects(effects);
        drop(replica);
        match deferred {
            Ok(deferred) => self.apply_deferred(&partition, deferred),
            Err(error) => self.on_storage_failure(&partition, &error),
        }
    }

    /// Proposes removing lagging followers from the ISRs (H09). Only a follower that is behind can
    /// lag, so a partition leaves the queue once all of them have its log end offset.
    pub(super) fn shrink_isrs(&self, now: Now) {
        let metadata = self.metadata();
        for partition in self.logs.take_changed(Task::IsrCheck).filter_map(|(_, online)| online) {
            let mut replica = partition.lock();
            if !has_follower_behind(&replica) {
                continue;
            }
            partition.enqueue(Task::IsrCheck);
            let facts = replica.facts();
            let effects = replica.state.maybe_shrink_isr(&facts, metadata.as_ref(), now.monotonic);
            let deferred = replica.apply_effects(effects);
            drop(replica);
            match deferred {
                Ok(deferred) => self.apply_deferred(&partition, deferred),
                Err(error) => self.on_storage_failure(&partition, &error),
            }
        }
    }
}

/// Whether this replica leads, and another member of its ISR is not at its log end.
fn has_follower_behind(Replica { state, log, .. }: &Replica) -> bool {
    let is_behind = |id: &NodeId| {
        let follower = state.follower(*id);
        *id != state.node() && follower.is_none_or(|it| it.log_end.offset != log.log_end_offset())
    };
    state.isr().is_some_and(|isr| isr.effective().iter().any(is_behind))
}

type IsrResults = BTreeMap<(protocol::TopicId, i32), IsrResult>;

fn same_result_for_all(
    sent: &BTreeMap<TopicIdPartition, IsrProposal>,
    result: &IsrResult,
) -> IsrResults {
    sent.keys().map(|id| ((id.topic_id, id.topic_partition.partition), result.clone())).collect()
}

fn partition_results(response: &AlterPartitionResponse) -> IsrResults {
    let mut results = IsrResults::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let result = alter_partition_result(partition);
            results.insert((topic.topic_id, partition.partition_index), result);
        }
    }
    results
}
