//! Broker sessions while the controller itself is stalled (C01).

use super::*;

/// One unfenced broker with a session timeout of one second.
fn cluster(compensates: bool) -> Cluster {
    let properties = [
        ("broker.session.timeout.ms", "1000".to_owned()),
        ("highwater.controller.stall.compensation.enable", compensates.to_string()),
    ];
    let properties = properties.map(|(key, value)| (key.to_owned(), value)).into();
    let config = ControllerConfig::from_properties(CLUSTER, NodeId(100), 7, &properties).unwrap();
    let mut cluster = Cluster::with_config(config);
    cluster.join(1);
    cluster
}

/// Ticks every `interval_ms` and returns the time until the broker is fenced.
fn millis_until_fenced(cluster: &mut Cluster, interval_ms: u64) -> u64 {
    let ticks = (1..100).find(|_| {
        cluster.advance_ms(interval_ms);
        cluster.tick();
        cluster.state.image().broker(NodeId(1)).unwrap().fenced
    });
    ticks.expect("the session expires") * interval_ms
}

#[test]
fn a_stall_expires_sessions_by_default() {
    assert_eq!(millis_until_fenced(&mut cluster(false), 5000), 5000);
}

#[test]
fn a_stall_counts_as_one_tick_with_compensation() {
    let mut cluster = cluster(true);
    cluster.advance_ms(5000);
    assert_eq!(cluster.tick(), 0);
    assert_eq!(millis_until_fenced(&mut cluster, 50), 900);
}

#[test]
fn compensation_does_not_delay_a_controller_that_ticks_on_time() {
    assert_eq!(millis_until_fenced(&mut cluster(true), 100), 1000);
}

#[test]
fn a_controller_that_always_stalls_still_fences_a_dead_broker() {
    assert_eq!(millis_until_fenced(&mut cluster(true), 5000), 50_000);
}

#[test]
fn a_session_that_is_renewed_after_the_stall_is_not_extended() {
    let mut cluster = cluster(true);
    cluster.advance_ms(5000);
    cluster.heartbeat(1, HeartbeatOptions::default());
    cluster.tick();
    assert_eq!(millis_until_fenced(&mut cluster, 50), 1000);
}

#[test]
fn a_stall_does_not_let_another_process_take_over_a_session() {
    let mut cluster = cluster(true);
    cluster.advance_ms(5000);
    let error = ErrorCode::from_code(cluster.register(1, 99).error_code);
    assert_eq!(error, ErrorCode::DuplicateBrokerRegistration);
}
