//! Tests of heartbeats (C01) and controlled shutdown (C03) against a mock controller.

use std::time::Duration;

use protocol::messages::{BrokerHeartbeatResponse, BrokerRegistrationResponse};
use replication::trace::NoTrace;

use super::*;
use crate::core::host::{
    Clock, ControllerLink, ControllerReply, FetcherLink, FollowedPartition, NoCertificates, NoPeers,
};
use protocol::TopicIdPartition;

/// Running time stands still, so only stalls move the system's time.
#[derive(Default)]
struct FixedClock {
    stalled: Mutex<Duration>,
}

impl Clock for FixedClock {
    fn now(&self) -> Now {
        Now { monotonic: Instant(Duration::from_secs(1)), wall_clock_ms: 1 }
    }

    fn stalled(&self) -> Duration {
        *self.stalled.lock()
    }
}

struct NoFetchers;

impl FetcherLink for NoFetchers {
    fn change(&self, _stop: Vec<TopicIdPartition>, _start: Vec<FollowedPartition>) {}
}

/// Records requests and their callbacks.
#[derive(Default)]
struct MockController(Mutex<Vec<(RequestBody, ControllerReply)>>);

impl ControllerLink for MockController {
    fn call(
        &self,
        _client: Option<crate::core::host::ClientIdentity>,
        _version: i16,
        request: RequestBody,
        _: Duration,
        reply: ControllerReply,
    ) {
        self.0.lock().push((request, reply));
    }
}

impl MockController {
    fn take(&self) -> (RequestBody, ControllerReply) {
        self.0.lock().pop().expect("a pending request")
    }
}

fn lifecycle(clock: Arc<FixedClock>) -> (Arc<BrokerLifecycle>, Arc<MockController>) {
    let controller = Arc::new(MockController::default());
    let host = Host {
        clock,
        controller: controller.clone(),
        peers: Arc::new(NoPeers),
        fetchers: Arc::new(NoFetchers),
        certificates: Arc::new(NoCertificates),
        trace: Arc::new(NoTrace),
        wake_by: Arc::new(|_| {}),
    };
    let config = LifecycleConfig {
        node: NodeId(1),
        cluster_id: "c".into(),
        incarnation: Uuid([1; 16]),
        listeners: Vec::new(),
        rack: None,
        log_dirs: Vec::new(),
        dir_failure_timeout: Duration::from_secs(30),
        heartbeat_interval: Duration::from_secs(2),
        session_timeout: Duration::from_secs(9),
        previous_broker_epoch: BrokerEpoch::NONE,
        intact_incarnations: Vec::new(),
    };
    (BrokerLifecycle::new(config, host), controller)
}

fn heartbeat(request: RequestBody) -> BrokerHeartbeatRequest {
    match request {
        RequestBody::BrokerHeartbeat(request) => request,
        other => panic!("expected a heartbeat, got {other:?}"),
    }
}

#[test]
fn c01_a_stall_counts_toward_the_heartbeat_interval() {
    let clock = Arc::new(FixedClock::default());
    let (lifecycle, controller) = lifecycle(clock.clone());
    let wait_after_stall = |stall_ms| {
        *clock.stalled.lock() += Duration::from_millis(stall_ms);
        let deadline = lifecycle.on_tick(clock.now())?;
        Some(deadline.since(clock.now().monotonic).as_millis())
    };
    wait_after_stall(0);
    let registered = BrokerRegistrationResponse { broker_epoch: 5, ..Default::default() };
    controller.take().1(Ok(registered.into()));
    lifecycle.on_metadata(Offset(5));
    for _ in 0..2 {
        assert_eq!(wait_after_stall(800), None, "the heartbeat is overdue");
        let unfenced = BrokerHeartbeatResponse { is_fenced: false, ..Default::default() };
        controller.take().1(Ok(unfenced.into()));
        assert_eq!(wait_after_stall(0), Some(2000));
        assert_eq!(wait_after_stall(1500), Some(500));
    }
}

#[test]
fn c03_shutdown_does_not_wait_for_an_in_flight_heartbeat() {
    let (lifecycle, controller) = lifecycle(Arc::default());
    let tick = || lifecycle.on_tick(FixedClock::default().now());
    tick();
    let registered = BrokerRegistrationResponse { broker_epoch: 5, ..Default::default() };
    controller.take().1(Ok(registered.into()));
    lifecycle.on_metadata(Offset(5));
    tick();
    let (earlier, reply_to_earlier) = controller.take();
    assert!(!heartbeat(earlier).want_shut_down);

    // The controller has not responded and may be down.
    lifecycle.begin_stop();
    tick();
    let (stopping, reply) = controller.take();
    assert!(heartbeat(stopping).want_shut_down);
    reply_to_earlier(Ok(BrokerHeartbeatResponse::default().into()));
    assert_eq!(lifecycle.state(), LifecycleState::Stopping);
    let approval = BrokerHeartbeatResponse { should_shut_down: true, ..Default::default() };
    reply(Ok(approval.into()));
    assert_eq!(lifecycle.state(), LifecycleState::Stopped);
}

#[test]
fn c03_an_unregistered_broker_does_not_wait_for_the_approval_of_its_shutdown() {
    let (lifecycle, controller) = lifecycle(Arc::default());
    lifecycle.on_tick(FixedClock::default().now());
    let registered = BrokerRegistrationResponse { broker_epoch: 5, ..Default::default() };
    controller.take().1(Ok(registered.into()));
    lifecycle.begin_stop();
    lifecycle.on_tick(FixedClock::default().now());
    let error_code = ErrorCode::StaleBrokerEpoch.code();
    controller.take().1(Ok(BrokerHeartbeatResponse { error_code, ..Default::default() }.into()));
    assert_eq!(lifecycle.state(), LifecycleState::Stopped);
}
