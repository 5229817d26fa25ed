//! The fault methods that predate actions.
//!
//! They call the primitives that the driver calls, and not the engine, because they accept what an
//! action rejects: a latency of zero, starting a node whose disks have all failed, or `&self`.

use std::time::Duration;

use anyhow::{Context, Result};
use testkit_model::driver::NodeOperation;
use testkit_model::{ActiveClientFault, ClientFault};

use crate::{Cluster, FaultId, FaultKind, LinkFilter, Message, NodeId};

macro_rules! node_operations {
    ($($method:ident $operation:ident,)*) => {
        $(pub fn $method(&mut self, node: NodeId) -> Result<()> {
            self.operate(node, NodeOperation::$operation)
        })*
    };
}

#[doc(hidden)]
impl Cluster {
    pub(super) fn operate(&mut self, node: NodeId, operation: NodeOperation) -> Result<()> {
        self.supervisor.begin(node, operation)?(self.plan.spec.timeout)
    }

    node_operations! {
        start Start,
        kill Kill,
        stop Stop,
        freeze Freeze,
        thaw Thaw,
        power_loss PowerLoss,
        wipe Wipe,
        full_disk FullDisk,
        repair_disk RepairDisk,
    }

    pub fn fail_disk(&mut self, node: NodeId, dir: usize) -> Result<()> {
        self.operate(node, NodeOperation::FailDisk(dir))
    }

    pub fn slow_disk(&mut self, node: NodeId, latency: Duration) -> Result<()> {
        self.operate(node, NodeOperation::SlowDisk(latency))
    }

    pub fn cut_one_way(&self, from: NodeId, to: NodeId) -> Result<FaultId> {
        self.faults()?.add(LinkFilter::between(from, to), FaultKind::Cut)
    }

    pub fn slow(
        &self,
        from: NodeId,
        to: NodeId,
        latency: Duration,
        bytes_per_second: Option<u64>,
    ) -> Result<FaultId> {
        let kind = FaultKind::Slow { latency, bytes_per_second };
        self.faults()?.add(LinkFilter::between(from, to), kind)
    }

    pub fn hold(&self, message: Message, filter: LinkFilter) -> Result<FaultId> {
        self.faults()?.add(filter, FaultKind::Hold(message))
    }

    pub fn drop_messages(&self, message: Message, filter: LinkFilter) -> Result<FaultId> {
        self.faults()?.add(filter, FaultKind::Drop(message))
    }

    pub fn held(&self, fault: FaultId) -> Result<u64> {
        let active = self.faults()?.get(fault);
        Ok(active.with_context(|| format!("no active fault has id {fault}"))?.held)
    }

    pub fn release(&self, fault: FaultId) -> Result<()> {
        self.remove_fault(fault, false)
    }

    pub fn discard(&self, fault: FaultId) -> Result<()> {
        self.remove_fault(fault, true)
    }

    pub fn heal(&mut self) -> Result<()> {
        self.remove_all_faults().map(drop)
    }

    pub fn inject_client_fault(&self, fault: &ClientFault) -> Result<u64> {
        self.add_client_fault(fault)
    }

    pub fn remove_client_fault(&self, id: u64) -> Result<Option<ActiveClientFault>> {
        self.faults().map_or(Ok(None), |faults| faults.client.remove(id, false))
    }

    pub fn clear_client_faults(&self) -> Result<usize> {
        self.faults().map_or(Ok(0), |faults| faults.client.clear())
    }
}
