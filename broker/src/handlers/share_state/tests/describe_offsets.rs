//! DescribeShareGroupOffsets.

use protocol::messages::DescribeShareGroupOffsetsRequest;
use protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as Group, DescribeShareGroupOffsetsRequestTopic as Topic,
};
use protocol::records::ProducerStamp;

use super::*;
use crate::core::host::CallError;
use crate::handlers::testing::{Inbox, batch, produce, response_of};

fn describe(broker: &TestBroker, topics: Option<&[(&str, &[i32])]>) -> Inbox {
    let topic = |(name, partitions): &(&str, &[i32])| Topic {
        topic_name: (*name).to_owned(),
        partitions: partitions.to_vec(),
        ..Default::default()
    };
    let topics = topics.map(|topics| topics.iter().map(topic).collect());
    let groups = vec![Group { group_id: "g".into(), topics, ..Default::default() }];
    broker.send(1, DescribeShareGroupOffsetsRequest { groups, ..Default::default() })
}

/// The start offset and lag of each partition, or the first error.
fn offsets(inbox: &Inbox) -> Result<Vec<(i64, i64)>, ErrorCode> {
    let group = response_of::<DescribeShareGroupOffsetsRequest>(inbox, 1).groups.remove(0);
    let partitions: Vec<_> = group.topics.into_iter().flat_map(|topic| topic.partitions).collect();
    let mut errors = partitions.iter().map(|it| it.error_code).chain([group.error_code]);
    match errors.find(|code| *code != 0) {
        Some(code) => Err(ErrorCode::from_code(code)),
        None => Ok(partitions.iter().map(|it| (it.start_offset, it.lag)).collect()),
    }
}

#[test]
fn lag_counts_the_incomplete_records_below_each_leaders_high_watermark() {
    let [(broker, _), (peer, _)] = [(); 2].map(|()| broker_with(&[], &[(1, &[1])]));
    broker.call(9, produce(1, "t", &[(0, batch(&[1; 10], ProducerStamp::NONE))]));
    peer.call(9, produce(1, "t", &[(1, batch(&[1; 6], ProducerStamp::NONE))]));
    let _ = (initialize(&broker, 0, 0), write(&broker, 0, 3, 2), initialize(&broker, 1, 2));
    let _ = initialize(&broker, 2, -1);
    broker.elect(topic_id(TOPIC), 1, 2);

    let topics: [(&str, &[i32]); 2] = [("missing", &[0]), ("t", &[0, 1, 2, 3, 99])];
    let inbox = describe(&broker, Some(&topics));
    assert_eq!(relay_all(&broker, &peer), 1);
    assert_eq!(offsets(&inbox), Ok([&[(3, 5), (2, 4)][..], &[(-1, -1); 4]].concat()));

    let inbox = describe(&broker, Some(&topics));
    broker.peer_calls().remove(0).1.fail(CallError::TimedOut);
    assert_eq!(offsets(&inbox), Err(ErrorCode::LeaderNotAvailable));
}

#[test]
fn an_unavailable_coordinator_is_an_error() {
    let (broker, _) = broker_with(&[], &[(-1, &[3])]);
    assert_eq!(offsets(&describe(&broker, None)), Err(ErrorCode::NotCoordinator));
    let inbox = describe(&broker, Some(&[("t", &[0])]));
    advance(&broker, 15_000);
    assert_eq!(offsets(&inbox), Err(ErrorCode::CoordinatorNotAvailable));
}

#[test]
fn describing_creates_no_topic_and_bounds_repeated_partitions() {
    let broker = TestBroker::new();
    broker.add_topic("t", TOPIC, &[(1, &[1])]);
    let inbox = describe(&broker, Some(&[("t", &[0, 0, 0]), ("t", &[0])]));
    assert_eq!(offsets(&inbox), Ok(vec![(-1, -1); 2]));
    assert!(broker.calls().is_empty());
}
