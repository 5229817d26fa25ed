//! The primitives of a user's [`RealCluster`] that predates actions, and so has no driver.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, bail};
use protocol::ResponseBody;

use super::{Node, no_actions};
use crate::model::driver::{NodeOperation, Pending, Process, Request};
use crate::model::{self, Action, BackendKind, Driver, Snapshot};
use crate::real::{RealCluster, exchange};

pub(super) struct WithoutActions<'a>(pub(super) &'a mut dyn RealCluster);

impl Driver for WithoutActions<'_> {
    /// Like Apache Kafka, it offers process control and the Kafka protocol.
    fn kind(&self) -> BackendKind {
        BackendKind::Kafka
    }

    fn check(&mut self, _action: &Action) -> Result<(), model::Error> {
        Err(no_actions(self.0.kind()))
    }

    fn now(&self) -> Duration {
        UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    fn wall_clock_ms(&self) -> i64 {
        self.now().as_millis() as i64
    }

    fn sleep(&mut self, duration: Duration) -> Result<()> {
        std::thread::sleep(duration);
        Ok(())
    }

    fn processes(&mut self) -> Vec<Process> {
        let process =
            |id| Process { id, state: self.0.state(id).into(), broker: true, controller: true };
        self.0.nodes().into_iter().map(process).collect()
    }

    fn snapshot(&mut self, _internal: bool) -> Result<Snapshot> {
        Err(no_actions(self.0.kind()).into())
    }

    fn send(&mut self, request: Request) -> Result<Pending> {
        exchange::send_with(self.0.client(request.node)?, request)
    }

    fn send_behind(&mut self, first: &Pending, request: Request) -> Result<Pending> {
        exchange::send_behind(first, request)
    }

    fn receive(&mut self, pending: Pending) -> Result<Option<ResponseBody>> {
        exchange::receive(pending)
    }

    fn operate(&mut self, node: Node, operation: NodeOperation) -> Result<()> {
        match operation {
            NodeOperation::Kill => self.0.kill(node),
            NodeOperation::Stop => self.0.stop(node),
            NodeOperation::Start => self.0.start(node),
            NodeOperation::Freeze => self.0.freeze(node),
            NodeOperation::Thaw => self.0.thaw(node),
            _ => bail!("the {} backend does not support this fault", self.0.kind()),
        }
    }
}
