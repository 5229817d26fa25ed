//! Supervision of nodes on other hosts, such as the containers of a compose file.
//!
//! A *node host* ([`serve`]) has its own configuration and data, and runs its node whether or not
//! there is a supervisor. It gives the node a fault proxy (`routes.rs`) and an agent link
//! (`relay.rs`), which both end in the host. One connection to the supervisor (`session.rs`) carries
//! the agent's messages, the fault table, heartbeats and commands such as `kill`.
//!
//! Network and client faults belong to the supervisor. A host clears them when it loses the
//! connection, except that network faults outlast a supervisor that is only slow. The next
//! supervisor is notified of what was cleared (`gaps.rs`), and applies it again if it is the same
//! one. Whether a node is down or frozen is the host's state, which outlasts any supervisor.

mod gaps;
mod host;
mod nodes;
mod relay;
mod routes;
mod session;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use testkit_model::snapshot::State;
use testkit_model::{Action, Error, ErrorKind};

use crate::proxy::LinkCounts;
use crate::{NodeId, Supervisor};

pub(crate) use gaps::Gaps;
pub use host::serve;
pub(crate) use nodes::RemoteServer;

/// Changes whenever the messages do. Version 0 did not send it.
const PROTOCOL_VERSION: u32 = 2;
/// The request that carries a [`Heartbeat`]. The response has the ids of exhausted client faults.
const HEARTBEAT: &str = "heartbeat";
/// The request that follows the last message of a node's agent link.
const AGENT_CLOSED: &str = "agent-closed";
/// The request that carries a [`Command`].
const COMMAND: &str = "command";
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// The heartbeat intervals without a message after which the other end counts as suspended. Each
/// end counts intervals instead of reading a clock, so that it does not blame its own suspension on
/// the other.
const MAX_SILENT_INTERVALS: u32 = 10;
const SILENCE: Duration = HEARTBEAT_INTERVAL.saturating_mul(MAX_SILENT_INTERVALS);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_HANDSHAKE_BYTES: usize = 16 << 10;

/// The first line that a host sends. The response is a `Result<SupervisorId, String>`.
#[derive(Serialize, Deserialize)]
struct Hello {
    /// The control API's token, in the form of its HTTP header.
    authorization: Option<String>,
    #[serde(default)]
    version: u32,
    /// Whether the node authenticates or authorizes its clients, so that the control API needs a token.
    #[serde(default)]
    restricts_clients: bool,
    /// A supervisor of version 0 misses this field, and so reports the mismatch too.
    #[serde(rename = "member", alias = "registration")]
    registration: Registration,
}

/// A random number that distinguishes a restarted supervisor from one that was only suspended.
type SupervisorId = u64;

/// A node's id and addresses.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Registration {
    node: NodeId,
    voters: BTreeMap<NodeId, String>,
    /// The address at which the supervisor reaches a broker.
    clients: Option<String>,
}

/// The host's second line. Without it, a supervisor that resumes would adopt the connections that
/// the host has given up on meanwhile.
#[derive(Serialize, Deserialize)]
struct Confirmation {
    state: State,
    /// Whether the node was in use before this supervisor started.
    is_established: bool,
    /// The faults that the host has cleared since its previous connection.
    cleared: FaultDescriptions,
    /// Whether that connection was to this supervisor, whose faults they then are.
    is_same_supervisor: bool,
}

/// Descriptions of faults, by id.
type FaultDescriptions = BTreeMap<u64, String>;

#[derive(Serialize, Deserialize)]
struct Heartbeat {
    state: State,
    counts: LinkCounts,
    /// Whether the supervisor's responses are late, so that the host may soon reconnect.
    is_overdue: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Command {
    Start,
    Kill,
    Stop,
    Freeze,
    Thaw,
}

impl Supervisor {
    /// Rejects an action that would write to a remote node's files, before it changes anything.
    pub(crate) fn check_supported(&self, action: &Action) -> Result<(), Error> {
        if action.spec().changes_files && self.remote.is_some() {
            Err(no_disk_access(action.name()))
        } else {
            Ok(())
        }
    }

    /// The current location of each log directory's files, which must be visible on this host.
    pub(crate) fn files(&self, node: NodeId) -> anyhow::Result<Vec<PathBuf>> {
        let dirs = self.log_dirs(node)?;
        if let Some(dir) = dirs.iter().find(|dir| self.remote.is_some() && !dir.is_dir()) {
            let message = format!(
                "cannot read the log of node {node}, which is on another host; mount its log \
                 directory at {}, under --data",
                dir.display()
            );
            return Err(Error::new(ErrorKind::Unsupported, message).into());
        }
        Ok(dirs.iter().map(|dir| Self::files_of(dir)).collect())
    }
}

fn no_disk_access(action: &str) -> Error {
    let message = format!(
        "{action} changes a node's files, which are on another host; use a cluster that \
         `highwater up` starts itself"
    );
    Error::new(ErrorKind::Unsupported, message)
}
