//! Opens data in format version 1. `tools/released-data/record.py` wrote the expected values.

use anyhow::{Context, Result, ensure};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::{DescribeConfigsRequest, ListGroupsRequest, ListTransactionsRequest};
use serde_json::json;
use testkit::client::{Client, batch_of, fetch_request};
use testkit::group::GroupClient;

use crate::{
    RELEASES, RELEASES_WITH_EXPLORE, TIMEOUT, Upgraded, fixture, highwater, in_parallel, retry,
};

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const READ_COMMITTED: i8 = 1;

impl Upgraded {
    fn client(&self, broker: i32) -> Result<Client> {
        Client::connect(&self.brokers[usize::try_from(broker - 1)?], TIMEOUT)
    }

    /// Connects to the leader of the topic's only partition, if all replicas are in sync.
    fn leader(&self, topic: &str) -> Result<Client> {
        let topics = self.client(1)?.metadata()?.topics;
        let found = topics.iter().find(|each| each.name.as_deref() == Some(topic));
        let partition = &found.context("the topic is missing")?.partitions[0];
        ensure!(partition.isr_nodes.len() == 3, "the ISR is {:?}", partition.isr_nodes);
        self.client(partition.leader_id)
    }

    fn assert_values(&self, topic: &str, expected: &[String]) {
        retry(|| {
            let records = self.leader(topic)?.read_all(topic, 0, 0)?;
            let values = records.into_iter().map(|record| String::from_utf8(record.value.unwrap()));
            let values = values.collect::<Result<Vec<_>, _>>()?;
            ensure!(values == expected, "{topic} holds {values:?}");
            Ok(())
        });
    }

    fn assert_orders(&self, count: i64) {
        let expected: Vec<_> = (0..count).map(|number| format!("order-{number}")).collect();
        self.assert_values("orders", &expected);
        let batch = batch_of(&[b"after the upgrade"]).unwrap();
        let response = retry(|| self.leader("orders")).produce("orders", 0, -1, batch, TIMEOUT);
        let response = response.unwrap();
        assert_eq!((response.error_code, response.base_offset), (0, count));
    }

    fn assert_configs(&self) {
        for (resource_type, name, key, value) in [
            (TOPIC_RESOURCE, "orders", "min.insync.replicas", "2"),
            (TOPIC_RESOURCE, "transfers", "retention.ms", "-1"),
            (BROKER_RESOURCE, "1", "message.max.bytes", "777777"),
        ] {
            let resources = vec![DescribeConfigsResource {
                resource_type,
                resource_name: name.into(),
                configuration_keys: Some(vec![key.into()]),
                ..Default::default()
            }];
            let request = DescribeConfigsRequest { resources, ..Default::default() };
            let response = self.client(1).unwrap().call(4, request).unwrap();
            assert_eq!(response.results[0].configs[0].value.as_deref(), Some(value), "{key}");
        }
    }

    fn assert_group(&self, group_type: &str, offset: i64) {
        let id = format!("{group_type}-group");
        let mut group = GroupClient::new(&self.brokers.join(","), &id);
        assert_eq!(group.committed("orders", 0, TIMEOUT).unwrap(), offset);
        let mut coordinator = retry(|| self.leader("__consumer_offsets"));
        let groups = coordinator.call(5, ListGroupsRequest::default()).unwrap().groups;
        assert_eq!(groups.iter().find(|each| each.group_id == id).unwrap().group_type, group_type);
    }

    /// Each transaction wrote one record, whose value is its transactional id.
    fn assert_transactions(&self, expected: &[(&str, &str)]) {
        let values: Vec<_> = expected.iter().map(|(id, _)| id.to_string()).collect();
        self.assert_values("transfers", &values);
        let states = retry(|| {
            let request = ListTransactionsRequest::default();
            let response = self.leader("__transaction_state")?.call(0, request)?;
            ensure!(response.transaction_states.len() == expected.len(), "{response:?}");
            Ok(response.transaction_states)
        });
        for (id, state) in expected {
            let found = states.iter().find(|each| each.transactional_id == *id).unwrap();
            assert_eq!(found.transaction_state, *state);
        }
        let mut request = fetch_request("transfers", 0, 0);
        request.isolation_level = READ_COMMITTED;
        let data = retry(|| self.leader("transfers")).fetch_with(12, request, "transfers").unwrap();
        let aborted = data.aborted_transactions.unwrap();
        assert_eq!(aborted.iter().map(|each| each.first_offset).collect::<Vec<_>>(), [2]);
        assert_eq!(data.last_stable_offset, 4);
    }

    /// Checks the records of `jobs` that the share group has neither accepted nor rejected.
    fn assert_share_group(&self, values: &[&str], delivery_counts: &[u8]) {
        retry(|| self.leader("jobs"));
        let fetch = json!({
            "topic": "jobs", "group": "workers", "consumer": "after-upgrade", "max_wait_ms": 30_000,
            "values": values, "delivery_counts": delivery_counts,
        });
        self.perform("share-fetch", fetch);
    }
}

#[test]
fn data_from_a_clean_stop_opens_whole() {
    for release in RELEASES {
        let has_share_group = RELEASES_WITH_EXPLORE.contains(&release);
        let cluster = Upgraded::start(release, "clean-stop.tar.gz", has_share_group);
        cluster.assert_orders(10);
        cluster.assert_configs();
        cluster.assert_group("classic", 3);
        cluster.assert_group("consumer", 7);
        cluster
            .assert_transactions(&[("committed", "CompleteCommit"), ("aborted", "CompleteAbort")]);
        if has_share_group {
            cluster.assert_share_group(&["b", "e", "f"], &[2, 1, 1]);
        }
    }
}

#[test]
fn data_from_a_crash_opens_whole() {
    // Each cluster first waits for its brokers' old sessions to expire.
    in_parallel(RELEASES, assert_opens_after_crash);
}

fn assert_opens_after_crash(release: &str) {
    let has_share_group = RELEASES_WITH_EXPLORE.contains(&release);
    let cluster = Upgraded::start(release, "crash.tar.gz", has_share_group);
    cluster.assert_orders(20);
    cluster.assert_configs();
    cluster.assert_group("classic", 15);
    cluster.assert_group("consumer", 7);
    cluster.assert_transactions(&[
        ("committed", "CompleteCommit"),
        ("aborted", "CompleteAbort"),
        ("open", "Ongoing"),
    ]);
    if has_share_group {
        cluster.assert_share_group(&["e", "f"], &[2, 1]);
    }
}

#[test]
fn released_trace_and_history_are_readable() {
    for release in RELEASES {
        let (trace, history) = (fixture(release, "trace.jsonl"), fixture(release, "history.jsonl"));
        let convert = |format| highwater(&["trace", trace.to_str().unwrap(), "--to", format]);
        assert_eq!(convert("history"), std::fs::read_to_string(&history).unwrap());
        assert!(convert("mermaid").contains("sequenceDiagram"));
        assert!(convert("html").contains("<table"));
        highwater(&["check", "--history", history.to_str().unwrap()]);
    }
}
