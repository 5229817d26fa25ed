//! Quota enforcement in the network layer (KIP-219): a throttled client gets its response
//! immediately and is then muted. Muting delays neither disconnect detection nor shutdown.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::network::{NetworkServer, NetworkSettings, Reply, RequestContext, RequestService};
use protocol::ApiKey;
use protocol::messages::RequestBody;

use crate::support::{Client, Service, TIMEOUT, echo, heartbeat, start};

const HOUR: Duration = Duration::from_secs(3600);

/// Mutes the client for `hold` after every request. Requests with a negative number get no
/// response.
fn throttling(hold: Duration) -> Arc<dyn RequestService> {
    Arc::new(Service(move |_: RequestContext, body: RequestBody, reply: Reply| {
        let response = echo(&body);
        let has_response = response.throttle_time_ms() >= 0;
        reply.send_and_mute(has_response.then_some(response), hold);
    }))
}

/// Waits until the server has `count` connections.
async fn until_open(server: &NetworkServer, count: u64) {
    let deadline = Instant::now() + TIMEOUT;
    while server.counters().connections_open.get() != count {
        assert!(Instant::now() < deadline, "{} are open", server.counters().connections_open.get());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn throttled_client_gets_its_response_and_is_then_muted() {
    const HOLD: Duration = Duration::from_millis(300);
    let server = start(throttling(HOLD), NetworkSettings::default()).await;
    let mut client = Client::connect(&server).await;
    let before = Instant::now();
    // The request without a response mutes the connection for just as long.
    client.send(&[heartbeat(1), heartbeat(-2), heartbeat(3)].concat()).await;
    assert_eq!(client.receive_id().await, 1);
    assert_eq!(server.counters().requests.get(), 1, "the second request is not processed yet");
    assert_eq!(client.receive_id().await, 3);
    assert!(before.elapsed() >= 2 * HOLD, "{:?}", before.elapsed());
}

#[tokio::test]
async fn disconnect_is_detected_while_muted() {
    let server = start(throttling(HOUR), NetworkSettings::default()).await;
    let mut client = Client::connect(&server).await;
    client.send(&heartbeat(1)).await;
    assert_eq!(client.receive_id().await, 1);
    until_open(&server, 1).await;
    drop(client);
    until_open(&server, 0).await;
}

#[tokio::test]
async fn idle_timeout_applies_while_muted() {
    let settings = NetworkSettings { max_idle: Duration::from_millis(200), ..Default::default() };
    let server = start(throttling(HOUR), settings).await;
    let mut client = Client::connect(&server).await;
    client.send(&[heartbeat(1), heartbeat(2)].concat()).await;
    assert_eq!(client.receive_id().await, 1);
    assert!(client.is_closed().await);
    assert_eq!(server.counters().connections_expired.get(), 1);
}

/// A service for which every connection exceeds the connection rate quota.
struct OverQuota(Duration);

impl RequestService for OverQuota {
    fn serves(&self, _: &str, _: ApiKey, _: i16) -> bool {
        true
    }
    fn call(&self, _: RequestContext, _: RequestBody, _: Reply) {
        panic!("a throttled connection was served");
    }
    fn hold_connection(&self, _: IpAddr) -> Duration {
        self.0
    }
}

#[tokio::test]
async fn connection_over_the_rate_quota_is_closed_after_the_delay() {
    let server = start(Arc::new(OverQuota(Duration::from_millis(200))), Default::default()).await;
    let before = Instant::now();
    let mut client = Client::connect(&server).await;
    assert!(client.is_closed().await);
    assert!(before.elapsed() >= Duration::from_millis(200));
    assert_eq!(server.counters().connections_refused.get(), 1);
    assert_eq!(server.counters().connections_open.get(), 0);
}

#[tokio::test]
async fn connections_over_the_rate_quota_do_not_block_shutdown() {
    let server = start(Arc::new(OverQuota(HOUR)), NetworkSettings::default()).await;
    let mut client = Client::connect(&server).await;
    client.send(&heartbeat(1)).await;
    let stopped = tokio::time::timeout(TIMEOUT, server.shutdown(HOUR)).await;
    assert!(stopped.is_ok() && client.is_closed().await);
}

#[tokio::test]
async fn muted_connections_do_not_block_shutdown() {
    let server = start(throttling(HOUR), NetworkSettings::default()).await;
    let mut client = Client::connect(&server).await;
    client.send(&heartbeat(1)).await;
    assert_eq!(client.receive_id().await, 1);
    let stopped = tokio::time::timeout(TIMEOUT, server.shutdown(HOUR)).await;
    assert!(stopped.is_ok());
    assert!(client.is_closed().await);
}
