//! Reads the cluster metadata that a broker reports to clients, for conditions.

use protocol::messages::DescribeTopicPartitionsRequest;
use protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use protocol::{RequestBody, ResponseBody};
use testkit_client::metadata_request;

use super::Run;
use super::state::Observed;
use crate::NodeId;
use crate::error::Result;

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
    fn call_any(&mut self, version: i16, body: RequestBody) -> Result<Observed<ResponseBody>> {
        let Some(node) = self.reachable_brokers()?.first().copied() else {
            return Ok(Err("no broker is running and live".to_owned()));
        };
        Ok(self.call(node, version, body).map_err(|error| format!("node {node}: {error:#}")))
    }

    /// The brokers in a Metadata response, sorted.
    pub(super) fn metadata_brokers(&mut self) -> Result<Observed<Vec<NodeId>>> {
        let response = self.call_any(12, metadata_request(Some(&[])).into())?;
        Ok(response.and_then(|body| match body {
            ResponseBody::Metadata(it) => {
                Ok(sorted(it.brokers.iter().map(|b| b.node_id).collect()))
            }
            _ => Err("the response has the wrong type".to_owned()),
        }))
    }

    /// Only DescribeTopicPartitions reports the last known leader.
    pub(super) fn candidates(&mut self, topic: &str, index: i32) -> Result<Observed<Candidates>> {
        let cursor =
            Cursor { topic_name: topic.into(), partition_index: index, ..Cursor::default() };
        let request = DescribeTopicPartitionsRequest {
            topics: vec![TopicRequest { name: topic.into(), ..TopicRequest::default() }],
            response_partition_limit: 1,
            cursor: Some(cursor),
            ..DescribeTopicPartitionsRequest::default()
        };
        Ok(self.call_any(0, request.into())?.and_then(|body| {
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
