//! Holds the events that nodes have streamed until they are recorded, in order of time.
//!
//! The thread of the agent links fills it. That thread also decides client faults for the brokers,
//! so it never waits for the recording, and drops what does not fit.

use std::collections::BTreeMap;

use broker::host::agent::{StreamedEvent, TraceBatch};
use testkit::model::NodeId;

const MAX_EVENTS: usize = 32_768;
/// Traffic may fill only this much, which leaves room for elections and truncations.
const MAX_TRAFFIC_EVENTS: usize = 8192;

/// The events that have arrived from all nodes.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    events: Vec<(NodeId, StreamedEvent)>,
    /// The events dropped here or on each node.
    dropped: BTreeMap<NodeId, u64>,
}

impl Inbox {
    /// Adds a batch that arrived at `now_us`. No event is later, whatever its node's clock says.
    pub(super) fn push(&mut self, node: NodeId, batch: TraceBatch, now_us: u64) {
        let mut dropped = batch.dropped;
        for event in batch.events {
            let limit = if event.event.is_traffic() { MAX_TRAFFIC_EVENTS } else { MAX_EVENTS };
            if self.events.len() < limit {
                self.events.push((node, StreamedEvent { at_us: event.at_us.min(now_us), ..event }));
            } else {
                dropped += 1;
            }
        }
        if dropped > 0 {
            *self.dropped.entry(node).or_default() += dropped;
        }
    }

    /// Removes the events up to `until_us`, and returns them in order of time.
    pub(super) fn take_events(&mut self, until_us: u64) -> Vec<(NodeId, StreamedEvent)> {
        self.events.sort_by_key(|(_, event)| event.at_us);
        let due = self.events.partition_point(|(_, event)| event.at_us <= until_us);
        self.events.drain(..due).collect()
    }

    /// The number of each node's events that were dropped since the last call.
    pub(super) fn take_gaps(&mut self) -> BTreeMap<NodeId, u64> {
        std::mem::take(&mut self.dropped)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn batch(times: impl IntoIterator<Item = u64>, is_traffic: bool, dropped: u64) -> TraceBatch {
        let name = if is_traffic { "HighWatermarkMoved" } else { "TruncatedFully" };
        let event =
            json!({ "event": name, "partition": "t-0", "from": 0, "to": 1, "why": "Retention" });
        let event: replication::trace::Event = serde_json::from_value(event).unwrap();
        let streamed = |at_us| StreamedEvent { at_us, event: event.clone(), request: None };
        TraceBatch { events: times.into_iter().map(streamed).collect(), dropped }
    }

    #[test]
    fn merges_the_nodes_by_time_and_limits_a_fast_clock() {
        let mut inbox = Inbox::default();
        inbox.push(1, batch([1, 4, 900], true, 0), 6);
        inbox.push(2, batch([2, 5], true, 0), 6);
        let mut take = |until_us| -> Vec<(NodeId, u64)> {
            inbox.take_events(until_us).iter().map(|(node, it)| (*node, it.at_us)).collect()
        };
        assert_eq!(take(4), [(1, 1), (2, 2), (1, 4)]);
        assert_eq!(take(6), [(2, 5), (1, 6)]);
    }

    #[test]
    fn a_stalled_recorder_loses_traffic_first_and_learns_how_much() {
        let mut inbox = Inbox::default();
        inbox.push(1, batch(0..10_000, true, 7), 20_000);
        inbox.push(2, batch([10_000], false, 0), 20_000);
        let events = inbox.take_events(u64::MAX);
        assert_eq!((events.len(), events.last().unwrap().0), (MAX_TRAFFIC_EVENTS + 1, 2));
        assert_eq!(inbox.take_gaps(), [(1, 10_007 - MAX_TRAFFIC_EVENTS as u64)].into());
        assert!(inbox.take_gaps().is_empty());
    }
}
