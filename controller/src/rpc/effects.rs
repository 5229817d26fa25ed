//! Performs a controller's effects: Raft messages, replies and trace events.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protocol::types::{LeaderEpoch, NodeId, Offset};
use replication::trace::{Event, TraceSink};
use tokio::sync::oneshot;

use super::clock::MonotonicClock;
use super::peers::Peers;
use crate::image::ClusterImage;
use crate::node::{CallOutcome, EffectSink, ReplyToken};
use crate::records::MetadataRecord;
use crate::voters::VoterSet;

/// The sink of a controller that runs on its own thread.
pub(super) struct Effects {
    pub(super) peers: Peers,
    pub(super) waiting: BTreeMap<u64, oneshot::Sender<CallOutcome>>,
    pub(super) node: NodeId,
    pub(super) clock: MonotonicClock,
    pub(super) trace: Arc<dyn TraceSink>,
}

impl EffectSink for Effects {
    fn send(&mut self, to: NodeId, message: Bytes) {
        self.peers.send(to, message);
    }

    fn voters(&mut self, voters: &VoterSet) {
        self.peers.update_voters(voters);
    }

    fn respond(&mut self, token: ReplyToken, reply: CallOutcome) {
        if let Some(waiting) = self.waiting.remove(&token.0) {
            // The caller may have timed out.
            let _ = waiting.send(reply);
        }
    }

    // Metadata readers watch the status and read the log at their own pace.
    fn committed(&mut self, _offset: Offset, _epoch: LeaderEpoch, _records: &[MetadataRecord]) {}

    fn replaced(&mut self, _image: &ClusterImage) {}

    fn events(&mut self, _offset: Option<Offset>, leads: bool, events: Vec<Event>) {
        if leads {
            for event in events {
                self.trace.emit(self.clock.now(), self.node, event);
            }
        }
    }

    fn wants_events(&self) -> bool {
        self.trace.is_enabled()
    }
}
