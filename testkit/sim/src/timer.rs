//! Schedules a simulated node's next wakeup.

use std::time::Duration;

use protocol::NodeId;
use replication::time::Instant;

use super::node::RunningNode;
use super::world::{Simulation, WorldEvent};

impl RunningNode {
    /// The broker's next deadline in the absence of input.
    pub(super) fn next_broker_wakeup(&self, now: Instant) -> Instant {
        let fetchers = self.fetchers.with_slots(|slots| {
            slots
                .values()
                .filter_map(|slot| slot.core.next_wakeup(now))
                .filter(|at| *at > now)
                .min()
        });
        let calls = self.call_queue.iter().map(|(at, _)| *at).min();
        let reading = self.reading.is_none().then_some(self.read_again_at);
        [fetchers, calls, reading].into_iter().flatten().fold(self.core_wake, Instant::min)
    }
}

impl Simulation {
    /// Sets the node's timer to the earliest deadline of its components.
    pub(super) fn arm_timer(&mut self, id: NodeId) {
        let is_controller = self.nodes[&id].is_controller();
        let Some(process) = self.process(id) else {
            return;
        };
        let reads = process.parked_reads.iter().map(|read| read.until);
        let controller = is_controller.then(|| process.controller.next_wakeup());
        let next = reads.chain(controller).fold(process.broker_wake, Instant::min);
        if next == Instant(Duration::MAX) || process.timer.is_some_and(|at| at <= next) {
            return;
        }
        process.timer = Some(next);
        let life = process.life;
        self.schedule(next, WorldEvent::NodeTimer { node: id, life });
    }
}
