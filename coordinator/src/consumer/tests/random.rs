//! Property test of a consumer group under membership churn, slow clients, lost responses, topic
//! changes, failed writes and failovers. Checks exclusive partition ownership, monotonic epochs,
//! replay equivalence and convergence to a complete assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ResponseBody,
};
use protocol::{ErrorCode, Uuid};

use super::{Cluster, Host, cases};
use crate::shard::ShardConfig;

pub(super) const GROUP: &str = "g";
const TOPICS: [&str; 4] = ["a", "ab", "b", "c"];
const PATTERNS: [&str; 3] = ["a.*", "b|c", ".*"];

pub(super) type Owned = BTreeSet<(Uuid, i32)>;

/// A KIP-848 client. It reports its owned partitions when they change, revokes asynchronously and
/// adopts new assignments.
#[derive(Clone, Debug, Default)]
pub(super) struct Client {
    pub id: String,
    instance_id: Option<String>,
    /// Zero until the client has joined.
    epoch: i32,
    topics: Vec<String>,
    regex: String,
    assignor: Option<String>,
    pub owned: Owned,
    assigned: Owned,
    /// The owned partitions in the last heartbeat that succeeded, unless they may have changed.
    reported: Option<Owned>,
    /// Whether the next heartbeat must include the subscription.
    send_subscription: bool,
    /// Set after a lost response. A full request makes the coordinator resend the assignment.
    send_full_request: bool,
    pub alive: bool,
}

impl Client {
    pub(super) fn new(instance_id: Option<String>, topics: &[&str]) -> Client {
        let topics = topics.iter().map(|name| (*name).to_owned()).collect();
        Client { instance_id, topics, ..Client::default() }
    }

    pub(super) fn die(&mut self) {
        self.alive = false;
        self.owned.clear();
    }

    pub(super) fn restart(&mut self, id: String) {
        *self = Client {
            id,
            instance_id: self.instance_id.take(),
            topics: std::mem::take(&mut self.topics),
            regex: std::mem::take(&mut self.regex),
            assignor: self.assignor.take(),
            send_subscription: true,
            alive: true,
            ..Client::default()
        };
    }

    fn subscribe(&mut self, what: u8) {
        self.topics =
            (0..4).filter(|bit| what & (1 << bit) != 0).map(|bit| TOPICS[bit].to_owned()).collect();
        self.regex = match usize::from(what >> 4) {
            at if at < PATTERNS.len() => PATTERNS[at].to_owned(),
            _ => String::new(),
        };
        self.send_subscription = true;
    }

    pub(super) fn leave(&mut self, host: &mut Host, epoch: i32) {
        if self.alive && self.epoch > 0 {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: GROUP.to_owned(),
                member_id: self.id.clone(),
                member_epoch: epoch,
                instance_id: self.instance_id.clone(),
                ..Default::default()
            };
            send(host, request);
        }
        self.die();
    }

    pub(super) fn heartbeat(&mut self, host: &mut Host, revokes: bool, delivered: bool) {
        if !self.alive {
            return;
        }
        if revokes {
            self.owned = self.owned.intersection(&self.assigned).copied().collect();
        }
        let joins = self.epoch == 0;
        let all = joins || self.send_full_request;
        let sends_subscription = all || self.send_subscription;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance_id.clone(),
            rebalance_timeout_ms: if all { 5000 } else { -1 },
            subscribed_topic_names: sends_subscription.then(|| self.topics.clone()),
            subscribed_topic_regex: sends_subscription.then(|| self.regex.clone()),
            server_assignor: self.assignor.clone(),
            topic_partitions: (all || self.reported.as_ref() != Some(&self.owned))
                .then(|| reported(&self.owned)),
            ..Default::default()
        };
        let response = send(host, request);
        self.send_full_request = !delivered;
        let succeeded = response.error_code == 0;
        if delivered {
            self.take(response);
        }
        if delivered && succeeded {
            let member = host.group(GROUP).and_then(|group| group.member(&self.id));
            let topics = member.expect("a member").assigned.iter();
            let assigned = topics.flat_map(|(topic, all)| all.keys().map(|at| (*topic, *at)));
            assert_eq!(self.assigned, assigned.collect(), "{} missed its assignment", self.id);
        }
    }

    /// Sends a heartbeat whose response the client never sees, and after which it sends no full
    /// request: librdkafka has timed out, or the heartbeat has arrived after its successors.
    fn unnoticed_heartbeat(&mut self, host: &mut Host) {
        let send_full_request = self.send_full_request;
        self.heartbeat(host, false, false);
        self.send_full_request = send_full_request;
    }

    /// Applies a heartbeat response.
    fn take(&mut self, response: ConsumerGroupHeartbeatResponse) {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.epoch = response.member_epoch;
                self.send_subscription = false;
                self.reported = Some(self.owned.clone());
                if let Some(assignment) = response.assignment {
                    let assigned: Owned = assignment
                        .topic_partitions
                        .iter()
                        .flat_map(|topic| topic.partitions.iter().map(|at| (topic.topic_id, *at)))
                        .collect();
                    if assigned != self.assigned {
                        (self.assigned, self.reported) = (assigned, None);
                    }
                }
                // Revocation must finish before new partitions are adopted.
                if self.owned.is_subset(&self.assigned) {
                    self.owned.clone_from(&self.assigned);
                }
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => {
                self.epoch = 0;
                self.owned.clear();
                self.assigned.clear();
            }
            // Another process owns the instance id, which is fatal.
            ErrorCode::FencedInstanceId => self.die(),
            // The write failed or the previous incarnation is still a member, so retry.
            ErrorCode::CoordinatorNotAvailable | ErrorCode::UnreleasedInstanceId => {
                self.send_full_request = true;
            }
            other => panic!("{other:?}: {:?}", response.error_message),
        }
    }
}

fn send(host: &mut Host, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
    match host.send(1, request).1 {
        Some(ResponseBody::ConsumerGroupHeartbeat(response)) => response,
        other => panic!("expected a heartbeat response, got {other:?}"),
    }
}

/// One step of a random history.
#[derive(Clone, Debug)]
enum Event {
    /// The client revokes, heartbeats and adopts its assignment.
    Heartbeat(usize),
    /// The client heartbeats without revoking.
    Slow(usize),
    /// The heartbeat response is lost.
    Lost(usize),
    /// The response is lost, and the next heartbeat does not show it.
    Unnoticed(usize),
    Leave(usize),
    LeaveForAWhile(usize),
    Die(usize),
    /// The client restarts with a new member id and no partitions.
    Restart(usize),
    Subscribe(usize, u8),
    Grow(u8, u8),
    Delete(u8),
    Pass(u16),
    FailWrite,
    Reload,
}

fn event() -> impl Strategy<Value = Event> {
    let client = 0..6usize;
    prop_oneof![
        12 => client.clone().prop_map(Event::Heartbeat),
        3 => client.clone().prop_map(Event::Slow),
        2 => client.clone().prop_map(Event::Lost),
        4 => client.clone().prop_map(Event::Unnoticed),
        1 => client.clone().prop_map(Event::Leave),
        1 => client.clone().prop_map(Event::LeaveForAWhile),
        1 => client.clone().prop_map(Event::Die),
        4 => client.clone().prop_map(Event::Restart),
        2 => (client, any::<u8>()).prop_map(|(client, what)| Event::Subscribe(client, what)),
        2 => (0..4u8, 1..7u8).prop_map(|(topic, partitions)| Event::Grow(topic, partitions)),
        1 => (0..4u8).prop_map(Event::Delete),
        3 => (1..20_000u16).prop_map(Event::Pass),
        1 => Just(Event::FailWrite),
        1 => Just(Event::Reload),
    ]
}

struct Harness {
    host: Host,
    clients: Vec<Client>,
    members_created: u32,
    epochs: (i32, i32),
    member_epochs: BTreeMap<String, i32>,
}

impl Harness {
    fn new(interval_ms: u64) -> Harness {
        let mut cluster = Cluster::default();
        cluster.put("a", 3);
        cluster.put("b", 2);
        let config = ShardConfig {
            consumer_assignment_interval: Duration::from_millis(interval_ms),
            ..ShardConfig::default()
        };
        let clients = (0..6)
            .map(|number| Client {
                assignor: (number == 1).then(|| "range".to_owned()),
                ..Client::new((number % 3 == 0).then(|| format!("i{number}")), &["a", "b"])
            })
            .collect();
        Harness {
            host: Host::new(config, cluster),
            clients,
            members_created: 0,
            epochs: (0, 0),
            member_epochs: BTreeMap::new(),
        }
    }

    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Heartbeat(client) => self.clients[client].heartbeat(&mut self.host, true, true),
            Event::Slow(client) => self.clients[client].heartbeat(&mut self.host, false, true),
            Event::Lost(client) => self.clients[client].heartbeat(&mut self.host, true, false),
            Event::Unnoticed(client) => self.clients[client].unnoticed_heartbeat(&mut self.host),
            Event::Leave(client) => self.clients[client].leave(&mut self.host, -1),
            Event::LeaveForAWhile(client) if self.clients[client].instance_id.is_some() => {
                self.clients[client].leave(&mut self.host, -2);
            }
            Event::LeaveForAWhile(_) => {}
            Event::Die(client) => self.clients[client].die(),
            Event::Restart(client) => {
                self.members_created += 1;
                self.clients[client].restart(format!("m{}", self.members_created));
            }
            Event::Subscribe(client, what) => self.clients[client].subscribe(what),
            Event::Grow(topic, partitions) => self.grow(topic, i32::from(partitions)),
            Event::Delete(topic) => {
                self.host.cluster.topics.remove(TOPICS[usize::from(topic)]);
                self.host.cluster.version += 1;
            }
            Event::Pass(ms) => self.host.advance(Duration::from_millis(u64::from(ms))),
            Event::FailWrite => self.host.fail_next = true,
            Event::Reload => self.host.reload(),
        }
    }

    fn grow(&mut self, topic: u8, partitions: i32) {
        let name = TOPICS[usize::from(topic)];
        let now = self.host.cluster.topics.get(name).map_or(0, |(_, count)| *count);
        self.host.cluster.put(name, now.max(partitions));
    }

    fn check(&mut self) {
        let Some(group) = self.host.group(GROUP) else { return };
        let mut held = BTreeSet::new();
        for (id, member) in group.members() {
            for partition in member.holds() {
                assert!(held.insert(partition), "{partition:?} is held twice");
                assert_eq!(group.owner(partition.0, partition.1), Some(id));
            }
            let before = self.member_epochs.insert(id.to_string(), member.epoch);
            let away = member.epoch == -2 || before == Some(-2);
            assert!(
                away || before.is_none_or(|before| before <= member.epoch),
                "epoch of {id} decreased"
            );
        }
        let mut owned = BTreeSet::new();
        let known = |client: &&Client| group.member(&client.id).is_some();
        for client in self.clients.iter().filter(|client| client.alive).filter(known) {
            for partition in &client.owned {
                assert!(owned.insert(*partition), "{partition:?} is read by two clients");
            }
        }
        let epochs = (group.epoch, group.assignment_epoch);
        assert!(epochs.0 >= self.epochs.0 && epochs.1 >= self.epochs.1, "group epoch decreased");
        assert!(epochs.1 <= epochs.0);
        self.epochs = epochs;
    }

    /// Runs all clients without faults for longer than any timeout, then checks convergence.
    fn converge(&mut self) {
        self.host.fail_next = false;
        for _ in 0..90 {
            for client in 0..self.clients.len() {
                self.clients[client].heartbeat(&mut self.host, true, true);
                self.check();
            }
            self.host.advance(Duration::from_secs(1));
        }
        self.host.assert_replay_equals_live();
        let alive: Vec<&Client> = self.clients.iter().filter(|client| client.alive).collect();
        let Some(group) = self.host.group(GROUP) else {
            assert!(alive.is_empty());
            return;
        };
        assert_eq!(group.members().len(), alive.len(), "members must be exactly the live clients");
        if alive.is_empty() {
            return assert_eq!(group.state_name(), "Empty");
        }
        assert_eq!(group.state_name(), "Stable");
        let given: Owned = alive.iter().flat_map(|client| client.owned.clone()).collect();
        let wanted: Owned = group
            .subscribed_topics()
            .iter()
            .filter_map(|name| self.host.cluster.topics.get(name))
            .flat_map(|(id, count)| (0..*count).map(|at| (*id, at)))
            .collect();
        assert_eq!(given, wanted, "every subscribed partition must have an owner");
    }
}

fn reported(owned: &Owned) -> Vec<TopicPartitions> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in owned {
        topics.entry(*topic).or_default().push(*partition);
    }
    topics
        .into_iter()
        .map(|(topic_id, partitions)| TopicPartitions {
            topic_id,
            partitions,
            ..Default::default()
        })
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(100)))]

    #[test]
    fn ownership_is_exclusive_and_the_group_converges(
        events in prop::collection::vec(event(), 1..120),
        interval_ms in prop_oneof![Just(0u64), Just(1000)],
    ) {
        let mut harness = Harness::new(interval_ms);
        for client in 0..3 {
            harness.apply(&Event::Restart(client));
        }
        for event in &events {
            harness.apply(event);
            harness.check();
            harness.host.assert_replay_equals_live();
        }
        harness.converge();
    }
}
