//! Broker fencing (C01), registration (C02), controlled shutdown (C03) and restarts (H11).

use protocol::messages::{
    BrokerHeartbeatRequest, UnregisterBrokerRequest, broker_registration_request::Feature,
};

use super::*;
use crate::internal::RemoteWriters;

const SHUT_DOWN: HeartbeatOptions =
    HeartbeatOptions { fence: false, shut_down: true, offset: None };

#[test]
fn registration_starts_fenced_with_batch_offset_as_epoch_c02() {
    let mut cluster = Cluster::empty();
    let expected = cluster.state.next_offset().get();
    let response = cluster.register(1, 9);
    assert_eq!((response.error_code, response.broker_epoch), (0, expected));
    assert_eq!(cluster.follower.offset().get(), expected);
    assert!(cluster.follower.broker(NodeId(1)).unwrap().fenced);
}

#[test]
fn broker_unfences_on_request_once_caught_up_c02() {
    let mut cluster = Cluster::empty();
    let epoch = cluster.register(1, 9).broker_epoch;
    let behind =
        cluster.heartbeat(1, HeartbeatOptions { offset: Some(epoch - 1), ..Default::default() });
    assert!(behind.is_fenced && !behind.is_caught_up);
    let unwilling = cluster.heartbeat(1, HeartbeatOptions { fence: true, ..Default::default() });
    assert!(unwilling.is_fenced && unwilling.is_caught_up);
    assert!(!cluster.heartbeat(1, HeartbeatOptions::default()).is_fenced);
    assert!(cluster.follower.is_active(NodeId(1)));
}

#[test]
fn live_session_rejects_new_incarnation_and_retry_keeps_epoch_c02() {
    let mut cluster = Cluster::empty();
    let epoch = cluster.register(1, 9).broker_epoch;
    cluster.heartbeat(1, HeartbeatOptions::default());
    assert_eq!(cluster.register(1, 8).error_code, 101);
    let again = cluster.register(1, 9);
    assert_eq!((again.error_code, again.broker_epoch), (0, epoch));
    assert!(cluster.follower.is_active(NodeId(1)));
    cluster.advance_ms(9000);
    let newer = cluster.register(1, 8);
    assert_eq!(newer.error_code, 0);
    assert!(newer.broker_epoch > epoch);
    assert!(cluster.follower.broker(NodeId(1)).unwrap().fenced);
}

#[test]
fn registration_rejects_wrong_cluster_and_unsupported_feature_c02() {
    let mut cluster = Cluster::empty();
    let mut request = Cluster::registration(1, 9);
    request.cluster_id = "other".into();
    assert_eq!(cluster.send(4, request).error_code, 104);
    let mut request = Cluster::registration(1, 9);
    request.features = vec![Feature {
        name: "metadata.version".into(),
        min_supported_version: 1,
        max_supported_version: METADATA_VERSION - 1,
        ..Default::default()
    }];
    assert_eq!(cluster.send(4, request).error_code, 35);
    assert!(cluster.follower.broker(NodeId(1)).is_none());
}

/// Otherwise the broker would treat all its partitions as strays.
#[test]
fn registration_rejects_previous_epoch_beyond_log_end_c02() {
    let mut cluster = Cluster::empty();
    let mut request = Cluster::registration(1, 9);
    request.previous_broker_epoch = cluster.state.next_offset().get();
    assert_eq!(cluster.send(4, request.clone()).error_code, 104);
    assert!(cluster.follower.broker(NodeId(1)).is_none());
    request.previous_broker_epoch = -1;
    assert_eq!(cluster.send(4, request).error_code, 0, "first start");
    // Boundary case: the cleanly ended registration is the last batch in the log.
    cluster.fail_over();
    cluster.advance_ms(10_000);
    assert_eq!(cluster.broker_epoch(1), cluster.follower.offset().get());
    assert_eq!(cluster.register_after_clean_stop(1, 8), 0);
}

#[test]
fn a_heartbeat_of_an_older_registration_is_stale_c02() {
    let mut cluster = Cluster::of(&[1]);
    let broker_epoch = cluster.broker_epoch(1) - 1;
    let request = BrokerHeartbeatRequest { broker_id: 1, broker_epoch, ..Default::default() };
    assert_eq!(cluster.send(1, request).error_code, 77);
    let unknown = BrokerHeartbeatRequest { broker_id: 5, broker_epoch: 1, ..Default::default() };
    assert_eq!(cluster.send(1, unknown).error_code, 77);
}

#[test]
fn session_expiry_fences_broker_and_moves_leadership_c01() {
    let mut cluster = Cluster::with_topic();
    cluster.advance_ms(8000);
    cluster.heartbeat(2, HeartbeatOptions::default());
    cluster.heartbeat(3, HeartbeatOptions::default());
    assert_eq!(cluster.tick(), 0);
    cluster.advance_ms(1000);
    cluster.tick();
    assert_eq!(cluster.state_of(0), (2, 1, 1, vec![2, 3]));
    assert!(cluster.follower.broker(NodeId(1)).unwrap().fenced);
    // A zombie leader is rejected: its broker epoch is current but its leader epoch is stale.
    let mut request = cluster.proposal(&[2, 3]);
    request.broker_id = 1;
    request.broker_epoch = cluster.broker_epoch(1);
    request.topics[0].partitions[0].leader_epoch = 0;
    request.topics[0].partitions[0].partition_epoch = 0;
    assert_eq!(cluster.alter(request).1.error_code, 74);
    cluster.unfence(1);
    assert_eq!(cluster.state_of(0), (2, 1, 1, vec![2, 3]));
}

#[test]
fn each_tick_fences_only_the_stalest_broker_c01() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    cluster.advance_ms(100);
    cluster.heartbeat(1, HeartbeatOptions::default());
    cluster.advance_ms(20_000);
    let fenced = |cluster: &Cluster| {
        let brokers = cluster.follower.brokers().filter(|broker| broker.fenced);
        brokers.map(|broker| broker.id.get()).collect::<Vec<_>>()
    };
    cluster.tick();
    assert_eq!(fenced(&cluster), [2]);
    cluster.tick();
    assert_eq!(fenced(&cluster), [2, 3]);
    // A late heartbeat still renews the session.
    cluster.heartbeat(1, HeartbeatOptions::default());
    cluster.tick();
    assert_eq!(fenced(&cluster), [2, 3]);
}

#[test]
fn a_new_controller_gives_every_unfenced_broker_a_fresh_session_c01() {
    let mut cluster = Cluster::of(&[1]);
    cluster.advance_ms(8999);
    cluster.fail_over();
    cluster.advance_ms(8999);
    assert_eq!(cluster.tick(), 0);
    assert_eq!(cluster.register(1, 77).error_code, 101);
    cluster.advance_ms(1);
    assert_eq!(cluster.tick(), 1);
}

#[test]
fn a_restarted_broker_leaves_the_isrs_it_was_in_h11() {
    let mut cluster = Cluster::with_topic();
    cluster.advance_ms(9000);
    cluster.heartbeat(1, HeartbeatOptions::default());
    cluster.heartbeat(2, HeartbeatOptions::default());
    // The session has expired but the broker is not fenced yet. The new process may have lost its
    // data.
    assert_eq!(cluster.register(3, 99).error_code, 0);
    assert_eq!(cluster.state_of(0), (1, 0, 1, vec![1, 2]));
}

#[test]
fn controlled_shutdown_moves_leaders_and_waits_for_the_lowest_active_offset_c03() {
    let mut cluster = Cluster::with_topic();
    let before = cluster.follower.offset().get();
    for id in [2, 3] {
        cluster.heartbeat(id, HeartbeatOptions::default());
    }
    let first = cluster.heartbeat(1, SHUT_DOWN);
    assert!(!first.should_shut_down && !first.is_fenced);
    assert_eq!(cluster.state_of(0), (2, 1, 1, vec![2, 3]));
    assert!(cluster.follower.broker(NodeId(1)).unwrap().in_controlled_shutdown);
    // Broker 3 has not read that leadership moved.
    cluster.heartbeat(2, HeartbeatOptions::default());
    cluster.heartbeat(3, HeartbeatOptions { offset: Some(before), ..Default::default() });
    assert!(!cluster.heartbeat(1, SHUT_DOWN).should_shut_down);
    cluster.heartbeat(3, HeartbeatOptions::default());
    let last = cluster.heartbeat(1, SHUT_DOWN);
    assert!(last.should_shut_down && last.is_fenced);
    assert!(cluster.follower.broker(NodeId(1)).unwrap().fenced);
}

#[test]
fn the_lowest_active_offset_rule_holds_across_a_controller_failover_c03() {
    let mut cluster = Cluster::with_topic();
    cluster.heartbeat(1, SHUT_DOWN);
    cluster.fail_over();
    // The new controller has no offsets for brokers 2 and 3, so broker 1 must wait.
    assert!(!cluster.heartbeat(1, SHUT_DOWN).should_shut_down);
    cluster.heartbeat(2, HeartbeatOptions::default());
    cluster.heartbeat(3, HeartbeatOptions::default());
    assert!(cluster.heartbeat(1, SHUT_DOWN).should_shut_down);
}

#[test]
fn a_broker_that_leads_nothing_or_is_fenced_may_shut_down_at_once_c03() {
    let mut cluster = Cluster::with_topic();
    assert!(cluster.heartbeat(3, SHUT_DOWN).should_shut_down);
    assert_eq!(cluster.state_of(0), (1, 0, 1, vec![1, 2]));
    assert!(cluster.heartbeat(3, SHUT_DOWN).should_shut_down);
    // The next incarnation need not wait for the old session to expire.
    assert_eq!(cluster.register(3, 99).error_code, 0);
}

#[test]
fn a_late_heartbeat_does_not_unfence_a_broker_that_has_shut_down_c03() {
    let mut cluster = Cluster::with_topic();
    assert!(cluster.heartbeat(3, SHUT_DOWN).should_shut_down);
    assert!(cluster.heartbeat(3, HeartbeatOptions::default()).is_fenced);
    cluster.join(3);
    assert!(!cluster.follower.broker(NodeId(3)).unwrap().fenced);
}

#[test]
fn without_eligible_replicas_the_last_isr_member_stays_in_the_isr_and_leads_again_on_return_c03() {
    let mut cluster = Cluster::without_elr(&[1, 2]);
    cluster.create(&[&[1, 2]], &[]);
    cluster.set_isr(&[1]);
    cluster.heartbeat(1, SHUT_DOWN);
    assert_eq!(cluster.state_of(0), (-1, 1, 2, vec![1]));
    cluster.heartbeat(2, HeartbeatOptions::default());
    assert!(cluster.heartbeat(1, SHUT_DOWN).should_shut_down);
    cluster.join(1);
    assert_eq!(cluster.state_of(0), (1, 2, 3, vec![1]));
}

#[test]
fn a_broker_in_controlled_shutdown_may_restart_before_its_session_ends_c02() {
    let mut cluster = Cluster::with_topic();
    cluster.heartbeat(1, SHUT_DOWN);
    assert_eq!(cluster.register(1, 200).error_code, 0);
    let broker = cluster.follower.broker(NodeId(1)).unwrap();
    assert!(broker.fenced && !broker.in_controlled_shutdown);
}

#[test]
fn an_unregistered_broker_is_in_no_isr_and_unknown_afterwards() {
    let mut cluster = Cluster::with_topic();
    let send = |cluster: &mut Cluster| {
        cluster.send(0, UnregisterBrokerRequest { broker_id: 2, ..Default::default() }).error_code
    };
    assert_eq!(send(&mut cluster), 0);
    assert_eq!(cluster.state_of(0), (1, 0, 1, vec![1, 3]));
    assert_eq!(send(&mut cluster), 102);
}

#[test]
fn each_incarnation_that_opens_the_tier_stays_recorded_r03() {
    let mut cluster = Cluster::of(&[1]);
    let mut ids = Vec::new();
    for incarnation in [21, 22] {
        cluster.heartbeat(1, SHUT_DOWN);
        let broker_epoch = cluster.register(1, incarnation).broker_epoch;
        cluster.unfence(1);
        let id = RemoteWriters(&cluster.follower).next_id(NodeId(1)).unwrap();
        assert!(!RemoteWriters(&cluster.follower).contains(id));
        let unknown_tagged_fields = vec![RemoteWriters::heartbeat_field(id)];
        cluster.send(
            1,
            BrokerHeartbeatRequest {
                broker_id: 1,
                broker_epoch,
                unknown_tagged_fields,
                ..Default::default()
            },
        );
        assert_eq!(RemoteWriters(&cluster.follower).next_id(NodeId(1)), Some(id + 1));
        assert!(!RemoteWriters(&cluster.follower).contains(id + 1));
        ids.push(id);
    }
    cluster.send(0, UnregisterBrokerRequest { broker_id: 1, ..Default::default() });
    assert!(ids.iter().all(|id| RemoteWriters(&cluster.follower).contains(*id)));
}
