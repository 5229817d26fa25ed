//! Keeps Metadata and DescribeTopicPartitions from naming this broker as a partition's leader
//! before the local replica accepts writes.
//!
//! The metadata cache is updated before replicas take their roles, and a new replica must first
//! create its log. A response waits for that. If the disk is too slow, it reports the partition as
//! having no leader.

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::{DescribeTopicPartitionsResponse, MetadataResponse};
use protocol::{ErrorCode, LeaderEpoch, NodeId, ResponseBody, TopicId, TopicPartition};

use crate::core::Broker;
use crate::core::replica_manager::LookupError;
use crate::core::reply::Responder;

/// The wait for a request that names its topics. It allows for log creation on a slow disk.
const NAMED_TOPICS_WAIT: Duration = Duration::from_secs(4);
/// The wait for a request for all topics, whose client may have no interest in the new ones.
const ALL_TOPICS_WAIT: Duration = Duration::from_millis(120);
/// The interval between checks starts at the first value and doubles up to the second.
const FIRST_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(16);

/// One partition's leader in a response.
pub(super) struct Leadership<'a> {
    topic: &'a Arc<str>,
    topic_id: TopicId,
    partition: i32,
    leader: &'a mut i32,
    leader_epoch: i32,
    /// The partition's error code, if the API reports a missing leader as an error.
    error_code: Option<&'a mut i16>,
}

/// A response that names partition leaders.
pub(super) trait NamesLeaders: Into<ResponseBody> + Send + 'static {
    fn for_each_leader(&mut self, visit: impl FnMut(Leadership<'_>));
}

impl NamesLeaders for MetadataResponse {
    fn for_each_leader(&mut self, mut visit: impl FnMut(Leadership<'_>)) {
        for topic in self.topics.iter_mut().filter(|topic| !topic.partitions.is_empty()) {
            let name = Arc::from(topic.name.as_deref().unwrap_or_default());
            for partition in &mut topic.partitions {
                visit(Leadership {
                    topic: &name,
                    topic_id: topic.topic_id,
                    partition: partition.partition_index,
                    leader: &mut partition.leader_id,
                    leader_epoch: partition.leader_epoch,
                    error_code: Some(&mut partition.error_code),
                });
            }
        }
    }
}

impl NamesLeaders for DescribeTopicPartitionsResponse {
    fn for_each_leader(&mut self, mut visit: impl FnMut(Leadership<'_>)) {
        for topic in self.topics.iter_mut().filter(|topic| !topic.partitions.is_empty()) {
            let name = Arc::from(topic.name.as_deref().unwrap_or_default());
            for partition in &mut topic.partitions {
                visit(Leadership {
                    topic: &name,
                    topic_id: topic.topic_id,
                    partition: partition.partition_index,
                    leader: &mut partition.leader_id,
                    leader_epoch: partition.leader_epoch,
                    error_code: None,
                });
            }
        }
    }
}

/// Sends `response` once this broker leads every partition for which it is named.
pub(super) fn respond(
    core: &Arc<Broker>,
    response: impl NamesLeaders,
    is_for_all_topics: bool,
    reply: Responder,
) {
    let wait = if is_for_all_topics { ALL_TOPICS_WAIT } else { NAMED_TOPICS_WAIT };
    respond_or_wait(core, response, reply, (FIRST_BACKOFF, wait));
}

fn respond_or_wait(
    core: &Arc<Broker>,
    mut response: impl NamesLeaders,
    reply: Responder,
    (backoff, wait): (Duration, Duration),
) {
    let mut must_wait = false;
    response.for_each_leader(|named| {
        if must_wait || !is_premature(core, &named) {
            return;
        }
        // Waiting cannot help once newer metadata has moved or deleted the partition.
        let metadata = core.metadata();
        let current = metadata.image.partition(named.topic_id, named.partition);
        must_wait = !wait.is_zero() && current.is_some_and(|image| image.leader == core.node);
        if !must_wait {
            *named.leader = NodeId::NONE.get();
            if let Some(error_code) = named.error_code {
                *error_code = ErrorCode::LeaderNotAvailable.code();
            }
        }
    });
    if !must_wait {
        return super::respond(reply, response);
    }
    let (broker, since) = (core.clone(), core.host.clock.now().monotonic);
    core.scheduler.after(backoff.min(wait), move || {
        let left = wait.saturating_sub(broker.host.clock.now().monotonic.since(since));
        respond_or_wait(&broker, response, reply, (MAX_BACKOFF.min(backoff * 2), left));
    });
}

/// Whether this broker is named although its replica has not become leader.
fn is_premature(core: &Broker, named: &Leadership<'_>) -> bool {
    if *named.leader != core.node.get() {
        return false;
    }
    let name = TopicPartition::new(named.topic.clone(), named.partition);
    match core.replicas.partition(&name, named.topic_id) {
        Ok(partition) => !partition.leads_since(LeaderEpoch(named.leader_epoch)),
        // As in Kafka, a leader in a failed log directory is named until the controller replaces it.
        Err(LookupError::Offline) => false,
        Err(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;
    use protocol::messages::metadata_request::MetadataRequestTopic;
    use protocol::messages::{DescribeTopicPartitionsRequest, MetadataRequest, ProduceRequest};
    use protocol::records::ProducerStamp;

    use super::*;
    use crate::handlers::testing::{Inbox, TestBroker, batch, produce, response_of};

    /// Elects broker 1 for `t`, and runs `during` when the metadata cache has the new leader but the
    /// replica is still a follower.
    fn during_election<T>(broker: &TestBroker, during: impl FnOnce() -> T) -> T {
        let id = broker.add_topic("t", 1, &[(2, &[2, 1])]);
        let name = TopicPartition::new("t", 0);
        let partition = broker.core.replicas.partition(&name, Uuid::ZERO).unwrap();
        std::thread::scope(|scope| {
            let _locked = partition.lock();
            scope.spawn(|| broker.elect(id, 0, 1));
            while broker.core.metadata().image.partition(id, 0).unwrap().leader != NodeId(1) {
                std::thread::yield_now();
            }
            during()
        })
    }

    fn send_both(broker: &TestBroker) -> [Inbox; 2] {
        let describe =
            DescribeTopicPartitionsRequest { response_partition_limit: 10, ..Default::default() };
        let metadata = MetadataRequest { topics: None, ..Default::default() };
        [broker.send(12, metadata), broker.send(0, describe)]
    }

    /// The leader and error code in each response.
    fn leaders([metadata, described]: &[Inbox; 2]) -> [(i32, i16); 2] {
        let metadata = response_of::<MetadataRequest>(metadata, 12);
        let described = response_of::<DescribeTopicPartitionsRequest>(described, 0);
        let (first, second) =
            (&metadata.topics[0].partitions[0], &described.topics[0].partitions[0]);
        [(first.leader_id, first.error_code), (second.leader_id, second.error_code)]
    }

    #[test]
    fn response_waits_until_the_replica_accepts_writes() {
        let broker = TestBroker::new();
        let inboxes = during_election(&broker, || send_both(&broker));
        assert!(inboxes.iter().all(Inbox::is_empty), "named a follower as the leader");
        broker.clock.run(1);
        broker.core.on_tick();
        assert_eq!(leaders(&inboxes), [(1, 0), (1, 0)]);
        let inbox = broker.send(9, produce(1, "t", &[(0, batch(&[1], ProducerStamp::NONE))]));
        let response = response_of::<ProduceRequest>(&inbox, 9);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    #[test]
    fn partition_has_no_leader_while_the_role_change_is_slow() {
        let broker = TestBroker::new();
        let named = during_election(&broker, || {
            let inboxes = send_both(&broker);
            broker.clock.run(10);
            while broker.core.scheduler.on_tick().is_some() {}
            leaders(&inboxes)
        });
        assert_eq!(named, [(-1, ErrorCode::LeaderNotAvailable.code()), (-1, 0)]);
    }

    #[test]
    fn request_that_names_the_topic_waits_longer() {
        let broker = TestBroker::new();
        during_election(&broker, || {
            let topic = MetadataRequestTopic { name: Some("t".into()), ..Default::default() };
            let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
            let inbox = broker.send(12, request);
            for (millis, is_waiting) in [(3900, true), (100, false)] {
                broker.clock.advance(millis);
                broker.core.scheduler.on_tick();
                assert_eq!(inbox.is_empty(), is_waiting);
            }
        });
    }
}
