//! Hidden aliases that keep released names working.

#![allow(deprecated)]

mod config;
mod messages;
mod network;
mod producer;
mod runs;
#[cfg(test)]
mod tests;

use anyhow::Result;
use protocol::{NodeId, RequestBody, ResponseBody, TopicIdPartition};

use crate::network::Network;
use crate::{
    HoldId, Kip848MemberSettings, SimKip848Member, SimTransactionalProducer, Simulation,
    TransactionalProducerSettings,
};

pub(crate) use config::SettingsCache;
use messages::{Envelope, RpcResponse};
use network::Plane;

/// The type of the released field `RunningNode::core`.
pub(crate) type Core = broker::core::BrokerCore<crate::disk::SimDisk>;

pub(crate) mod root {
    pub use super::config::{NodeSettings, SimConfig};
    pub use super::messages::{
        Delivery, Delivery as Fate, Envelope, Kind, Payload, Probe, RpcResponse,
        RpcResponse as RpcAnswer,
    };
    pub use super::network::{MessageClass, MessageClass as Sort, Pattern, Plane};
    pub use super::producer::ProducerSettings;
    pub use super::runs::{RunPlan, play, play_and_record, shrink};
    pub use crate::{
        EmbeddedProtocol as Language, FaultPattern as Theme,
        Kip848MemberSettings as SubscriberSettings, SimKip848Member as SimSubscriber,
        SimTransactionalProducer as SimTransactor,
        TransactionalProducerSettings as TransactorSettings,
    };
}

pub(crate) mod bugs {
    /// See [`crate::bugs::enable`]. Never fails.
    pub fn switch_on(bugs: &[replication::bugs::Bug]) -> anyhow::Result<()> {
        replication::bugs::select(bugs);
        Ok(())
    }

    /// Every build can enable every bug.
    pub fn ensure_built_in(_bugs: &[replication::bugs::Bug]) -> anyhow::Result<()> {
        Ok(())
    }
}

pub(crate) mod disk {
    pub use storage::memory::{IoFault, IoFault as CallFault};

    pub use crate::disk::{IoFaultKind as Flaw, IoOperation as DiskCall};
}

#[doc(hidden)]
impl Simulation {
    pub fn wait_for_answer(&mut self, rpc: u64) -> Result<ResponseBody> {
        self.wait_for_response(rpc)
    }

    pub fn try_answer(&mut self, rpc: u64) -> Option<RpcResponse> {
        self.try_response(rpc)
    }

    pub fn tell_controller(&mut self, version: i16, body: impl Into<RequestBody>) -> bool {
        self.send_to_controller(version, body)
    }

    pub fn open_questions(&self) -> usize {
        self.pending_requests()
    }

    pub fn crash_no_more(&mut self, id: NodeId) {
        self.cancel_crash_in_cleaning(id)
    }

    pub fn add_transactor(
        &mut self,
        partitions: Vec<TopicIdPartition>,
        settings: TransactionalProducerSettings,
    ) -> u32 {
        self.add_transactional_producer(partitions, settings)
    }

    pub fn transactor(&self, id: u32) -> Option<&SimTransactionalProducer> {
        self.transactional_producer(id)
    }

    pub fn add_subscriber(&mut self, settings: Kip848MemberSettings) -> u32 {
        self.add_kip848_member(settings)
    }

    pub fn subscriber(&self, id: u32) -> Option<&SimKip848Member> {
        self.kip848_member(id)
    }

    pub fn read_finally(&mut self, topic: &str, index: i32, read_committed: bool) -> Result<()> {
        self.record_final_read(topic, index, read_committed)
    }

    pub fn cut(&mut self, one: NodeId, other: NodeId) {
        self.block_link(one, other)
    }

    pub fn cut_one_way(&mut self, from: NodeId, to: NodeId, plane: Plane) {
        self.block_one_way(from, to, plane)
    }
}

#[doc(hidden)]
impl Network {
    pub fn look_away(&mut self, id: HoldId) {
        self.unwatch(id)
    }

    pub fn is_whole(&self) -> bool {
        self.is_fault_free()
    }

    pub fn is_whole_for_controllers(&self) -> bool {
        self.is_control_plane_fault_free()
    }

    pub fn cut_one_way(&mut self, from: NodeId, to: NodeId, plane: Plane) {
        self.block_one_way(from, to, plane)
    }

    pub fn is_cut(&self, envelope: &Envelope) -> bool {
        self.is_blocked(envelope)
    }

    pub fn end_cut(&mut self, from: NodeId, to: NodeId, plane: Plane) {
        self.unblock(from, to, plane)
    }
}
