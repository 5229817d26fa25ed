//! A node's own view of the cluster, for snapshots. Both hosts build it with [`NodeView::of`], which
//! only reads, so taking a snapshot never changes a simulated run.

use controller::ClusterImage;
use controller::node::NodeStatus;
use controller::quorum::QuorumRole;
use protocol::{NodeId, TopicPartition};
use serde::{Deserialize, Serialize};

use super::Broker;
use super::internal_topics::is_internal_in;
use super::partition::Task;

/// The state of the controller on a node.
#[derive(Clone, Copy, Debug)]
pub struct LocalController<'a> {
    /// Its role in the quorum.
    pub status: NodeStatus,
    /// Its committed metadata.
    pub image: &'a ClusterImage,
    /// `controller.quorum.voters`, which applies unless the metadata has a voter set.
    pub static_voters: &'a [NodeId],
}

/// Everything that one node believes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeView {
    /// The state of its controller, if it has one.
    pub quorum: Option<QuorumView>,
    /// The last metadata offset applied by its broker, or else by its controller.
    pub applied_offset: i64,
    /// The newest committed metadata that either role has.
    pub metadata: MetadataView,
    /// The replicas that its broker hosts.
    pub replicas: Vec<ReplicaView>,
}

/// A controller's view of the metadata quorum.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QuorumView {
    /// Its Raft role.
    pub role: RaftRole,
    /// Its quorum epoch.
    pub epoch: i32,
    /// The leader of that epoch, if known.
    pub leader: Option<i32>,
    /// Whether it is the leader and has committed a record in its epoch.
    pub is_active: bool,
    /// Whether it is a voter.
    pub is_voter: bool,
    /// The number of voters.
    pub voters: usize,
}

/// A serializable [`QuorumRole`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum RaftRole {
    /// Follows a leader, or waits for one.
    Follower,
    /// Collects pre-votes.
    Prospective,
    /// Collects votes.
    Candidate,
    /// Leads its epoch.
    Leader,
}

/// The controller's decisions up to one offset of the metadata log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MetadataView {
    /// The last offset included, or -1.
    pub offset: i64,
    /// The unfenced brokers.
    pub live: Vec<i32>,
    /// The topics, sorted by name.
    pub topics: Vec<TopicView>,
}

/// A topic in the metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopicView {
    /// Topic name.
    pub name: String,
    /// Topic id, in base64.
    pub id: String,
    /// The partitions, sorted by index.
    pub partitions: Vec<PartitionView>,
}

/// A partition in the metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartitionView {
    /// Partition index.
    pub partition: i32,
    /// The leader, or -1.
    pub leader: i32,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<i32>,
    /// The ISR, sorted.
    pub isr: Vec<i32>,
    /// The eligible leader replicas, sorted.
    pub elr: Vec<i32>,
    /// Without a leader, the replicas that are known to have every committed record, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaits_any_of: Vec<i32>,
    /// Without a leader, the absent replicas that a comparison of logs needs (C09), sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaits_all_of: Vec<i32>,
}

/// A local replica.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ReplicaView {
    /// Topic id, in base64.
    pub topic_id: String,
    /// Partition index.
    pub partition: i32,
    /// `None` if its log directory is offline.
    pub offsets: Option<Offsets>,
    /// `None` if it is offline, or has not had a role since the broker started.
    pub assignment: Option<Assignment>,
    /// Set if it acts as the leader.
    pub leadership: Option<Leadership>,
}

/// The offsets of a replica's log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Offsets {
    /// Log start offset.
    pub log_start: i64,
    /// Log end offset.
    pub log_end: i64,
    /// High watermark.
    pub high_watermark: i64,
    /// Last stable offset.
    pub last_stable: i64,
}

/// The leader and ISR that a replica acts on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Assignment {
    /// The leader, or -1.
    pub leader: i32,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The confirmed ISR, sorted.
    pub isr: Vec<i32>,
}

/// The state that only a leader has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Leadership {
    /// The ISR that it has proposed and the controller has not confirmed, sorted.
    pub pending_isr: Option<Vec<i32>>,
    /// `min.insync.replicas`, capped at the number of replicas.
    pub min_isr: usize,
    /// The followers that keep the high watermark from advancing, sorted.
    pub awaited: Vec<i32>,
    /// The followers, sorted by id.
    pub followers: Vec<FollowerView>,
}

/// A follower, as its leader knows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FollowerView {
    /// The follower's id.
    pub node: i32,
    /// The offset of its last fetch, if it has fetched from this leader.
    pub log_end: Option<i64>,
    /// For an ISR member that is behind, the time until the leader proposes its removal.
    pub leaves_isr_in_ms: Option<u64>,
}

impl NodeView {
    /// The view of a node with these roles. `internal` includes the internal topics.
    pub fn of(
        broker: Option<&Broker>,
        controller: Option<LocalController<'_>>,
        internal: bool,
    ) -> NodeView {
        let (cache, empty) = (broker.map(Broker::metadata), ClusterImage::default());
        let committed = controller.map_or(&empty, |controller| controller.image);
        let applied = cache.as_ref().map_or(committed, |cache| &cache.image);
        let newest = if committed.offset() > applied.offset() { committed } else { applied };
        let include = |topic: &str| internal || !is_internal_in(newest, topic);
        NodeView {
            quorum: controller.map(QuorumView::of),
            applied_offset: applied.offset().get(),
            metadata: MetadataView::of(newest, &include),
            replicas: broker.map_or(Vec::new(), |broker| broker.replicas.replica_views(&include)),
        }
    }
}

impl Broker {
    /// The replicas that were added, removed or accessed mutably since the last call, sorted. The
    /// first call starts the tracking and returns none.
    #[doc(hidden)]
    pub fn take_changed_replicas(&self) -> Vec<TopicPartition> {
        self.replicas.logs().take_changed(Task::Inspection).map(|(name, _)| name).collect()
    }
}

impl QuorumView {
    fn of(controller: LocalController<'_>) -> QuorumView {
        let LocalController { status, image, static_voters } = controller;
        QuorumView {
            role: match status.role {
                QuorumRole::Follower => RaftRole::Follower,
                QuorumRole::Prospective => RaftRole::Prospective,
                QuorumRole::Candidate => RaftRole::Candidate,
                QuorumRole::Leader => RaftRole::Leader,
            },
            epoch: status.epoch,
            leader: status.leader.map(NodeId::get),
            is_active: status.is_active,
            is_voter: status.is_voter,
            voters: match image.voters().voters().count() {
                0 => static_voters.len(),
                voters => voters,
            },
        }
    }
}

impl MetadataView {
    fn of(image: &ClusterImage, include: &dyn Fn(&str) -> bool) -> MetadataView {
        let mut topics = Vec::new();
        for topic in image.topics_by_name().filter(|topic| include(&topic.name)) {
            let partitions = topic.partitions.iter().map(|(index, partition)| PartitionView {
                partition: *index,
                leader: partition.leader.get(),
                leader_epoch: partition.leader_epoch.get(),
                replicas: partition.replicas.iter().map(|node| node.get()).collect(),
                isr: sorted_ids(&partition.isr),
                elr: sorted_ids(&partition.eligible_leader_replicas),
                awaits_any_of: sorted_ids(&partition.awaited_complete_replicas()),
                awaits_all_of: sorted_ids(&image.awaited_for_comparison(partition)),
            });
            let (name, id) = (topic.name.to_string(), topic.id.to_base64());
            topics.push(TopicView { name, id, partitions: partitions.collect() });
        }
        let live = image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id.get());
        MetadataView { offset: image.offset().get(), live: live.collect(), topics }
    }
}

pub(super) fn sorted_ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<i32> {
    let mut ids: Vec<i32> = nodes.into_iter().map(|node| node.get()).collect();
    ids.sort_unstable();
    ids
}
