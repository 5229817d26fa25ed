//! Measures how long 1,000 consumer groups of ten members take to stabilize, and the cost of their
//! heartbeats. The groups use KIP-848, whose joins do not block a connection.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, FindCoordinatorRequest,
};
use testkit::client::Client;

use super::lifecycle::milliseconds;
use crate::load::quantile;
use crate::system::{System, retry};

const GROUPS: usize = 1000;
const MEMBERS: usize = 10;
const TOPIC: &str = "groups";
const HEARTBEAT_VERSION: i16 = 1;
/// The default of `group.consumer.heartbeat.interval.ms`.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long the stable groups are measured.
const WATCHED: Duration = Duration::from_secs(15);
/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR.
const COORDINATOR_NOT_READY: [i16; 3] = [14, 15, 16];
const LOAD_TIMEOUT: Duration = Duration::from_secs(60);
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(180);
/// Pause between heartbeat rounds while groups are rebalancing.
const ROUND: Duration = Duration::from_millis(200);

/// Client-side state of a group member.
#[derive(Clone, Debug)]
struct Member {
    group: usize,
    id: String,
    epoch: i32,
    assigned: Vec<TopicPartitions>,
    /// Whether the next heartbeat must acknowledge a new assignment.
    must_acknowledge: bool,
}

impl Member {
    fn partitions(&self) -> usize {
        self.assigned.iter().map(|topic| topic.partitions.len()).sum()
    }

    fn request(&mut self) -> ConsumerGroupHeartbeatRequest {
        let joins = self.epoch == 0;
        let owned = (joins || self.must_acknowledge).then(|| self.assigned.clone());
        self.must_acknowledge = false;
        ConsumerGroupHeartbeatRequest {
            group_id: group_name(self.group),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            subscribed_topic_names: joins.then(|| vec![TOPIC.to_owned()]),
            topic_partitions: owned,
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    fn apply(&mut self, response: ConsumerGroupHeartbeatResponse) -> Result<()> {
        let error = response.error_code;
        ensure!(error == 0, "heartbeat: error {error} {:?}", response.error_message);
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.assigned = topics
                .map(|topic| TopicPartitions {
                    topic_id: topic.topic_id,
                    partitions: topic.partitions,
                    ..TopicPartitions::default()
                })
                .collect();
            self.must_acknowledge = true;
        }
        Ok(())
    }
}

fn group_name(group: usize) -> String {
    format!("benchmark-{group}")
}

/// The members of one coordinator, and the connection that they share.
struct CoordinatorClient {
    client: Client,
    members: Vec<Member>,
    latencies: Vec<Duration>,
}

impl CoordinatorClient {
    /// Sends one heartbeat, retrying while the coordinator is loading.
    fn heartbeat(&mut self, at: usize) -> Result<()> {
        let request = self.members[at].request();
        let deadline = Instant::now() + LOAD_TIMEOUT;
        loop {
            let sent = Instant::now();
            let response = self.client.call(HEARTBEAT_VERSION, request.clone())?;
            if COORDINATOR_NOT_READY.contains(&response.error_code) && sent < deadline {
                thread::sleep(ROUND);
                continue;
            }
            self.latencies.push(sent.elapsed());
            return self.members[at].apply(response);
        }
    }

    /// Sends heartbeats until every partition of every group is assigned.
    fn form(&mut self) -> Result<()> {
        let deadline = Instant::now() + REBALANCE_TIMEOUT;
        loop {
            let settled = self.settled_groups();
            let waiting: Vec<usize> = (0..self.members.len())
                .filter(|at| !settled.contains_key(&self.members[*at].group))
                .collect();
            if waiting.is_empty() {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "{} members are still rebalancing", waiting.len());
            for at in waiting {
                self.heartbeat(at)?;
            }
            thread::sleep(ROUND);
        }
    }

    fn settled_groups(&self) -> BTreeMap<usize, ()> {
        let mut groups: BTreeMap<usize, Vec<&Member>> = BTreeMap::new();
        for member in &self.members {
            groups.entry(member.group).or_default().push(member);
        }
        let is_settled = |members: &[&Member]| {
            members.iter().map(|member| member.partitions()).sum::<usize>() == MEMBERS
                && members.iter().all(|m| m.epoch == members[0].epoch && !m.must_acknowledge)
        };
        groups
            .into_iter()
            .filter(|(_, members)| is_settled(members))
            .map(|(g, _)| (g, ()))
            .collect()
    }

    /// Sends each member's heartbeat once per interval, evenly spaced.
    fn watch(&mut self, duration: Duration) -> Result<()> {
        self.latencies.clear();
        let started = Instant::now();
        let pause = INTERVAL / self.members.len().max(1) as u32;
        for turn in 0.. {
            let due = started + pause * turn;
            if due.duration_since(started) >= duration {
                return Ok(());
            }
            thread::sleep(due.saturating_duration_since(Instant::now()));
            self.heartbeat(turn as usize % self.members.len())?;
        }
        Ok(())
    }
}

/// Returns the coordinator of each group.
fn coordinators(system: &System) -> Result<Vec<usize>> {
    let deadline = Instant::now() + Duration::from_secs(60);
    retry(deadline, "the groups' coordinators", || {
        let request = FindCoordinatorRequest {
            coordinator_keys: (0..GROUPS).map(group_name).collect(),
            ..FindCoordinatorRequest::default()
        };
        let response = system.client(1)?.call(4, request)?;
        response
            .coordinators
            .iter()
            .map(|found| {
                ensure!(found.error_code == 0, "error {}", found.error_code);
                Ok(usize::try_from(found.node_id)?)
            })
            .collect()
    })
}

/// Runs `work` for the members of every coordinator, each on a thread of its own.
fn on_all(
    all: Vec<CoordinatorClient>,
    work: impl Fn(&mut CoordinatorClient) -> Result<()> + Clone + Send + 'static,
) -> Result<Vec<CoordinatorClient>> {
    let threads: Vec<_> = all
        .into_iter()
        .map(|mut coordinator| {
            let work = work.clone();
            thread::spawn(move || work(&mut coordinator).map(|()| coordinator))
        })
        .collect();
    threads
        .into_iter()
        .map(|thread| thread.join().ok().context("a client thread panicked")?)
        .collect()
}

/// Returns the seconds until the groups are stable. Then, in their steady state: the percentage of a
/// core, the median and p99 heartbeat latency in milliseconds, and the resident MB.
pub fn measure(system: &mut System) -> Result<Vec<f64>> {
    system.create_topic(TOPIC, MEMBERS as i32)?;
    let mut by_node: BTreeMap<usize, Vec<Member>> = BTreeMap::new();
    for (group, node) in coordinators(system)?.into_iter().enumerate() {
        let members = (0..MEMBERS).map(|at| Member {
            group,
            id: format!("member-{group}-{at}"),
            epoch: 0,
            assigned: Vec::new(),
            must_acknowledge: false,
        });
        by_node.entry(node).or_default().extend(members);
    }
    // A coordinator may still be loading its empty partitions.
    thread::sleep(Duration::from_secs(2));
    let mut all = Vec::new();
    for (node, members) in by_node {
        all.push(CoordinatorClient {
            client: system.client(node)?,
            members,
            latencies: Vec::new(),
        });
    }
    let started = Instant::now();
    let all = on_all(all, CoordinatorClient::form)?;
    let formed = started.elapsed();

    let before = system.cpu_time()?;
    let all = on_all(all, |coordinator| coordinator.watch(WATCHED))?;
    let cpu = system.cpu_time()?.saturating_sub(before).div_duration_f64(WATCHED) * 100.0;
    let mut latencies: Vec<Duration> = all.into_iter().flat_map(|one| one.latencies).collect();
    let [p50, p99] = [0.5, 0.99].map(|fraction| milliseconds(quantile(&mut latencies, fraction)));
    Ok(vec![formed.as_secs_f64(), cpu, p50, p99, system.megabytes(crate::machine::resident_bytes)?])
}
