//! Reports to the checker which deletions of records a broker has confirmed to a client (INV-I19).

use std::collections::BTreeMap;

use protocol::{NodeId, Offset, RequestBody, ResponseBody, TopicIdPartition, TopicPartition, Uuid};

use crate::network::RpcOutcome;
use crate::world::Simulation;

/// A DeleteRecords request that has reached a broker.
#[derive(Debug)]
pub(crate) struct Deletion {
    node: NodeId,
    offsets: BTreeMap<TopicPartition, (TopicIdPartition, Offset)>,
}

impl Simulation {
    /// Resolves the topic names and the offset -1 as `node` is about to.
    pub(crate) fn observe_deletion_request(
        &mut self,
        node: NodeId,
        rpc: u64,
        request: &RequestBody,
    ) {
        let RequestBody::DeleteRecords(request) = request else { return };
        let Some(process) = self.nodes[&node].running() else { return };
        let mut offsets = BTreeMap::new();
        for topic in &request.topics {
            for requested in &topic.partitions {
                let name = TopicPartition::new(topic.name.as_str(), requested.partition_index);
                let Ok(partition) = process.broker.replicas.partition(&name, Uuid::ZERO) else {
                    continue;
                };
                let below = match Offset(requested.offset) {
                    Offset::NONE => partition.lock().state.high_watermark().offset,
                    offset => offset,
                };
                offsets.insert(name, (partition.id().clone(), below));
            }
        }
        self.observer.deletions.insert(rpc, Deletion { node, offsets });
    }

    /// Reports the partitions that succeeded in the response to the request `rpc`.
    pub(crate) fn observe_deletion_response(&mut self, rpc: u64, response: &RpcOutcome) {
        let Some(Deletion { node, offsets }) = self.observer.deletions.remove(&rpc) else { return };
        let RpcOutcome::Kafka(ResponseBody::DeleteRecords(response)) = response else { return };
        for topic in &response.topics {
            for result in topic.partitions.iter().filter(|result| result.error_code == 0) {
                let name = TopicPartition::new(topic.name.as_str(), result.partition_index);
                if let Some((partition, below)) = offsets.get(&name) {
                    self.checker.on_deletion_confirmed(node, partition, *below);
                }
            }
        }
    }
}
