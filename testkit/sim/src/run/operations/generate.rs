//! Draws a run's operations, and the incident during which they happen. These events use a separate
//! RNG and are numbered last, so that the others stay the same.

use std::time::Duration;

use controller::ConfigResourceType::{Broker, Topic};
use controller::config::ConfigCatalogue;
use protocol::ApiKey;
use testkit_model::action::Plane;

use super::requests::Partition;
use super::settings::{MINIMUM, OTHERS, Scope, Setting, UNCLEAN};
use super::{Operation, Risk, SCRATCH_TOPIC};
use crate::network::MessageKind;
use crate::random::SimRandom;
use crate::run::event::{Action, Event, Target};
use crate::run::generate::of;
use crate::run::{SimPlan, TOPIC};

/// Selects the seeds that have operations. With this value, those that the manual names for other
/// faults do not.
const SELECTION_SALT: u64 = 0x1847 << 32;

impl SimPlan {
    pub(in crate::run) fn add_operations(
        &self,
        seed: u64,
        events: &mut Vec<Event>,
        properties: &mut Vec<(String, String)>,
    ) {
        let mut random = SimRandom::new(seed ^ SELECTION_SALT);
        let is_selected = random.one_in(4) && self.faults.reassignments && !self.has_tiering();
        if !self.operations.unwrap_or(is_selected) {
            return;
        }
        let mut operator = Operator {
            plan: self,
            max_risk: pick(&mut random, &[Risk::MinIsrCopies, Risk::NoElr, Risk::OneReplica]),
            has_scratch_topic: random.one_in(2),
            moves_replicas: random.one_in(3),
            random,
            actions: Vec::new(),
        };
        let start = operator.millis(0, self.duration.as_millis() as u64 / 2);
        let end = match operator.random.below(4) {
            0 | 1 if self.faults.holds => operator.add_outage(start),
            2 if self.faults.holds && self.faults.cuts => operator.add_stale_leader(start),
            _ => start,
        };
        operator.add_routine(end.max(self.duration));
        if operator.has_scratch_topic {
            // Any value that another workload needs comes later, and overrides these.
            let periods = ["log.retention.check.interval.ms", "log.cleaner.backoff.ms"];
            properties.splice(..0, periods.map(|key| (key.to_owned(), "1000".to_owned())));
        }
        Event::merge(events, operator.actions);
    }
}

fn pick<T: Copy>(random: &mut SimRandom, choices: &[T]) -> T {
    *random.choose(choices).expect("there is a choice")
}

struct Operator<'a> {
    plan: &'a SimPlan,
    random: SimRandom,
    /// A riskier request would rule out the losses of data that this run should have.
    max_risk: Risk,
    has_scratch_topic: bool,
    moves_replicas: bool,
    actions: Vec<(Duration, Action)>,
}

impl Operator<'_> {
    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.random.between(from, to))
    }

    fn add(&mut self, at: Duration, operation: Operation) {
        if operation.risk <= self.max_risk {
            self.actions.push((at, Action::Operate(Box::new(operation))));
        }
    }

    /// The brokers in random order.
    fn brokers(&mut self) -> [i32; 3] {
        pick(&mut self.random, &[[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]])
    }

    fn partition(&mut self) -> Partition {
        if self.has_scratch_topic && self.random.one_in(3) {
            return (SCRATCH_TOPIC, self.random.one_in(4).into());
        }
        (TOPIC, self.random.below(self.plan.busy_partitions() as u64) as i32)
    }

    /// Has all brokers fenced in turn, which keeps the quorum. The first may be one that a reassignment
    /// waits for. Returns the time at which the last one is back.
    fn add_outage(&mut self, start: Duration) -> Duration {
        let (partition, [first, second, last]) = (self.partition(), self.brokers());
        let mut at = start;
        let mut departures = vec![(first, at)];
        if self.random.one_in(2) {
            self.add(Duration::ZERO, Operation::reassign(partition, &[second, first]));
            self.add(at + Duration::from_secs(2), Operation::reassign(partition, &[last, first]));
            at += Duration::from_millis(800);
        }
        for broker in [second, last] {
            at += self.millis(0, 1000);
            departures.push((broker, at));
        }
        let (offline, mut end) = (at + Duration::from_secs(2), at);
        for (broker, at) in departures {
            let (target, lasts) = (Target::Node(broker), offline - at + self.millis(500, 2500));
            let messages = of(MessageKind::Call(ApiKey::BrokerHeartbeat), Some(target), None);
            self.actions
                .push((at, Action::Hold { messages, limit: usize::MAX, arrives: false, lasts }));
            let (down, faults) = (self.millis(0, 800), self.plan.faults);
            let exit = match self.random.below(6) {
                0 if faults.crashes => Some(Action::Crash { target, down }),
                1 if faults.lossy_crashes => Some(Action::PowerLoss { target, down }),
                _ => None,
            };
            self.actions.extend(exit.map(|exit| (at + lasts / 2, exit)));
            let (delay, operation) = (self.millis(0, 1500), self.election_operation(partition));
            self.add(offline + delay, operation);
            end = end.max(at + lasts);
        }
        end
    }

    /// A leader misses an operation, and then wants to shrink its ISR.
    fn add_stale_leader(&mut self, at: Duration) -> Duration {
        let (leader, lasts) = (Target::Leader(0), self.millis(5000, 7000));
        let messages = of(MessageKind::MetadataResponse, None, Some(leader));
        self.actions.push((at, Action::Hold { messages, limit: usize::MAX, arrives: true, lasts }));
        let (to, plane) = (Target::Follower(0, self.random.below(2) as usize), Some(Plane::Data));
        self.actions
            .push((at, Action::BlockLink { from: leader, to, both_ways: true, plane, lasts }));
        let operation = match self.random.one_in(2) {
            true => self.configure((TOPIC, 0), MINIMUM),
            false => self.election_operation((TOPIC, 0)),
        };
        let delay = self.millis(400, 3000);
        self.add(at + delay, operation);
        at + lasts
    }

    /// Adds operations of every kind until `end`.
    fn add_routine(&mut self, end: Duration) {
        let (mut at, longest_pause_ms) =
            (Duration::ZERO, pick(&mut self.random, &[400, 1200, 3000]));
        if self.has_scratch_topic {
            self.add_scratch_topic(at);
            for ms in (100..end.as_millis() as u64).step_by(400) {
                let index = self.random.one_in(4).into();
                self.add(Duration::from_millis(ms), Operation::write(index, &ms.to_string()));
            }
        }
        while at < end {
            let (partition, [broker, ..]) = (self.partition(), self.brokers());
            let operation = match self.random.below(12) {
                0 if self.has_scratch_topic => {
                    let delay = self.millis(1, 500);
                    self.add_scratch_topic(at + delay);
                    Operation::delete_topic()
                }
                1 if self.has_scratch_topic => Operation::add_partition(),
                2 if self.has_scratch_topic => match self.random.one_in(2) {
                    true => Operation::delete_records(partition.1),
                    false => Operation::replace_configs(self.random.between(1, 4)),
                },
                3..=5 if self.moves_replicas => {
                    Operation::move_replica(partition, broker, self.random.below(2) as usize)
                }
                6..=8 => {
                    let setting = pick(&mut self.random, OTHERS);
                    self.configure(partition, setting)
                }
                _ => self.election_operation(partition),
            };
            self.add(at, operation);
            at += self.millis(1, longest_pause_ms);
        }
    }

    fn add_scratch_topic(&mut self, at: Duration) {
        let (brokers, count) = (self.brokers(), self.random.between(2, 4) as usize);
        self.add(at, Operation::create_topic(&brokers[..count]));
    }

    /// An operation that can change which replicas may be elected.
    fn election_operation(&mut self, partition: Partition) -> Operation {
        let brokers = self.brokers();
        match self.random.below(12) {
            0..=3 => {
                Operation::reassign(partition, &brokers[..pick(&mut self.random, &[1, 2, 2, 3])])
            }
            4 => Operation::cancel_reassignment(partition),
            5 => Operation::unregister(brokers[0]),
            6 => Operation::elect(partition, self.plan.unclean),
            7 | 8 => Operation::set_elr(self.random.one_in(2)),
            9 if self.plan.unclean => self.configure(partition, UNCLEAN),
            _ => self.configure(partition, MINIMUM),
        }
    }

    fn configure(&mut self, (topic, _): Partition, (key, scope, values): Setting) -> Operation {
        let value = (!self.random.one_in(6)).then(|| pick(&mut self.random, values));
        let broker = pick(&mut self.random, &["", "", "", "", "1", "2", "3"]);
        let default = ConfigCatalogue::topic().get(key).and_then(|config| config.fallbacks.first());
        match (scope, default.filter(|_| self.random.one_in(3))) {
            (Scope::Broker, _) => Operation::configure(Broker, broker, key, value),
            (Scope::ScratchTopic, _) => Operation::configure(Topic, SCRATCH_TOPIC, key, value),
            (Scope::AnyTopic, Some(default)) => {
                Operation::configure(Broker, broker, default.key, value)
            }
            (Scope::AnyTopic, None) => Operation::configure(Topic, topic, key, value),
        }
    }
}
