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

use crate::{NodeId, Supervisor};

pub use host::serve;
pub(crate) use nodes::RemoteServer;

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
