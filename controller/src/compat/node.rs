//! The released names of `node`, and the sink trait that receives the released [`Reply`].

use bytes::Bytes;
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, ResponseBody};
use replication::time::Now;
use replication::trace::Event;

pub use crate::node::is_handled_by_node as is_answered_by_node;
use crate::node::{CallOutcome, ControllerNode, EffectSink, NodeError, ReplyToken};
use crate::quorum::QuorumStorage;
use crate::{ClusterImage, MetadataRecord, VoterSet};

/// The released form of [`CallOutcome`].
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Answer(ResponseBody),
    NotController { leader: Option<NodeId>, epoch: i32 },
    Failed(ErrorCode),
}

impl From<CallOutcome> for Reply {
    fn from(outcome: CallOutcome) -> Self {
        match outcome {
            CallOutcome::Response(body) => Self::Answer(body),
            CallOutcome::NotController { leader, epoch } => Self::NotController { leader, epoch },
            CallOutcome::Failed(error) => Self::Failed(error),
        }
    }
}

impl From<Reply> for CallOutcome {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Answer(body) => Self::Response(body),
            Reply::NotController { leader, epoch } => Self::NotController { leader, epoch },
            Reply::Failed(error) => Self::Failed(error),
        }
    }
}

/// The released form of [`EffectSink`].
pub trait NodeSink {
    fn send(&mut self, to: NodeId, message: Bytes);
    fn voters(&mut self, _voters: &VoterSet) {}
    fn reply(&mut self, token: ReplyToken, reply: Reply);
    fn committed(&mut self, offset: Offset, epoch: LeaderEpoch, records: &[MetadataRecord]);
    fn events(&mut self, _offset: Option<Offset>, _leads: bool, _events: Vec<Event>) {}
    fn wants_events(&self) -> bool {
        false
    }
    fn replaced(&mut self, image: &ClusterImage);
}

struct Adapter<'a>(&'a mut dyn NodeSink);

impl EffectSink for Adapter<'_> {
    fn send(&mut self, to: NodeId, message: Bytes) {
        self.0.send(to, message);
    }

    fn voters(&mut self, voters: &VoterSet) {
        self.0.voters(voters);
    }

    fn respond(&mut self, token: ReplyToken, reply: CallOutcome) {
        self.0.reply(token, reply.into());
    }

    fn committed(&mut self, offset: Offset, epoch: LeaderEpoch, records: &[MetadataRecord]) {
        self.0.committed(offset, epoch, records);
    }

    fn events(&mut self, offset: Option<Offset>, leads: bool, events: Vec<Event>) {
        self.0.events(offset, leads, events);
    }

    fn wants_events(&self) -> bool {
        self.0.wants_events()
    }

    fn replaced(&mut self, image: &ClusterImage) {
        self.0.replaced(image);
    }
}

#[doc(hidden)]
impl<S: QuorumStorage> ControllerNode<S> {
    pub fn drain(&mut self, now: Now, sink: &mut dyn NodeSink) -> Result<(), NodeError> {
        self.drain_into(now, &mut Adapter(sink))
    }
}

/// A [`NodeSink`] that records effects in order, for single-threaded hosts and tests.
#[derive(Debug, Default)]
pub struct CollectedEffects {
    /// Messages to other controllers.
    pub messages: Vec<(NodeId, Bytes)>,
    /// Replies.
    pub replies: Vec<(ReplyToken, Reply)>,
    /// Committed batches.
    pub batches: Vec<(Offset, LeaderEpoch, Vec<MetadataRecord>)>,
    /// Whether a snapshot replaced the image.
    pub was_replaced: bool,
}

impl NodeSink for CollectedEffects {
    fn send(&mut self, to: NodeId, message: Bytes) {
        self.messages.push((to, message));
    }

    fn reply(&mut self, token: ReplyToken, reply: Reply) {
        self.replies.push((token, reply));
    }

    fn committed(&mut self, offset: Offset, epoch: LeaderEpoch, records: &[MetadataRecord]) {
        self.batches.push((offset, epoch, records.to_vec()));
    }

    fn replaced(&mut self, _image: &ClusterImage) {
        self.batches.clear();
        self.was_replaced = true;
    }
}
