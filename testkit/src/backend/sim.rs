//! The simulator backend, which controls every message and the passage of time.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use protocol::records::BatchBuilder;
use protocol::{ApiKey, NodeId, Offset, RequestBody, ResponseBody, Uuid};
use storage::Disk;

use super::actions::ActionObserver;
use super::recording::HistoryWriter;
use super::requests::{as_text, build_batch};
use super::{
    Backend, BackendEvent, Between, Capability, ClusterRequirements, Hold, Message, Node,
    PartitionView, PendingRequest, Process, ReplicaView, Written, events,
};
use crate::client::{fetch_partition, fetch_request, produce_request, read_records, responses};
use crate::history::Recorder;
use crate::invariants::FaultModel;
use crate::model::{self, Action, Engine, Outcome, Snapshot, Tally};
use crate::sim::disk::CrashKind;
use crate::sim::{HoldId, Kind, Plane, Simulation, log_dir};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const PRODUCE_VERSION: i16 = 12;
const FETCH_VERSION: i16 = 12;

/// A backend that runs a deterministic simulated cluster.
#[derive(Debug)]
pub struct SimBackend {
    simulation: Simulation,
    events_read: usize,
    formatter: events::EventFormatter,
    holds: Vec<HoldId>,
    history: HistoryWriter,
}

impl SimBackend {
    /// Starts a simulated cluster and waits until every broker is live.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn start(needs: ClusterRequirements, seed: u64) -> Result<Self> {
        let unclean_elections =
            needs.settings.contains(&("unclean.leader.election.enable", "true"));
        let model = FaultModel { unclean_elections, lossy_crashes: needs.power_fails };
        Self::from_setup(&needs.into(), model, seed)
    }

    /// Wraps a simulation, and waits until every broker is live.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn on(mut simulation: Simulation) -> Result<Self> {
        simulation.wait_until_all_live()?;
        let events_read = simulation.event_count();
        Ok(Self {
            simulation,
            events_read,
            formatter: events::EventFormatter::default(),
            holds: Vec::new(),
            history: HistoryWriter::default(),
        })
    }

    /// Returns the underlying simulation.
    pub fn simulation(&mut self) -> &mut Simulation {
        &mut self.simulation
    }

    fn heartbeat(&self) -> Duration {
        self.simulation.config().liveness.heartbeat_interval
    }

    /// Records subsequent client operations in `recorder`.
    pub fn record_history(&mut self, recorder: Recorder) {
        self.history.attach(recorder);
    }

    fn write_batch(
        &mut self,
        node: Node,
        topic: &str,
        acks: i16,
        values: &[String],
        timeout: Duration,
    ) -> Result<Written> {
        let batch = build_batch(BatchBuilder::new(Offset::ZERO), values)?;
        let request = produce_request(topic, 0, acks, batch, timeout);
        let response = self.simulation.call(NodeId(node), PRODUCE_VERSION, request)?;
        let result = responses::of_produce(response)?;
        Ok(Written { error_code: result.error_code, base_offset: result.base_offset })
    }

    fn read_from_leader(&mut self, topic: &str) -> Result<Vec<(i64, String)>> {
        let leader = self.simulation.leads(topic, 0).context("the partition has no leader")?;
        let request = fetch_request(topic, 0, 0);
        let response = self.simulation.call(leader, FETCH_VERSION, request)?.try_into()?;
        let (records, _) = read_records(&fetch_partition(response)?, 0)?;
        Ok(as_text(records))
    }
}

impl Backend for SimBackend {
    fn name(&self) -> &'static str {
        "simulated"
    }

    fn can(&self, capability: Capability) -> bool {
        capability != Capability::Connections
    }

    fn nodes(&self) -> Vec<Node> {
        self.simulation.node_ids().iter().map(|id| id.get()).collect()
    }

    fn directory_id(&self, node: Node) -> Option<Uuid> {
        Some(self.simulation.node(NodeId(node)).directory_id())
    }

    fn process(&self, node: Node) -> Process {
        let node = self.simulation.node(NodeId(node));
        match (node.running(), node.is_responsive()) {
            (None, _) => Process::IsDown,
            (Some(_), true) => Process::Runs,
            (Some(_), false) => Process::IsFrozen,
        }
    }

    fn create_topic(
        &mut self,
        topic: &str,
        replicas: &[Node],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        self.simulation.create_topic(topic, &[replicas], configs)?;
        self.simulation.run_until(
            "every replica to know its role",
            WAIT_TIMEOUT,
            |simulation| {
                replicas.iter().map(|node| NodeId(*node)).all(|node| {
                    simulation.node(node).running().is_none()
                        || simulation
                            .replica(node, topic, 0)
                            .is_some_and(|facts| facts.leader != NodeId::NONE)
                })
            },
        )?;
        self.formatter.on_topic(topic);
        Ok(())
    }

    fn produce_to(
        &mut self,
        node: Node,
        topic: &str,
        acks: i16,
        values: &[String],
        timeout: Duration,
    ) -> Result<Written> {
        self.history.begin_produce(self.simulation.now().0, topic, acks, values);
        let written = self.write_batch(node, topic, acks, values, timeout);
        self.history.end_produce(self.simulation.now().0, &written);
        written
    }

    fn read_all(&mut self, topic: &str) -> Result<Vec<(i64, String)>> {
        self.history.begin_read(self.simulation.now().0, topic, 0);
        let read = self.read_from_leader(topic);
        self.history.end_read(self.simulation.now().0, &read);
        read
    }

    fn read_replica(&mut self, node: Node, topic: &str) -> Result<Vec<(i64, String)>> {
        let values = self.simulation.values(NodeId(node), topic, 0);
        Ok(values.into_iter().map(|(offset, value)| (offset.get(), text(&value))).collect())
    }

    fn kill(&mut self, node: Node) -> Result<()> {
        self.simulation.crash(NodeId(node), CrashKind::KeepPageCache)
    }

    fn lose_power(&mut self, node: Node) -> Result<()> {
        self.simulation.crash(NodeId(node), CrashKind::LoseUnsynced)
    }

    fn start(&mut self, node: Node) -> Result<()> {
        Simulation::start(&mut self.simulation, NodeId(node))
    }

    fn stop(&mut self, node: Node) -> Result<()> {
        self.simulation.stop_and_wait(NodeId(node))
    }

    fn freeze(&mut self, node: Node) -> Result<()> {
        self.simulation.freeze(NodeId(node));
        Ok(())
    }

    fn thaw(&mut self, node: Node) -> Result<()> {
        self.simulation.thaw(NodeId(node))
    }

    fn cut(&mut self, node: Node, others: &[Node], between: Between) -> Result<()> {
        let plane = match between {
            Between::Brokers => Plane::Data,
            Between::Controllers => Plane::Control,
        };
        for other in others {
            self.simulation.block_one_way(NodeId(node), NodeId(*other), plane);
            self.simulation.block_one_way(NodeId(*other), NodeId(node), plane);
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<()> {
        self.simulation.network.heal();
        Ok(())
    }

    fn hold(&mut self, what: Message, from: Option<Node>, to: Option<Node>) -> Result<Hold> {
        let kind = match what {
            Message::Fetch => Kind::Request(ApiKey::Fetch),
            Message::FetchAnswer => Kind::Response(ApiKey::Fetch),
            Message::AlterPartition => Kind::Call(ApiKey::AlterPartition),
            Message::Metadata => Kind::MetadataAnswer,
            Message::Vote => Kind::Vote,
        };
        self.holds.push(self.simulation.hold(kind, from.map(NodeId), to.map(NodeId)));
        Ok(Hold(self.holds.len() - 1))
    }

    fn held(&self, hold: Hold) -> usize {
        self.holds.get(hold.0).map_or(0, |id| self.simulation.network.held(*id))
    }

    fn release(&mut self, hold: Hold, lost: bool) -> Result<()> {
        let id = *self.holds.get(hold.0).context("unknown hold")?;
        if lost {
            self.simulation.network.discard(id);
        } else {
            self.simulation.release(id);
        }
        Ok(())
    }

    fn fail_directory(&mut self, node: Node, topic: &str) -> Result<()> {
        let disk = &self.simulation.node(NodeId(node)).disk;
        for at in 0..self.simulation.setup().cluster.log_dirs {
            if disk.exists(&log_dir(at).join(format!("{topic}-0")))? {
                disk.fail_dir(&log_dir(at));
                return Ok(());
            }
        }
        bail!("b{node} has no log of {topic}")
    }

    fn mend_disk(&mut self, node: Node) -> Result<()> {
        self.simulation.node(NodeId(node)).disk.heal();
        Ok(())
    }

    fn broker_epoch(&self, node: Node) -> Option<i64> {
        self.simulation.cluster().broker(NodeId(node)).map(|broker| broker.epoch.get())
    }

    fn partition_epoch(&self, topic: &str) -> Option<i32> {
        self.simulation.partition_image(topic, 0).map(|image| image.partition_epoch.get())
    }

    fn ask_controller(&mut self, version: i16, request: RequestBody) -> Result<ResponseBody> {
        self.simulation.call_controller(version, request)
    }

    fn send(&mut self, node: Node, version: i16, request: RequestBody) -> Result<PendingRequest> {
        let at = self.simulation.now().0;
        let recorded = request.clone();
        let sent = self.simulation.send(NodeId(node), version, request);
        self.history.begin_request(at, sent, &recorded);
        Ok(PendingRequest(sent))
    }

    fn hang_up(&mut self, sent: PendingRequest) -> Result<()> {
        self.simulation.hang_up(sent.0);
        Ok(())
    }

    fn waiting_fetches(&self, node: Node) -> Option<usize> {
        self.simulation.waiting_fetches(NodeId(node))
    }

    fn answer(&mut self, sent: PendingRequest) -> Result<ResponseBody> {
        let response = self.simulation.wait_for_response(sent.0);
        self.history.end_request(self.simulation.now().0, sent.0, &response);
        response
    }

    fn exact_time(&self) -> Option<Duration> {
        Some(self.simulation.now().0)
    }

    fn pass(&mut self, time: Duration) -> Result<()> {
        self.simulation.run_for(time)
    }

    fn pass_heartbeats(&mut self) -> Result<()> {
        self.simulation.run_for(self.heartbeat() * 3 / 2)
    }

    fn partition(&mut self, topic: &str) -> Result<PartitionView> {
        let image = self.simulation.partition_image(topic, 0).context("no such partition")?;
        let mut isr: Vec<Node> = image.isr.iter().map(|id| id.get()).collect();
        isr.sort_unstable();
        let (leader, leader_epoch) = (image.leader.get(), image.leader_epoch.get());
        Ok(PartitionView { leader, leader_epoch, isr })
    }

    fn replica(&mut self, node: Node, topic: &str) -> Result<ReplicaView> {
        let facts = self
            .simulation
            .replica(NodeId(node), topic, 0)
            .with_context(|| format!("b{node} has no replica of {topic}"))?;
        Ok(ReplicaView {
            leads: facts.is_leader,
            leader_epoch: facts.leader_epoch.get(),
            isr: facts.effective_isr.iter().map(|id| id.get()).collect(),
            high_watermark: facts.high_watermark.get(),
            log_end: facts.log_end.get(),
        })
    }

    fn wait(
        &mut self,
        what: &str,
        reached: &mut dyn FnMut(&mut dyn Backend) -> bool,
    ) -> Result<()> {
        let end = self.simulation.now() + WAIT_TIMEOUT;
        while !reached(self) {
            if self.simulation.now() > end || !self.simulation.step()? {
                bail!("timed out waiting until {what}; {}", self.simulation.describe());
            }
        }
        Ok(())
    }

    fn watch(&mut self, topic: &str, partition: i32) {
        self.formatter.watch(topic, partition);
    }

    fn events(&mut self) -> Vec<BackendEvent> {
        let entries = self.simulation.events_since(self.events_read);
        self.events_read += entries.len();
        let summaries = entries.iter().filter_map(|entry| {
            self.formatter.format(entry.at.monotonic.0, entry.node.get(), &entry.event)
        });
        summaries.collect()
    }

    fn check(&mut self) -> Result<()> {
        self.simulation.check_everything()
    }

    fn perform(&mut self, action: &Action) -> Result<Outcome, model::Error> {
        if let Action::CreateTopic(create) = action {
            self.formatter.on_topic(&create.topic);
        }
        let engine = self.simulation.engine().clone();
        let observer = &mut ActionObserver::new(&mut self.history, true);
        engine.perform_observed(&mut self.simulation.driver(), observer, action)
    }

    fn snapshot(&mut self, internal: bool) -> Result<Snapshot> {
        Ok(self.simulation.snapshot(internal))
    }

    fn tally(&mut self) -> Result<Tally, model::Error> {
        self.simulation.engine().clone().tally(&mut self.simulation.driver())
    }

    fn as_simulation(&self) -> Option<&Simulation> {
        Some(&self.simulation)
    }

    fn engine(&self) -> Option<&Engine> {
        Some(self.simulation.engine())
    }
}

fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}
