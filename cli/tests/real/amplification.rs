//! Small requests that would take a thousand times their size of a node's memory, if it copied a long name for
//! each partition or told a large thing as often as it is named.

use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    AddPartitionsToTxnRequest, DeleteRecordsRequest, DescribeProducersRequest,
    DescribeTransactionsRequest, ElectLeadersRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ProduceRequest,
};
use testkit::real::Cluster;

use crate::{alone, cluster};

fn peak_kilobytes(cluster: &Cluster) -> u64 {
    let path = format!("/proc/{}/status", cluster.pid(1).expect("a process"));
    let status = std::fs::read_to_string(path).expect("its status");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a peak");
    line.trim_end_matches("kB").trim().parse().expect("a number")
}

#[test]
fn a_long_name_is_not_copied_for_each_of_its_partitions() {
    let _alone = alone();
    let cluster = cluster().brokers(1).start().expect("a node");
    let mut client = cluster.client(1).expect("a client");
    // A copy for each would be 160 MB.
    let (name, indexes) = (|| "n".repeat(32_000), || 0..5000);
    let most = peak_kilobytes(&cluster) + 80_000;
    let check = |what| assert!(peak_kilobytes(&cluster) < most, "{what}");

    let partition_data =
        indexes().map(|index| PartitionProduceData { index, ..Default::default() }).collect();
    let topic_data = vec![TopicProduceData { name: name(), partition_data, ..Default::default() }];
    client
        .call(9, ProduceRequest { acks: 1, topic_data, ..Default::default() })
        .expect("an answer");
    check("Produce");

    let partitions = indexes()
        .map(|partition_index| DeleteRecordsPartition { partition_index, ..Default::default() })
        .collect();
    let topics = vec![DeleteRecordsTopic { name: name(), partitions, ..Default::default() }];
    client.call(2, DeleteRecordsRequest { topics, ..Default::default() }).expect("an answer");
    check("DeleteRecords");

    let topics = vec![TopicRequest {
        name: name(),
        partition_indexes: indexes().collect(),
        ..Default::default()
    }];
    client.call(0, DescribeProducersRequest { topics, ..Default::default() }).expect("an answer");
    check("DescribeProducers");

    let topic =
        TopicPartitions { topic: name(), partitions: indexes().collect(), ..Default::default() };
    client
        .call(2, ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() })
        .expect("an answer");
    check("ElectLeaders");
}

#[test]
fn the_partitions_of_a_transaction_are_told_once_however_often_it_is_named() {
    let _alone = alone();
    let mut cluster = cluster()
        .brokers(1)
        .set("transaction.state.log.replication.factor", 1)
        .set("transaction.state.log.min.isr", 1)
        .set("transaction.state.log.num.partitions", 1)
        .start()
        .expect("a node");
    cluster.create_topic("t", &[&[1]], &[]).expect("a topic");
    let mut client = cluster.client(1).expect("a client");
    let started = cluster.wait_for("a coordinator", |_| {
        client.call(
            3,
            FindCoordinatorRequest { key: "x".into(), key_type: 1, ..Default::default() },
        )?;
        let started = client.call(
            4,
            InitProducerIdRequest {
                transactional_id: Some("x".into()),
                transaction_timeout_ms: 60_000,
                ..Default::default()
            },
        )?;
        Ok(if started.error_code == 0 { Ok(started) } else { Err(format!("{started:?}")) })
    });
    let started = started.expect("a producer");
    let topic =
        AddPartitionsToTxnTopic { name: "t".into(), partitions: vec![0], ..Default::default() };
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "x".into(),
        v3_and_below_producer_id: started.producer_id,
        v3_and_below_producer_epoch: started.producer_epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    client.call(3, add).expect("an answer");
    let request = DescribeTransactionsRequest {
        transactional_ids: vec!["x".into(); 3],
        ..Default::default()
    };
    let told = client.call(0, request).expect("an answer").transaction_states;
    assert_eq!(told.iter().map(|line| line.topics.len()).collect::<Vec<_>>(), [1]);
}
