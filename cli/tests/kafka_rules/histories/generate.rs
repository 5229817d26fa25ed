//! Chooses the steps of a recording. All partitions share the brokers' failures, and each has its own
//! replicas, reassignments and elections.

use std::collections::BTreeSet;

use testkit::sim::random::SimRandom;

use super::cluster::{BROKERS, PER_TOPIC, State, TOPICS, allows_unclean, digits};

const RANDOM_STEPS: usize = 50;
/// The value of the last write, which shows that a partition's records are all readable.
pub const LAST_VALUE: char = 'z';

pub struct Generator {
    random: SimRandom,
    taken: usize,
    values: std::ops::Range<char>,
    wiped: BTreeSet<i32>,
    /// The partitions that have been reassigned.
    reassigned: BTreeSet<usize>,
    has_elected_all: bool,
    is_done: bool,
}

impl Generator {
    pub fn new(seed: u64) -> Self {
        Self {
            random: SimRandom::new(seed),
            taken: 0,
            values: 'a'..LAST_VALUE,
            wiped: BTreeSet::new(),
            reassigned: BTreeSet::new(),
            has_elected_all: false,
            is_done: false,
        }
    }

    /// The step that follows these states, or `None` at the end.
    pub fn next(&mut self, running: &BTreeSet<i32>, states: &[State]) -> Option<String> {
        let down: Vec<i32> = BROKERS.into_iter().filter(|node| !running.contains(node)).collect();
        self.taken += 1;
        if self.taken == 1 {
            return Some(self.create());
        } else if self.taken > RANDOM_STEPS {
            return self.finish(&down, states);
        }
        loop {
            let step = match self.random.below(20) {
                _ if self.taken % 6 == 2 => self.write(),
                0..=6 if running.len() > 1 => self.fail(&Vec::from_iter(running.iter().copied())),
                7..=12 if down.len() > self.random.below(3) as usize => {
                    let node = self.pick(&down);
                    self.start(node, states)
                }
                13..=15 => self.reassign(),
                16 => format!("elect preferred{}", self.some_partitions(3, |_, _| String::new())),
                17 => format!("elect unclean{}", self.some_partitions(4, |_, _| String::new())),
                18 => self.change_min_isr(),
                _ => continue,
            };
            return Some(step);
        }
    }

    /// Gives every partition a leader and a last record.
    fn finish(&mut self, down: &[i32], states: &[State]) -> Option<String> {
        if let Some(node) = down.first() {
            return Some(self.start(*node, states));
        } else if !std::mem::replace(&mut self.has_elected_all, true) {
            let leaderless = (0..states.len()).filter(|number| states[*number].leader.is_none());
            return Some(
                leaderless.fold("elect unclean".into(), |step, it| format!("{step} {it}")),
            );
        }
        (!std::mem::replace(&mut self.is_done, true)).then(|| format!("write {LAST_VALUE} -1"))
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        *self.random.choose(items).expect("there is a choice")
    }

    fn replicas(&mut self, count: usize) -> String {
        let mut left = BROKERS.to_vec();
        let mut take = |_| left.remove(self.random.below(left.len() as u64) as usize);
        digits(&Vec::from_iter((0..count).map(&mut take)))
    }

    fn create(&mut self) -> String {
        let topic = |at: usize| {
            let (count, min_isr) = (self.pick(&[1, 2, 2, 3, 3, 3, 3]), self.pick(&[1, 2, 2, 2, 3]));
            let replicas = Vec::from_iter((0..PER_TOPIC).map(|_| self.replicas(count)));
            format!(" {min_isr}:{}:{}", allows_unclean(at * PER_TOPIC), replicas.join(","))
        };
        format!("create{}", String::from_iter((0..TOPICS).map(topic)))
    }

    fn write(&mut self) -> String {
        let value = self.values.next().expect("there are enough letters");
        format!("write {value} {}", self.pick(&[-1, -1, -1, 1]))
    }

    fn fail(&mut self, running: &[i32]) -> String {
        let fault =
            self.pick(&["stop", "stop", "kill", "kill", "power-loss", "power-loss", "wipe"]);
        let node = self.pick(running);
        self.wiped.extend((fault == "wipe").then_some(node));
        format!("{fault} {node}")
    }

    /// The order in which replicas join the ISR decides who leads when a reassignment completes. A start
    /// therefore includes preferred elections for reassigned partitions. A replica on a new disk needs
    /// one to lead at all.
    fn start(&mut self, node: i32, states: &[State]) -> String {
        let is_wiped = self.wiped.remove(&node);
        let racing = (0..states.len()).filter(|number| {
            states[*number].replicas.contains(&node)
                && (is_wiped || self.reassigned.contains(number))
        });
        racing.fold(format!("start {node}"), |step, number| format!("{step} {number}"))
    }

    fn some_partitions(&mut self, one_in: u64, suffix: fn(&mut Self, usize) -> String) -> String {
        let mut words = String::new();
        // Kafka's controller reads partition 0's replicas whenever another partition changes.
        for number in (0..TOPICS * PER_TOPIC).filter(|number| !number.is_multiple_of(PER_TOPIC)) {
            if self.random.one_in(one_in) {
                words += &format!(" {number}{}", suffix(self, number));
            }
        }
        words
    }

    fn reassign(&mut self) -> String {
        let targets = self.some_partitions(6, |generator, number| {
            let is_first = generator.reassigned.insert(number);
            let count = generator.pick(&[1, 2, 2, 3, 3, 3]);
            let is_cancelled = !is_first && generator.random.one_in(2);
            format!(":{}", generator.replicas(if is_cancelled { 0 } else { count }))
        });
        format!("reassign{targets}")
    }

    fn change_min_isr(&mut self) -> String {
        let mut change =
            |_| format!(" {}:{}", self.random.below(TOPICS as u64), self.random.between(1, 3));
        format!("min-isr{}", String::from_iter((0..5).map(&mut change)))
    }
}
