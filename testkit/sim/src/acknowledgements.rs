//! Checks that the `acks=all` writes of actions and scripts are committed when they are
//! acknowledged (INV-I2). The simulated producers report their own. A write that cannot be
//! checked is counted in [`crate::Coverage::unchecked_writes`].

use bytes::Bytes;
use protocol::records::BatchView;
use protocol::{NodeId, Offset, RequestBody, ResponseBody, TopicIdPartition, Uuid};
use testkit_client::read_batches;

use super::network::RpcOutcome;
use super::world::Simulation;

/// One partition's batch in an `acks=all` request.
#[derive(Debug)]
pub(super) struct Write {
    node: NodeId,
    partition: TopicIdPartition,
    batch: Bytes,
}

impl Simulation {
    /// The writes in a request, if it is an `acks=all` Produce. Topic names are resolved as the broker
    /// does, since its metadata may still have an earlier topic of that name.
    pub(super) fn durable_writes(&self, to: NodeId, request: &RequestBody) -> Option<Vec<Write>> {
        let produce = match request {
            RequestBody::Produce(produce) if produce.acks == -1 => produce,
            _ => return None,
        };
        let process = self.nodes.get(&to).and_then(|node| node.running());
        let online = process.map(|it| it.broker.replicas.online_partitions()).unwrap_or_default();
        let topics = produce.topic_data.iter();
        let sent =
            topics.flat_map(|topic| topic.partition_data.iter().map(move |data| (topic, data)));
        let writes = sent.filter_map(|(topic, data)| {
            let partition = online
                .iter()
                .map(|it| it.id())
                .find(|id| is_named(id, (&topic.name, topic.topic_id), data.index))?;
            Some(Write {
                node: to,
                partition: partition.clone(),
                batch: data.records.as_ref().and_then(|it| it.read().ok()).unwrap_or_default(),
            })
        });
        Some(writes.collect())
    }

    /// Checks the response to the request `rpc`.
    pub(super) fn check_acknowledgements(&mut self, rpc: u64, response: &RpcOutcome) {
        let Some(writes) = self.observer.durable_writes.remove(&rpc) else { return };
        let RpcOutcome::Kafka(ResponseBody::Produce(response)) = response else { return };
        for topic in &response.responses {
            for result in topic.partition_responses.iter().filter(|it| it.error_code == 0) {
                let is_own = |it: &&Write| {
                    is_named(&it.partition, (&topic.name, topic.topic_id), result.index)
                };
                match writes.iter().find(is_own) {
                    Some(write) => self.check_write(write, Offset(result.base_offset)),
                    // The broker opened the partition while the request was in transit.
                    None => self.observer.unchecked_writes += 1,
                }
            }
        }
    }

    fn check_write(&mut self, Write { node, partition, batch }: &Write, base: Offset) {
        let mut sent = Vec::new();
        let read = read_batches(batch.clone(), 0, &mut sent);
        if read.is_err() || sent.is_empty() {
            let cause =
                read.err().map_or("it has no complete record".into(), |it| format!("{it:#}"));
            return self.checker.on_unreadable_acked(partition, base, &cause);
        }
        // The checker does not follow the log of a deleted topic to its end.
        if self.cluster.topic_id(&partition.topic_partition.topic) != Some(partition.topic_id) {
            self.observer.unchecked_writes += 1;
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use anyhow::Result;
    use protocol::ApiKey;
    use protocol::records::BatchBuilder;
    use testkit_client::{delete_topics_request, produce_request, responses};

    use super::*;
    use crate::{HoldId, MessageKind, SimSetup};

    fn batch() -> Result<Bytes> {
        let mut builder = BatchBuilder::new(Offset::ZERO);
        builder.append(0, None, Some(b"a".as_slice()), [])?;
        Ok(builder.build()?)
    }

    /// A cluster that has committed an `acks=all` write, the write's RPC, and the hold on its response.
    fn with_held_acknowledgement() -> Result<(Simulation, u64, HoldId)> {
        let mut simulation = SimSetup::new(1).start()?;
        simulation.wait_until_all_live()?;
        simulation.create_topic("t", &[&[1]], &[])?;
        let hold = simulation.hold(MessageKind::Response(ApiKey::Produce), None, None);
        let request = produce_request("t", 0, -1, batch()?, Duration::from_secs(1));
        let rpc = simulation.send(NodeId(1), 12, request);
        simulation
            .run_until("the response", Duration::from_secs(1), |it| it.network.held(hold) == 1)?;
        Ok((simulation, rpc, hold))
    }

    #[test]
    fn an_unreadable_acknowledged_batch_is_a_violation() -> Result<()> {
        let whole = batch()?;
        let mut corrupt = whole.to_vec();
        corrupt[whole.len() - 2] ^= 1;
        for batch in [corrupt.into(), whole.slice(..whole.len() - 1), Bytes::new()] {
            let (mut simulation, rpc, hold) = with_held_acknowledgement()?;
            // The broker rejects such a batch, so it replaces one that was accepted.
            simulation.observer.durable_writes.get_mut(&rpc).unwrap()[0].batch = batch;
            simulation.continue_after_violations();
            simulation.release(hold);
            assert_eq!(responses::of_produce(simulation.wait_for_response(rpc)?)?.error_code, 0);
            let [found] = simulation.violations() else { panic!("{:?}", simulation.violations()) };
            assert!(found.invariant == "I2" && found.what.contains("unreadable"), "{found}");
        }
        Ok(())
    }

    #[test]
    fn a_write_is_unchecked_only_if_its_topic_is_deleted() -> Result<()> {
        for is_deleted in [false, true] {
            let (mut simulation, rpc, hold) = with_held_acknowledgement()?;
            if is_deleted {
                simulation.call(NodeId(1), 5, delete_topics_request(&["t"]))?;
            }
            simulation.release(hold);
            assert_eq!(responses::of_produce(simulation.wait_for_response(rpc)?)?.error_code, 0);
            assert_eq!(simulation.coverage().unchecked_writes, u64::from(is_deleted));
            assert_eq!(simulation.coverage().unchecked_writes_notice().is_some(), is_deleted);
        }
        Ok(())
    }
}
