//! Simulated share consumers, and what random runs with share groups cover (INV-S1 to INV-S6).

use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;
use testkit::invariants::{ShareCoverage, ShareGroupFacts};
use testkit::sim::{
    Coverage, RandomRun, ShareConsumerConfig, ShareGroups, SimPlan, Simulation, log_dir,
};

use crate::support::*;

const GROUP: &str = "q";
/// Longer than a heartbeat interval and shorter than a lock.
pub const JOIN_TIME: Duration = Duration::from_secs(7);

pub fn create_group(simulation: &mut Simulation, facts: ShareGroupFacts) -> Result<()> {
    simulation.create_share_group(GROUP, &[TOPIC], facts)
}

/// Starts a member, and runs until it fetches.
pub fn join(simulation: &mut Simulation, config: ShareConsumerConfig) -> Result<u32> {
    let member = simulation.add_share_consumer(config);
    simulation.run_for(JOIN_TIME)?;
    Ok(member)
}

/// A member that accepts every record.
pub fn accepting() -> ShareConsumerConfig {
    ShareConsumerConfig::new(GROUP, &[TOPIC])
}

/// A member that acknowledges nothing.
pub fn forgetful() -> ShareConsumerConfig {
    with!(accepting(), forget_one_in = 1)
}

fn covered(simulation: &Simulation) -> ShareCoverage {
    simulation.coverage().share
}

#[test]
fn records_are_released_with_the_connection_but_a_hung_member_keeps_them() -> Result<()> {
    type Exit = fn(&mut Simulation, u32);
    let closes: Exit = |simulation, member| simulation.leave_group(member, false);
    for (exit, accepted) in
        [(closes, 2), (Simulation::crash_share_consumer, 2), (Simulation::hang, 0)]
    {
        let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
        create_group(&mut simulation, ShareGroupFacts::default())?;
        let member = join(&mut simulation, forgetful())?;
        write(&mut simulation, 1, -1, 2)?;
        simulation.run_for(Duration::from_secs(1))?;
        exit(&mut simulation, member);
        join(&mut simulation, accepting())?;
        assert_eq!(covered(&simulation).accepted, accepted);
        simulation.wait_for_share_groups(Duration::from_secs(30))?;
        assert_eq!((covered(&simulation).accepted, covered(&simulation).redelivered), (2, 2));
    }
    Ok(())
}

#[test]
fn a_group_that_leaves_a_record_unfinished_violates_s3() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    create_group(&mut simulation, ShareGroupFacts::default())?;
    join(&mut simulation, forgetful())?;
    write(&mut simulation, 1, -1, 1)?;
    let error = simulation.wait_for_share_groups(Duration::from_secs(1)).expect_err("still held");
    assert!(error.to_string().contains("INV-S3: q on t-0: offset 0 is neither"), "{error}");
    Ok(())
}

#[test]
fn a_corrupt_batch_header_archives_no_record() -> Result<()> {
    // The positions of the lowest bytes of the last offset delta and the record count.
    for byte in [26, 60] {
        let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
        create_group(&mut simulation, ShareGroupFacts::default())?;
        produce(&mut simulation, 1, -1, &["a", "b"])?;
        write(&mut simulation, 1, -1, 1)?;
        let disk = simulation.node(NodeId(1)).disk.clone();
        let (path, _) = &disk.files(&log_dir(0).join("t-0"), ".log")[0];
        let bit = u8::from(byte == 60);
        disk.flip_bit(path, byte, bit)?;
        join(&mut simulation, accepting())?;
        disk.flip_bit(path, byte, bit)?;
        simulation.wait_for_share_groups(Duration::from_secs(5))?;
        assert_eq!(covered(&simulation).accepted, 3);
    }
    Ok(())
}

#[test]
fn random_runs_cover_every_outcome_and_failover() {
    let plan = with!(SimPlan::default(), share_groups = ShareGroups::Always);
    let mut total = Coverage::default();
    let is_covered = (0..40).any(|seed| {
        let mut coverage = Coverage::default();
        let result = RandomRun::new(plan.script(seed), &plan).play_measured(None, &mut coverage);
        assert!(result.is_ok(), "{}: {result:?}", plan.command(seed, &[]));
        total.merge(coverage);
        let ShareCoverage { accepted, redelivered, archived, removed, .. } = total.share;
        let ShareCoverage { leader_changes, coordinator_changes, .. } = total.share;
        ![accepted, redelivered, archived, removed, leader_changes, coordinator_changes]
            .contains(&0)
    });
    assert!(is_covered, "{:?}", total.share);
}

#[test]
fn share_groups_add_events_without_changing_the_others() {
    let plan = |share_groups| with!(SimPlan::default(), share_groups = share_groups);
    let with = plan(ShareGroups::Always).script(1).events;
    let without = plan(ShareGroups::Never).script(1).events;
    let earlier = with.iter().filter(|event| event.number as usize <= without.len());
    assert!(with.len() > without.len());
    assert!(earlier.map(ToString::to_string).eq(without.iter().map(ToString::to_string)));
    assert_eq!((0..100).filter(|seed| SimPlan::default().has_share_groups(*seed)).count(), 25);
}
