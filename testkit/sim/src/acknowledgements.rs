//! Checks that the `acks=all` writes of actions and scripts are committed when they are
//! acknowledged (INV-I2). The simulated producers report their own.

use bytes::Bytes;
use protocol::records::BatchView;
use protocol::{NodeId, Offset, RequestBody, ResponseBody, TopicIdPartition, Uuid};
use testkit_client::read_batches;

use super::network::RpcResponse;
use super::world::Simulation;

/// One partition's batch in an `acks=all` request.
#[derive(Debug)]
pub(super) struct Write {
    node: NodeId,
    partition: TopicIdPartition,
    batch: Bytes,
}

impl Simulation {
    /// The writes in a request. Topic names are resolved as the broker does, since its metadata may
    /// still have an earlier topic of that name.
    pub(super) fn durable_writes(&self, to: NodeId, request: &RequestBody) -> Vec<Write> {
        let process = self.nodes.get(&to).and_then(|node| node.running());
        let (RequestBody::Produce(produce), Some(process)) = (request, process) else {
            return Vec::new();
        };
        let online = process.broker.replicas.online_partitions();
        let topics = produce.topic_data.iter().filter(|_| produce.acks == -1);
        let sent =
            topics.flat_map(|topic| topic.partition_data.iter().map(move |data| (topic, data)));
        sent.filter_map(|(topic, data)| {
            let partition = online
                .iter()
                .map(|it| it.id())
                .find(|id| is_named(id, (&topic.name, topic.topic_id), data.index))?;
            Some(Write {
                node: to,
                partition: partition.clone(),
                batch: data.records.as_ref()?.read().ok()?,
            })
        })
        .collect()
    }

    /// Checks the response to the request `rpc`.
    pub(super) fn check_acknowledgements(&mut self, rpc: u64, response: &RpcResponse) {
        let writes = self.observer.durable_writes.remove(&rpc).unwrap_or_default();
        let RpcResponse::Kafka(ResponseBody::Produce(response)) = response else { return };
        for topic in &response.responses {
            for result in topic.partition_responses.iter().filter(|it| it.error_code == 0) {
                let is_own = |it: &&Write| {
                    is_named(&it.partition, (&topic.name, topic.topic_id), result.index)
                };
                if let Some(write) = writes.iter().find(is_own) {
                    self.check_write(write, Offset(result.base_offset));
                }
            }
        }
    }

    fn check_write(&mut self, Write { node, partition, batch }: &Write, base: Offset) {
        let mut sent = Vec::new();
        if self.cluster.topic_id(&partition.topic_partition.topic) != Some(partition.topic_id)
            || read_batches(batch.clone(), 0, &mut sent).is_err()
        {
            return;
        }
        // A repeated sequence number acknowledges the first batch, whose values may differ.
        let header = BatchView::parse(batch).ok().map(|view| *view.header());
        let first = header.filter(|it| it.producer_id().get() >= 0).and_then(|header| {
            let stamp = ((header.producer_id(), header.producer_epoch()), header.base_sequence());
            let mut log = self.checker.batches(*node, partition).iter().rev();
            log.find(|it| it.base == base && (it.producer, it.base_sequence) == stamp)
        });
        let values: Vec<Bytes> = match first.filter(|it| it.records.len() == sent.len()) {
            Some(first) => first.records.iter().map(|it| it.value().1).collect(),
            None => sent.into_iter().map(|it| it.value.unwrap_or_default().into()).collect(),
        };
        self.checker.on_acked(partition, base, &values);
    }
}

/// A Produce message names a topic by name or by id, depending on its version.
fn is_named(id: &TopicIdPartition, (name, topic_id): (&str, Uuid), index: i32) -> bool {
    id.topic_partition.partition == index
        && (id.topic_id == topic_id || *id.topic_partition.topic == *name)
}
