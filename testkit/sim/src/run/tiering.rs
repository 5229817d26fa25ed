//! Tiered storage in random runs: the topic's settings, consumers that start late, and the faults and
//! operations aimed at the tier. These events use a separate RNG and are numbered last.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use broker::internal::RemoteStorageFault;
use controller::ConfigResource;
use protocol::records::BatchBuilder;
use protocol::{NodeId, Offset, TopicId, TopicPartition, Uuid};
use storage::Disk;
use testkit_checker::invariants::Violation;
use testkit_client::{
    create_topic_request, delete_topics_request, list_offsets_request, produce_request, responses,
    set_config_request,
};
use testkit_model::action::Plane;

use super::disk_loss::{DiskLoss, Loss};
use super::event::{Action, Event, Target};
use super::perform::Undo;
use super::{FaultPattern, REPLICAS, Run, SimPlan, TOPIC};
use crate::clients::{ConsumerSettings, ProducerConfig};
use crate::disk::OneShotFault;
use crate::random::SimRandom;
use crate::tier::TIER_DIR;
use crate::world::Simulation;

/// A tiered topic that runs create and delete. It has no clients that could wait for it.
const TEMPORARY_TOPIC: &str = "d";
/// Configuration that moves every record to the tier as soon as possible.
pub(super) const EAGER_TIERING: [(&str, &str); 2] =
    [("remote.storage.enable", "true"), ("local.retention.ms", "1")];
const TOPIC_RESOURCE: i8 = 2;
const LATEST_TIERED: i64 = -5;

type Configs = Vec<(&'static str, i64)>;

/// An event of a run with tiered storage.
#[derive(Clone, Debug)]
pub(crate) enum TierAction {
    /// The run's topic is created tiered, with this configuration.
    SetUp(Configs),
    /// Make the tier slow or unavailable for one node.
    Fault { target: Target, fault: RemoteStorageFault, lasts: Duration },
    /// Inject a one-shot I/O fault into the store.
    FailIo(OneShotFault),
    /// Damage a remote segment. All damage is repaired after `lasts`.
    Damage { seed: u64, lasts: Duration },
    /// Back up the stopped or running cluster, and lose what it does until the script time `until`.
    Restore { is_stopped: bool, until: Duration },
    /// Delete all but the last `keeps` committed records.
    DeleteRecords { partition: i32, keeps: i64 },
    /// Change the topic's configuration.
    Alter(Vec<(&'static str, String)>),
    /// Create the temporary topic.
    Create,
    /// Send it a record.
    Write,
    /// Delete it.
    Delete,
}

impl fmt::Display for TierAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TierAction::SetUp(configs) => {
                write!(f, "topic {TOPIC} is tiered")?;
                configs.iter().try_for_each(|(key, value)| write!(f, ", {key}={value}"))
            }
            TierAction::Fault { target, fault, lasts } if fault.is_unavailable => {
                write!(f, "the tier is unavailable to {target} for {lasts:?}")
            }
            TierAction::Fault { target, fault, lasts } => {
                write!(f, "the tier takes {:?} per access by {target} for {lasts:?}", fault.latency)
            }
            TierAction::FailIo(OneShotFault { operation, kind, after, .. }) => {
                let what = super::io_faults::describe(*kind);
                write!(f, "arm {what} in the tier after {after} {operation:?} operations")
            }
            TierAction::Damage { lasts, .. } => write!(f, "damage a remote segment for {lasts:?}"),
            TierAction::Restore { is_stopped, until } => {
                let state = if *is_stopped { "stopped" } else { "running" };
                write!(f, "back up the {state} cluster, and restore it at {until:?}")
            }
            TierAction::DeleteRecords { partition, keeps } => {
                write!(f, "delete all but {keeps} records of {TOPIC}-{partition}")
            }
            TierAction::Alter(configs) => {
                write!(f, "alter topic {TOPIC}")?;
                configs.iter().try_for_each(|(key, value)| write!(f, ", {key}={value}"))
            }
            TierAction::Create => write!(f, "create the tiered topic {TEMPORARY_TOPIC}"),
            TierAction::Write => write!(f, "produce to topic {TEMPORARY_TOPIC}"),
            TierAction::Delete => write!(f, "delete topic {TEMPORARY_TOPIC}"),
        }
    }
}

struct Generator<'a> {
    plan: &'a SimPlan,
    random: SimRandom,
    /// The configuration that the topic is created with.
    configs: Configs,
    actions: Vec<(Duration, Action)>,
}

impl SimPlan {
    /// Whether the runs have tiered storage, which excludes compaction.
    pub(super) fn has_tiering(&self) -> bool {
        self.tiering && !self.cleaning
    }

    pub(super) fn add_tiering(
        &self,
        seed: u64,
        events: &mut Vec<Event>,
        properties: &mut Vec<(String, String)>,
    ) {
        if !self.has_tiering() {
            return;
        }
        let random = SimRandom::new(seed ^ 0x71e2_0405);
        let mut generator = Generator { plan: self, random, configs: vec![], actions: vec![] };
        let interval = generator.pick(&["150", "400", "900"]);
        let own = [
            ("remote.log.storage.system.enable", "true"),
            ("remote.log.manager.task.interval.ms", interval),
            ("log.initial.task.delay.ms", "0"),
            ("log.retention.check.interval.ms", "500"),
        ];
        properties.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
        generator.set_up();
        let mut at = Duration::ZERO;
        loop {
            at += generator.millis(1, self.pause.as_millis() as u64 * 5 + 2);
            if at >= self.duration {
                break;
            }
            generator.add_event(at);
        }
        if self.unclean && self.faults.cuts && self.faults.crashes && generator.random.one_in(2) {
            generator.diverge();
        }
        if self.patterns.contains(&FaultPattern::WipedDisk) {
            generator.damage_files();
        }
        if self.patterns.contains(&FaultPattern::RestoredDisk) && generator.random.one_in(4) {
            generator.restore();
        }
        if generator.random.one_in(3) {
            generator.omit_timestamps();
        }
        Event::merge(events, generator.actions);
    }
}

impl Generator<'_> {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.random.between(from, to))
    }

    fn add(&mut self, at: Duration, action: TierAction) {
        self.actions.push((at, Action::Tier(action)));
    }

    fn set_up(&mut self) {
        let (local_ms, local_bytes) = self.pick(&[(1, -2), (300, -2), (1800, -2), (-2, 500)]);
        self.configs = vec![
            ("segment.ms", self.random.between(200, 1200) as i64),
            ("local.retention.ms", local_ms),
            ("local.retention.bytes", local_bytes),
            ("retention.ms", self.pick(&[-1, -1, -1, 2000, 5000])),
            ("retention.bytes", self.pick(&[-1, -1, 700, 1500])),
        ];
        self.add(Duration::ZERO, TierAction::SetUp(self.configs.clone()));
        let end = self.plan.duration + super::SETTLE_TIME;
        for partition in 0..self.plan.busy_partitions() {
            let at = self.millis(end.as_millis() as u64 / 4, end.as_millis() as u64 * 3 / 4);
            self.consume(at, partition);
        }
    }

    /// Starts a consumer at offset 0, which has usually left the local logs by then.
    fn consume(&mut self, at: Duration, partition: i32) {
        let settings = ConsumerSettings {
            max_wait: Duration::from_millis(600),
            interval: self.millis(50, 300),
            latest_every: 0,
            near: self.plan.racks.then(|| NodeId(self.random.between(1, 4) as i32)),
            validates: self.random.one_in(2),
            committed: self.plan.transactions > 0 || self.random.one_in(2),
        };
        self.actions.push((at, Action::Consume { partition, settings }));
    }

    fn add_event(&mut self, at: Duration) {
        let faults = self.plan.faults;
        let partition = self.random.below(self.plan.busy_partitions() as u64) as i32;
        let (leader, lasts) = (Target::Leader(partition), self.millis(100, 4000));
        let follower = Target::Follower(partition, self.random.below(2) as usize);
        let target = self.pick(&[leader, follower]);
        let slow = RemoteStorageFault { latency: self.millis(20, 1500), is_unavailable: false };
        match self.random.below(16) {
            0 | 1 if faults.slow_disks => {
                self.add(at, TierAction::Fault { target, fault: slow, lasts });
            }
            2 | 3 if faults.broken_disks => {
                let fault = RemoteStorageFault { is_unavailable: true, ..Default::default() };
                self.add(at, TierAction::Fault { target, fault, lasts });
            }
            4..=6 if faults.single_calls => {
                let fault = super::io_faults::draw(&mut self.random, true, TIER_DIR);
                self.add(at, TierAction::FailIo(fault));
            }
            // The slow tier keeps a segment between its upload and its commit.
            7..=9 if faults.slow_disks => {
                let lasts = lasts + slow.latency * 3;
                self.add(at, TierAction::Fault { target: leader, fault: slow, lasts });
                let later = at + slow.latency + self.millis(0, 1000);
                self.depose(later, leader);
            }
            10 | 11 => {
                let keeps = self.random.below(30) as i64;
                self.add(at, TierAction::DeleteRecords { partition, keeps });
            }
            12 | 13 => self.turn_off_and_on(at, lasts),
            14 => {
                self.add(at, TierAction::Create);
                (1..4).for_each(|step| self.add(at + lasts * step / 8, TierAction::Write));
                self.add(at + lasts / 2, TierAction::Delete);
            }
            15 if faults.stops => self.actions.push((at, Action::Stop { target, down: lasts })),
            _ => {}
        }
    }

    /// A time in the last three quarters of the run, when the tier usually has segments.
    fn late(&mut self) -> Duration {
        let end_ms = self.plan.duration.as_millis() as u64;
        self.millis(end_ms / 4, end_ms)
    }

    fn damage_files(&mut self) {
        for _ in 0..self.random.below(5) {
            let (at, seed) = (self.late(), self.random.next_u64());
            if self.random.one_in(2) {
                let lasts = self.millis(500, 8000);
                self.add(at, TierAction::Damage { seed, lasts });
                continue;
            }
            let partition = self.random.below(self.plan.busy_partitions() as u64) as i32;
            let fault = DiskLoss {
                target: Target::Node(self.random.between(1, 4) as i32),
                loss: Loss::Files { partition, with_records: self.random.one_in(2), seed },
                is_clean: self.random.one_in(2),
                down: self.millis(0, 1000),
                outage: None,
            };
            self.actions.push((at, Action::LoseDisk(fault)));
        }
    }

    fn restore(&mut self) {
        let (at, is_stopped) = (self.late() / 2, self.random.one_in(2));
        let until = at + self.millis(2000, 7000);
        self.add(at, TierAction::Restore { is_stopped, until });
    }

    /// The producer is not idempotent, because its state would expire at once, as in Kafka.
    fn omit_timestamps(&mut self) {
        let settings = ProducerConfig {
            has_timestamps: false,
            idempotent: false,
            interval: self.millis(100, 400),
            ..ProducerConfig::default()
        };
        self.actions.push((Duration::ZERO, Action::Produce { partition: 0, settings }));
    }

    /// Ends a leadership. A frozen or isolated leader can still reach the tier.
    fn depose(&mut self, at: Duration, target: Target) {
        let (faults, lasts) = (self.plan.faults, self.millis(1900, 4000));
        let action = match self.random.below(4) {
            0 if faults.crashes => Action::Crash { target, down: self.millis(0, 3000) },
            1 if faults.stops => Action::Stop { target, down: self.millis(0, 1000) },
            2 if faults.freezes => Action::Freeze { target, lasts },
            3 if faults.cuts => Action::Isolate { target, plane: Some(Plane::Control), lasts },
            _ => return,
        };
        self.actions.push((at, action));
    }

    /// Stops copying or turns tiering off, and restores the configuration after `lasts`.
    fn turn_off_and_on(&mut self, at: Duration, lasts: Duration) {
        let off: &[(&str, &str)] = self.pick(&[
            &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")],
            &[
                ("remote.log.copy.disable", "true"),
                ("local.retention.ms", "-2"),
                ("local.retention.bytes", "-2"),
            ],
        ]);
        self.add(at, TierAction::Alter(off.iter().map(|(key, it)| (*key, (*it).into())).collect()));
        self.add(at + lasts, TierAction::Alter(topic_configs(&self.configs)));
    }

    /// A leader commits and copies records alone, and then loses an unclean election.
    fn diverge(&mut self) {
        let (at, target) = (self.millis(0, 1000), Target::Leader(0));
        let (lasts, down) = (self.millis(5000, 6500), self.millis(2000, 4000));
        self.actions.push((at, Action::Isolate { target, plane: Some(Plane::Data), lasts }));
        self.actions.push((at + lasts, Action::Crash { target, down }));
        self.consume(at + lasts + Duration::from_millis(3500), 0);
    }
}

/// The configuration of a topic that is being copied to the tier.
fn topic_configs(numbers: &Configs) -> Vec<(&'static str, String)> {
    let switches = [("remote.storage.enable", "true"), ("remote.log.copy.disable", "false")];
    let numbers = numbers.iter().map(|(key, value)| (*key, value.to_string()));
    numbers.chain(switches.map(|(key, value)| (key, value.to_owned()))).collect()
}

/// The tiering configuration of the run's topic. Empty unless a [`TierAction::SetUp`] is among `events`.
pub(super) fn configs_of(events: &[Event]) -> Vec<(&'static str, String)> {
    let configs = events.iter().find_map(|event| match &event.action {
        Action::Tier(TierAction::SetUp(configs)) => Some(topic_configs(configs)),
        _ => None,
    });
    configs.unwrap_or_default()
}

impl Run<'_> {
    pub(super) fn perform_tier_action(&mut self, action: &TierAction) -> Result<()> {
        let simulation = &mut self.simulation;
        match action {
            TierAction::SetUp(_) => {}
            TierAction::Fault { target, fault, lasts } => {
                let Some(node) = self.node(*target) else { return Ok(()) };
                self.simulation.set_remote_storage_fault(node, *fault);
                self.schedule_undo(*lasts, Undo::EndTierFault(node));
            }
            TierAction::FailIo(fault) => {
                simulation.tier.iter().for_each(|tier| tier.disk.inject_fault(fault.clone()));
            }
            TierAction::Damage { seed, lasts } => {
                let tier = simulation.tier.as_mut().context("the cluster has no tier")?;
                if let Some(damage) = tier.damage_segment(&mut SimRandom::new(*seed))? {
                    self.log(damage);
                    self.schedule_undo(*lasts, Undo::RepairSegments);
                }
                return Ok(());
            }
            TierAction::Restore { is_stopped, until } => {
                self.restore_cluster(*is_stopped, *until)?
            }
            // Only a tiered log's invariants allow for deleted records.
            TierAction::DeleteRecords { .. } | TierAction::Alter(_) if !self.is_tiered => {
                return Ok(());
            }
            TierAction::DeleteRecords { partition, keeps } => {
                self.delete_records(TOPIC, *partition, *keeps);
                return Ok(());
            }
            TierAction::Alter(configs) => {
                let mut request = set_config_request(TOPIC_RESOURCE, TOPIC, "", "");
                let all = configs.iter().map(|(key, it)| set_config_request(0, "", key, it));
                request.resources[0].configs =
                    all.flat_map(|mut one| one.resources.remove(0).configs).collect();
                simulation.send_to_controller(1, request);
            }
            TierAction::Create => {
                let request = create_topic_request(TEMPORARY_TOPIC, &REPLICAS[..1], &EAGER_TIERING);
                simulation.send_to_controller(7, request);
            }
            TierAction::Write => {
                let Some(leader) = simulation.leads(TEMPORARY_TOPIC, 0) else { return Ok(()) };
                let mut batch = BatchBuilder::new(Offset::ZERO);
                batch.append(simulation.time.read().wall_clock_ms, None, Some(&b"d"[..]), [])?;
                let request =
                    produce_request(TEMPORARY_TOPIC, 0, 1, batch.build()?, Duration::ZERO);
                simulation.send(leader, 12, request);
            }
            TierAction::Delete => {
                let running = simulation.nodes.values().filter_map(|node| node.running());
                let known =
                    running.filter_map(|it| it.broker.metadata().image.topic_id(TEMPORARY_TOPIC));
                self.deletions.extend(known.map(|id| (id, simulation.exits())));
                simulation.send_to_controller(5, delete_topics_request(&[TEMPORARY_TOPIC]));
            }
        }
        self.log(action.to_string());
        Ok(())
    }

    /// Checks that deleted topics leave the tier, and that closed segments reach it (INV-L1).
    pub(super) fn tier_catches_up(&mut self, timeout: Duration) -> Result<()> {
        let simulation = &mut self.simulation;
        // A broker that exits forgets the removals that it has yet to make (R06).
        self.deletions.retain(|(_, exits)| *exits == simulation.exits());
        let removed =
            |it: &Simulation| !self.deletions.iter().any(|(id, _)| it.has_remains_of(*id));
        simulation.run_until("deleted topics to leave the tier", timeout, removed)?;
        let end = simulation.after(timeout);
        for index in 0..self.plan.busy_partitions() {
            while let Some(offset) = simulation.first_uncopied_offset(index)? {
                if simulation.now() > end {
                    let what =
                        format!("{TOPIC}-{index}: offset {offset} is not copied to the tier");
                    return Err(simulation.failure(Violation { invariant: "L1", what }));
                }
                simulation.run_for(Duration::from_millis(200))?;
            }
        }
        // By now, every replica must have recovered from its lost files.
        if let Some(tier) = &mut simulation.tier {
            tier.unreadable.clear();
            tier.lost_checkpoints.clear();
        }
        Ok(())
    }
}

impl Simulation {
    /// The first offset in a closed segment that the leader should copy, according to ListOffsets.
    fn first_uncopied_offset(&mut self, index: i32) -> Result<Option<i64>> {
        let configs = self.cluster.configs(&ConfigResource::topic(TOPIC));
        let is_set = |key| configs.and_then(|all| all.get(key)).is_some_and(|it| it == "true");
        if !is_set("remote.storage.enable") || is_set("remote.log.copy.disable") {
            return Ok(None);
        }
        let leader = self.wait_for_leader(TOPIC, index, None)?;
        let request = list_offsets_request(TOPIC, index, -1, LATEST_TIERED);
        let (_, last_copied) = responses::of_list_offsets(self.call(leader, 9, request)?)?;
        let replicas = &self.node(leader).running().context("the leader stopped")?.broker.replicas;
        let partition = replicas.partition(&TopicPartition::new(TOPIC, index), Uuid::ZERO).ok();
        Ok(partition.and_then(|partition| {
            let log = &partition.lock().log;
            let next = log.log_start_offset().get().max(last_copied + 1);
            log.segment_base_offsets().any(|base| base.get() > next).then_some(next)
        }))
    }

    /// Number of processes that have ended.
    fn exits(&self) -> u32 {
        self.nodes.values().map(|node| node.incarnation - u32::from(node.running.is_some())).sum()
    }

    /// Whether the store has a directory of this topic although it is deleted.
    fn has_remains_of(&self, id: TopicId) -> bool {
        let dirs = self.tier.iter().flat_map(|tier| tier.disk.list(Path::new(TIER_DIR)).ok());
        self.cluster.topic(id).is_none()
            && dirs.flatten().any(|dir| dir.name.ends_with(&id.to_string()))
    }
}
