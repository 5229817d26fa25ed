//! Reads the cluster metadata that a broker reports to clients, for conditions and placement.

use std::collections::BTreeMap;

use protocol::messages::MetadataResponse;
use protocol::{RequestBody, ResponseBody};
use testkit_client::{describe_partition_request, describe_quorum_request, metadata_request};

use super::Run;
use super::state::Observed;
use crate::error::Result;
use crate::{NodeId, Snapshot, placement};

/// A partition's candidates for leadership outside the ISR (KIP-966). Both lists are sorted.
pub(super) struct Candidates {
    pub elr: Vec<NodeId>,
    pub last_known: Vec<NodeId>,
}

fn sorted(mut nodes: Vec<NodeId>) -> Vec<NodeId> {
    nodes.sort_unstable();
    nodes
}

impl Run<'_> {
    /// Sends a request to `node`, or else to any broker.
    pub(super) fn call_any(
        &mut self,
        node: Option<NodeId>,
        version: i16,
        body: RequestBody,
    ) -> Result<Observed<ResponseBody>> {
        let node = if node.is_some() { node } else { self.reachable_brokers()?.first().copied() };
        let Some(node) = node else { return Ok(Err("no broker is running and live".to_owned())) };
        Ok(self.call(node, version, body).map_err(|error| format!("node {node}: {error:#}")))
    }

    /// See [`placement::assign`].
    pub(super) fn assign_replicas(
        &mut self,
        partitions: i32,
        factor: i16,
    ) -> Result<Option<Vec<Vec<NodeId>>>> {
        let mut racks = BTreeMap::new();
        let response = self.call_any(None, 12, metadata_request(Some(&[])).into())?;
        if let Ok(ResponseBody::Metadata(it)) = response {
            racks.extend(it.brokers.into_iter().filter_map(|it| Some((it.node_id, it.rack?))));
        }
        let snapshot = self.driver.snapshot(false)?;
        let sizes = usize::try_from(partitions).ok().zip(usize::try_from(factor).ok());
        Ok(sizes.and_then(|(count, factor)| placement::assign(&snapshot, &racks, count, factor)))
    }

    /// The brokers in a Metadata response, sorted, and the topics if they are wanted.
    pub(super) fn metadata(
        &mut self,
        node: Option<NodeId>,
        has_topics: bool,
    ) -> Result<Observed<(Vec<NodeId>, Vec<String>)>> {
        let request = metadata_request((!has_topics).then_some(&[]));
        Ok(self.call_any(node, 12, request.into())?.and_then(|body| {
            let response = MetadataResponse::try_from(body).map_err(|error| error.to_string())?;
            let topics = response.topics.into_iter().filter(|topic| !topic.is_internal);
            let brokers = sorted(response.brokers.iter().map(|broker| broker.node_id).collect());
            Ok((brokers, topics.filter_map(|topic| topic.name).collect()))
        }))
    }

    /// The active controller's epoch. A snapshot of Apache Kafka does not have it.
    pub(super) fn controller_epoch(&mut self, snapshot: &Snapshot) -> Result<Option<i32>> {
        let Some(active) = snapshot.active_controller else { return Ok(None) };
        if let Some(quorum) = snapshot.node(active).and_then(|node| node.quorum) {
            return Ok(Some(quorum.epoch));
        }
        let response = self.call_any(None, 2, describe_quorum_request().into())?;
        let Ok(ResponseBody::DescribeQuorum(response)) = response else { return Ok(None) };
        let mut described = response.topics.iter().flat_map(|topic| &topic.partitions);
        let current = described.find(|it| it.error_code == 0 && it.leader_id == active);
        Ok(current.map(|it| it.leader_epoch))
    }

    /// Only DescribeTopicPartitions reports the last known leader.
    pub(super) fn candidates(&mut self, topic: &str, index: i32) -> Result<Observed<Candidates>> {
        let request = describe_partition_request(topic, index);
        Ok(self.call_any(None, 0, request.into())?.and_then(|body| {
            let ResponseBody::DescribeTopicPartitions(response) = body else {
                return Err("the response has the wrong type".to_owned());
            };
            let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
            let found = partitions.next().ok_or("the broker does not know the partition")?;
            Ok(Candidates {
                elr: sorted(found.eligible_leader_replicas.unwrap_or_default()),
                last_known: sorted(found.last_known_elr.unwrap_or_default()),
            })
        }))
    }
}
