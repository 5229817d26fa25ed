//! Generates the share group workload and the faults aimed at it. These events use a separate RNG
//! and are numbered last, so enabling them leaves the other events unchanged.

use std::time::Duration;

use protocol::ApiKey;
use testkit_checker::invariants::ShareGroupFacts;
use testkit_model::action::Plane;

use super::{Exit, SHARE_TOPIC, ShareAction, ShareGroups, ShareRole, ShareSetup};
use crate::clients::{ProducerConfig, ShareConsumerConfig, TransactionalProducerSettings};
use crate::network::{MessageClass, MessageKind};
use crate::random::SimRandom;
use crate::run::event::{Action, Event, MessageFilter, Target};
use crate::run::tiering::EAGER_TIERING;
use crate::run::{SimPlan, TOPIC};

/// Selects the seeds of [`ShareGroups::Sometimes`]. With this value, the seeds that the manual and
/// the regression tests name have no share groups, so they still reproduce what they describe.
const SELECTION_SALT: u64 = 0x2e3e << 32;

/// The APIs whose messages are held or delayed, or trigger a crash.
const APIS: [ApiKey; 8] = [
    ApiKey::WriteShareGroupState,
    ApiKey::WriteShareGroupState,
    ApiKey::WriteShareGroupState,
    ApiKey::ReadShareGroupState,
    ApiKey::InitializeShareGroupState,
    ApiKey::ShareFetch,
    ApiKey::ShareAcknowledge,
    ApiKey::ShareGroupHeartbeat,
];

/// How records leave the share topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cleanup {
    Never,
    DeleteRecords,
    Retention,
    Compaction,
}

struct Generator<'a> {
    plan: &'a SimPlan,
    random: SimRandom,
    partitions: i32,
    actions: Vec<(Duration, Action)>,
    properties: Vec<(&'static str, u64)>,
}

impl SimPlan {
    /// Whether the run for `seed` has share groups.
    pub fn has_share_groups(&self, seed: u64) -> bool {
        match self.share_groups {
            ShareGroups::Sometimes => SimRandom::new(seed ^ SELECTION_SALT).one_in(4),
            choice => choice == ShareGroups::Always,
        }
    }

    pub(in crate::run) fn add_share_groups(
        &self,
        seed: u64,
        events: &mut Vec<Event>,
        properties: &mut Vec<(String, String)>,
    ) {
        if !self.has_share_groups(seed) {
            return;
        }
        let mut random = SimRandom::new(seed ^ 0x54a2_e932);
        let partitions = if random.one_in(3) { 2 } else { 1 };
        let (actions, own) = (Vec::new(), Vec::new());
        let mut generator = Generator { plan: self, random, partitions, actions, properties: own };
        let cleanup = generator.pick(&[
            Cleanup::Never,
            Cleanup::Never,
            Cleanup::DeleteRecords,
            Cleanup::Retention,
            Cleanup::Compaction,
        ]);
        generator.add_properties();
        generator.add_clients(cleanup);
        generator.add_faults(cleanup);
        for (key, value) in generator.properties {
            if !properties.iter().any(|(known, _)| known == key) {
                properties.push((key.to_owned(), value.to_string()));
            }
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

    fn add(&mut self, at: Duration, action: ShareAction) {
        self.actions.push((at, Action::Share(action)));
    }

    /// Timeouts that end within a run, and frequent snapshots and pruning.
    fn add_properties(&mut self) {
        let locks = self.pick(&[100, 100, 2000]);
        let (updates, state_partitions) = (self.pick(&[0, 2, 5, 20, 500]), self.pick(&[1, 1, 2]));
        let (prune_ms, cold_ms) = (self.pick(&[300, 1000, 300_000]), self.pick(&[1000, 300_000]));
        self.properties.extend([
            ("group.share.min.session.timeout.ms", 500),
            ("group.share.session.timeout.ms", 2000),
            ("group.share.min.heartbeat.interval.ms", 100),
            ("group.share.heartbeat.interval.ms", 300),
            ("group.share.assignment.interval.ms", 100),
            ("group.share.initialize.retry.interval.ms", 1000),
            ("group.share.min.record.lock.duration.ms", 1000),
            ("group.share.partition.max.record.locks", locks),
            ("share.coordinator.write.timeout.ms", 1500),
            ("share.coordinator.state.topic.num.partitions", state_partitions),
            ("share.coordinator.snapshot.update.records.per.snapshot", updates),
            ("share.coordinator.state.topic.prune.interval.ms", prune_ms),
            ("share.coordinator.cold.partition.snapshot.interval.ms", cold_ms),
        ]);
    }

    fn topic_configs(&mut self, cleanup: Cleanup) -> Vec<(&'static str, String)> {
        let segment = ("segment.ms", self.random.between(400, 1500).to_string());
        match cleanup {
            Cleanup::Never | Cleanup::DeleteRecords => Vec::new(),
            Cleanup::Retention => {
                self.properties.push(("log.initial.task.delay.ms", 0));
                self.properties.push(("log.retention.check.interval.ms", 500));
                vec![segment, ("retention.ms", self.random.between(200, 2500).to_string())]
            }
            Cleanup::Compaction => {
                self.properties.push(("log.cleaner.backoff.ms", 500));
                vec![
                    segment,
                    ("cleanup.policy", "compact".into()),
                    ("min.cleanable.dirty.ratio", "0.01".into()),
                    ("delete.retention.ms", self.random.between(0, 3000).to_string()),
                ]
            }
        }
    }

    fn add_clients(&mut self, cleanup: Cleanup) {
        let names = self.pick(&[&["q"][..], &["q"], &["q", "r"]]);
        let groups = Vec::from_iter(names.iter().map(|name| {
            let mut facts = ShareGroupFacts::default();
            facts.lock_duration = self.millis(1000, 2500);
            facts.delivery_count_limit = self.pick(&[2, 3, 5]);
            facts.read_committed = self.random.one_in(2);
            facts.from_latest = self.random.one_in(4);
            let reads_both = self.random.one_in(4) && self.plan.all_partitions() <= 3;
            (*name, if reads_both { vec![SHARE_TOPIC, TOPIC] } else { vec![SHARE_TOPIC] }, facts)
        }));
        let mut topic_configs = self.topic_configs(cleanup);
        let is_tiered = self.plan.has_tiering() && cleanup != Cleanup::Compaction;
        if is_tiered {
            topic_configs.extend(EAGER_TIERING.map(|(key, value)| (key, value.to_owned())));
        }
        let setup = ShareSetup {
            partitions: self.partitions,
            topic_configs,
            groups: groups.clone(),
            creates_internal_topics: !self.random.one_in(5),
        };
        self.add(Duration::ZERO, ShareAction::SetUp(setup));
        for partition in 0..self.partitions {
            let settings = ProducerConfig {
                acks: self.pick(&[1, -1]),
                idempotent: false,
                records: self.pick(&[1, 3, 8, 20]),
                keys: if cleanup == Cleanup::Compaction { self.pick(&[8, 64]) } else { 0 },
                tombstone_one_in: 4,
                interval: self.millis(80, 400),
                ..ProducerConfig::default()
            };
            self.add(Duration::ZERO, ShareAction::Produce { partition, settings });
        }
        // An unclean election can lose a marker and leave a transaction open forever.
        if self.random.one_in(3) && !self.plan.unclean {
            let settings = TransactionalProducerSettings {
                id: "share-tx".into(),
                raises_epoch: self.random.one_in(2),
                timeout: self.millis(1000, 3000),
                batches: self.random.between(1, 4),
                records: self.pick(&[1, 3]),
                interval: self.millis(100, 400),
                ..TransactionalProducerSettings::default()
            };
            self.add(Duration::ZERO, ShareAction::Transact(settings));
        }
        for (group, topics, facts) in &groups {
            // A group that starts late finds its first records in the tier.
            let at = if is_tiered { self.millis(0, 3000) } else { Duration::ZERO };
            for _ in 0..self.random.between(2, if groups.len() == 1 { 5 } else { 3 }) {
                let config = self.member(group, topics, facts.lock_duration);
                self.add(at, ShareAction::Join(config));
            }
        }
    }

    fn member(&mut self, group: &str, topics: &[&str], lock: Duration) -> ShareConsumerConfig {
        ShareConsumerConfig {
            record_limit: self.random.one_in(2),
            max_records: self.pick(&[2, 5, 20, 500]),
            max_wait: self.millis(200, 600),
            metadata_max_age: self.millis(500, 5000),
            processing: Duration::from_millis(self.pick(&[20, 150, 600])),
            stall: lock - Duration::from_millis(200) + self.millis(0, 1000),
            stall_one_in: self.pick(&[0, 5, 20]),
            separate_one_in: self.pick(&[0, 1, 3]),
            release_one_in: self.pick(&[0, 2, 8]),
            reject_one_in: self.pick(&[0, 10]),
            renew_one_in: self.pick(&[0, 4]),
            keep_one_in: self.pick(&[0, 3]),
            forget_one_in: self.pick(&[0, 0, 30]),
            ..ShareConsumerConfig::new(group, topics)
        }
    }

    fn add_faults(&mut self, cleanup: Cleanup) {
        let pause_ms = self.plan.pause.as_millis() as u64 * self.pick(&[2, 4]);
        let mut at = Duration::ZERO;
        loop {
            at += self.millis(1, pause_ms.max(1) * 2);
            if at >= self.plan.duration {
                return;
            }
            if self.random.one_in(3) {
                let exit = self.pick(&[Exit::Closes, Exit::Crashes, Exit::Hangs]);
                let which = self.random.below(64);
                self.add(at, ShareAction::Replace { which, exit });
            }
            let partition = self.random.below(self.partitions as u64) as i32;
            if cleanup == Cleanup::DeleteRecords && self.random.one_in(2) {
                let keeps = self.random.below(20) as i64;
                self.add(at, ShareAction::DeleteRecords { partition, keeps });
            }
            let later = at + self.millis(0, 100);
            self.add_fault(later, partition);
        }
    }

    fn add_fault(&mut self, at: Duration, partition: i32) {
        let faults = self.plan.faults;
        let (leader, coordinator) =
            (ShareRole::Leader(partition), ShareRole::ShareCoordinator(partition));
        let roles = [leader, leader, coordinator, coordinator, ShareRole::GroupCoordinator];
        let role = self.pick(&roles);
        let target = Target::Share(role);
        let lasts = self.millis(20, 4000);
        let down = if self.random.one_in(2) { self.millis(0, 60) } else { lasts };
        let api = self.pick(&APIS);
        let kind = self.pick(&[MessageKind::Request(api), MessageKind::Response(api)]);
        let messages = MessageFilter { class: MessageClass::Of(kind), from: None, to: None };
        // A leader that loses only the control plane is deposed without learning of it.
        let plane =
            self.pick(&[None, Some(Plane::Control), Some(Plane::Control), Some(Plane::Data)]);
        let action = match self.random.below(14) {
            0 if faults.crashes => Action::Crash { target, down },
            1 if faults.crashes => {
                Action::When { messages, then: Box::new(Action::Crash { target, down }) }
            }
            2 if faults.lossy_crashes => Action::PowerLoss { target, down },
            3 if faults.stops => Action::Stop { target, down },
            4 if faults.freezes => Action::Freeze { target, lasts },
            5 | 6 if faults.cuts => Action::Isolate { target, plane, lasts },
            7 if faults.cuts => {
                let to = Target::Share(self.pick(&roles));
                Action::BlockLink { from: target, to, both_ways: false, plane, lasts }
            }
            8 | 9 if faults.holds => {
                let (limit, arrives) = (self.pick(&[1, usize::MAX]), !self.random.one_in(4));
                Action::Hold { messages, limit, arrives, lasts }
            }
            10 if faults.slow => Action::Slow { messages, by: self.millis(20, 2000), lasts },
            11.. if faults.reassignments && faults.elections => {
                self.add(at, ShareAction::Reorder(role));
                let later = at + self.millis(50, 150);
                return self.add(later, ShareAction::Elect(role));
            }
            _ => return,
        };
        self.actions.push((at, action));
    }
}
