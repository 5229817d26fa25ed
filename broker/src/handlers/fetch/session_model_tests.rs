//! Property test: skipping idle partitions cannot be observed. Two brokers get the same history, and
//! one of them reads every partition of every fetch, as it does for a fetch without a session. They
//! must send the same responses and ISR proposals at the same steps, and keep the same follower
//! state and counters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use controller::records::{BrokerChange, NodeList, PartitionChange, RemoveTopic};
use proptest::prelude::*;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use protocol::messages::{
    AlterPartitionResponse, DeleteRecordsRequest, FetchRequest, FetchResponse,
};
use protocol::records::{Batches, ProducerStamp};
use protocol::{Records, RequestBody, TopicPartition, Uuid};

use crate::handlers::testing::{
    Call, Inbox, TestBroker, batch, deletions_in, produce, response_of, topic_id,
};

const VERSION: i16 = 17;
const REPLICAS: [&[i32]; 5] = [&[1, 2], &[1, 2], &[1, 2, 3], &[1, 2, 3], &[1]];
/// The replica id of each reader. Broker 2 has two sessions, as it does after reconnecting.
const READERS: [i32; 5] = [2, 3, 2, -1, -1];

#[derive(Clone, Debug)]
enum Step {
    Fetch {
        reader: usize,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32,
    },
    /// The first `readers` fetch without waiting until they have nothing left to read.
    CatchUp {
        readers: usize,
    },
    /// Adds a partition to a session or moves its position, relative to the log end.
    Seek {
        reader: usize,
        partition: i32,
        behind: i64,
    },
    Forget {
        reader: usize,
        partition: i32,
    },
    /// Switches a consumer's isolation level, or a follower between two broker epochs.
    ChangeView {
        reader: usize,
    },
    Disconnect {
        reader: usize,
    },
    Write {
        partition: i32,
    },
    DeleteRecords {
        partition: i32,
    },
    Elect {
        partition: i32,
        leader: i32,
    },
    Fence {
        broker: i32,
        fenced: bool,
    },
    Configure(&'static str, &'static str),
    RecreateTopic,
    Tick {
        after_ms: u64,
    },
    CommitIsrChanges,
    /// A step of its own, because locking a partition updates its idle followers.
    CompareState,
}

fn step() -> impl Strategy<Value = Step> {
    use proptest::sample::select;
    let (reader, partition) = (0..READERS.len(), 0..REPLICAS.len() as i32);
    let limits = (select(&[0, 500, 40_000][..]), select(&[1, 1, 150][..]), select(&[90, 9999][..]));
    let configs = &[
        ("min.insync.replicas", "1"),
        ("min.insync.replicas", "3"),
        ("flush.messages", "1"),
        ("flush.messages", "1000"),
    ][..];
    prop_oneof![
        24 => (reader.clone(), limits).prop_map(|(reader, (max_wait_ms, min_bytes, max_bytes))| {
            Step::Fetch { reader, max_wait_ms, min_bytes, max_bytes }
        }),
        8 => (1..=READERS.len()).prop_map(|readers| Step::CatchUp { readers }),
        6 => (reader.clone(), partition.clone(), -1..3_i64)
            .prop_map(|(reader, partition, behind)| Step::Seek { reader, partition, behind }),
        2 => (reader.clone(), partition.clone())
            .prop_map(|(reader, partition)| Step::Forget { reader, partition }),
        1 => reader.clone().prop_map(|reader| Step::ChangeView { reader }),
        1 => reader.prop_map(|reader| Step::Disconnect { reader }),
        14 => partition.clone().prop_map(|partition| Step::Write { partition }),
        2 => partition.clone().prop_map(|partition| Step::DeleteRecords { partition }),
        1 => (partition, select(&[1, 2, -1][..]))
            .prop_map(|(partition, leader)| Step::Elect { partition, leader }),
        2 => (2..=3, any::<bool>()).prop_map(|(broker, fenced)| Step::Fence { broker, fenced }),
        1 => select(configs).prop_map(|(key, value)| Step::Configure(key, value)),
        1 => Just(Step::RecreateTopic),
        // Retention runs after an hour, and deletes every committed record.
        14 => select(&[1, 500, 500, 9_000, 16_000, 16_000, 31_000, 3_600_000][..])
            .prop_map(|after_ms| Step::Tick { after_ms }),
        4 => Just(Step::CommitIsrChanges),
        3 => Just(Step::CompareState),
    ]
}

type Key = (Uuid, i32);

#[derive(Default)]
struct Reader {
    session: (i32, i32),
    has_other_view: bool,
    /// The fetch offset and leader epoch of each partition in the session.
    positions: BTreeMap<Key, (i64, i32)>,
    /// The partitions to list in the next request, as updated or forgotten.
    changed: BTreeSet<Key>,
    delayed: Option<[Inbox; 2]>,
}

impl Reader {
    fn request(&mut self, replica_id: i32) -> FetchRequest {
        let (session_id, session_epoch) = self.session;
        let mut request = FetchRequest { session_id, session_epoch, ..FetchRequest::default() };
        request.isolation_level = self.has_other_view.into();
        request.replica_state.replica_id = replica_id;
        request.replica_state.replica_epoch = self.has_other_view.into();
        if session_epoch == 0 {
            self.changed = self.positions.keys().copied().collect();
        }
        for key @ (topic_id, partition) in std::mem::take(&mut self.changed) {
            let Some(&(fetch_offset, current_leader_epoch)) = self.positions.get(&key) else {
                let partitions = vec![partition];
                let forgotten = ForgottenTopic { topic_id, partitions, ..Default::default() };
                request.forgotten_topics_data.push(forgotten);
                continue;
            };
            let partitions = vec![FetchPartition {
                partition,
                fetch_offset,
                current_leader_epoch,
                log_start_offset: fetch_offset,
                partition_max_bytes: 200,
                ..FetchPartition::default()
            }];
            request.topics.push(FetchTopic { topic_id, partitions, ..FetchTopic::default() });
        }
        request
    }

    fn on_response(&mut self, response: &FetchResponse) {
        let epoch = if response.session_id == 0 { 0 } else { self.session.1 + 1 };
        self.session = (response.session_id, epoch);
        for topic in &response.responses {
            for data in &topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let records = data.records.as_ref().unwrap().read().unwrap();
                let last = Batches::new(records).map_while(Result::ok).last();
                if data.error_code != 0 {
                    self.positions.remove(&key);
                    self.changed.insert(key);
                } else if let (Some(last), Some(position)) = (last, self.positions.get_mut(&key)) {
                    position.0 = last.view().header().next_offset().get();
                    self.changed.insert(key);
                }
            }
        }
    }
}

struct Twins {
    /// The broker under test, and the reference.
    brokers: [TestBroker; 2],
    readers: [Reader; READERS.len()],
    topic: u8,
    proposals: [Vec<Call>; 2],
}

impl Twins {
    fn new() -> Self {
        let brokers = [TestBroker::new(), TestBroker::new()];
        brokers[1].core.replicas.reads_all_partitions.store(true, Ordering::Relaxed);
        let (readers, proposals) = Default::default();
        let mut twins = Twins { brokers, readers, topic: 0, proposals };
        twins.create_topic();
        twins
    }

    fn both(&self, action: impl Fn(&TestBroker)) {
        self.brokers.iter().for_each(action);
    }

    fn create_topic(&mut self) {
        self.topic += 1;
        let placement = REPLICAS.map(|replicas| (1, replicas));
        self.both(|broker| _ = broker.add_topic("t", self.topic, &placement));
        for (reader, id) in READERS.into_iter().enumerate() {
            let local =
                (0..).zip(REPLICAS).filter(|(_, replicas)| id < 0 || replicas.contains(&id));
            local.for_each(|(partition, _)| self.seek(reader, partition, 0));
        }
    }

    fn seek(&mut self, reader: usize, partition: i32, behind: i64) {
        let name = TopicPartition::new("t", partition);
        let found = self.brokers[1].core.replicas.partition(&name, Uuid::ZERO).unwrap();
        let replica = found.lock();
        let offset = (replica.log.log_end_offset().get() - behind).max(0);
        let (key, reader) = ((topic_id(self.topic), partition), &mut self.readers[reader]);
        reader.positions.insert(key, (offset, replica.state.leader_epoch().get()));
        reader.changed.insert(key);
    }

    fn fetch(&mut self, at: usize, max_wait_ms: i32, min_bytes: i32, max_bytes: i32) {
        let reader = &mut self.readers[at];
        if reader.delayed.is_none() {
            let request =
                FetchRequest { max_wait_ms, min_bytes, max_bytes, ..reader.request(READERS[at]) };
            reader.delayed =
                Some(self.brokers.each_ref().map(|it| it.send(VERSION, request.clone())));
            self.compare_output();
        }
    }

    fn apply(&mut self, step: &Step) {
        let id = topic_id(self.topic);
        match *step {
            Step::Fetch { reader, max_wait_ms, min_bytes, max_bytes } => {
                self.fetch(reader, max_wait_ms, min_bytes, max_bytes);
            }
            Step::CatchUp { readers } => {
                (0..readers).cycle().take(5 * readers).for_each(|at| self.fetch(at, 0, 1, 9999));
            }
            Step::Seek { reader, partition, behind } => self.seek(reader, partition, behind),
            Step::Forget { reader, partition } => {
                self.readers[reader].positions.remove(&(id, partition));
                self.readers[reader].changed.insert((id, partition));
            }
            Step::ChangeView { reader } => self.readers[reader].has_other_view ^= true,
            Step::Disconnect { reader } => {
                self.readers[reader].delayed.iter().flatten().for_each(Inbox::disconnect);
            }
            Step::Write { partition } => self.both(|broker| {
                broker.send(9, produce(1, "t", &[(partition, batch(&[1], ProducerStamp::NONE))]));
            }),
            Step::DeleteRecords { partition } => {
                self.both(|broker| _ = broker.send(2, delete_committed(partition)));
            }
            Step::Elect { partition, leader } => self.both(|it| it.elect(id, partition, leader)),
            Step::Fence { broker: broker_id, fenced } => {
                let change = BrokerChange { broker_id, fenced: Some(fenced), ..Default::default() };
                self.both(|broker| broker.apply(&[change.clone().into()]));
            }
            Step::Configure(key, value) => self.both(|it| it.set_config(2, "t", key, value)),
            Step::RecreateTopic => {
                self.both(|it| it.apply(&[RemoveTopic { topic_id: Some(id.into()) }.into()]));
                self.compare_output();
                self.create_topic();
            }
            Step::Tick { after_ms } => self.both(|broker| {
                broker.clock.advance(after_ms);
                broker.core.replicas.on_tick();
            }),
            Step::CommitIsrChanges => {
                for (broker, calls) in self.brokers.iter().zip(&mut self.proposals) {
                    calls.drain(..).for_each(|call| commit(broker, call));
                }
            }
            Step::CompareState => {
                assert_eq!(state_of(&self.brokers[0]), state_of(&self.brokers[1]));
            }
        }
        self.compare_output();
    }

    fn compare_output(&mut self) {
        for (at, reader) in self.readers.iter_mut().enumerate() {
            let Some(inboxes) = &reader.delayed else { continue };
            let [actual, expected] = inboxes.each_ref().map(take_response);
            assert_eq!(actual, expected, "response to reader {at}");
            if let Some(response) = expected {
                reader.delayed = None;
                reader.on_response(&response);
            }
        }
        let calls = self.brokers.each_ref().map(TestBroker::calls);
        let [actual, expected] = calls
            .each_ref()
            .map(|calls| calls.iter().map(|call| &call.request).collect::<Vec<_>>());
        assert_eq!(actual, expected, "controller requests");
        for (pending, new) in self.proposals.iter_mut().zip(calls) {
            pending.extend(new);
        }
    }
}

impl Drop for Twins {
    fn drop(&mut self) {
        // Delayed requests keep their broker, and its open files, alive.
        self.both(|broker| broker.core.drop_pending_requests());
    }
}

fn take_response(inbox: &Inbox) -> Option<FetchResponse> {
    let mut response = (!inbox.is_empty()).then(|| response_of::<FetchRequest>(inbox, VERSION))?;
    for data in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        data.records = data.records.take().map(|records| Records::Bytes(records.read().unwrap()));
    }
    Some(response)
}

fn delete_committed(partition_index: i32) -> DeleteRecordsRequest {
    let partition = DeleteRecordsPartition { partition_index, offset: -1, ..Default::default() };
    let topic =
        DeleteRecordsTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
    DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() }
}

/// Commits the proposals that are still current. The broker learns of them from the metadata.
fn commit(broker: &TestBroker, call: Call) {
    let RequestBody::AlterPartition(request) = &call.request else { return };
    for topic in &request.topics {
        for proposed in &topic.partitions {
            let (metadata, partition) = (broker.core.metadata(), proposed.partition_index);
            let image = metadata.image.partition(topic.topic_id, partition);
            if image.is_some_and(|image| image.partition_epoch.get() == proposed.partition_epoch) {
                let nodes = proposed.new_isr_with_epochs.iter().map(|it| it.broker_id).collect();
                let (topic_id, isr) = (Some(topic.topic_id.into()), Some(NodeList { nodes }));
                let deletions = deletions_in(proposed);
                let change =
                    PartitionChange { topic_id, partition, isr, deletions, ..Default::default() };
                broker.apply(&[change.into()]);
            }
        }
    }
    call.respond(AlterPartitionResponse::default());
}

/// Everything that a fetch may update.
fn state_of(broker: &TestBroker) -> Vec<String> {
    let replicas = &broker.core.replicas;
    let mut lines = vec![format!("{:?}", replicas.counts().totals())];
    lines.extend(replicas.purgatories().map(|(_, stats)| format!("{:?}", stats.completed)));
    for partition in replicas.online_partitions() {
        let state = &partition.lock().state;
        lines.push(format!("{:?} {:?}", state.high_watermark().offset, state.isr()));
        lines.extend(state.followers().map(|follower| format!("{follower:?}")));
    }
    lines
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases.div_ceil(4),
        max_shrink_time: 20_000,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn s04_skipping_idle_partitions_matches_reading_them_all(
        steps in proptest::collection::vec(step(), 0..200),
    ) {
        let mut twins = Twins::new();
        for step in steps.iter().chain([&Step::CompareState]) {
            twins.apply(step);
        }
    }
}
