//! The workload of partitions beyond the first three. Most never get a record. A few get one now and
//! then, so they alternate between idle and active in their fetch sessions while faults occur.

use std::collections::BTreeSet;
use std::time::Duration;

use super::event::{Action, Event};
use super::plan::SimPlan;
use crate::clients::{ConsumerSettings, ProducerConfig};
use crate::random::SimRandom;

/// The most of these partitions that get clients.
const WRITTEN_PARTITIONS: usize = 5;

impl SimPlan {
    /// Adds a slow producer and a consumer for a few of the idle partitions.
    pub(super) fn add_occasional_writes(&self, seed: u64, events: &mut Vec<Event>) {
        let (first, end) = (self.busy_partitions() as u64, self.all_partitions() as u64);
        if first == end {
            return;
        }
        let random = &mut SimRandom::new(seed ^ 0x1d1e_1d1e);
        let written: BTreeSet<i32> =
            (0..WRITTEN_PARTITIONS).map(|_| random.between(first, end) as i32).collect();
        let mut actions = Vec::new();
        for partition in written {
            let settings = ProducerConfig {
                keys: if self.cleaning { 8 } else { 0 },
                resets_producer_id: self.unclean,
                interval: Duration::from_millis(random.between(600, 4000)),
                ..ProducerConfig::default()
            };
            let start = Duration::from_millis(random.below(self.duration.as_millis() as u64 + 1));
            actions.push((start, Action::Produce { partition, settings }));
            let settings =
                ConsumerSettings { max_wait: Duration::from_millis(500), ..Default::default() };
            actions.push((Duration::ZERO, Action::Consume { partition, settings }));
        }
        Event::merge(events, actions);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RandomRun;
    use crate::run::Faults;

    #[test]
    fn idle_partitions_receive_records() {
        let plan = |partitions| SimPlan {
            partitions,
            faults: Faults::NONE,
            patterns: Vec::new(),
            ..SimPlan::default()
        };
        let (few, many) = (plan(3), plan(20));
        let known = few.script(1).events.len() as u32;
        let mut script = many.script(1);
        script.events.retain(|event| event.number > known);
        assert!(RandomRun::new(script, &many).play(None).unwrap().records > 0);
    }
}
