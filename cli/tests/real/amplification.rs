//! Memory amplification: small requests that would cost a thousand times their size if the broker
//! copied a long name per partition, or described a large object once per mention.

use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    DeleteRecordsRequest, DescribeProducersRequest, DescribeTransactionsRequest,
    ElectLeadersRequest, ProduceRequest,
};
use testkit::client::{
    CoordinatorType, add_partitions_to_txn_request, find_coordinator_request,
    init_producer_id_request,
};
use testkit::model::Action;
use testkit::real::Cluster;

use crate::support::{cluster, permit};

fn peak_kilobytes(cluster: &Cluster) -> u64 {
    let path = format!("/proc/{}/status", cluster.pid(1).expect("a process"));
    let status = std::fs::read_to_string(path).expect("its status");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a peak");
    line.trim_end_matches("kB").trim().parse().expect("a number")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_long_topic_name_is_not_copied_per_partition() {
    let _permit = permit::shared();
    let cluster = cluster().brokers(1).start().expect("a node");
    let mut client = cluster.client(1).expect("a client");
    // One copy per partition would take 160 MB.
    let (name, indexes) = (|| "n".repeat(32_000), || 0..5000);
    let most = peak_kilobytes(&cluster) + 80_000;
    let check = |what| assert!(peak_kilobytes(&cluster) < most, "{what}");

    let partition_data =
        indexes().map(|index| PartitionProduceData { index, ..Default::default() }).collect();
    let topic_data = vec![TopicProduceData { name: name(), partition_data, ..Default::default() }];
    client
        .call(9, ProduceRequest { acks: 1, topic_data, ..Default::default() })
        .expect("a response");
    check("Produce");

    let partitions = indexes()
        .map(|partition_index| DeleteRecordsPartition { partition_index, ..Default::default() })
        .collect();
    let topics = vec![DeleteRecordsTopic { name: name(), partitions, ..Default::default() }];
    client.call(2, DeleteRecordsRequest { topics, ..Default::default() }).expect("a response");
    check("DeleteRecords");

    let topics = vec![TopicRequest {
        name: name(),
        partition_indexes: indexes().collect(),
        ..Default::default()
    }];
    client.call(0, DescribeProducersRequest { topics, ..Default::default() }).expect("a response");
    check("DescribeProducers");

    let topic =
        TopicPartitions { topic: name(), partitions: indexes().collect(), ..Default::default() };
    client
        .call(2, ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() })
        .expect("a response");
    check("ElectLeaders");
}

#[test]
fn a_transaction_requested_repeatedly_is_described_once() {
    let _permit = permit::shared();
    let mut cluster = cluster()
        .brokers(1)
        .set("transaction.state.log.replication.factor", 1)
        .set("transaction.state.log.min.isr", 1)
        .set("transaction.state.log.num.partitions", 1)
        .start()
        .expect("a node");
    cluster.perform(&Action::create_topic("t", &[&[1]], &[])).expect("a topic");
    let mut client = cluster.client(1).expect("a client");
    let started = cluster.wait_for("a coordinator", |_| {
        client.call(4, find_coordinator_request(CoordinatorType::Transaction, "x"))?;
        let started = client.call(4, init_producer_id_request(Some("x")))?;
        Ok(if started.error_code == 0 { Ok(started) } else { Err(format!("{started:?}")) })
    });
    let started = started.expect("a producer");
    let producer = (started.producer_id, started.producer_epoch);
    let add = add_partitions_to_txn_request("x", producer, "t", &[0]);
    client.call(3, add).expect("a response");
    let request = DescribeTransactionsRequest {
        transactional_ids: vec!["x".into(); 3],
        ..Default::default()
    };
    let result = client.call(0, request).expect("a response").transaction_states;
    assert_eq!(result.iter().map(|line| line.topics.len()).collect::<Vec<_>>(), [1]);
}
