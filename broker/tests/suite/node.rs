//! A broker whose controller never responds, called without a connection.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::mpsc;

use broker::config::{BrokerConfig, properties};
use broker::core::reply::Outcome;
use broker::core::{CallContext, ClientGone};
use broker::host::{Node, NodeOptions};
use protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use protocol::{ErrorCode, RequestBody, ResponseBody};

struct Connected;

impl ClientGone for Connected {
    fn on_gone(&self, _callback: Box<dyn FnOnce() + Send>) {}
}

fn context() -> CallContext {
    CallContext {
        api_version: 2,
        client_id: None,
        listener: "PLAINTEXT".into(),
        peer: "127.0.0.1".into(),
        request_bytes: 0,
        meter: None,
        gone: Box::new(Connected),
    }
}

async fn start(log_dirs: &str, controller: &TcpListener) -> Node {
    start_with(log_dirs, controller, "").await
}

async fn start_with(log_dirs: &str, controller: &TcpListener, more: &str) -> Node {
    let settings = properties::parse(&format!(
        "node.id=1
         process.roles=broker
         listeners=PLAINTEXT://127.0.0.1:0
         controller.listener.names=CONTROLLER
         controller.quorum.voters=2@{}
         controlled.shutdown.enable=false
         log.dirs={log_dirs}
         {more}",
        controller.local_addr().unwrap()
    ));
    let (config, _) = BrokerConfig::from_settings(&settings.unwrap()).unwrap();
    Node::start(config, NodeOptions::new("MkU3OEVBNTcwNTJENDM2Qg")).await.unwrap()
}

fn call(node: &Node, request: impl Into<RequestBody>) -> ResponseBody {
    let (sender, outcomes) = mpsc::channel();
    let reply = Box::new(move |outcome| sender.send(outcome).unwrap());
    broker::handlers::handle_request(node.broker().unwrap(), context(), request.into(), reply);
    let Ok(Outcome::Response(response)) = outcomes.try_recv() else { panic!("no response") };
    response
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn relative_log_dirs_are_described_and_named_by_their_absolute_paths() {
    let (root, controller) =
        (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let working_dir = std::env::current_dir().unwrap();
    let up: PathBuf = working_dir.ancestors().skip(1).map(|_| "..").collect();
    let relative = up.join(root.path().strip_prefix("/").unwrap());
    let node = start(&format!("{0}/a,./{0}/b/", relative.display()), &controller).await;

    let request = DescribeLogDirsRequest::default();
    let ResponseBody::DescribeLogDirs(described) = call(&node, request) else { panic!() };
    let paths: Vec<String> = described.results.into_iter().map(|dir| dir.log_dir).collect();
    let absolute = |name| working_dir.join(&relative).join(name).display().to_string();
    assert_eq!(paths, ["a", "b"].map(absolute));

    let move_to = |dir: &Path| {
        let topic =
            AlterReplicaLogDirTopic { name: "t".into(), partitions: vec![0], ..Default::default() };
        let path = dir.display().to_string();
        let dirs = vec![AlterReplicaLogDir { path, topics: vec![topic], ..Default::default() }];
        let request = AlterReplicaLogDirsRequest { dirs, ..Default::default() };
        let ResponseBody::AlterReplicaLogDirs(altered) = call(&node, request) else { panic!() };
        ErrorCode::from_code(altered.results[0].partitions[0].error_code)
    };
    // The directory is looked up before the partition.
    assert_eq!(move_to(paths[1].as_ref()), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(move_to(&relative.join("b")), ErrorCode::LogDirNotFound);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stopped_node_has_released_its_metrics_port() {
    let (root, controller) =
        (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let metrics = "highwater.metrics.listener=127.0.0.1:0";
    let node = start_with(&root.path().display().to_string(), &controller, metrics).await;
    let address = node.metrics_address().unwrap();
    // On the only worker, no other task can run between the stop and the bind.
    let restart = tokio::spawn(async move {
        node.stop().await;
        TcpListener::bind(address)
    });
    restart.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[allow(deprecated)]
async fn the_released_handle_serves_requests_and_metrics() {
    use std::sync::Arc;

    use broker::metrics::{BrokerSource, Exporter, LineLog, Observer, Sources};

    let (root, controller) =
        (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let mut node = start(&root.path().display().to_string(), &controller).await;
    let core = Arc::downgrade(node.core().unwrap());

    let (sender, outcomes) = mpsc::channel();
    let reply = Box::new(move |outcome| sender.send(outcome).unwrap());
    node.core().unwrap().handle(context(), DescribeLogDirsRequest::default().into(), reply);
    assert!(matches!(outcomes.try_recv(), Ok(broker::core::Outcome::Answer(_))));

    let sources = Arc::new(Sources {
        node: 1.into(),
        cluster_id: String::new(),
        clock: controller::rpc::MonotonicClock::start(),
        observer: Arc::new(Observer::new(true, LineLog::open(None).unwrap())),
        trace: Arc::default(),
        broker: Default::default(),
        controller: Default::default(),
    });
    let exporter = Exporter::new(sources.clone());
    assert!(!exporter.page().await.contains("offlinelogdirectorycount"));
    let source = BrokerSource { core: core.clone(), fetchers: Arc::new(Vec::new) };
    assert!(sources.broker.set(source).is_ok());
    assert!(exporter.page().await.contains("offlinelogdirectorycount"));

    node.stop_broker().await;
    assert!(node.core().is_none() && core.upgrade().is_none());
}
