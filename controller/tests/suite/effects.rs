//! A sink that records a controller's messages and replies, in order.

use bytes::Bytes;
use controller::node::{CallOutcome, EffectSink, ReplyToken};
use controller::{ClusterImage, MetadataRecord};
use protocol::{LeaderEpoch, NodeId, Offset};

#[derive(Default)]
pub struct RecordedEffects {
    pub messages: Vec<(NodeId, Bytes)>,
    pub replies: Vec<(ReplyToken, CallOutcome)>,
}

impl EffectSink for RecordedEffects {
    fn send(&mut self, to: NodeId, message: Bytes) {
        self.messages.push((to, message));
    }

    fn respond(&mut self, token: ReplyToken, reply: CallOutcome) {
        self.replies.push((token, reply));
    }

    fn committed(&mut self, _: Offset, _: LeaderEpoch, _: &[MetadataRecord]) {}

    fn replaced(&mut self, _: &ClusterImage) {}
}
