//! Topic operations that retry while a new leader takes over.

use anyhow::{Context, ensure};
use protocol::ErrorCode;
use testkit::client::{Client, auto_create_request, batch_of};

use super::{TIMEOUT, retry};

/// Produces one batch with acks=all and returns its base offset. Retries NOT_LEADER_OR_FOLLOWER,
/// because metadata can show a leader before that broker has taken the role.
#[track_caller]
pub fn produce(client: &mut Client, topic: &str, partition: i32, values: &[&[u8]]) -> i64 {
    let batch = batch_of(values).expect("a batch");
    let response = retry("the broker to become leader", || {
        let response =
            client.produce(topic, partition, -1, batch.clone(), TIMEOUT).expect("a response");
        ensure!(response.error_code != ErrorCode::NotLeaderOrFollower.code(), "{response:?}");
        Ok(response)
    });
    assert_eq!(response.error_code, 0, "{response:?}");
    response.base_offset
}

/// Auto-creates `topic` if necessary. Returns the leader of partition 0 and a connection to it.
pub fn connect_to_leader(bootstrap: &str, topic: &str) -> (i32, Client) {
    retry("a leader", || {
        let metadata = Client::connect(bootstrap, TIMEOUT)?.call(12, auto_create_request(topic))?;
        let leader = metadata.topics[0].partitions.first().context("no partition")?.leader_id;
        let broker = metadata.brokers.iter().find(|broker| broker.node_id == leader);
        let broker = broker.context("no leader")?;
        let mut client = Client::connect(&format!("{}:{}", broker.host, broker.port), TIMEOUT)?;
        ensure!(client.list_offset(topic, 0, -1)?.0 == 0, "broker {leader} does not lead yet");
        Ok((leader, client))
    })
}
