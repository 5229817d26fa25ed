//! The stand-in's client port. It serves ZooKeeper's four-letter commands and `kafka-acls`, and
//! relays the connections of brokers to the controller.
//!
//! The first line of every `srvr` response contains [`MARKER`], even before the controller has
//! started. That is how a broker distinguishes a stand-in from ZooKeeper.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use broker::config::HostAndPort;
use controller::client::ControllerClient;
use controller::rpc::ControllerHandle;
use kafka_tools::internal::ACL_PREFACE;
use protocol::Offset;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::acl_requests;
use super::zoo_cfg::Topology;

pub(super) const MARKER: &str = "Highwater stand-in";
pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// The start of HTTP/2's connection preface.
const PREFACE: [u8; 4] = *b"PRI ";
/// How long a client may take to send its command, and to close the connection afterwards.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

pub(super) struct ClientPort {
    pub(super) controller_address: HostAndPort,
    is_standalone: bool,
    /// The `conf` response, apart from the cluster id.
    configuration: String,
    /// The cluster id, the controller and a client of its quorum, once it has started.
    controller: OnceLock<(String, ControllerHandle, ControllerClient)>,
    unsupported_client: Once,
}

impl ClientPort {
    pub(super) fn new(server: &Topology, controller_address: HostAndPort) -> ClientPort {
        let mut configuration =
            format!("clientPort={}\nserverId={}\n", server.client.port, server.id);
        for (id, address) in &server.ensemble {
            configuration += &format!("server.{id}={address}\n");
        }
        ClientPort {
            controller_address,
            is_standalone: server.ensemble.is_empty(),
            configuration,
            controller: OnceLock::new(),
            unsupported_client: Once::new(),
        }
    }

    pub(super) fn attach(
        &self,
        cluster_id: String,
        controller: ControllerHandle,
        quorum: ControllerClient,
    ) {
        self.controller.get_or_init(|| (cluster_id, controller, quorum));
    }

    /// Accepts connections until the task is aborted.
    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener) {
        loop {
            match listener.accept().await {
                // An error ends only that connection, and its client sees it.
                Ok((stream, peer)) => drop(tokio::spawn(self.clone().handle(stream, peer))),
                Err(_) => sleep(ACCEPT_BACKOFF).await,
            }
        }
    }

    async fn handle(self: Arc<Self>, mut stream: TcpStream, peer: SocketAddr) -> io::Result<()> {
        let mut word = [0; 4];
        timeout(CLIENT_TIMEOUT, stream.read_exact(&mut word)).await??;
        if word == PREFACE {
            let HostAndPort { host, port } = &self.controller_address;
            let mut controller = TcpStream::connect((host.as_str(), *port)).await?;
            controller.set_nodelay(true)?;
            stream.set_nodelay(true)?;
            controller.write_all(&word).await?;
            return tokio::io::copy_bidirectional(&mut stream, &mut controller).await.map(drop);
        }
        if let Some((_, local, quorum)) = self.controller.get().filter(|_| word == ACL_PREFACE) {
            let served = timeout(CLIENT_TIMEOUT, acl_requests::serve(&mut stream, local, quorum));
            return served.await?.map_err(io::Error::other);
        }
        if word.iter().all(u8::is_ascii_lowercase) {
            let response = self.respond(&String::from_utf8_lossy(&word)).await;
            stream.write_all(response.as_bytes()).await?;
        } else {
            self.unsupported_client.call_once(|| {
                tracing::warn!(
                    peer = %peer.ip().to_canonical(),
                    "closing the connection of a client that is not a Highwater broker: the \
                     stand-in serves no ZooKeeper protocol. Give every broker the Highwater image, \
                     and point tools at a broker"
                );
            });
        }
        // Closing with the newline of `echo` unread would reset the connection and lose the response.
        stream.shutdown().await?;
        timeout(CLIENT_TIMEOUT, tokio::io::copy(&mut stream, &mut tokio::io::sink()))
            .await?
            .map(drop)
    }

    async fn respond(&self, command: &str) -> String {
        let version = format!("{} ({MARKER})", env!("CARGO_PKG_VERSION"));
        match (command, self.state()) {
            ("ruok", _) => "imok".to_owned(),
            ("srvr" | "stat" | "mntr" | "conf" | "isro" | "dump", None) => {
                format!("{NOT_SERVING} ({MARKER})\n")
            }
            ("srvr" | "stat", Some((_, mode))) => {
                format!("Zookeeper version: {version}\nMode: {mode}\n")
            }
            ("mntr", Some((_, mode))) => {
                format!("zk_version\t{version}\nzk_server_state\t{mode}\n")
            }
            ("conf", Some((id, _))) => format!("{}clusterId={id}\n", self.configuration),
            ("isro", Some(_)) => "rw".to_owned(),
            ("dump", Some(_)) => self.live_brokers().await.unwrap_or_default(),
            _ => format!("{command} is not executed because it is not in the whitelist.\n"),
        }
    }

    /// The ephemeral node that each live broker would have, and its listeners.
    async fn live_brokers(&self) -> Option<String> {
        let image = self.controller.get()?.1.image().await.ok()?;
        let mut text = String::new();
        for broker in image.brokers().filter(|broker| !broker.fenced) {
            let listeners = broker.listeners.iter().map(|listener| {
                let address = HostAndPort { host: listener.host.to_string(), port: listener.port };
                format!("{}://{address}", listener.name)
            });
            let listeners = listeners.collect::<Vec<_>>().join(",");
            text += &format!("/brokers/ids/{} {listeners}\n", broker.id);
        }
        Some(text)
    }

    /// The cluster id and ZooKeeper's name for the controller's role, if the quorum has a leader.
    fn state(&self) -> Option<(&str, &'static str)> {
        let (cluster_id, controller, _) = self.controller.get()?;
        let status = *controller.status().borrow();
        let leader = status.leader.filter(|_| status.high_watermark >= Offset::ZERO)?;
        let mode = if leader != status.node_id {
            "follower"
        } else if self.is_standalone {
            "standalone"
        } else {
            "leader"
        };
        Some((cluster_id, mode))
    }
}
