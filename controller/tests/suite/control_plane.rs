//! Three controllers with real files and real gRPC on loopback, and a broker's client.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use controller::ClusterImage;
use controller::ImageDelta;
use controller::client::{
    CallError, ControllerClient, ControllerClientConfig, MetadataStream, MetadataUpdate,
};
use controller::node::{ControllerEndpoint, NodeConfig};
use controller::quorum::{QuorumConfig, WriteHook};
use controller::rpc::{ControllerHost, ControllerHostConfig, MonotonicClock};
use controller::state::ControllerConfig;
use controller::voters::VoterEndpoint;
use protocol::messages::{BrokerRegistrationRequest, FetchRequest};
use protocol::{ErrorCode, NodeId, Offset, Uuid};
use replication::time::Now;
use replication::trace::{Event, NoTrace, TraceSink};
use tempfile::TempDir;
use tokio::net::TcpListener;

const CLUSTER: &str = "control-plane-test";
const TIMEOUT: Duration = Duration::from_secs(30);

struct Cluster {
    hosts: BTreeMap<NodeId, ControllerHost>,
    dirs: BTreeMap<NodeId, TempDir>,
    addresses: BTreeMap<NodeId, String>,
}

fn config(id: NodeId, cluster: &Cluster) -> ControllerHostConfig {
    let mut quorum = QuorumConfig::new(id, cluster.addresses.keys().copied().collect());
    quorum.election_timeout = Duration::from_millis(300);
    quorum.fetch_timeout = Duration::from_millis(600);
    quorum.seed = id.get() as u64;
    let mut node = NodeConfig::new(quorum, ControllerConfig::new(CLUSTER, id, 1));
    node.snapshot_batches = 20;
    node.kept_batches = 5;
    let dir = cluster.dirs[&id].path().join("__cluster_metadata-0");
    let mut config =
        ControllerHostConfig::new(CLUSTER.to_owned(), node, dir, MonotonicClock::start());
    config.peers = cluster.addresses.clone();
    config.handover_timeout = TIMEOUT * 10;
    config
}

async fn start_untraced(
    config: ControllerHostConfig,
    listener: tokio::net::TcpListener,
) -> ControllerHost {
    let trace = Arc::new(replication::trace::NoTrace);
    ControllerHost::spawn(config, listener, trace, WriteHook::default()).await.expect("starts")
}

/// Trace events from all controllers, in order.
#[derive(Default)]
struct CapturedEvents(Mutex<Vec<(NodeId, Event)>>);

impl TraceSink for CapturedEvents {
    fn emit(&self, _at: Now, node: NodeId, event: Event) {
        self.0.lock().expect("lock is not poisoned").push((node, event));
    }
}

async fn start(count: i32) -> Cluster {
    start_traced(count, Arc::new(NoTrace)).await
}

async fn start_traced(count: i32, trace: Arc<dyn TraceSink>) -> Cluster {
    let mut cluster =
        Cluster { hosts: BTreeMap::new(), dirs: BTreeMap::new(), addresses: BTreeMap::new() };
    let mut listeners = Vec::new();
    for id in (1..=count).map(NodeId) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        cluster.addresses.insert(id, address);
        cluster.dirs.insert(id, tempfile::tempdir().expect("temporary directory"));
        listeners.push((id, listener));
    }
    for (id, listener) in listeners {
        let started = ControllerHost::spawn(
            config(id, &cluster),
            listener,
            trace.clone(),
            WriteHook::default(),
        )
        .await;
        cluster.hosts.insert(id, started.expect("starts"));
    }
    cluster
}

impl Cluster {
    fn client(&self) -> ControllerClient {
        let controllers = self.addresses.iter().map(|(id, address)| (*id, address.clone()));
        let config = ControllerClientConfig::new(CLUSTER, NodeId(100), controllers.collect());
        ControllerClient::new(config).expect("addresses")
    }

    async fn restart(&mut self, id: NodeId) {
        let listener = TcpListener::bind(&self.addresses[&id]).await.expect("the port is free");
        let host = start_untraced(config(id, self), listener).await;
        self.hosts.insert(id, host);
    }

    async fn stop_all(&mut self) {
        for (_, host) in std::mem::take(&mut self.hosts) {
            host.stop().await.expect("stops cleanly");
        }
    }
}

fn registration(broker: i32) -> BrokerRegistrationRequest {
    BrokerRegistrationRequest {
        broker_id: broker,
        cluster_id: CLUSTER.into(),
        incarnation_id: Uuid([broker as u8; 16]),
        ..Default::default()
    }
}

async fn register(client: &ControllerClient, broker: i32) -> i64 {
    let response = client.call(4, registration(broker), TIMEOUT).await.expect("a response");
    assert_eq!(response.error_code, 0);
    response.broker_epoch
}

/// Applies updates until the image contains `broker`.
async fn follow(stream: &mut MetadataStream, image: &mut ClusterImage, broker: i32) {
    let reading = async {
        while image.broker(NodeId(broker)).is_none() {
            match stream.next().await.expect("the stream stays open") {
                MetadataUpdate::Snapshot(snapshot) => {
                    assert!(snapshot.offset() > image.offset(), "the offset must advance");
                    *image = *snapshot;
                }
                MetadataUpdate::Batch { offset, epoch, records } => {
                    assert_eq!(offset, image.offset().next(), "no gap");
                    let mut delta = ImageDelta::default();
                    image.apply_batch(offset, epoch, &records, &mut delta).expect("applies");
                }
                MetadataUpdate::Status { .. } => {}
            }
        }
    };
    tokio::time::timeout(TIMEOUT, reading).await.expect("the broker's registration arrives");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_and_metadata_stream_survive_leader_failover() {
    let mut cluster = start(3).await;
    let client = cluster.client();
    let mut stream = client.metadata_stream(Offset(0));
    let mut image = ClusterImage::default();
    let first = register(&client, 10).await;
    follow(&mut stream, &mut image, 10).await;
    assert_eq!(image.cluster_id(), CLUSTER);
    assert_eq!(image.broker(NodeId(10)).expect("known").epoch.get(), first);

    // A clean shutdown transfers leadership and preserves acknowledged writes.
    let leader = client.leader().expect("known after a call");
    cluster.hosts.remove(&leader).expect("runs").stop().await.expect("stops cleanly");
    let second = register(&client, 11).await;
    assert!(second > first);
    follow(&mut stream, &mut image, 11).await;
    assert_ne!(client.leader(), Some(leader));

    // Write enough that the stopped controller needs a snapshot.
    for broker in 20..60 {
        register(&client, broker).await;
    }
    follow(&mut stream, &mut image, 59).await;
    cluster.restart(leader).await;
    let handle = cluster.hosts[&leader].handle();
    let reached = async {
        while handle.image().await.expect("runs").broker(NodeId(59)).is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, reached).await.expect("the restarted controller catches up");

    // Stop all controllers and recover from disk.
    cluster.stop_all().await;
    for id in cluster.addresses.keys().copied().collect::<Vec<_>>() {
        cluster.restart(id).await;
    }
    register(&client, 70).await;
    follow(&mut stream, &mut image, 70).await;
    let mut late = ClusterImage::default();
    follow(&mut client.metadata_stream(Offset(0)), &mut late, 70).await;
    assert!(late.brokers().eq(image.brokers()));
    cluster.stop_all().await;
}

/// Restarts `id` on a new port in a dynamic quorum. Running nodes keep their configuration.
async fn restart_on_new_port(cluster: &mut Cluster, id: NodeId) {
    if let Some(host) = cluster.hosts.remove(&id) {
        host.stop().await.expect("stops cleanly");
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    cluster.addresses.insert(id, address.to_string());
    let mut config = config(id, cluster);
    config.address = address.to_string();
    config.node.quorum.is_dynamic = true;
    config.node.quorum.directory_id = Uuid([id.get() as u8; 16]);
    let endpoint = |(id, address): (&NodeId, &String)| {
        let (host, port) = address.split_once(':').expect("host and port");
        let port = port.parse().expect("a port");
        let endpoint = VoterEndpoint { listener: "CONTROLLER".into(), host: host.into(), port };
        ControllerEndpoint { node_id: *id, endpoint }
    };
    config.node.endpoints = cluster.addresses.iter().map(endpoint).collect();
    cluster.hosts.insert(id, start_untraced(config, listener).await);
}

/// The voters record keeps the original addresses.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_stay_reachable_after_rolling_address_change_q06() {
    let mut cluster = start(3).await;
    // A voter that never had the log could not stand in for one that is restarting (Q08).
    let formed = async {
        while cluster.hosts.values().any(|host| host.handle().waiting_for().is_some()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, formed).await.expect("all voters follow a leader");
    for round in 0..2 {
        for id in (1..=3).map(NodeId) {
            restart_on_new_port(&mut cluster, id).await;
            register(&cluster.client(), 10 * round + id.get()).await;
        }
        let handle = cluster.hosts[&NodeId(1)].handle();
        let named = async {
            while handle.image().await.expect("runs").voters().is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, named).await.expect("the log contains a voter set");
    }
    let client = cluster.client();
    let mut image = ClusterImage::default();
    let mut stream = client.metadata_stream(Offset(0));
    follow(&mut stream, &mut image, 13).await;
    register(&client, 30).await;
    follow(&mut stream, &mut image, 30).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_cluster_id_and_unsupported_apis_are_rejected() {
    let mut cluster = start(1).await;
    let controllers: Vec<_> =
        cluster.addresses.iter().map(|(id, address)| (*id, address.clone())).collect();
    let foreign_client =
        ControllerClient::new(ControllerClientConfig::new("other", NodeId(9), controllers))
            .expect("addresses");
    let rejected = foreign_client.call(4, registration(9), TIMEOUT).await;
    assert!(matches!(rejected, Err(CallError::WrongCluster(_))), "{rejected:?}");
    let ended = foreign_client.metadata_stream(Offset(0)).next().await;
    assert!(ended.is_none());

    let client = cluster.client();
    register(&client, 9).await;
    let unserved = client.call(12, FetchRequest::default(), TIMEOUT).await;
    let Err(CallError::Refused { code, .. }) = unserved else { panic!("{unserved:?}") };
    assert_eq!(code, ErrorCode::UnsupportedVersion);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_times_out_without_majority() {
    let mut cluster = start(3).await;
    let client = cluster.client();
    register(&client, 9).await;
    let leader = client.leader().expect("known");
    for id in cluster.addresses.keys().copied().filter(|id| *id != leader).collect::<Vec<_>>() {
        if let Some(host) = cluster.hosts.remove(&id) {
            host.stop().await.expect("stops cleanly");
        }
    }
    let response = client.call(4, registration(10), Duration::from_millis(1500)).await;
    assert!(matches!(response, Err(CallError::TimedOut { .. })), "{response:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_leader_emits_trace_events() {
    let reported = Arc::new(CapturedEvents::default());
    let mut cluster = start_traced(3, reported.clone()).await;
    let client = cluster.client();
    register(&client, 7).await;
    cluster.stop_all().await;
    let reported = reported.0.lock().expect("lock is not poisoned");
    let elected = |entry: &&(NodeId, Event)| matches!(entry.1, Event::ControllerElected { .. });
    let leaders: Vec<NodeId> = reported.iter().filter(elected).map(|(node, _)| *node).collect();
    assert!(!leaders.is_empty());
    let registered: Vec<NodeId> = reported
        .iter()
        .filter(|(_, event)| {
            matches!(event, Event::BrokerRegistered { broker, .. } if *broker == NodeId(7))
        })
        .map(|(node, _)| *node)
        .collect();
    assert_eq!(registered.len(), 1, "{reported:?}");
    assert!(leaders.contains(&registered[0]), "emitted by a leader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_and_invalid_connections_are_closed_without_blocking_others() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut cluster = start(1).await;
    let address = &cluster.addresses[&NodeId(1)];
    let prefixes: [&[u8]; 4] =
        [b"", b"GET / HTTP/1.1\r\n\r\n", b"PRI * HTTP/2.0\r\n", &[0xff; 300]];
    let mut invalid_clients = Vec::new();
    for prefix in prefixes {
        let mut stream = tokio::net::TcpStream::connect(address).await.expect("a connection");
        stream.write_all(prefix).await.expect("sent");
        invalid_clients.push(stream);
    }
    register(&cluster.client(), 7).await;
    for stream in &mut invalid_clients {
        let mut response = Vec::new();
        // Unread data may turn the close into a reset.
        let end = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut response)).await;
        assert!(end.is_ok(), "still open");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn controllers_that_stop_together_do_not_wait_for_each_other_to_take_over() {
    let mut cluster = start(3).await;
    register(&cluster.client(), 1).await;
    let hosts = std::mem::take(&mut cluster.hosts);
    let stopping: Vec<_> =
        hosts.into_values().map(|host| tokio::spawn(async move { host.stop().await })).collect();
    for stopped in stopping {
        let stopped = tokio::time::timeout(TIMEOUT, stopped).await.expect("shutdown completes");
        stopped.expect("no panic").expect("stops cleanly");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_rpc_on_a_plaintext_listener_needs_cluster_action() {
    use controller::rpc::proto::control_client::ControlClient;
    use controller::rpc::proto::{CallRequest, MetadataRequest, RaftFrame};
    use protocol::ApiKey;

    for (super_user, is_allowed) in [("User:admin", false), ("User:ANONYMOUS", true)] {
        let mut cluster = start(1).await;
        register(&cluster.client(), 1).await;
        cluster.stop_all().await;
        let mut config = config(NodeId(1), &cluster);
        let properties = &mut config.node.state.properties;
        properties
            .insert("authorizer.class.name".into(), security::acl::STANDARD_AUTHORIZER.into());
        properties.insert("super.users".into(), super_user.into());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let host = start_untraced(config, listener).await;
        host.handle().status().wait_for(|status| status.is_active).await.expect("a leader");

        let channel = tonic::transport::Endpoint::from_shared(url).expect("a URL").connect_lazy();
        let mut client = ControlClient::new(channel);
        let call = |cluster_id: &str, key: ApiKey| CallRequest {
            cluster_id: cluster_id.to_owned(),
            api_key: key as i32,
            ..Default::default()
        };
        let frame =
            RaftFrame { cluster_id: CLUSTER.into(), from: 1, more: true, ..Default::default() };
        let log = MetadataRequest { cluster_id: CLUSTER.into(), from_offset: 0, node_id: 9 };
        for (rpc, error) in [
            ("discovery", client.call(call("", ApiKey::DescribeCluster)).await.err()),
            ("registration", client.call(call(CLUSTER, ApiKey::BrokerRegistration)).await.err()),
            ("forwarding", client.call(call(CLUSTER, ApiKey::CreateAcls)).await.err()),
            ("metadata", client.metadata(log).await.err()),
            ("Raft", client.raft(tokio_stream::iter([frame])).await.err()),
        ] {
            let denial = "CLUSTER_AUTHORIZATION_FAILED: \"User:ANONYMOUS\" is denied";
            let is_denied = error.as_ref().is_some_and(|error| error.message().starts_with(denial));
            assert!(if is_allowed { error.is_none() } else { is_denied }, "{rpc}: {error:?}");
        }
        host.stop().await.expect("stops cleanly");
    }
}
