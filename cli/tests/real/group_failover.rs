//! The group coordinator is killed during a stream of commits, in each phase of a rebalance, and
//! while it is loading. Members find its successor, no acknowledged commit is lost, and no
//! partition has two owners in one generation.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use testkit::group::{GroupClient, Owned, RawMember};
use testkit::model::{Action, Condition};
use testkit::real::{Cluster, NodeId};

use crate::support::clients::script;
use crate::support::model::leader_of;
use crate::support::process::Process;
use crate::support::{Presets, TIMEOUT, cluster, permit};

const TOPIC: &str = "work";
const PARTITIONS: i32 = 4;
const OFFSETS: &str = "__consumer_offsets";

/// All groups of this cluster have the same coordinator.
fn single_coordinator_cluster(load_buffer_bytes: usize) -> Cluster {
    let mut cluster = cluster()
        .fast_groups()
        .set("offsets.topic.num.partitions", 1)
        .set("offsets.load.buffer.size", load_buffer_bytes)
        .fast_failover()
        .set("replica.lag.time.max.ms", 3000)
        .start()
        .expect("a cluster");
    let replicas: &[&[NodeId]] = &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2], &[1, 2, 3]];
    cluster.perform(&Action::create_topic(TOPIC, replicas, &[])).expect("a topic");
    let mut client = GroupClient::new(&cluster.bootstrap(), "first");
    let none = client.committed(TOPIC, 0, TIMEOUT).expect("a coordinator");
    assert_eq!(none, -1);
    cluster.wait(Condition::on(OFFSETS, 0).isr(&[1, 2, 3])).expect("a full ISR");
    cluster
}

/// Kills the group coordinator and returns its node id.
fn kill_coordinator(cluster: &mut Cluster) -> NodeId {
    let victim = leader_of(cluster, OFFSETS, 0).expect("a leader");
    cluster.perform(&Action::kill(victim)).expect("killed");
    victim
}

fn restart(cluster: &mut Cluster, node: NodeId) {
    cluster.perform(&Action::start(node)).expect("started again");
    cluster.wait(Condition::on(OFFSETS, 0).isr(&[1, 2, 3])).expect("in the ISR again");
}

/// A thread that commits increasing offsets.
struct CommitStream {
    stop: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
    thread: JoinHandle<i64>,
}

impl CommitStream {
    /// `step` commits one offset, retrying until it is acknowledged.
    fn start(mut step: impl FnMut(i64) + Send + 'static) -> CommitStream {
        let stop = Arc::new(AtomicBool::new(false));
        let count = Arc::new(AtomicUsize::new(0));
        let (stopping, counter) = (stop.clone(), count.clone());
        let thread = std::thread::spawn(move || {
            let mut last = 0;
            while !stopping.load(Ordering::SeqCst) {
                step(last + 1);
                last += 1;
                counter.store(last as usize, Ordering::SeqCst);
                // Leave CPU time for the other clusters.
                std::thread::sleep(Duration::from_millis(25));
            }
            last
        });
        CommitStream { stop, count, thread }
    }

    /// Commits without group membership, and reads every tenth offset back.
    fn without_member(bootstrap: &str, group: &str) -> CommitStream {
        let mut client = GroupClient::new(bootstrap, group);
        CommitStream::start(move |offset| {
            let error = client.commit(TOPIC, 0, offset, None, TIMEOUT).expect("a response");
            assert_eq!(error, ErrorCode::None);
            if offset % 10 == 0 {
                let committed = client.committed(TOPIC, 0, TIMEOUT).expect("a response");
                assert_eq!(committed, offset, "an acknowledged commit was lost");
            }
        })
    }

    /// Commits as a member, whose generation must survive coordinator failovers.
    fn of_a_member(bootstrap: &str, group: &str) -> CommitStream {
        let mut member = RawMember::new(bootstrap, group, 1, Duration::from_secs(60));
        member.enter(TIMEOUT).expect("a generation");
        CommitStream::start(move |offset| {
            let generation = member.owned().expect("a generation").generation;
            let id = member.id().to_owned();
            let error = member.client.commit(TOPIC, 0, offset, Some((&id, generation)), TIMEOUT);
            assert_eq!(error.expect("a response"), ErrorCode::None);
            if offset % 10 == 0 {
                assert!(member.heartbeat(TIMEOUT).expect("a response"), "the generation ended");
                let committed = member.client.committed(TOPIC, 0, TIMEOUT).expect("a response");
                assert_eq!(committed, offset, "an acknowledged commit was lost");
            }
        })
    }

    /// Waits for this many more acknowledgements.
    fn wait_for_more(&self, more: usize) {
        let expected = self.count.load(Ordering::SeqCst) + more;
        let deadline = Instant::now() + TIMEOUT;
        while self.count.load(Ordering::SeqCst) < expected {
            assert!(!self.thread.is_finished(), "the committing thread failed");
            assert!(Instant::now() < deadline, "timed out waiting for {more} more commits");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Stops the thread and returns the last acknowledged offset.
    fn finish(self) -> i64 {
        self.stop.store(true, Ordering::SeqCst);
        self.thread.join().expect("the stream ends without a panic")
    }
}

/// librdkafka group members, run by `cli/tests/programs/group_confluent.py`.
struct Members(Process);

impl Members {
    fn start(bootstrap: &str, scenario: &str) -> Members {
        let mut process = Process::spawn(&mut script("group_confluent.py", bootstrap, &[scenario]));
        process.wait_for_output("ready\n");
        Members(process)
    }

    /// Makes the members consume to the end and verify their event history.
    fn finish(mut self) {
        self.0.finish_with_input("\n");
        assert!(self.0.stdout().ends_with("ok\n"), "{}", self.0.output());
    }
}

/// Kills the coordinator twice while commits stream in. `scenario` adds librdkafka members.
fn commits_survive(scenario: Option<&str>) {
    let _permit = permit::shared();
    let mut cluster = single_coordinator_cluster(5 << 20);
    let bootstrap = cluster.bootstrap();
    let members = scenario.map(|scenario| Members::start(&bootstrap, scenario));
    let outside = CommitStream::without_member(&bootstrap, "outside");
    let member = CommitStream::of_a_member(&bootstrap, "member");

    for _ in 0..2 {
        outside.wait_for_more(50);
        member.wait_for_more(50);
        let victim = kill_coordinator(&mut cluster);
        outside.wait_for_more(50);
        member.wait_for_more(50);
        restart(&mut cluster, victim);
    }
    for (stream, group) in [(outside, "outside"), (member, "member")] {
        let last = stream.finish();
        let mut client = GroupClient::new(&bootstrap, group);
        let committed = client.committed(TOPIC, 0, TIMEOUT).expect("a response");
        assert_eq!(committed, last, "the acknowledged commits of {group}");
        println!("{group}: {last} commits");
    }
    if let Some(members) = members {
        members.finish();
    }
}

#[test]
fn commits_survive_coordinator_failover() {
    commits_survive(None);
}

#[test]
#[ignore = "needs confluent-kafka"]
fn commits_and_eager_members_survive_coordinator_failover() {
    commits_survive(Some("endures-range"));
}

#[test]
#[ignore = "needs confluent-kafka"]
fn commits_and_cooperative_members_survive_coordinator_failover() {
    commits_survive(Some("endures-cooperative"));
}

#[test]
#[ignore = "needs confluent-kafka"]
fn commits_and_kip_848_members_survive_coordinator_failover() {
    commits_survive(Some("endures-consumer"));
}

/// The phase of a rebalance in which the coordinator is killed.
#[derive(Clone, Copy, Debug)]
enum Phase {
    /// One member has sent JoinGroup and the others have not.
    Joining,
    /// All have joined, and the followers are waiting for the leader's assignment.
    Syncing,
    /// The leader has just sent the assignment.
    Sent,
}

/// Members of one group and what they committed.
struct Group {
    members: Vec<RawMember>,
    acknowledged: BTreeMap<i32, i64>,
}

impl Group {
    /// Runs all members concurrently until they agree on a generation.
    fn settle(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        let generations = Mutex::new(vec![None; self.members.len()]);
        let agreed = AtomicBool::new(false);
        loop {
            agreed.store(false, Ordering::SeqCst);
            std::thread::scope(|scope| {
                for (at, member) in self.members.iter_mut().enumerate() {
                    let (generations, agreed) = (&generations, &agreed);
                    scope.spawn(move || {
                        while !agreed.load(Ordering::SeqCst) {
                            poll_member(member, at, generations, agreed);
                            std::thread::sleep(Duration::from_millis(50));
                        }
                    });
                }
            });
            if self.is_stable() {
                return;
            }
            assert!(Instant::now() < deadline, "no common generation within {TIMEOUT:?}");
        }
    }

    fn is_stable(&mut self) -> bool {
        self.members.iter_mut().all(|member| member.heartbeat(TIMEOUT).expect("a response"))
    }

    /// Each member commits the next offset of every partition it owns.
    fn commit(&mut self) {
        for member in &mut self.members {
            let Owned { generation, member_id, partitions } =
                member.owned().expect("a generation").clone();
            for partition in partitions {
                let offset = self.acknowledged.get(&partition).copied().unwrap_or(0) + 1;
                let by = Some((member_id.as_str(), generation));
                let error = member.client.commit(TOPIC, partition, offset, by, TIMEOUT);
                assert_eq!(error.expect("a response"), ErrorCode::None);
                self.acknowledged.insert(partition, offset);
            }
        }
    }

    /// Checks that no commit was lost and no generation assigned a partition twice.
    fn check(&mut self) {
        for (partition, offset) in &self.acknowledged {
            let client = &mut self.members[0].client;
            let committed = client.committed(TOPIC, *partition, TIMEOUT).expect("a response");
            assert_eq!(committed, *offset, "the commit of partition {partition}");
        }
        let mut owners = BTreeMap::new();
        for owned in self.members.iter().flat_map(|member| &member.history) {
            for partition in &owned.partitions {
                let owner = owners.entry((owned.generation, *partition)).or_insert(owned);
                assert_eq!(owner.member_id, owned.member_id, "{owned:?} and {owner:?}");
            }
        }
        let last = self.members[0].owned().expect("a generation").generation;
        let covered = (0..PARTITIONS).all(|partition| owners.contains_key(&(last, partition)));
        assert!(covered, "generation {last} leaves partitions out: {owners:?}");
    }

    /// Starts a rebalance, kills the coordinator in the given phase and returns its node id.
    fn rebalance_and_kill(&mut self, cluster: &mut Cluster, phase: Phase) -> NodeId {
        let leader = self.leader();
        self.members.swap(0, leader);
        let (first, others) = self.members.split_first_mut().expect("members");
        if matches!(phase, Phase::Joining) {
            return std::thread::scope(|scope| {
                // This fails when the connection closes, unless the response was already in flight.
                scope.spawn(|| first.try_join());
                wait_for_rebalance(&mut others[0]);
                kill_coordinator(cluster)
            });
        }
        // The leader rejoins to trigger a rebalance. The join phase ends once the others rejoin.
        let joined: Vec<_> = std::thread::scope(|scope| {
            let leading = scope.spawn(|| first.join(TIMEOUT).expect("joined"));
            wait_for_rebalance(&mut others[0]);
            let following: Vec<_> = others
                .iter_mut()
                .map(|member| scope.spawn(|| member.join(TIMEOUT).expect("joined")))
                .collect();
            let threads = std::iter::once(leading).chain(following);
            threads.map(|thread| thread.join().expect("no panic")).collect()
        });
        let leader = self.leader();
        std::thread::scope(|scope| {
            let mut leading = None;
            for (at, (member, joined)) in self.members.iter_mut().zip(&joined).enumerate() {
                if at == leader {
                    leading = Some((member, joined));
                } else {
                    scope.spawn(|| member.sync(joined, TIMEOUT).expect("a response"));
                }
            }
            // No request reveals that the followers' SyncGroup has arrived; the test holds either way.
            std::thread::sleep(Duration::from_millis(300));
            let (member, joined) = leading.expect("a leader");
            if matches!(phase, Phase::Sent) {
                scope.spawn(|| member.sync(joined, TIMEOUT).expect("a response"));
                std::thread::sleep(Duration::from_millis(2));
                return kill_coordinator(cluster);
            }
            let victim = kill_coordinator(cluster);
            member.sync(joined, TIMEOUT).expect("a response");
            victim
        })
    }

    fn leader(&self) -> usize {
        self.members.iter().position(RawMember::leads).expect("a leader")
    }
}

/// Sends a heartbeat, rejoins if necessary, and publishes the member's generation.
fn poll_member(
    member: &mut RawMember,
    at: usize,
    generations: &Mutex<Vec<Option<i32>>>,
    agreed: &AtomicBool,
) {
    let holds = member.owned().is_some() && member.heartbeat(TIMEOUT).expect("a response");
    if !holds {
        generations.lock().expect("not poisoned")[at] = None;
        member.enter(TIMEOUT).expect("a generation");
    }
    let mut generations = generations.lock().expect("not poisoned");
    generations[at] = member.owned().map(|owned| owned.generation);
    if generations.iter().all(|generation| generation.is_some() && *generation == generations[at]) {
        agreed.store(true, Ordering::SeqCst);
    }
}

/// Waits until a heartbeat reports the rebalance.
fn wait_for_rebalance(member: &mut RawMember) {
    let deadline = Instant::now() + TIMEOUT;
    while member.heartbeat(TIMEOUT).expect("a response") {
        assert!(Instant::now() < deadline, "no rebalance within {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_rebalance_survives_coordinator_failover_in_every_phase() {
    let _permit = permit::shared();
    let mut cluster = single_coordinator_cluster(5 << 20);
    let member =
        || RawMember::new(&cluster.bootstrap(), "rebalancing", PARTITIONS, Duration::from_secs(10));
    let members = vec![member(), member(), member()];
    let mut group = Group { members, acknowledged: BTreeMap::new() };
    group.settle();
    group.commit();
    for phase in [Phase::Joining, Phase::Syncing, Phase::Sent] {
        let victim = group.rebalance_and_kill(&mut cluster, phase);
        group.settle();
        group.check();
        group.commit();
        restart(&mut cluster, victim);
        group.settle();
        group.check();
        println!("{phase:?}: generation {:?}", group.members[0].owned());
    }
}

/// Lengthens the offsets log by one batch per commit. Concurrent connections let followers
/// replicate many commits per fetch.
fn fill(cluster: &Cluster, commits: i64) {
    let leader = leader_of(cluster, OFFSETS, 0).expect("a leader");
    let mut clients: Vec<_> = (0..100).map(|_| cluster.client(leader).expect("a client")).collect();
    let request = |offset| OffsetCommitRequest {
        group_id: "filler".into(),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: TOPIC.into(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                committed_leader_epoch: -1,
                ..OffsetCommitRequestPartition::default()
            }],
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    };
    let offsets: Vec<i64> = (1..commits).collect();
    // The highest offset goes alone, so that it is the last one in the log.
    for round in offsets.chunks(clients.len()).chain([&[commits][..]]) {
        for (client, offset) in clients.iter_mut().zip(round) {
            client.send(8, request(*offset).into()).expect("sent");
        }
        for client in &mut clients[..round.len()] {
            client.read_frame().expect("a response");
        }
    }
}

#[test]
fn killing_a_loading_coordinator_loses_no_commit() {
    let _permit = permit::heavy();
    // Loading one batch at a time is slow enough to be interrupted.
    let mut cluster = single_coordinator_cluster(1);
    // No fault pauses a load, so the test races with it, and lengthens the log whenever it loses.
    let lengths = [3000, 6000, 12_000, 24_000, 48_000];
    let interrupted =
        lengths.into_iter().any(|commits| kill_two_coordinators(&mut cluster, commits));
    assert!(interrupted, "every load had ended before its coordinator could be killed");
}

/// Adds commits, kills the coordinator and its successor, and checks the commits. Returns whether
/// the successor was still loading.
fn kill_two_coordinators(cluster: &mut Cluster, commits: i64) -> bool {
    let bootstrap = cluster.bootstrap();
    let mut ledger = GroupClient::new(&bootstrap, "ledger");
    let error = ledger.commit(TOPIC, 0, commits + 17, None, TIMEOUT).expect("a response");
    assert_eq!(error, ErrorCode::None);
    fill(cluster, commits);
    let error = ledger.commit(TOPIC, 1, commits + 18, None, TIMEOUT).expect("a response");
    assert_eq!(error, ErrorCode::None);

    let first = kill_coordinator(cluster);
    let (second, was_loading) = await_successor(cluster, first);
    cluster.perform(&Action::kill(second)).expect("killed");
    cluster.perform(&Action::start(first)).expect("started again");
    for (partition, offset) in [(0, commits + 17), (1, commits + 18)] {
        let committed = ledger.committed(TOPIC, partition, TIMEOUT).expect("a response");
        assert_eq!(committed, offset);
    }
    let mut filler = GroupClient::new(&bootstrap, "filler");
    assert_eq!(filler.committed(TOPIC, 0, TIMEOUT).expect("a response"), commits);
    restart(cluster, second);
    ledger.disconnect();
    assert_eq!(ledger.committed(TOPIC, 1, TIMEOUT).expect("a response"), commits + 18);
    was_loading
}

/// Polls the other nodes until one is the coordinator. Returns it, and whether it was loading.
fn await_successor(cluster: &Cluster, killed: NodeId) -> (NodeId, bool) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        for node in (1..=3).filter(|node| *node != killed) {
            let address = format!("127.0.0.1:{}", cluster.port(node));
            let mut client = GroupClient::at(&address, "ledger").expect("a connection");
            match client.error_of_fetch().expect("a response") {
                ErrorCode::CoordinatorLoadInProgress => return (node, true),
                ErrorCode::None => return (node, false),
                _ => assert!(Instant::now() < deadline, "node {killed} has no successor"),
            }
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}
