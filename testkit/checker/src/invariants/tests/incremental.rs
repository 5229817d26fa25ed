//! Tests that the checks of only what changed find what the full ones find.

use super::*;

#[test]
fn changed_logs_are_compared_again() {
    let mut checker = healthy();
    let one = [batch(2, 1, "m2"), batch(3, 1, "m3")];
    let other = [batch(2, 1, "x"), batch(3, 1, "m3")];
    checker.on_replica(LEADER, &partition(), leader(2, 4), appended(&one));
    checker.on_replica(FOLLOWER, &partition(), follower(2, 4), appended(&other));
    assert_eq!(checker.violations(), []);
    checker.check_changed_logs();
    assert_violated(&checker, "I1");
}

#[test]
fn changed_partitions_are_checked_like_the_whole_metadata() {
    for (facts, invariant) in [
        (cluster(LEADER, 0, 2, &[LEADER]), "I10"),
        (cluster(LEADER, 1, 2, &[FOLLOWER]), "I11"),
        (cluster(LEADER, 1, 2, &[LEADER, FOLLOWER, NodeId(3)]), "I4"),
    ] {
        let (mut whole, mut changed) = (healthy(), healthy());
        whole.on_cluster(facts.clone());
        changed.on_partitions(facts.partitions);
        assert_violated(&changed, invariant);
        assert_eq!(changed.violations(), whole.violations());
        assert_eq!(changed.cluster_facts(), whole.cluster_facts());
    }
}
