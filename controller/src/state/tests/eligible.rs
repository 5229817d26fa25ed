//! Eligible leader replicas (C06): membership, elections and the feature flag. Expectations were
//! recorded by killing, stopping and restarting Kafka 4.4.0 brokers.

use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;

use super::elections::{PREFERRED, UNCLEAN, error_of};
use super::*;
use crate::image::LeaderRecoveryState;

const MIN_ISR: &str = "min.insync.replicas";
const EMPTY: Vec<i32> = Vec::new();
const OF_TOPIC: (i8, &str) = (2, TOPIC);
const OF_CLUSTER: (i8, &str) = (4, "");

impl Cluster {
    /// Like [`Cluster::of`], with ELR disabled.
    pub(super) fn without_elr(brokers: &[i32]) -> Self {
        let mut cluster = Self::empty();
        assert_eq!(cluster.set_elr(0), 0);
        for id in brokers {
            cluster.join(*id);
        }
        cluster
    }

    pub(super) fn set_elr(&mut self, level: i16) -> i16 {
        let update = FeatureUpdateKey {
            feature: "eligible.leader.replicas.version".into(),
            max_version_level: level,
            upgrade_type: if level == 0 { 2 } else { 1 },
            ..Default::default()
        };
        let feature_updates = vec![update];
        self.send(2, UpdateFeaturesRequest { feature_updates, ..Default::default() }).error_code
    }

    /// Fences and restarts a broker.
    pub(super) fn restart(&mut self, id: i32, cleanly: bool) {
        self.fence(id);
        self.start(id, cleanly);
    }

    /// Registers and unfences a new incarnation of a fenced broker.
    fn start(&mut self, id: i32, cleanly: bool) {
        self.advance_ms(10_000);
        let incarnation = 1 + self.follower.offset().get() as u8;
        let error = match cleanly {
            true => self.register_after_clean_stop(id, incarnation),
            false => self.register(id, incarnation).error_code,
        };
        assert_eq!(error, 0);
        self.unfence(id);
    }
}

/// One partition with this min.insync.replicas.
fn partition_of(replicas: &[i32], min_isr: &str) -> Cluster {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    cluster.create(&[replicas], &[(MIN_ISR, min_isr)]);
    cluster
}

/// Observed on Kafka 4.4.0 by killing and restarting two of three brokers.
#[test]
fn replicas_leaving_isr_below_min_are_eligible_until_it_recovers_c06() {
    let mut cluster = partition_of(&[1, 2, 3], "2");
    cluster.fence(2);
    assert_eq!(cluster.elr_state(), (1, vec![1, 3], EMPTY, EMPTY));
    cluster.fence(3);
    assert_eq!(cluster.elr_state(), (1, vec![1], vec![3], EMPTY));
    cluster.fence(1);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1, 3], vec![1]));
    cluster.unfence(3);
    assert_eq!(cluster.elr_state(), (3, vec![3], vec![1], EMPTY));
    cluster.unfence(2);
    cluster.set_isr(&[3, 2]);
    assert_eq!(cluster.elr_state(), (3, vec![3, 2], EMPTY, EMPTY));
}

/// As observed on Kafka 4.4.0, but triggered by AlterPartition instead of fencing.
#[test]
fn isr_shrink_moves_replicas_to_elr_c06() {
    let mut cluster = partition_of(&[1, 2, 3], "3");
    cluster.set_isr(&[1]);
    assert_eq!(cluster.elr_state(), (1, vec![1], vec![2, 3], EMPTY));
    cluster.set_isr(&[1, 3]);
    assert_eq!(cluster.elr_state(), (1, vec![1, 3], vec![2], EMPTY));
    cluster.set_isr(&[1, 2, 3]);
    assert_eq!(cluster.elr_state(), (1, vec![1, 2, 3], EMPTY, EMPTY));
}

/// `min.insync.replicas` is capped at the replica count (H06).
#[test]
fn min_isr_is_capped_at_replica_count_c06() {
    let mut cluster = partition_of(&[1], "2");
    assert_eq!(cluster.elr_state(), (1, vec![1], EMPTY, EMPTY));
    cluster.fence(1);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1], vec![1]));
    cluster.unfence(1);
    assert_eq!(cluster.elr_state(), (1, vec![1], EMPTY, EMPTY));
    assert_eq!(cluster.partition(0).leader_recovery_state, LeaderRecoveryState::Recovered);
}

/// Observed on Kafka 4.4.0 by killing and restarting both replicas.
#[test]
fn unclean_shutdown_leaves_elr_and_last_known_leader_is_elected_c06() {
    let mut cluster = partition_of(&[1, 2], "2");
    cluster.fence(1);
    assert_eq!(cluster.elr_state(), (2, vec![2], vec![1], EMPTY));
    cluster.fence(2);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1, 2], vec![2]));
    assert_eq!(error_of(&mut cluster, PREFERRED, TOPIC, 0), 80);
    assert_eq!(error_of(&mut cluster, UNCLEAN, TOPIC, 0), 83);
    cluster.start(1, false);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![2], vec![2]));
    cluster.start(2, false);
    assert_eq!(cluster.elr_state(), (2, vec![2], EMPTY, EMPTY));
    assert_eq!(cluster.partition(0).leader_recovery_state, LeaderRecoveryState::Recovering);
}

/// Observed on Kafka 4.4.0 by stopping and restarting both replicas.
#[test]
fn clean_shutdown_keeps_replica_in_elr_c06() {
    let mut cluster = partition_of(&[1, 2], "2");
    cluster.heartbeat(2, HeartbeatOptions { shut_down: true, ..Default::default() });
    assert_eq!(cluster.elr_state(), (1, vec![1], vec![2], EMPTY));
    cluster.heartbeat(1, HeartbeatOptions { shut_down: true, ..Default::default() });
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1, 2], vec![1]));
    cluster.heartbeat(1, HeartbeatOptions { shut_down: true, ..Default::default() });
    cluster.start(2, true);
    assert_eq!(cluster.elr_state(), (2, vec![2], vec![1], EMPTY));
    assert_eq!(cluster.partition(0).leader_recovery_state, LeaderRecoveryState::Recovered);
}

/// A clean shutdown counts only for the currently registered epoch.
#[test]
fn clean_shutdown_of_older_epoch_is_ignored_c06() {
    let mut cluster = partition_of(&[1, 2], "2");
    cluster.fence(2);
    let older = cluster.broker_epoch(2);
    cluster.advance_ms(10_000);
    assert_eq!(cluster.register_after_clean_stop(2, 90), 0);
    assert_eq!(cluster.elr_state(), (1, vec![1], vec![2], EMPTY));
    let mut request = Cluster::registration(2, 91);
    request.previous_broker_epoch = older;
    cluster.advance_ms(10_000);
    assert_eq!(cluster.send(4, request).error_code, 0);
    assert_eq!(cluster.elr_state(), (1, vec![1], EMPTY, EMPTY));
}

/// An ISR member that shut down uncleanly does not move to the ELR.
#[test]
fn unclean_shutdown_removes_replica_from_isr_without_elr_c06() {
    let mut cluster = partition_of(&[1, 2, 3], "2");
    cluster.set_isr(&[1, 2]);
    cluster.advance_ms(10_000);
    for id in [1, 3] {
        cluster.heartbeat(id, HeartbeatOptions::default());
    }
    // The session has expired, but no tick has fenced the broker yet.
    assert_eq!(cluster.register(2, 95).error_code, 0);
    assert_eq!(cluster.elr_state(), (1, vec![1], EMPTY, EMPTY));
}

#[test]
fn unclean_shutdown_of_sole_member_records_last_known_leader_c06() {
    let mut cluster = partition_of(&[1, 2, 3], "2");
    cluster.set_isr(&[1]);
    cluster.restart(2, false);
    cluster.restart(3, false);
    assert_eq!(cluster.elr_state(), (1, vec![1], EMPTY, EMPTY));
    cluster.advance_ms(10_000);
    assert_eq!(cluster.register(1, 97).error_code, 0);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, EMPTY, vec![1]));
    // Any other live replica needs an explicit unclean election.
    cluster.unfence(2);
    assert_eq!(cluster.elr_state().0, -1);
    assert_eq!(error_of(&mut cluster, PREFERRED, TOPIC, 0), 80);
    assert_eq!(error_of(&mut cluster, UNCLEAN, TOPIC, 0), 0);
    assert_eq!(cluster.elr_state(), (2, vec![2], EMPTY, EMPTY));
}

/// In KAFKA-19522, a fenced last known leader was elected.
#[test]
fn last_known_leader_is_elected_only_when_unfenced_c06() {
    let mut cluster = partition_of(&[1, 2], "1");
    cluster.set_isr(&[1]);
    cluster.advance_ms(10_000);
    cluster.heartbeat(2, HeartbeatOptions::default());
    assert_eq!(cluster.register(1, 97).error_code, 0);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, EMPTY, vec![1]));
    cluster.tick();
    assert_eq!(cluster.elr_state().0, -1);
    cluster.unfence(1);
    assert_eq!(cluster.elr_state(), (1, vec![1], EMPTY, EMPTY));
}

#[test]
fn unclean_election_clears_elr_c06() {
    let mut cluster = partition_of(&[1, 2, 3], "2");
    cluster.set_isr(&[1, 2]);
    cluster.fence(2);
    cluster.fence(1);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1, 2], vec![1]));
    assert_eq!(error_of(&mut cluster, UNCLEAN, TOPIC, 0), 0);
    assert_eq!(cluster.elr_state(), (3, vec![3], EMPTY, EMPTY));
}

/// ELR members take precedence even if unclean elections are enabled.
#[test]
fn an_eligible_replica_is_elected_before_an_unclean_leader_c06() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    let unclean = ("unclean.leader.election.enable", "true");
    cluster.create(&[&[3, 1, 2]], &[(MIN_ISR, "2"), unclean]);
    cluster.set_isr(&[3, 2]);
    cluster.alter(cluster.proposal(&[3]));
    assert_eq!(cluster.elr_state(), (3, vec![3], vec![2], EMPTY));
    cluster.fence(3);
    assert_eq!(cluster.elr_state(), (2, vec![2], vec![3], EMPTY));
    assert_eq!(cluster.partition(0).leader_recovery_state, LeaderRecoveryState::Recovered);
}

#[test]
fn a_failed_directory_leaves_its_replica_eligible_and_not_electable_c06_c08() {
    let mut cluster = Cluster::with_dirs();
    assert_eq!(configs::alter(&mut cluster, 2, TOPIC, MIN_ISR, 0, Some("3")).0, 0);
    cluster.report_failed(1, &[directories::dir(1, 1)]);
    assert_eq!(cluster.elr_state(), (2, vec![2, 3], vec![1], EMPTY));
    cluster.fence(2);
    cluster.fence(3);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1, 2, 3], vec![3]));
}

/// Directory 1 is removed from the broker's configuration, so its replica of partition 0 is empty.
#[test]
fn replica_recreated_in_another_directory_leaves_elr_c06_c08() {
    let mut cluster = Cluster::with_dirs();
    assert_eq!(configs::alter(&mut cluster, 2, TOPIC, MIN_ISR, 0, Some("3")).0, 0);
    for id in 1..=3 {
        cluster.fence(id);
    }
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1, 2, 3], vec![3]));
    cluster.advance_ms(10_000);
    assert_eq!(cluster.register_with_dirs(1, 99, &[directories::dir(1, 2)], true), 0);
    cluster.unfence(1);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1, 2, 3], vec![3]), "its directory is gone");
    assert_eq!(cluster.assign(1, directories::dir(1, 2), &[0]), (0, vec![0]));
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![2, 3], vec![3]));
    assert_eq!(cluster.partition(1).leader.get(), 1, "the other directory is intact");
}

#[test]
fn reassignment_removes_dropped_replicas_from_elr_c06_c07() {
    let mut cluster = partition_of(&[1, 2], "2");
    cluster.set_isr(&[1]);
    assert_eq!(cluster.elr_state(), (1, vec![1], vec![2], EMPTY));
    reassignment::reassign(&mut cluster, Some(&[1, 3]));
    assert_eq!(cluster.elr_state(), (1, vec![1], vec![2], EMPTY));
    cluster.set_isr(&[1, 3]);
    assert_eq!(cluster.elr_state(), (1, vec![1, 3], EMPTY, EMPTY));
    cluster.set_isr(&[1]);
    reassignment::reassign(&mut cluster, Some(&[1]));
    assert_eq!(cluster.elr_state(), (1, vec![1], EMPTY, EMPTY));
}

fn set_min_isr(cluster: &mut Cluster, (kind, name): (i8, &str), value: &str) {
    assert_eq!(configs::alter(cluster, kind, name, MIN_ISR, 0, Some(value)).0, 0);
}

/// A partition whose minimum of 2 is set on `resource`.
fn with_min_isr_on(resource: (i8, &str)) -> Cluster {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    cluster.create(&[&[1, 2, 3]], &[]);
    set_min_isr(&mut cluster, resource, "2");
    cluster
}

/// Kafka 4.4.0 clears the ELR at every change.
#[test]
fn min_isr_change_clears_elr_only_if_the_partition_can_then_commit_c06() {
    for resource in [OF_TOPIC, OF_CLUSTER] {
        let mut cluster = with_min_isr_on(resource);
        cluster.set_isr(&[1]);
        let epoch = cluster.state_of(0).1;
        for value in ["3", "2"] {
            set_min_isr(&mut cluster, resource, value);
            assert_eq!(cluster.elr_state(), (1, vec![1], vec![2, 3], EMPTY));
        }
        set_min_isr(&mut cluster, resource, "1");
        assert_eq!(cluster.elr_state(), (1, vec![1], EMPTY, EMPTY));
        assert_eq!(cluster.state_of(0).1, epoch);
    }
}

/// Kafka 4.4.0 elects no leader.
#[test]
fn min_isr_change_keeps_the_candidates_of_a_leaderless_partition_c06() {
    for (resource, value) in [(OF_TOPIC, "1"), (OF_TOPIC, "3"), (OF_CLUSTER, "1")] {
        let mut cluster = with_min_isr_on(resource);
        [1, 2, 3].into_iter().for_each(|id| cluster.fence(id));
        set_min_isr(&mut cluster, resource, value);
        cluster.start(1, true);
        assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![2, 3], vec![3]));
        cluster.start(2, true);
        assert_eq!(cluster.elr_state().0, 2);
    }
}

#[test]
fn an_isr_change_decided_under_another_min_isr_is_rejected_h13() {
    let changes: [fn(&mut Cluster); 5] = [
        |cluster| set_min_isr(cluster, OF_TOPIC, "3"),
        |cluster| set_min_isr(cluster, OF_CLUSTER, "3"),
        |cluster| set_min_isr(cluster, OF_TOPIC, "1"),
        |cluster| assert_eq!(configs::alter(cluster, 2, TOPIC, MIN_ISR, 1, None).0, 0),
        // A leader's own value gives way to the cluster's.
        |cluster| assert_eq!([cluster.set_elr(0), cluster.set_elr(1)], [0, 0]),
    ];
    for (at, change) in changes.into_iter().enumerate() {
        let mut cluster = with_min_isr_on(if at == 1 { OF_CLUSTER } else { OF_TOPIC });
        let stale = cluster.proposal(&[1, 2]);
        change(&mut cluster);
        let error = cluster.alter(stale).1.error_code;
        assert_eq!(error, ErrorCode::InvalidUpdateVersion.code(), "change {at}");
        cluster.set_isr(&[1, 2]);
    }
}

/// Codes and messages match Kafka 4.4.0.
#[test]
fn min_insync_replicas_has_one_value_for_all_brokers_while_the_feature_is_on_c06() {
    let mut cluster = Cluster::of(&[1]);
    let default = cluster.follower.configs(&ConfigResource::default_broker()).cloned().unwrap();
    assert_eq!(default, [(MIN_ISR.to_owned(), "1".to_owned())].into());
    let (code, text) = configs::alter(&mut cluster, 4, "1", MIN_ISR, 0, Some("2"));
    assert_eq!(code, 40);
    assert_eq!(text, "Broker-level min.insync.replicas cannot be altered while ELR is enabled.");
    let (code, text) = configs::alter(&mut cluster, 4, "", MIN_ISR, 1, None);
    assert_eq!(code, 40);
    assert_eq!(text, "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.");
    assert_eq!(cluster.set_elr(0), 0);
    assert_eq!(configs::alter(&mut cluster, 4, "1", MIN_ISR, 0, Some("2")).0, 0);
    assert_eq!(configs::alter(&mut cluster, 4, "", MIN_ISR, 1, None).0, 0);
    assert_eq!(cluster.set_elr(1), 0);
    assert!(cluster.follower.configs(&ConfigResource::broker(NodeId(1))).is_none());
    assert_eq!(cluster.follower.configs(&ConfigResource::default_broker()), Some(&default));
}

#[test]
fn initial_min_isr_comes_from_controller_config_c06() {
    let properties = BTreeMap::from([(MIN_ISR.to_owned(), "2".to_owned())]);
    let config = ControllerConfig::from_properties(CLUSTER, NodeId(100), 7, &properties).unwrap();
    let cluster = Cluster::with_config(config);
    let default = cluster.follower.configs(&ConfigResource::default_broker()).unwrap();
    assert_eq!(default.get(MIN_ISR).map(String::as_str), Some("2"));
    assert_eq!(cluster.follower.features().get("eligible.leader.replicas.version"), Some(&1));
}

/// Without ELR the last member stays in the ISR, starting at the downgrade.
#[test]
fn disabling_elr_clears_it_and_restores_last_isr_c06() {
    let mut cluster = partition_of(&[1, 2], "2");
    cluster.fence(1);
    assert_eq!(cluster.set_elr(0), 0);
    assert_eq!(cluster.elr_state(), (2, vec![2], EMPTY, EMPTY));
    assert_eq!(cluster.set_elr(1), 0);
    cluster.fence(2);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![2], vec![2]));
    assert_eq!(cluster.set_elr(0), 0);
    assert_eq!(cluster.elr_state(), (-1, vec![2], EMPTY, EMPTY));
    cluster.start(2, false);
    assert_eq!(cluster.elr_state(), (2, vec![2], EMPTY, EMPTY));
    cluster.fence(2);
    assert_eq!(cluster.elr_state(), (-1, vec![2], EMPTY, EMPTY));
    // Re-enabling keeps the ISR member. After an unclean shutdown it leads as the last known
    // leader.
    assert_eq!(cluster.set_elr(1), 0);
    assert_eq!(cluster.elr_state(), (-1, vec![2], EMPTY, EMPTY));
    cluster.start(2, false);
    assert_eq!(cluster.elr_state(), (2, vec![2], EMPTY, EMPTY));
    assert_eq!(cluster.partition(0).leader_recovery_state, LeaderRecoveryState::Recovering);
}

#[test]
fn snapshot_preserves_elr_and_older_records_have_none_c06() {
    let mut cluster = partition_of(&[1, 2, 3], "3");
    for id in [3, 2, 1] {
        cluster.fence(id);
    }
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![1, 2, 3], vec![1]));
    let snapshot = cluster.follower.to_snapshot().to_bytes();
    let read = crate::records::MetadataSnapshot::from_bytes(&snapshot).unwrap();
    assert_eq!(ClusterImage::from_snapshot(&read).unwrap(), cluster.follower);
    // A record from an older version, with only the topic id, partition 4, leader 1 and the ISR.
    let older: &[u8] = &[10, 0, 16, 4, 42, 1, 1, 64, 1];
    let record = <crate::records::Partition as prost::Message>::decode(older).unwrap();
    let partition = PartitionImage::from_record(&record);
    assert_eq!((partition.isr, partition.leader), (vec![NodeId(1)], NodeId(1)));
    assert!(partition.eligible_leader_replicas.is_empty() && partition.last_known_elr.is_empty());
}

#[test]
fn disabling_elr_keeps_an_eligible_replica_and_not_a_last_leader_that_crashed_c10() {
    let mut cluster = partition_of(&[1, 2], "2");
    cluster.fence(2);
    cluster.fence(1);
    cluster.start(1, false);
    assert_eq!(cluster.elr_state(), (-1, EMPTY, vec![2], vec![1]));
    assert_eq!(cluster.set_elr(0), 0);
    assert_eq!(cluster.elr_state(), (-1, vec![2], EMPTY, EMPTY));
}
