//! Response bodies of the control API.
//!
//! Doc comments and schema names appear in the OpenAPI document, and generated clients depend on
//! the names.

use parking_lot::Mutex;
use serde::Serialize;
use testkit_model::driver::LinkEffect;
use testkit_model::{ActiveClientFault, ClientFault, Progress, Snapshot};
use utoipa::ToSchema;

use crate::proxy::message_name;
use crate::{ActiveLinkFault, Cluster, Faults, Hosting, Plane};

/// The actions in progress, oldest first.
#[derive(Serialize, ToSchema)]
pub(super) struct ProgressList(pub Vec<Progress>);

/// The fault that was removed.
#[derive(Serialize, ToSchema)]
#[schema(as = Ended)]
pub(super) struct ReleaseResponse {
    pub ended: AnyFault,
    /// The other faults that were removed, if a name stands for both directions of a link.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<AnyFault>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Healed)]
pub(super) struct HealResponse {
    /// Number of faults removed.
    pub ended: usize,
}

/// Faults, oldest first.
#[derive(Serialize, ToSchema)]
pub(super) struct FaultList(pub Vec<AnyFault>);

impl FaultList {
    /// The active network and client faults.
    pub fn all(faults: &Faults) -> Self {
        let mut all = Self(faults.active().into_iter().map(AnyFault::from).collect());
        all.0.extend(faults.client.table.list().into_iter().map(AnyFault::from));
        all.0.sort_by_key(|fault| match fault {
            AnyFault::Network(fault) => fault.id,
            AnyFault::Client(fault) => fault.id,
        });
        all
    }
}

/// A network or client fault, distinguished by `kind`.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum AnyFault {
    Network(FaultInfo),
    Client(ClientFaultInfo),
}

impl From<ActiveLinkFault> for AnyFault {
    fn from(fault: ActiveLinkFault) -> Self {
        Self::Network(fault.into())
    }
}

impl From<ActiveClientFault> for AnyFault {
    fn from(fault: ActiveClientFault) -> Self {
        Self::Client(fault.into())
    }
}

/// An active client fault: the fields of `ClientFault`, and these.
#[derive(Serialize, ToSchema)]
pub(super) struct ClientFaultInfo {
    id: u64,
    /// Always `client`.
    kind: &'static str,
    /// Number of requests affected, on all brokers.
    hits: u64,
    /// Number of matching requests, including those let through, until `count` was reached.
    matched: u64,
    /// Whether the fault has reached its `count`.
    exhausted: bool,
    /// A one-line description.
    pub summary: String,
    // The schema of `ClientFault` rejects other fields, so it cannot be combined with these.
    #[serde(flatten)]
    #[schema(value_type = Object)]
    fault: ClientFault,
}

impl From<ActiveClientFault> for ClientFaultInfo {
    fn from(active: ActiveClientFault) -> Self {
        Self {
            id: active.id,
            kind: "client",
            hits: active.hits,
            matched: active.matched,
            exhausted: active.is_exhausted(),
            summary: active.to_string(),
            fault: active.fault,
        }
    }
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Cut,
    Slow,
    Hold,
    Drop,
}

/// A network fault.
#[derive(Serialize, ToSchema)]
#[schema(as = Fault)]
pub(super) struct FaultInfo {
    id: u64,
    kind: Kind,
    /// Id of the sending node, or null for any.
    #[schema(required)]
    from: Option<i32>,
    /// Id of the receiving node, or null for any.
    #[schema(required)]
    to: Option<i32>,
    /// Null for both planes.
    #[schema(required)]
    plane: Option<Plane>,
    /// The message type of a `hold` or `drop` fault. Responses are reported as `answer:<API>`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    message: Option<String>,
    /// Number of messages currently held.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    held: Option<u64>,
    /// Total number of messages held or dropped.
    #[serde(rename = "met")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    matched: Option<u64>,
    /// The added latency of a `slow` fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    latency_ms: Option<u64>,
    /// The bandwidth limit of a `slow` fault, or null if unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    bytes_per_second: Option<Option<u64>>,
}

impl From<ActiveLinkFault> for FaultInfo {
    fn from(fault: ActiveLinkFault) -> Self {
        let (kind, message, slow) = match fault.effect {
            LinkEffect::Cut => (Kind::Cut, None, None),
            LinkEffect::Slow { latency, bytes_per_second } => {
                (Kind::Slow, None, Some((latency, bytes_per_second)))
            }
            LinkEffect::Hold(message) => (Kind::Hold, Some(message), None),
            LinkEffect::Drop(message) => (Kind::Drop, Some(message), None),
        };
        Self {
            id: fault.id.0,
            from: fault.filter.from,
            to: fault.filter.to,
            plane: fault.filter.plane,
            message: message.map(message_name),
            held: matches!(kind, Kind::Hold).then_some(fault.held),
            matched: message.map(|_| fault.hits),
            latency_ms: slow.map(|(latency, _)| latency.as_millis() as u64),
            bytes_per_second: slow.map(|(_, limit)| limit),
            kind,
        }
    }
}

/// A snapshot of the cluster.
#[derive(Serialize, ToSchema)]
#[schema(as = Cluster)]
pub(super) struct ClusterResponse {
    mode: Mode,
    #[serde(flatten)]
    snapshot: Snapshot,
    /// Links that have open connections or are partitioned.
    links: Vec<Link>,
    faults: FaultList,
    /// With `--remote`, the faults that were cleared when the supervisor restarted, until `heal`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    cleared_faults: Vec<String>,
    /// With `--remote`, a sentence for each fault that has lapsed since the last `heal`, and for each
    /// node that an active fault covers but that is not connected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fault_warnings: Vec<String>,
}

#[derive(Serialize, ToSchema)]
enum Mode {
    #[serde(rename = "processes")]
    Processes,
    #[serde(rename = "one process")]
    OneProcess,
    #[serde(rename = "remote")]
    Remote,
}

/// One direction between two nodes.
#[derive(Serialize, ToSchema)]
struct Link {
    from: i32,
    to: i32,
    plane: Plane,
    /// Number of open connections initiated by `from`.
    connections: usize,
    /// Whether a network partition blocks this direction.
    cut: bool,
}

impl ClusterResponse {
    /// Queries the nodes with the lock released, so that a slow one does not block other requests.
    pub fn collect(cluster: &Mutex<Cluster>, faults: &Faults, internal: bool) -> Self {
        let cluster = cluster.lock();
        let mode = match cluster.supervisor.hosting() {
            _ if cluster.supervisor.remote.is_some() => Mode::Remote,
            Hosting::Processes(_) => Mode::Processes,
            Hosting::OneProcess => Mode::OneProcess,
        };
        let (source, links) = (cluster.snapshot_source(), links(&cluster, faults));
        drop(cluster);
        let (snapshot, cleared_faults) = (source.snapshot(internal), faults.cleared());
        let (faults, fault_warnings) = (FaultList::all(faults), faults.warnings());
        Self { mode, snapshot, links, faults, cleared_faults, fault_warnings }
    }
}

fn links(cluster: &Cluster, faults: &Faults) -> Vec<Link> {
    let open = faults.connections();
    let mut links = Vec::new();
    for from in cluster.nodes() {
        for target in &cluster.plan.nodes {
            let to = target.id;
            let planes = [
                (Plane::Data, target.is_broker && from != to),
                (Plane::Control, target.is_controller),
            ];
            for (plane, exists) in planes {
                let connections = open.get(&(Some(from), to, plane)).copied().unwrap_or(0);
                let cut = faults.is_cut(from, to, plane);
                if exists && (connections > 0 || cut) {
                    links.push(Link { from, to, plane, connections, cut });
                }
            }
        }
    }
    links
}
