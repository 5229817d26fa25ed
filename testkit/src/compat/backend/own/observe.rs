//! Assembles snapshots and log files for a [`Backend`](super::Backend) that provides neither.

use std::path::PathBuf;

use anyhow::Result;
use protocol::Offset;
use protocol::messages::MetadataResponse;
use protocol::records::BatchBuilder;
use storage::memory::SimDisk;
use storage::{Disk, DiskFile, DynDisk, OpenMode};

use super::super::requests::build_batch;
use super::super::{Node, Process, QuorumView};
use super::OwnBackend;
use crate::client::{fetch_partition, fetch_request, metadata_request};
use crate::model::driver::NodeFiles;
use crate::model::snapshot::{self, Partition, Quorum, Replica, Topic};
use crate::model::{Action, Driver, Role, Snapshot, Target};

/// The parts of a snapshot that take extra requests. An action gets only those that it reads,
/// because a request to the controller can block for seconds.
#[derive(Clone, Copy, Default)]
pub(super) struct Wanted {
    controller: bool,
    /// The node whose own view of the quorum is read.
    view_of: Option<Node>,
    /// Log start offsets and last stable offsets.
    offsets: bool,
}

impl Wanted {
    pub(super) fn by(action: &Action) -> Self {
        let mut wanted = Self::default();
        match action {
            Action::Wait(it) | Action::Expect(it) => {
                let epoch = it.controller_epoch.or(it.min_controller_epoch);
                wanted.controller = it.controller.is_some() || epoch.is_some();
                if let (true, Some(Target::Node(node))) = (wanted.controller, &it.node) {
                    wanted.view_of = Some(*node);
                }
                wanted.offsets = it.log_start.or(it.last_stable_offset).is_some()
                    || it.values.is_some()
                    || it.lost.is_some();
            }
            Action::Campaign(_) | Action::RollingRestart | Action::Reset => {
                wanted.controller = true;
            }
            Action::Consume(consume) => wanted.offsets = consume.offset.is_none(),
            Action::Poll(_) | Action::ReadReplica(_) => wanted.offsets = true,
            _ => {}
        }
        // Many actions have arguments that can name a node by this role.
        wanted.controller |= serde_json::json!(action).to_string().contains(r#":"controller""#);
        wanted
    }

    pub(super) fn by_tally() -> Self {
        Self { offsets: true, ..Self::default() }
    }
}

fn topic_of(name: &str, partition: Partition) -> Topic {
    let mut topic = Topic::default();
    (topic.name, topic.partitions) = (name.to_owned(), vec![partition]);
    topic
}

fn quorum_state(node: Node, view: Option<QuorumView>) -> Option<Quorum> {
    let leader = view.map(|it| it.leader);
    let role = if leader == Some(node) { "leader" } else { "follower" };
    let epoch = view.map_or(-1, |it| it.epoch);
    // The type has no public constructor.
    serde_json::from_value(serde_json::json!({ "role": role, "epoch": epoch, "leader": leader }))
        .ok()
}

impl OwnBackend<'_> {
    /// Outside an action this sends no request, which would shift the times in a transcript.
    pub(super) fn assemble_snapshot(&mut self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for process in self.processes() {
            let mut node = snapshot::Node::default();
            (node.id, node.state) = (process.id, process.state);
            (node.broker, node.controller) = (process.broker, process.controller);
            snapshot.nodes.push(node);
        }
        let Some(wanted) = self.wanted else {
            for name in self.topics.clone() {
                let mut partition = Partition::default();
                let nodes = self.backend.nodes().into_iter();
                partition.replicas = nodes.filter_map(|node| self.replica(node, &name)).collect();
                snapshot.topics.push(topic_of(&name, partition));
            }
            return snapshot;
        };
        if wanted.controller {
            self.add_quorum(&mut snapshot, wanted.view_of);
        }
        let metadata = self.witnesses().into_iter().find_map(|node| {
            let response = self.backend.request(node, 12, metadata_request(None));
            response.ok().filter(|it| !it.brokers.is_empty())
        });
        let metadata = metadata.unwrap_or_default();
        for node in &mut snapshot.nodes {
            node.live = metadata.brokers.iter().any(|broker| broker.node_id == node.id);
        }
        let listed = metadata.topics.iter().filter(|topic| !topic.is_internal);
        self.topics.extend(listed.filter_map(|topic| topic.name.clone()));
        for name in self.topics.clone() {
            let partition = self.partition(&name, &metadata, wanted.offsets);
            snapshot.topics.extend(partition.map(|it| topic_of(&name, it)));
        }
        snapshot
    }

    /// The running nodes, starting with the one whose metadata is most likely to be current.
    fn witnesses(&self) -> Vec<Node> {
        let mut nodes = self.backend.nodes();
        nodes.retain(|node| self.backend.process(*node) == Process::Runs);
        nodes.sort_by_key(|node| {
            (self.faults.unreachable_from(*node), self.disturbed.iter().rposition(|it| it == node))
        });
        nodes
    }

    fn add_quorum(&mut self, snapshot: &mut Snapshot, view_of: Option<Node>) {
        let Some(witness) = view_of.or(self.witnesses().first().copied()) else { return };
        let Ok(view) = self.backend.quorum(witness).map(Result::ok) else { return };
        snapshot.active_controller = view.map(|it| it.leader);
        for node in &mut snapshot.nodes {
            if node.id == witness || Some(node.id) == snapshot.active_controller {
                node.quorum = quorum_state(node.id, view);
            }
        }
    }

    fn partition(
        &mut self,
        topic: &str,
        metadata: &MetadataResponse,
        has_offsets: bool,
    ) -> Option<Partition> {
        let view = self.backend.partition(topic).ok()?;
        let mut partition = Partition::default();
        (partition.leader, partition.leader_epoch) = (view.leader, view.leader_epoch);
        partition.isr = view.isr;
        let listed = crate::real::partitions_of(metadata, topic);
        let listed = listed.into_iter().find(|it| it.partition_index == 0);
        for node in listed.map_or_else(|| self.backend.nodes(), |it| it.replica_nodes) {
            let mut replica = self.replica(node, topic).unwrap_or_default();
            replica.node = node;
            if replica.role == Some(Role::Follower) {
                // A backend reports only the leader's view of the ISR.
                let is_current = replica.leader_epoch == Some(partition.leader_epoch);
                replica.isr = is_current.then(|| partition.isr.clone());
            }
            if let Some(offset) = replica.high_watermark.filter(|_| has_offsets) {
                let response = self.backend.request(node, 12, fetch_request(topic, 0, offset));
                let data = response.ok().and_then(|it| fetch_partition(it).ok());
                let data = data.filter(|data| data.error_code == 0);
                (replica.log_start, replica.last_stable_offset) =
                    data.map(|it| (it.log_start_offset, it.last_stable_offset)).unzip();
            }
            partition.replicas.push(replica);
        }
        Some(partition)
    }

    fn replica(&mut self, node: Node, topic: &str) -> Option<Replica> {
        if self.backend.process(node) != Process::Runs {
            return None;
        }
        let (view, mut replica) = (self.backend.replica(node, topic).ok()?, Replica::default());
        replica.node = node;
        replica.role = Some(if view.leads { Role::Leader } else { Role::Follower });
        (replica.leader_epoch, replica.isr) = (Some(view.leader_epoch), Some(view.isr));
        (replica.high_watermark, replica.log_end) = (Some(view.high_watermark), Some(view.log_end));
        Some(replica)
    }

    /// Copies the offsets and values of a node's replicas into log files in memory.
    pub(super) fn copy_logs(&mut self, node: Node) -> Result<NodeFiles> {
        let (disk, log_dir) = (DynDisk::new(SimDisk::new()), PathBuf::from("/logs"));
        disk.create_dir_all(&log_dir)?;
        for topic in self.topics.clone() {
            let Ok(records) = self.backend.read_replica(node, &topic) else { continue };
            if records.is_empty() && self.replica(node, &topic).is_none() {
                continue;
            }
            let dir = log_dir.join(format!("{topic}-0"));
            disk.create_dir_all(&dir)?;
            let segment = disk.open(&dir.join(format!("{:020}.log", 0)), OpenMode::Create)?;
            for (offset, value) in records {
                let batch = build_batch(BatchBuilder::new(Offset(offset)), &[value])?;
                segment.write_at(&[&batch], segment.len()?)?;
            }
        }
        Ok(NodeFiles { disk, log_dirs: vec![log_dir] })
    }
}
