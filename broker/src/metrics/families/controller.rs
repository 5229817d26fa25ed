//! Controller and quorum metrics. As in Kafka, every controller reports the cluster gauges, and
//! `activecontrollercount` identifies the active one.

use controller::ClusterImage;
use controller::node::NodeStatus;
use controller::quorum::QuorumRole;
use protocol::NodeId;

use crate::metrics::text::{Labels, Page};
use crate::metrics::trace_counts::TraceCounters;

/// A snapshot of the local controller.
pub(in crate::metrics) struct ControllerSnapshot {
    pub(in crate::metrics) status: NodeStatus,
    /// `None` if the controller did not respond in time.
    pub(in crate::metrics) image: Option<ClusterImage>,
}

pub(in crate::metrics) fn add(
    page: &mut Page,
    snapshot: &ControllerSnapshot,
    trace: &TraceCounters,
) {
    let controller = |name: &str| format!("kafka_controller_kafkacontroller_{name}");
    page.gauge(
        &controller("activecontrollercount"),
        "1 if this is the active controller.",
        snapshot.status.is_active,
    );
    let committed = snapshot.status.high_watermark.get();
    page.gauge(
        &controller("lastappliedrecordoffset"),
        "Offset of the last metadata record applied by this controller.",
        committed,
    );
    page.gauge(
        &controller("lastcommittedrecordoffset"),
        "Offset of the last metadata record known to be committed.",
        committed,
    );
    page.counter(
        &controller("newactivecontrollerscount"),
        "Number of times this controller became active.",
        trace.new_active_controllers.get(),
    );
    page.counter(
        &controller("timedoutbrokerheartbeatcount"),
        "Brokers fenced by this controller after a heartbeat timeout.",
        trace.timed_out_heartbeats.get(),
    );
    page.meter(
        "kafka_controller_controllerstats_uncleanleaderelections",
        "Unclean leader elections by this controller.",
        trace.unclean_elections.get(),
    );
    page.meter(
        "kafka_controller_controllerstats_electionfromeligibleleaderreplicas",
        "Leaders elected from the eligible leader replicas by this controller.",
        trace.eligible_elections.get(),
    );
    if let Some(image) = &snapshot.image {
        add_cluster(page, image);
    }
    add_quorum(page, &snapshot.status);
}

fn add_cluster(page: &mut Page, image: &ClusterImage) {
    let controller = |name: &str| format!("kafka_controller_kafkacontroller_{name}");
    let brokers = image.brokers();
    let (fenced, active): (Vec<_>, Vec<_>) = brokers.partition(|broker| broker.fenced);
    let (mut partitions, mut offline, mut imbalanced) = (0usize, 0usize, 0usize);
    for (_, _, partition) in image.partitions() {
        partitions += 1;
        offline += usize::from(partition.leader == NodeId::NONE);
        imbalanced += usize::from(partition.replicas.first() != Some(&partition.leader));
    }
    for (name, help, number) in [
        ("activebrokercount", "Brokers that are registered and not fenced.", active.len()),
        ("fencedbrokercount", "Brokers that are registered and fenced.", fenced.len()),
        ("globaltopiccount", "Topics in the cluster.", image.topics().count()),
        ("globalpartitioncount", "Partitions in the cluster.", partitions),
        ("offlinepartitionscount", "Partitions without a leader.", offline),
        (
            "preferredreplicaimbalancecount",
            "Partitions not led by their preferred replica.",
            imbalanced,
        ),
    ] {
        page.gauge(&controller(name), help, number);
    }
}

fn add_quorum(page: &mut Page, status: &NodeStatus) {
    let raft = |name: &str| format!("kafka_server_raft_metrics_{name}");
    let state = match status.role {
        QuorumRole::Follower => "follower",
        QuorumRole::Prospective => "prospective",
        QuorumRole::Candidate => "candidate",
        QuorumRole::Leader => "leader",
    };
    page.gauges(
        &raft("current_state_info"),
        "This voter's role in the quorum.",
        [(Labels::of(&[("state", state)]), 1)],
    );
    page.gauge(
        &raft("current_leader"),
        "Node ID of the quorum leader, or -1 if unknown.",
        status.leader.map_or(-1, NodeId::get),
    );
    page.gauge(&raft("current_epoch"), "Current quorum epoch.", status.epoch);
    page.gauge(
        &raft("high_watermark"),
        "High watermark of the metadata log.",
        status.high_watermark.get() + 1,
    );
}
