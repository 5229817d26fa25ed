//! The adapters that keep released paths working.
#![allow(deprecated)]

use std::collections::BTreeMap;
use std::time::Duration;

use controller::node::{CollectedEffects, ControllerNode, NodeConfig, Reply, ReplyToken};
use controller::quorum::{MemoryQuorumStorage, QuorumConfig};
use controller::rpc::{ControlSecurity, ControllerHost, HostConfig, MonotonicClock};
use controller::state::{ControllerConfig, RequestContext};
use protocol::messages::BrokerRegistrationRequest;
use protocol::{ErrorCode, NodeId, RequestBody, ResponseBody};
use replication::time::{Instant, Now};

const CLUSTER: &str = "compat-test";

fn config() -> NodeConfig {
    let id = NodeId(1);
    NodeConfig::new(QuorumConfig::new(id, [id].into()), ControllerConfig::new(CLUSTER, id, 1))
}

#[test]
fn a_released_sink_receives_the_committed_batch_and_the_response() {
    let now = Now { monotonic: Instant::ZERO + Duration::from_millis(1), wall_clock_ms: 0 };
    let mut node = ControllerNode::new(config(), MemoryQuorumStorage::default(), now).unwrap();
    node.on_tick(now);
    node.drain(now, &mut CollectedEffects::default()).unwrap();

    let request = BrokerRegistrationRequest {
        broker_id: 7,
        cluster_id: CLUSTER.into(),
        ..Default::default()
    };
    node.on_request(&RequestContext::default(), 4, &request.into(), ReplyToken(3), now);
    let mut effects = CollectedEffects::default();
    node.drain(now, &mut effects).unwrap();
    let [(ReplyToken(3), Reply::Answer(ResponseBody::BrokerRegistration(response)))] =
        &effects.replies[..]
    else {
        panic!("{effects:?}")
    };
    assert_eq!((response.error_code, response.broker_epoch), (0, effects.batches[0].0.0));
}

#[tokio::test]
async fn a_released_config_starts_a_host_in_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let metadata = dir.path().join("__cluster_metadata-0");
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = HostConfig {
        cluster_id: CLUSTER.to_owned(),
        node: config(),
        folder: metadata.clone(),
        peers: BTreeMap::from([(NodeId(1), listener.local_addr().unwrap().to_string())]),
        address: String::new(),
        clock: MonotonicClock::start(),
        security: ControlSecurity::default(),
        handover_patience: Duration::ZERO,
    };
    let host = ControllerHost::start(config, listener).await.unwrap();
    assert!(metadata.is_dir());
    host.handle().status().wait_for(|status| status.is_active).await.unwrap();
    let unserved = RequestBody::Fetch(Default::default());
    let reply = host.handle().call(RequestContext::default(), 12, unserved).await.unwrap();
    assert_eq!(reply, Reply::Failed(ErrorCode::UnsupportedVersion));
    host.stop().await.unwrap();
}
