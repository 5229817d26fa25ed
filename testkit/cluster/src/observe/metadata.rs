//! Fetches the metadata that brokers report to clients.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, anyhow};
use protocol::messages::MetadataResponse;
use protocol::messages::metadata_response::MetadataResponsePartition;
use testkit_client::Client;

use crate::NodeId;

/// Returns a broker's metadata, and the connection, which client faults do not affect.
pub(crate) fn fetch_metadata(
    address: &str,
    timeout: Duration,
) -> Result<(Client, MetadataResponse)> {
    let mut client = Client::connect(address, timeout)?.internal();
    let metadata = client.metadata()?;
    Ok((client, metadata))
}

/// The metadata of the first broker that responds.
pub(crate) fn first_metadata(
    brokers: &BTreeMap<NodeId, String>,
    timeout: Duration,
) -> Result<MetadataResponse> {
    let none = Err(anyhow!("no broker is running"));
    brokers.values().fold(none, |found, address| {
        found.or_else(|_| fetch_metadata(address, timeout).map(|(_, metadata)| metadata))
    })
}

/// The sorted ids of the live brokers in a Metadata response.
pub(crate) fn live_nodes(metadata: &MetadataResponse) -> Vec<NodeId> {
    let mut live: Vec<NodeId> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
    live.sort_unstable();
    live
}

/// The partitions of `topic` in a Metadata response.
pub fn partitions_of(metadata: &MetadataResponse, topic: &str) -> Vec<MetadataResponsePartition> {
    let topics = metadata.topics.iter().filter(|known| known.name.as_deref() == Some(topic));
    topics.flat_map(|known| known.partitions.clone()).collect()
}
