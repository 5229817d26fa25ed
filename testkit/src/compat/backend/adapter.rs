//! The one implementation of [`Backend`], on top of a [`Harness`].

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::records::BatchBuilder;
use protocol::{ApiKey, NodeId, Offset, RequestBody, ResponseBody, Uuid};
use storage::Disk;

use super::requests::build_batch;
use super::{
    Backend, BackendEvent, Between, Capability, Hold, Message, Node, PartitionView, PendingRequest,
    Process, ReplicaView, Written, no_actions, responses,
};
use crate::client::{
    batch_of, fetch_partition, fetch_request, produce_request, read_to_high_watermark,
};
use crate::compat::ReleasedHost;
use crate::harness::{Harness, Host, as_text};
use crate::model::action::Plane;
use crate::model::driver::{LinkEffect, LinkFault, NodeOperation};
use crate::model::{
    self, Action, BackendKind, Engine, MessageType, Outcome, Role, Snapshot, Tally,
};
use crate::sim::Simulation;
use crate::sim::disk::CrashKind;

/// `broker.heartbeat.interval.ms` of the real clusters that a backend starts.
const HEARTBEAT: Duration = Duration::from_millis(200);

/// A type that is a [`Backend`] through its harness.
pub trait Adapted {
    type Host: ReleasedHost + ?Sized;
    fn harness(&self) -> &Harness<Self::Host>;
    fn harness_mut(&mut self) -> &mut Harness<Self::Host>;
}

impl<H: ReleasedHost + ?Sized> Adapted for &mut Harness<H> {
    type Host = H;

    fn harness(&self) -> &Harness<H> {
        self
    }

    fn harness_mut(&mut self) -> &mut Harness<H> {
        self
    }
}

/// Unlike an action, this leaves it to the backend whether the node's state permits the operation.
fn operate(backend: &mut impl Adapted, node: Node, operation: NodeOperation) -> Result<()> {
    backend.harness_mut().drive(|driver| driver.operate(node, operation))
}

fn simulation_in(harness: &mut Harness<impl Host + ?Sized>) -> Option<&mut Simulation> {
    harness.host_mut().as_any_mut()?.downcast_mut()
}

fn read_from_leader(backend: &mut impl Adapted, topic: &str) -> Result<Vec<(i64, String)>> {
    let leader = backend.partition(topic)?.leader;
    ensure!(leader >= 0, "{topic} has no leader");
    let harness = backend.harness_mut();
    let fetch = |at| fetch_partition(harness.call(leader, 12, fetch_request(topic, 0, at))?);
    read_to_high_watermark(topic, 0, 0, fetch).map(as_text)
}

impl<T: Adapted> Backend for T {
    fn name(&self) -> &'static str {
        self.harness().host().released().released_name().unwrap_or(Harness::name(self.harness()))
    }

    fn can(&self, capability: Capability) -> bool {
        use Capability::{Connections, Cut, FailDisk, Hold, LosePower};
        match self.harness().kind() {
            BackendKind::Simulated => capability != Connections,
            BackendKind::Real => {
                matches!(capability, Connections | Cut | Hold | FailDisk | LosePower)
            }
            _ => capability == Connections,
        }
    }

    fn nodes(&self) -> Vec<Node> {
        self.harness().host().released().states().into_keys().collect()
    }

    fn process(&self, node: Node) -> Process {
        self.harness().host().released().states().remove(&node).unwrap_or(Process::IsDown)
    }

    fn create_topic(
        &mut self,
        topic: &str,
        replicas: &[Node],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        self.harness_mut().formatter.on_topic(topic);
        self.harness_mut().host_mut().with_released(&|it| it.add_topic(topic, replicas, configs))
    }

    fn produce_to(
        &mut self,
        node: Node,
        topic: &str,
        acks: i16,
        values: &[String],
        timeout: Duration,
    ) -> Result<Written> {
        let batch = match self.as_simulation() {
            Some(_) => build_batch(BatchBuilder::new(Offset::ZERO), values)?,
            None => batch_of(&values.iter().map(String::as_bytes).collect::<Vec<_>>())?,
        };
        let request = produce_request(topic, 0, acks, batch, timeout).into();
        let sent = self.harness_mut().send_as(Some("writer"), None, node, 12, request)?;
        let result = responses::of_produce(self.answer(sent)?)?;
        Ok(Written { error_code: result.error_code, base_offset: result.base_offset })
    }

    fn read_all(&mut self, topic: &str) -> Result<Vec<(i64, String)>> {
        let now = |backend: &Self| backend.exact_time().unwrap_or_default();
        self.harness().history.begin_read(now(self), topic, 0);
        let read = read_from_leader(self, topic);
        self.harness().history.end_read(now(self), &read);
        read
    }

    fn read_replica(&mut self, node: Node, topic: &str) -> Result<Vec<(i64, String)>> {
        self.harness().host().released().log_values(node, topic)
    }

    fn kill(&mut self, node: Node) -> Result<()> {
        operate(self, node, NodeOperation::Kill)
    }

    fn lose_power(&mut self, node: Node) -> Result<()> {
        match simulation_in(self.harness_mut()) {
            // A random part of the unsynced data survives, whereas the action loses all of it.
            Some(simulation) => simulation.crash(NodeId(node), CrashKind::LoseUnsynced),
            None => operate(self, node, NodeOperation::PowerLoss),
        }
    }

    fn start(&mut self, node: Node) -> Result<()> {
        operate(self, node, NodeOperation::Start)
    }

    fn stop(&mut self, node: Node) -> Result<()> {
        operate(self, node, NodeOperation::Stop)
    }

    fn freeze(&mut self, node: Node) -> Result<()> {
        operate(self, node, NodeOperation::Freeze)
    }

    fn thaw(&mut self, node: Node) -> Result<()> {
        operate(self, node, NodeOperation::Thaw)
    }

    fn cut(&mut self, node: Node, others: &[Node], between: Between) -> Result<()> {
        let plane = Some(if between == Between::Brokers { Plane::Data } else { Plane::Control });
        let harness = self.harness_mut();
        for (from, to) in others.iter().flat_map(|other| [(node, *other), (*other, node)]) {
            let fault =
                LinkFault { effect: LinkEffect::Cut, from: Some(from), to: Some(to), plane };
            match simulation_in(harness) {
                // These partitions have no id, so that `Simulation::heal` removes all of them.
                Some(simulation) => simulation.block_one_way(NodeId(from), NodeId(to), plane),
                None => harness.drive(|driver| driver.add_link_fault(fault)).map(drop)?,
            }
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<()> {
        self.harness_mut().host_mut().with_released(&|it| it.heal_partitions())
    }

    fn hold(&mut self, what: Message, from: Option<Node>, to: Option<Node>) -> Result<Hold> {
        let harness = self.harness_mut();
        let message = match what {
            Message::Fetch => MessageType::Request(ApiKey::Fetch),
            Message::FetchAnswer => MessageType::Response(ApiKey::Fetch),
            Message::AlterPartition => MessageType::Request(ApiKey::AlterPartition),
            Message::Metadata => MessageType::MetadataStream,
            Message::Vote => return harness.drive(|driver| driver.hold_votes(from, to)).map(Hold),
        };
        let fault =
            LinkFault { effect: LinkEffect::Hold(message), from, to, plane: message.plane() };
        match simulation_in(harness) {
            Some(simulation) => Ok(Hold(simulation.hold_with_clients(message, from, to))),
            None => harness.drive(|driver| driver.add_link_fault(fault)).map(Hold),
        }
    }

    fn held(&self, hold: Hold) -> usize {
        self.harness().host().released().held_count(hold.0).unwrap_or(0) as usize
    }

    fn release(&mut self, hold: Hold, lost: bool) -> Result<()> {
        if self.as_simulation().is_some_and(|simulation| simulation.fault_hits(hold.0).is_none()) {
            return Ok(());
        }
        self.harness_mut().drive(|driver| driver.remove_fault(hold.0, lost))
    }

    fn fail_directory(&mut self, node: Node, topic: &str) -> Result<()> {
        let files = self.harness_mut().drive(|driver| driver.files(node))?;
        let has_log = |dir: &std::path::PathBuf| {
            files.disk.exists(&dir.join(format!("{topic}-0"))).unwrap_or(false)
        };
        let dir = files.log_dirs.iter().position(has_log);
        let dir = dir.with_context(|| format!("b{node} has no log of {topic}"))?;
        operate(self, node, NodeOperation::FailDisk(dir))?;
        if self.as_simulation().is_some() {
            return Ok(());
        }
        // Open files stay usable, so the broker detects the failure at its next checkpoint.
        self.harness_mut().wait_until("the broker has reported the failed directory", |harness| {
            harness.snapshot(false).is_ok_and(|snapshot| {
                snapshot.partition(topic, 0).is_some_and(|it| {
                    it.leader != node
                        && it.replica(node).is_some_and(|own| own.role == Some(Role::Offline))
                })
            })
        })
    }

    fn mend_disk(&mut self, node: Node) -> Result<()> {
        operate(self, node, NodeOperation::RepairDisk)
    }

    fn directory_id(&self, node: Node) -> Option<Uuid> {
        Some(self.as_simulation()?.node(NodeId(node)).directory_id())
    }

    fn broker_epoch(&self, node: Node) -> Option<i64> {
        Some(self.as_simulation()?.cluster().broker(NodeId(node))?.epoch.get())
    }

    fn partition_epoch(&self, topic: &str) -> Option<i32> {
        Some(self.as_simulation()?.partition_image(topic, 0)?.partition_epoch.get())
    }

    fn ask_controller(&mut self, version: i16, request: RequestBody) -> Result<ResponseBody> {
        self.harness_mut().drive(|driver| driver.call_controller(version, request))
    }

    fn send(&mut self, node: Node, version: i16, request: RequestBody) -> Result<PendingRequest> {
        self.harness_mut().send_as(None, None, node, version, request)
    }

    fn send_behind(
        &mut self,
        first: PendingRequest,
        version: i16,
        request: RequestBody,
    ) -> Result<PendingRequest> {
        Harness::send_behind(self.harness_mut(), first, version, request)
    }

    fn hang_up(&mut self, sent: PendingRequest) -> Result<()> {
        self.harness_mut().disconnect(sent)
    }

    fn waiting_fetches(&self, node: Node) -> Option<usize> {
        #[cfg(feature = "host")]
        if let Some(metrics) = self.metrics(node) {
            return metrics.delayed_fetches();
        }
        self.as_simulation()?.waiting_fetches(NodeId(node))
    }

    #[cfg(feature = "host")]
    fn metrics(&self, node: Node) -> Option<crate::metrics::MetricsPage> {
        self.harness().host().scrape(node)
    }

    fn answer(&mut self, sent: PendingRequest) -> Result<ResponseBody> {
        self.harness_mut().receive(sent)
    }

    fn exact_time(&self) -> Option<Duration> {
        Some(self.as_simulation()?.now().0)
    }

    fn pass(&mut self, time: Duration) -> Result<()> {
        self.harness_mut().drive(|driver| driver.sleep(time))
    }

    fn pass_heartbeats(&mut self) -> Result<()> {
        let simulated = self.as_simulation().map(|it| it.config().liveness.heartbeat_interval);
        self.pass(simulated.unwrap_or(HEARTBEAT) * 3 / 2)
    }

    fn partition(&mut self, topic: &str) -> Result<PartitionView> {
        let mut view = self.harness().host().released().partition_view(topic)?;
        view.isr.sort_unstable();
        Ok(view)
    }

    fn replica(&mut self, node: Node, topic: &str) -> Result<ReplicaView> {
        self.harness().host().released().replica_view(node, topic)
    }

    fn wait(
        &mut self,
        what: &str,
        reached: &mut dyn FnMut(&mut dyn Backend) -> bool,
    ) -> Result<()> {
        self.harness_mut().wait_until(what, |mut harness| reached(&mut harness))
    }

    fn events(&mut self) -> Vec<BackendEvent> {
        Harness::events(self.harness_mut())
    }

    fn watch(&mut self, topic: &str, partition: i32) {
        Harness::watch(self.harness_mut(), topic, partition);
    }

    fn check_snapshot(&mut self, nodes: &[Node]) -> Result<()> {
        let mut addresses = self.harness().host().released().addresses();
        addresses.retain(|node, _| nodes.contains(node));
        self.harness_mut().check_brokers(addresses)
    }

    fn check(&mut self) -> Result<()> {
        match Harness::check(self.harness_mut()) {
            // A user's `RealCluster` may have no driver, and so no snapshot to find its replicas in.
            Err(error) if error.downcast_ref() == Some(&no_actions(self.name())) => {
                self.check_snapshot(&self.nodes())
            }
            result => result,
        }
    }

    fn perform(&mut self, action: &Action) -> Result<Outcome, model::Error> {
        Harness::perform(self.harness_mut(), action)
    }

    fn snapshot(&mut self, internal: bool) -> Result<Snapshot> {
        Harness::snapshot(self.harness_mut(), internal)
    }

    fn tally(&mut self) -> Result<Tally, model::Error> {
        Harness::tally(self.harness_mut())
    }

    fn as_simulation(&self) -> Option<&Simulation> {
        self.harness().host().simulation()
    }

    fn engine(&self) -> Option<&Engine> {
        Some(Harness::engine(self.harness()))
    }
}
