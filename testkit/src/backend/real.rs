//! The backend for real processes. A proxy between the nodes partitions the network and holds
//! messages, and a log directory is failed by moving it away. Events come from the nodes' trace
//! file, and invariants are checked through the Kafka protocol ([`crate::online`]).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use protocol::{ApiKey, RequestBody, ResponseBody};

use super::actions::ActionObserver;
use super::events::EventFormatter;
use super::recording::HistoryWriter;
use super::requests::as_text;
use super::trace_tail::TraceTail;
use super::{
    Backend, BackendEvent, Between, Capability, ClusterRequirements, Hold, Message, Node,
    PartitionView, PendingRequest, Process, ReplicaView, Written,
};
use crate::client::{Client, batch_of};
use crate::history::Recorder;
use crate::model::{self, Action, Engine, Outcome, Snapshot, Tally};
use crate::online::Watcher;
use crate::real::Message as ProxyMessage;
use crate::real::{
    Cluster, ClusterBuilder, FaultId, FaultKind, LinkFilter, NodeState, Plane, RealCluster,
    partitions_of,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Polling backs off between these bounds, so that concurrent scenarios leave CPU for the nodes.
const MIN_POLL: Duration = Duration::from_millis(5);
const MAX_POLL: Duration = Duration::from_millis(50);
const HEARTBEAT: Duration = Duration::from_millis(200);

/// A backend that runs real processes, by default Highwater's.
#[derive(Debug)]
pub struct RealBackend<C = Cluster> {
    cluster: C,
    engine: Engine,
    holds: Vec<FaultId>,
    /// Pending requests. Each has its own connection unless it was pipelined.
    waiting: BTreeMap<u64, Waiting>,
    next_sent: u64,
    history: HistoryWriter,
    /// `None` for Apache Kafka, which writes no trace.
    trace: Option<TraceTail>,
    formatter: EventFormatter,
    watcher: Watcher,
    /// The nodes of the last snapshot.
    watched: Vec<Node>,
}

#[derive(Debug)]
struct Waiting {
    /// Shared with any requests pipelined behind this one.
    client: Rc<RefCell<Client>>,
    correlation_id: i32,
    key: ApiKey,
    version: i16,
}

impl RealBackend<Cluster> {
    /// Starts a cluster and waits until every broker is live.
    ///
    /// # Errors
    /// Fails if the `highwater` binary is missing or the cluster does not start.
    pub fn start(needs: ClusterRequirements) -> Result<Self> {
        Self::start_with(needs, Cluster::builder())
    }

    /// Like [`RealBackend::start`], with a custom builder, for example to select the binary.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn start_with(needs: ClusterRequirements, builder: ClusterBuilder) -> Result<Self> {
        Self::from_setup(&ClusterRequirements { first_voters: 0, ..needs }.into(), builder)
    }

    pub(super) fn from_builder(builder: ClusterBuilder) -> Result<Self> {
        let trace = TraceTail::new()?;
        let builder = builder
            .set("highwater.trace.file", trace.path().display())
            .timeout(WAIT_TIMEOUT)
            .with_metrics(true)
            .with_faults(true);
        Ok(Self { trace: Some(trace), ..Self::on(builder.start()?) })
    }

    /// Returns the nodes' JSON Lines trace file, which is deleted when the backend is dropped.
    pub fn trace_file(&self) -> Option<&Path> {
        self.trace.as_ref().map(TraceTail::path)
    }
}

impl<C: RealCluster> RealBackend<C> {
    /// Wraps a running cluster.
    pub fn on(cluster: C) -> Self {
        Self {
            engine: cluster.ours().map(|ours| ours.engine().clone()).unwrap_or_default(),
            cluster,
            holds: Vec::new(),
            waiting: BTreeMap::new(),
            next_sent: 0,
            history: HistoryWriter::default(),
            trace: None,
            formatter: EventFormatter::default(),
            watcher: Watcher::new("", []),
            watched: Vec::new(),
        }
    }

    fn ours(&mut self) -> Result<&mut Cluster> {
        let kind = self.cluster.kind();
        self.cluster
            .ours_mut()
            .with_context(|| format!("the {kind} backend does not support this fault"))
    }

    /// Returns the underlying cluster.
    pub fn cluster(&mut self) -> &mut C {
        &mut self.cluster
    }

    /// Records subsequent client operations in `recorder`.
    pub fn record_history(&mut self, recorder: Recorder) {
        self.history.attach(recorder);
    }

    fn send_on(
        &mut self,
        client: Rc<RefCell<Client>>,
        version: i16,
        request: RequestBody,
    ) -> Result<PendingRequest> {
        let key = request.api_key();
        self.next_sent += 1;
        self.history.begin_request(self.history.elapsed(), self.next_sent, &request);
        let correlation_id = client.borrow_mut().send(version, request)?;
        self.waiting.insert(self.next_sent, Waiting { client, correlation_id, key, version });
        Ok(PendingRequest(self.next_sent))
    }

    fn write_batch(
        &mut self,
        node: Node,
        topic: &str,
        acks: i16,
        values: &[String],
        timeout: Duration,
    ) -> Result<Written> {
        let values: Vec<&[u8]> = values.iter().map(|value| value.as_bytes()).collect();
        let batch = batch_of(&values)?;
        let result = self.cluster.client(node)?.produce(topic, 0, acks, batch, timeout)?;
        Ok(Written { error_code: result.error_code, base_offset: result.base_offset })
    }

    fn read_from_leader(&mut self, topic: &str) -> Result<Vec<(i64, String)>> {
        let leader = self.cluster.partition(topic, 0)?.leader_id;
        ensure!(leader >= 0, "{topic} has no leader");
        let records = self.cluster.client(leader)?.read_all(topic, 0, 0)?;
        Ok(as_text(records))
    }
}

impl<C: RealCluster> Backend for RealBackend<C> {
    fn name(&self) -> &'static str {
        self.cluster.kind()
    }

    fn can(&self, capability: Capability) -> bool {
        let is_ours = self.cluster.ours().is_some();
        match capability {
            Capability::Connections => true,
            Capability::Cut | Capability::Hold | Capability::FailDisk | Capability::LosePower => {
                is_ours
            }
            _ => false,
        }
    }

    fn nodes(&self) -> Vec<Node> {
        self.cluster.nodes()
    }

    fn process(&self, node: Node) -> Process {
        match self.cluster.state(node) {
            NodeState::Runs => Process::Runs,
            NodeState::IsFrozen => Process::IsFrozen,
            NodeState::IsDown | NodeState::HasFailed => Process::IsDown,
        }
    }

    fn create_topic(
        &mut self,
        topic: &str,
        replicas: &[Node],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        self.formatter.on_topic(topic);
        self.cluster.create_topic(topic, &[replicas], configs)
    }

    fn produce_to(
        &mut self,
        node: Node,
        topic: &str,
        acks: i16,
        values: &[String],
        timeout: Duration,
    ) -> Result<Written> {
        self.history.begin_produce(self.history.elapsed(), topic, acks, values);
        let written = self.write_batch(node, topic, acks, values, timeout);
        self.history.end_produce(self.history.elapsed(), &written);
        written
    }

    fn read_all(&mut self, topic: &str) -> Result<Vec<(i64, String)>> {
        self.history.begin_read(self.history.elapsed(), topic, 0);
        let read = self.read_from_leader(topic);
        self.history.end_read(self.history.elapsed(), &read);
        read
    }

    fn read_replica(&mut self, node: Node, topic: &str) -> Result<Vec<(i64, String)>> {
        let records = self.cluster.read_replica(node, topic, 0)?;
        Ok(as_text(records))
    }

    fn kill(&mut self, node: Node) -> Result<()> {
        self.cluster.kill(node)
    }

    fn lose_power(&mut self, node: Node) -> Result<()> {
        self.ours()?.power_loss(node)
    }

    fn start(&mut self, node: Node) -> Result<()> {
        self.cluster.start(node)
    }

    fn stop(&mut self, node: Node) -> Result<()> {
        self.cluster.stop(node)
    }

    fn freeze(&mut self, node: Node) -> Result<()> {
        self.cluster.freeze(node)
    }

    fn thaw(&mut self, node: Node) -> Result<()> {
        self.cluster.thaw(node)
    }

    fn cut(&mut self, node: Node, others: &[Node], between: Between) -> Result<()> {
        let plane = match between {
            Between::Brokers => Plane::Data,
            Between::Controllers => Plane::Control,
        };
        let ours = self.ours()?;
        others.iter().try_for_each(|other| ours.cut(node, *other, plane))
    }

    fn heal(&mut self) -> Result<()> {
        if let Some(ours) = self.cluster.ours_mut() {
            ours.faults()?.heal(|fault| fault.harm == FaultKind::Cut);
        }
        Ok(())
    }

    fn hold(&mut self, what: Message, from: Option<Node>, to: Option<Node>) -> Result<Hold> {
        let (message, plane) = match what {
            Message::Fetch => (ProxyMessage::Request(ApiKey::Fetch), Plane::Data),
            Message::FetchAnswer => (ProxyMessage::Answer(ApiKey::Fetch), Plane::Data),
            Message::AlterPartition => {
                (ProxyMessage::Request(ApiKey::AlterPartition), Plane::Control)
            }
            Message::Metadata => (ProxyMessage::MetadataStream, Plane::Control),
            Message::Vote => bail!("only the simulator can hold votes"),
        };
        let held = self.ours()?.hold(message, LinkFilter { from, to, plane: Some(plane) })?;
        self.holds.push(held);
        Ok(Hold(self.holds.len() - 1))
    }

    fn held(&self, hold: Hold) -> usize {
        let ours = self.cluster.ours();
        let held = self.holds.get(hold.0).zip(ours).and_then(|(id, ours)| ours.held(*id).ok());
        held.map_or(0, |held| held as usize)
    }

    fn release(&mut self, hold: Hold, lost: bool) -> Result<()> {
        let id = *self.holds.get(hold.0).context("unknown hold")?;
        let ours = self.ours()?;
        if lost { ours.discard(id) } else { ours.release(id) }
    }

    fn fail_directory(&mut self, node: Node, topic: &str) -> Result<()> {
        let ours = self.ours()?;
        let dir = ours.log_dir_of(node, topic, 0)?;
        ours.fail_disk(node, dir)?;
        // Open files stay usable, so the broker detects the failure at its next checkpoint.
        ours.wait_for("the broker to detect the failed directory", |cluster| {
            let partition = cluster.partition(topic, 0)?;
            let is_noticed = partition.offline_replicas.contains(&node);
            Ok(if is_noticed { Ok(()) } else { Err(format!("{partition:?}")) })
        })
    }

    fn mend_disk(&mut self, node: Node) -> Result<()> {
        self.ours()?.repair_disk(node)
    }

    fn broker_epoch(&self, _node: Node) -> Option<i64> {
        None
    }

    fn send(&mut self, node: Node, version: i16, request: RequestBody) -> Result<PendingRequest> {
        let client = Rc::new(RefCell::new(self.cluster.client(node)?));
        self.send_on(client, version, request)
    }

    fn send_behind(
        &mut self,
        first: PendingRequest,
        version: i16,
        request: RequestBody,
    ) -> Result<PendingRequest> {
        let waiting = self.waiting.get(&first.0).context("the request is not pending")?;
        let client = Rc::clone(&waiting.client);
        self.send_on(client, version, request)
    }

    fn hang_up(&mut self, sent: PendingRequest) -> Result<()> {
        self.waiting.remove(&sent.0).context("the request is not pending")?;
        Ok(())
    }

    fn waiting_fetches(&self, node: Node) -> Option<usize> {
        let name = "kafka_server_delayedoperationpurgatory_numdelayedoperations";
        self.metrics(node)?.get(name, &[("delayedOperation", "Fetch")]).map(|count| count as usize)
    }

    fn metrics(&self, node: Node) -> Option<crate::real::metrics::MetricsPage> {
        self.cluster.ours()?.metrics(node).ok()
    }

    fn answer(&mut self, sent: PendingRequest) -> Result<ResponseBody> {
        let waiting = self.waiting.remove(&sent.0).context("the request is not pending")?;
        let Waiting { client, correlation_id, key, version } = waiting;
        let response = client.borrow_mut().receive_body(key, version, correlation_id);
        self.history.end_request(self.history.elapsed(), sent.0, &response);
        response
    }

    fn pass(&mut self, time: Duration) -> Result<()> {
        std::thread::sleep(time);
        Ok(())
    }

    fn pass_heartbeats(&mut self) -> Result<()> {
        std::thread::sleep(HEARTBEAT * 3 / 2);
        Ok(())
    }

    fn partition(&mut self, topic: &str) -> Result<PartitionView> {
        let partition = self.cluster.partition(topic, 0)?;
        let mut isr = partition.isr_nodes.clone();
        isr.sort_unstable();
        Ok(PartitionView { leader: partition.leader_id, leader_epoch: partition.leader_epoch, isr })
    }

    fn replica(&mut self, node: Node, topic: &str) -> Result<ReplicaView> {
        if self.process(node) != Process::Runs {
            bail!("b{node} is not running");
        }
        let records = self.cluster.read_replica(node, topic, 0)?;
        let mut client = self.cluster.client(node)?;
        // Only a leader serves ListOffsets. Metadata may be ahead of the replica's role.
        let earliest = client.list_offset(topic, 0, -2);
        let leads = earliest.is_ok_and(|(error_code, _)| error_code == 0);
        let log_end = records.last().map_or(0, |record| record.offset + 1);
        // Offset 0 may have been deleted, so fall back to the log end.
        let mut reported = client.fetch(topic, 0, 0)?;
        if reported.error_code != 0 {
            reported = client.fetch(topic, 0, log_end)?;
        }
        let high_watermark = if reported.error_code == 0 { reported.high_watermark } else { -1 };
        let known = partitions_of(&client.metadata()?, topic)
            .into_iter()
            .find(|it| it.partition_index == 0);
        let (leader_epoch, mut isr) =
            known.map_or((-1, Vec::new()), |known| (known.leader_epoch, known.isr_nodes));
        isr.retain(|_| leads);
        isr.sort_unstable();
        Ok(ReplicaView { leads, leader_epoch, isr, high_watermark, log_end })
    }

    fn wait(
        &mut self,
        what: &str,
        reached: &mut dyn FnMut(&mut dyn Backend) -> bool,
    ) -> Result<()> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut interval = MIN_POLL;
        while !reached(self) {
            if Instant::now() > deadline {
                bail!("timed out after {WAIT_TIMEOUT:?} waiting until {what}");
            }
            std::thread::sleep(interval);
            interval = (interval * 2).min(MAX_POLL);
        }
        Ok(())
    }

    fn watch(&mut self, topic: &str, partition: i32) {
        self.formatter.watch(topic, partition);
    }

    fn events(&mut self) -> Vec<BackendEvent> {
        let new_events = self.trace.as_mut().map(TraceTail::new_events).unwrap_or_default();
        new_events
            .iter()
            .filter_map(|(at, line)| self.formatter.format(*at, line.node, &line.event))
            .collect()
    }

    fn check_snapshot(&mut self, nodes: &[Node]) -> Result<()> {
        self.watched = nodes.to_vec();
        let running = nodes.iter().filter(|node| self.process(**node) == Process::Runs);
        let addresses = running.map(|node| (*node, self.cluster.address(*node))).collect();
        // There is nothing to check while no replica responds.
        let report = self.watcher.poll_brokers(addresses).unwrap_or_default();
        report.violations.into_iter().next().map_or(Ok(()), |violation| Err(violation.into()))
    }

    fn check(&mut self) -> Result<()> {
        self.watcher.reset_cursors();
        self.check_snapshot(&self.watched.clone())
    }

    fn perform(&mut self, action: &Action) -> Result<Outcome, model::Error> {
        if let Action::CreateTopic(create) = action {
            self.formatter.on_topic(&create.topic);
        }
        let mut observer = ActionObserver::new(&mut self.history, false);
        let mut driver = driver_of(&mut self.cluster)?;
        let outcome = self.engine.perform_observed(&mut *driver, &mut observer, action);
        if observer.loses_data {
            self.watcher.allow_data_loss();
        }
        outcome
    }

    fn snapshot(&mut self, internal: bool) -> Result<Snapshot> {
        driver_of(&mut self.cluster)?.snapshot(internal)
    }

    fn tally(&mut self) -> Result<Tally, model::Error> {
        self.engine.tally(&mut *driver_of(&mut self.cluster)?)
    }

    fn engine(&self) -> Option<&Engine> {
        Some(&self.engine)
    }
}

fn driver_of(cluster: &mut dyn RealCluster) -> Result<Box<dyn model::Driver + '_>, model::Error> {
    let kind = cluster.kind();
    cluster.driver().ok_or_else(|| super::no_actions(kind))
}
