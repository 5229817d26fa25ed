//! Test harness that drives share groups through the shard's public entry points, with a model of
//! the share coordinator.

mod admin;
mod membership;
mod random;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use protocol::{ErrorCode, Offset, RequestBody, ResponseBody, Uuid};
use replication::time::{Instant, Now};

use super::{
    ShareGroup, ShareGroupConfig, ShareRecord, StateChange, StateFailures, StateOperation,
};
use crate::consumer::tests::Cluster;
use crate::shard::{Caller, Shard, ShardConfig, ShardOutput, Token, Topics};

const GROUP: &str = "g";

/// The state epoch and start offset of each share partition.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
struct Store(BTreeMap<(Uuid, i32), (i32, i64)>);

impl Store {
    fn apply(&mut self, epoch: i32, change: StateChange) -> Result<(), ErrorCode> {
        let key = (change.topic_id, change.partition);
        let stored = self.0.get(&key).map_or(-1, |(epoch, _)| *epoch);
        match change.start_offset {
            Some(_) if epoch < stored => return Err(ErrorCode::FencedStateEpoch),
            Some(start) if epoch > stored => self.0.insert(key, (epoch, start.0)),
            None if epoch >= stored => self.0.remove(&key),
            _ => None,
        };
        Ok(())
    }
}

/// A shard with an in-memory log. Operations wait in `operations` until a test completes them.
struct Host {
    shard: Shard,
    config: ShareGroupConfig,
    cluster: Cluster,
    now: Now,
    /// `None` stands for a record of another kind of group.
    log: Vec<Option<ShareRecord>>,
    fail_next: bool,
    responses: BTreeMap<Token, ResponseBody>,
    next_token: u64,
    operations: VecDeque<StateOperation>,
    store: Store,
}

impl Host {
    /// A cluster with topics `t` and `u`, of two partitions and one, and no assignment interval.
    fn new() -> Host {
        let mut host = Host {
            shard: Shard::new(ShardConfig::default(), 1),
            config: ShareGroupConfig {
                max_size: 3,
                assignment_interval: Duration::ZERO,
                ..Default::default()
            },
            cluster: Cluster::default(),
            now: Now { monotonic: Instant::ZERO, wall_clock_ms: 1_700_000_000_000 },
            log: Vec::new(),
            fail_next: false,
            responses: BTreeMap::new(),
            next_token: 0,
            operations: VecDeque::new(),
            store: Store::default(),
        };
        host.cluster.put("t", 2);
        host.cluster.put("u", 1);
        host.reload(false);
        host
    }

    fn send(&mut self, version: i16, request: impl Into<RequestBody>) -> Token {
        let caller = Caller { client_id: "probe".into(), client_host: "/127.0.0.1".into() };
        self.next_token += 1;
        let (token, request) = (Token(self.next_token), request.into());
        let output =
            self.shard.handle_request(token, &caller, version, request, &self.cluster, self.now);
        self.perform(output);
        token
    }

    fn response<R: TryFrom<ResponseBody>>(&mut self, token: Token) -> R {
        let response = self.responses.remove(&token).expect("a response");
        response.try_into().ok().expect("a response to this API")
    }

    /// Sends a request, and completes all operations.
    fn call<R: TryFrom<ResponseBody>>(&mut self, version: i16, it: impl Into<RequestBody>) -> R {
        let token = self.send(version, it);
        while !self.operations.is_empty() {
            self.complete(None);
        }
        self.response(token)
    }

    /// Sends a heartbeat. A null subscription is written as no topics.
    fn heartbeat(
        &mut self,
        member: &str,
        epoch: i32,
        topics: &[&str],
    ) -> ShareGroupHeartbeatResponse {
        let token = self.send(1, heartbeat(member, epoch, topics));
        self.response(token)
    }

    /// Joins, initializes the topics and fetches the assignment.
    fn join(&mut self, member: &str, topics: &[&str]) -> ShareGroupHeartbeatResponse {
        let _: ShareGroupHeartbeatResponse = self.call(1, heartbeat(member, 0, topics));
        self.heartbeat(member, 0, topics)
    }

    /// Completes the oldest operation. The call for `failing` times out without being applied.
    fn complete(&mut self, failing: Option<(&str, i32)>) -> StateOperation {
        let operation = self.operations.pop_front().expect("an operation");
        let failing = failing.map(|(topic, partition)| (self.id(topic), partition));
        let mut failures = StateFailures::new();
        for change in &operation.changes {
            let key = (change.topic_id, change.partition);
            let result = if failing == Some(key) {
                Err(ErrorCode::CoordinatorNotAvailable)
            } else {
                self.store.apply(operation.state_epoch, *change)
            };
            failures.extend(result.err().map(|error| (key, error.into())));
        }
        self.report(&operation, &failures);
        operation
    }

    fn report(&mut self, operation: &StateOperation, failures: &StateFailures) {
        let output = self.shard.handle_state_result(operation, failures, &self.cluster, self.now);
        self.perform(output);
    }

    fn advance(&mut self, time: Duration) {
        self.now.wall_clock_ms += i64::try_from(time.as_millis()).expect("a short duration");
        let end = self.now.monotonic + time;
        while let Some(at) = self.shard.next_deadline().filter(|at| *at <= end) {
            self.now.monotonic = at.max(self.now.monotonic);
            let output = self.shard.handle_tick(&self.cluster, self.now);
            self.perform(output);
        }
        self.now.monotonic = end;
    }

    fn delete_topic(&mut self, name: &str) {
        self.cluster.topics.remove(name);
        self.cluster.version += 1;
        let output = self.shard.handle_topics_changed(&self.cluster, self.now);
        self.perform(output);
    }

    fn perform(&mut self, output: ShardOutput) {
        let mut outputs = VecDeque::from([output]);
        while let Some(output) = outputs.pop_front() {
            for write in output.writes {
                assert_ne!(write.records.is_empty(), write.share_records.is_empty());
                let (topics, now) = (&self.cluster, self.now);
                outputs.push_back(if std::mem::take(&mut self.fail_next) {
                    self.shard.handle_write_failed(write, ErrorCode::NotEnoughReplicas, topics, now)
                } else {
                    let base = Offset(self.log.len() as i64);
                    self.log.extend(write.records.iter().map(|_| None));
                    self.log.extend(write.share_records.iter().cloned().map(Some));
                    self.shard.handle_written(write, base, now.wall_clock_ms, topics, now)
                });
            }
            for it in output.responses {
                assert!(self.responses.insert(it.token, it.response).is_none(), "two responses");
            }
            self.operations.extend(output.state_operations);
        }
    }

    /// Simulates a failover, which loses all soft state and the results of operations.
    fn reload(&mut self, is_compacted: bool) {
        let failed = self.shard.handle_unloaded();
        self.responses.extend(failed.into_iter().map(|it| (it.token, it.response)));
        self.operations.clear();
        self.shard = self.loaded(is_compacted);
        let output = self.shard.handle_loaded(&self.cluster, self.now);
        self.perform(output);
    }

    /// A shard with the log replayed. Compaction keeps each key's last record, unless a tombstone.
    fn loaded(&self, is_compacted: bool) -> Shard {
        let mut shard = Shard::new(ShardConfig::default(), 1);
        shard.set_share_config(self.config.clone());
        let records = (0..).zip(&self.log).filter_map(|(at, it)| Some((at, it.as_ref()?)));
        let encoded: Vec<_> =
            records.map(|(at, it)| (at, it.encode().expect("encodable"))).collect();
        let last: BTreeMap<_, _> =
            encoded.iter().map(|(at, (key, _))| (key.clone(), *at)).collect();
        for (at, (key, value)) in encoded {
            if !is_compacted || (last[&key] == at && value.is_some()) {
                let record = ShareRecord::decode(key, value).expect("decodable").expect("known");
                shard.replay_share(&record, Offset(at));
            }
        }
        shard
    }

    fn group(&self) -> Option<&ShareGroup> {
        self.shard.groups().get(GROUP)?.as_share()
    }

    fn id(&self, topic: &str) -> Uuid {
        self.cluster.topic_id(topic).expect("an existing topic")
    }

    /// The stored start offsets of a topic's partitions.
    fn starts(&self, topic: &str) -> Vec<i64> {
        let id = self.id(topic);
        self.store.0.range((id, 0)..=(id, i32::MAX)).map(|(_, (_, start))| *start).collect()
    }

    /// The partitions in a response, such as `t0 t1`.
    fn assigned(&self, response: &ShareGroupHeartbeatResponse) -> Option<String> {
        let names = response.assignment.as_ref()?.topic_partitions.iter().flat_map(|topic| {
            let name = self.cluster.topic_name(topic.topic_id).expect("an existing topic");
            topic.partitions.iter().map(move |at| format!("{name}{at}"))
        });
        Some(names.collect::<Vec<_>>().join(" "))
    }
}

fn heartbeat(member: &str, member_epoch: i32, topics: &[&str]) -> ShareGroupHeartbeatRequest {
    let names = topics.iter().map(ToString::to_string).collect();
    ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.into(),
        member_epoch,
        subscribed_topic_names: (!topics.is_empty()).then_some(names),
        ..Default::default()
    }
}

fn alter(topic: &str, offsets: &[(i32, i64)]) -> AlterShareGroupOffsetsRequest {
    let partitions = offsets.iter().map(|&(partition_index, start_offset)| {
        AlterShareGroupOffsetsRequestPartition {
            partition_index,
            start_offset,
            ..Default::default()
        }
    });
    let topics = vec![AlterShareGroupOffsetsRequestTopic {
        topic_name: topic.into(),
        partitions: partitions.collect(),
        ..Default::default()
    }];
    AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics, ..Default::default() }
}

fn delete_offsets(topics: &[&str]) -> DeleteShareGroupOffsetsRequest {
    let topics = topics.iter().map(|name| DeleteShareGroupOffsetsRequestTopic {
        topic_name: (*name).into(),
        ..Default::default()
    });
    let (group_id, topics) = (GROUP.into(), topics.collect());
    DeleteShareGroupOffsetsRequest { group_id, topics, ..Default::default() }
}

fn delete_group() -> DeleteGroupsRequest {
    DeleteGroupsRequest { groups_names: vec![GROUP.into()], ..Default::default() }
}
