//! Supervision of nodes on other hosts, such as the containers of a compose file.
//!
//! A *node host* ([`serve`]) has its own configuration and data. It connects to the supervisor and
//! registers its addresses. The supervisor responds with ports of its fault proxy and agent server,
//! and the host starts the node with those in place of its voters and its advertised inter-broker
//! address. The connection then carries the node's state one way, and commands such as `kill` the
//! other way.
//!
//! Traffic between nodes passes through the supervisor, so a host stops its node when the
//! connection is lost, and starts it again after reconnecting.

mod host;
mod nodes;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use testkit_model::{Action, Error, ErrorKind};

use crate::NodeId;

pub use host::serve;
pub(crate) use nodes::{RemoteNodes, RemoteServer};

/// The request with which a host reports its node's state.
const STATE: &str = "state";
/// The request that carries a [`Command`].
const COMMAND: &str = "command";
/// A host repeats its state this often, which shows that it is not suspended.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_HANDSHAKE_BYTES: usize = 16 << 10;

/// The first line that a host sends. The response is a `Result<Admission, String>`.
#[derive(Serialize, Deserialize)]
struct Hello {
    /// The control API's token, in the form of its HTTP header.
    authorization: Option<String>,
    registration: Registration,
}

/// A node's id, and addresses that the supervisor can connect to.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Registration {
    node: NodeId,
    voters: BTreeMap<NodeId, String>,
    broker: Option<BrokerAddresses>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct BrokerAddresses {
    inter_broker: String,
    clients: String,
}

/// The ports of the fault proxy for one node.
#[derive(Clone, Serialize, Deserialize)]
struct Routes {
    /// The port through which the node reaches each voter.
    voters: BTreeMap<NodeId, u16>,
    /// The port through which other brokers reach the node.
    inter_broker: Option<u16>,
}

/// What a node needs for one start.
#[derive(Serialize, Deserialize)]
struct Admission {
    routes: Routes,
    agent_port: u16,
    agent_token: String,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Start(Admission),
    Kill,
    Stop,
    Freeze,
    Thaw,
}

/// Rejects the actions that write to a node's files, before they change anything.
pub(crate) fn check_supported(action: &Action) -> Result<(), Error> {
    use Action::{FailDisk, FullDisk, LoseRecords, PowerLoss, SlowDisk, Wipe};
    match action {
        FailDisk(_) | FullDisk(_) | SlowDisk(_) | PowerLoss(_) | Wipe(_) | LoseRecords(_) => {
            Err(no_disk_access(action.name()))
        }
        _ => Ok(()),
    }
}

fn no_disk_access(action: &str) -> Error {
    let message = format!(
        "{action} changes a node's files, which are on another host; use a cluster that \
         `highwater up` starts itself"
    );
    Error::new(ErrorKind::Unsupported, message)
}

/// Fails unless a remote node's log directories are visible on this host.
pub(crate) fn check_mounted(node: NodeId, dirs: &[PathBuf]) -> Result<(), Error> {
    match dirs.iter().find(|dir| !dir.is_dir()) {
        None => Ok(()),
        Some(dir) => Err(Error::new(
            ErrorKind::Unsupported,
            format!(
                "cannot read the log of node {node}, which is on another host; mount its log \
                 directory at {}, under --data",
                dir.display()
            ),
        )),
    }
}
