//! Performs steps on any backend, and observes each partition once the cluster has settled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use protocol::messages::DescribeTopicPartitionsRequest;
use protocol::records::{BatchBuilder, BatchViews};
use protocol::{ErrorCode, Offset};
use testkit::client::{
    elect_leaders_request, fetch_request, metadata_request, produce_request, reassignment_request,
};
use testkit::harness::{Harness, Host};
use testkit::model::{Action, ClusterSetup};

pub const BROKERS: [i32; 4] = [1, 2, 3, 4];
pub const TOPICS: usize = 20;
pub const PER_TOPIC: usize = 15;
/// Long enough for followers to learn the high watermark, and for a checkpoint of it.
const IDLE_MS: u64 = 1000;
const SESSION_MS: u64 = 5000;
const POLL_MS: u64 = 200;
const MAX_POLLS: usize = 300;

/// No session expires and no follower lags unless a step makes it, even on a slow machine.
pub fn setup(has_elr: bool) -> ClusterSetup {
    let mut setup = ClusterSetup::with_brokers(4)
        .set("broker.session.timeout.ms", SESSION_MS)
        .set("broker.heartbeat.interval.ms", 400)
        .set("replica.lag.time.max.ms", 60_000)
        .set("replica.high.watermark.checkpoint.interval.ms", 200)
        .set("controller.quorum.fetch.timeout.ms", 5000)
        .set("auto.leader.rebalance.enable", false)
        .set("unclean.leader.election.interval.ms", 3_600_000)
        .set("log.index.size.max.bytes", 4096)
        .set("log.cleaner.dedupe.buffer.size", 2 << 20);
    (setup.controllers, setup.elr) = (Some(1), has_elr);
    setup
}

/// What a client can see of a partition.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct State {
    pub leader: Option<i32>,
    pub isr: BTreeSet<i32>,
    pub elr: BTreeSet<i32>,
    pub replicas: Vec<i32>,
    /// The readable records, each of which is one letter.
    pub records: String,
}

pub fn digits<'a>(nodes: impl IntoIterator<Item = &'a i32>) -> String {
    nodes.into_iter().map(ToString::to_string).collect()
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { leader, isr, elr, replicas, records } = self;
        let (leader, isr, elr) = (digits(leader), digits(isr), digits(elr));
        write!(f, "L{leader} I{isr} E{elr} R{} ={records}", digits(replicas))
    }
}

/// The changed states and the errors of one step, by the partition's number.
pub type Changes = BTreeMap<usize, String>;
type Errors = Vec<(usize, i16)>;

pub struct Cluster<H> {
    harness: Harness<H>,
    pub running: BTreeSet<i32>,
    pub states: Vec<State>,
}

fn name(number: usize) -> (String, i32) {
    (format!("t{:02}", number / PER_TOPIC), (number % PER_TOPIC) as i32)
}

/// Whether the topic of this partition has `unclean.leader.election.enable`.
pub fn allows_unclean(number: usize) -> bool {
    (number / PER_TOPIC).is_multiple_of(5)
}

fn nodes(digits: &str) -> Vec<i32> {
    digits.bytes().map(|digit| i32::from(digit - b'0')).collect()
}

impl<H: Host> Cluster<H> {
    pub fn new(harness: Harness<H>) -> Self {
        Self { harness, running: BROKERS.into(), states: Vec::new() }
    }

    /// Performs one line of a recording.
    pub fn perform(&mut self, step: &str) -> Result<Changes> {
        let words: Vec<&str> = step.split(' ').collect();
        let errors = match words[..] {
            ["create", ref topics @ ..] => self.create(topics)?,
            ["write", value, acks] => self.write(value, acks.parse()?)?,
            ["reassign", ref targets @ ..] => self.reassign(targets)?,
            ["elect", kind, ref numbers @ ..] => self.elect(kind == "unclean", numbers)?,
            ["min-isr", ref values @ ..] => self.set_min_isr(values)?,
            [fault, node, ref numbers @ ..] => {
                let node: i32 = node.parse()?;
                self.act(fault, node.into())?;
                if fault == "start" {
                    self.running.insert(node);
                } else {
                    self.running.remove(&node);
                }
                // Kafka fences a stopped broker again when its session expires, which holds elections.
                if fault == "stop" {
                    self.harness.perform(&Action::Sleep(SESSION_MS))?;
                }
                // The first election can give a partition a leader, and so start another race.
                for _ in (0..2).filter(|_| !numbers.is_empty()) {
                    self.settle()?;
                    // A new disk's directories can reach the controller before or after the unfencing.
                    let is_unclean = |number: &&str| number.parse().is_ok_and(allows_unclean);
                    self.elect(true, &Vec::from_iter(numbers.iter().copied().filter(is_unclean)))?;
                    self.elect(false, numbers)?;
                }
                Vec::new()
            }
            _ => bail!("unknown step {step:?}"),
        };
        let before = self.settle().map(|states| std::mem::replace(&mut self.states, states))?;
        let changed =
            self.states.iter().enumerate().filter(|(at, now)| before.get(*at) != Some(now));
        let mut changes: Changes = changed.map(|(at, state)| (at, state.to_string())).collect();
        for (number, code) in errors.into_iter().filter(|(_, code)| *code != 0) {
            let error = ErrorCode::from_code(code).kafka_name();
            changes.insert(number, format!("{} {error}", self.states[number]));
        }
        Ok(changes)
    }

    fn act(&mut self, action: &str, arguments: serde_json::Value) -> Result<()> {
        self.harness.perform(&Action::from_parts(action, arguments)?)?;
        Ok(())
    }

    fn any_broker(&self) -> i32 {
        *self.running.first().expect("one broker stays up")
    }

    /// Each topic is `MIN_ISR:UNCLEAN:REPLICAS,REPLICAS,...`.
    fn create(&mut self, topics: &[&str]) -> Result<Errors> {
        for (at, topic) in topics.iter().enumerate() {
            let parts: Vec<&str> = topic.split(':').collect();
            let config =
                [("min.insync.replicas", parts[0]), ("unclean.leader.election.enable", parts[1])];
            let replicas: Vec<Vec<i32>> = parts[2].split(',').map(nodes).collect();
            let replicas: Vec<&[i32]> = replicas.iter().map(Vec::as_slice).collect();
            self.harness.perform(&Action::create_topic(
                &name(at * PER_TOPIC).0,
                &replicas,
                &config,
            ))?;
        }
        Ok(Vec::new())
    }

    /// The numbers of the partitions that each broker leads.
    fn by_leader(states: &[State]) -> BTreeMap<i32, Vec<usize>> {
        let mut led = BTreeMap::<i32, Vec<usize>>::new();
        for (number, state) in states.iter().enumerate() {
            state.leader.into_iter().for_each(|leader| led.entry(leader).or_default().push(number));
        }
        led
    }

    fn write(&mut self, value: &str, acks: i16) -> Result<Errors> {
        let mut batch = BatchBuilder::new(Offset::ZERO);
        let now_ms = self.harness.drive(|driver| driver.wall_clock_ms());
        batch.append(now_ms, None, Some(value.as_bytes()), [])?;
        let (batch, mut errors) = (batch.build()?, Vec::new());
        for (leader, numbers) in Self::by_leader(&self.states) {
            let requests = numbers.iter().map(|number| {
                let (topic, index) = name(*number);
                produce_request(&topic, index, acks, batch.clone(), Duration::from_secs(10))
            });
            let request = requests.reduce(|mut all, mut one| {
                match all.topic_data.last_mut().filter(|last| last.name == one.topic_data[0].name) {
                    Some(last) => last.partition_data.append(&mut one.topic_data[0].partition_data),
                    None => all.topic_data.append(&mut one.topic_data),
                }
                all
            });
            for topic in self.harness.call(leader, 9, request.context("no partition")?)?.responses {
                let results = topic.partition_responses.iter();
                errors.extend(results.map(|it| (number(&topic.name, it.index), it.error_code)));
            }
        }
        Ok(errors)
    }

    /// Each target is `PARTITION:REPLICAS`. Without replicas, it cancels the reassignment.
    fn reassign(&mut self, targets: &[&str]) -> Result<Errors> {
        let mut errors = Vec::new();
        for (number, replicas) in targets.iter().filter_map(|target| target.split_once(':')) {
            let (topic, index) = name(number.parse()?);
            let mut request = reassignment_request(&topic, index, &nodes(replicas));
            request.topics[0].partitions[0].replicas.take_if(|replicas| replicas.is_empty());
            let response = self.harness.call(self.any_broker(), 0, request)?;
            let result = response.responses.first().and_then(|topic| topic.partitions.first());
            errors.push((number.parse()?, result.map_or(response.error_code, |it| it.error_code)));
        }
        Ok(errors)
    }

    fn elect(&mut self, is_unclean: bool, numbers: &[&str]) -> Result<Errors> {
        let mut errors = Vec::new();
        for number in numbers {
            let (topic, index) = name(number.parse()?);
            let request = elect_leaders_request(&topic, index, is_unclean.into());
            let response = self.harness.call(self.any_broker(), 2, request)?;
            let result = &response.replica_election_results[0].partition_result[0];
            errors.push((number.parse()?, result.error_code));
        }
        Ok(errors)
    }

    /// Each value is `TOPIC:MIN_ISR`.
    fn set_min_isr(&mut self, values: &[&str]) -> Result<Errors> {
        for (topic, value) in values.iter().filter_map(|value| value.split_once(':')) {
            let topic = name(topic.parse::<usize>()? * PER_TOPIC).0;
            let config = serde_json::json!({"min.insync.replicas": value});
            self.act("set-config", serde_json::json!({"topic": topic, "config": config}))?;
        }
        Ok(Vec::new())
    }

    /// Waits until every live replica of a partition with a leader is in sync, and nothing changes.
    fn settle(&mut self) -> Result<Vec<State>> {
        let mut last = Err(anyhow::anyhow!("not observed"));
        for _ in 0..MAX_POLLS {
            self.harness.perform(&Action::Sleep(if last.is_ok() { IDLE_MS } else { POLL_MS }))?;
            match (last, self.observe()) {
                (Ok(before), Ok(now)) if before == now => return Ok(now),
                (_, now) => last = now,
            }
        }
        last.and_then(|_| bail!("it keeps changing")).context("the cluster does not settle")
    }

    fn observe(&mut self) -> Result<Vec<State>> {
        let brokers =
            self.harness.call(self.any_broker(), 12, metadata_request(Some(&[])))?.brokers;
        let live: BTreeSet<i32> = brokers.iter().map(|broker| broker.node_id).collect();
        ensure!(live == self.running, "brokers {live:?} are live");
        let request =
            DescribeTopicPartitionsRequest { response_partition_limit: 2000, ..Default::default() };
        let mut states = vec![State::default(); TOPICS * PER_TOPIC];
        for topic in self.harness.call(self.any_broker(), 0, request)?.topics {
            for partition in topic.partitions {
                let number =
                    number(topic.name.as_deref().unwrap_or_default(), partition.partition_index);
                let state = &mut states[number];
                state.leader = Some(partition.leader_id).filter(|leader| *leader >= 0);
                state.isr.extend(partition.isr_nodes);
                state.elr.extend(partition.eligible_leader_replicas.unwrap_or_default());
                state.replicas = partition.replica_nodes;
                let up = state.replicas.iter().copied().filter(|node| live.contains(node));
                ensure!(state.leader.is_none() || state.isr == up.collect(), "{number} is {state}");
            }
        }
        for (leader, numbers) in Self::by_leader(&states) {
            let mut request = fetch_request("", 0, 0);
            let each = numbers.into_iter().map(name);
            request.topics =
                each.flat_map(|(topic, index)| fetch_request(&topic, index, 0).topics).collect();
            for topic in self.harness.call(leader, 12, request)?.responses {
                for partition in topic.partitions {
                    let number = number(&topic.topic, partition.partition_index);
                    ensure!(
                        partition.error_code == 0,
                        "{number} has error {}",
                        partition.error_code
                    );
                    let bytes = partition.records.unwrap_or_default().read()?;
                    let batches: Vec<_> = BatchViews::new(&bytes).collect::<Result<_, _>>()?;
                    for batch in batches {
                        // The value is one letter, and only the count of headers follows it.
                        let bytes = batch.as_bytes();
                        states[number].records.push(bytes[bytes.len() - 2].into());
                    }
                }
            }
        }
        Ok(states)
    }
}

fn number(topic: &str, index: i32) -> usize {
    topic[1..].parse::<usize>().expect("the topic is numbered") * PER_TOPIC + index as usize
}
