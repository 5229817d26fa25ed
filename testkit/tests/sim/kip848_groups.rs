//! KIP-848 groups under coordinator failover during reconciliation, commits, loading, static
//! rejoins and protocol migration. Ownership stays exclusive, and epochs and offsets never regress
//! (INV-G2 to INV-G4).

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::NodeId;
use replication::bugs::HistoricalBug;
use testkit::model::ClientFault;
use testkit::sim::disk::CrashKind;
use testkit::sim::{EmbeddedProtocol, Kip848MemberSettings, MemberSettings, SimSetup, Simulation};

use crate::groups::{GROUP, PARTITIONS, cluster, coordinator, wait_until_assigned};
use crate::support::{TOPIC, until};

fn small(seed: u64) -> Result<Simulation> {
    cluster(SimSetup::new(seed).set("min.insync.replicas", 2))
}

fn settings(instance_id: Option<&str>) -> Kip848MemberSettings {
    Kip848MemberSettings {
        group: GROUP.into(),
        topic: TOPIC.into(),
        partitions: PARTITIONS,
        instance_id: instance_id.map(str::to_owned),
        session_timeout: Duration::from_millis(1500),
        rebalance_timeout: Duration::from_millis(2000),
        interval: Duration::from_millis(100),
        revocation: Duration::from_millis(250),
    }
}

fn classic() -> MemberSettings {
    MemberSettings {
        group: GROUP.into(),
        topic: TOPIC.into(),
        partitions: PARTITIONS,
        session_timeout: Duration::from_millis(1500),
        rebalance_timeout: Duration::from_millis(2000),
        interval: Duration::from_millis(100),
        language: EmbeddedProtocol::Consumer,
    }
}

fn add(simulation: &mut Simulation, count: usize) -> Vec<u32> {
    (0..count).map(|_| simulation.add_kip848_member(settings(None))).collect()
}

fn commits(simulation: &Simulation) -> u64 {
    let of = |id: u32| {
        let kip848_member = simulation.kip848_member(id).map(|member| member.commits());
        kip848_member.or(simulation.member(id).map(|member| member.commits())).unwrap_or(0)
    };
    (1..100).map(of).sum()
}

fn wait_for_commits(simulation: &mut Simulation, more: u64) -> Result<()> {
    let wanted = commits(simulation) + more;
    until(simulation, "more commits", move |simulation| commits(simulation) >= wanted)
}

fn wait_until_replicated(simulation: &mut Simulation) -> Result<()> {
    until(simulation, "full ISRs", Simulation::is_replicated_everywhere)
}

fn owned(simulation: &Simulation, id: u32) -> Result<Vec<i32>> {
    let member = simulation.kip848_member(id).context("not a KIP-848 member")?;
    Ok(member.assignment().context("the member is still reconciling")?.1)
}

/// Kills the coordinator and returns its node id.
fn kill_coordinator(simulation: &mut Simulation) -> Result<NodeId> {
    let victim = coordinator(simulation)?;
    simulation.crash(victim, CrashKind::KeepPageCache)?;
    Ok(victim)
}

fn finish(simulation: &mut Simulation, killed: Option<NodeId>) -> Result<()> {
    wait_until_assigned(simulation)?;
    wait_for_commits(simulation, 20)?;
    if let Some(killed) = killed {
        simulation.start(killed)?;
        wait_until_replicated(simulation)?;
        wait_until_assigned(simulation)?;
    }
    simulation.check_everything()
}

#[test]
fn new_member_is_assigned_an_equal_share() -> Result<()> {
    let mut simulation = small(1)?;
    let mut members = add(&mut simulation, 1);
    wait_until_assigned(&mut simulation)?;
    ensure!(owned(&simulation, members[0])?.len() == 4);
    members.extend(add(&mut simulation, 1));
    simulation.run_for(Duration::from_millis(300))?;
    wait_until_assigned(&mut simulation)?;
    for member in members {
        ensure!(owned(&simulation, member)?.len() == 2);
    }
    finish(&mut simulation, None)
}

#[test]
fn coordinator_crashes_during_reconciliation() -> Result<()> {
    for seed in 0..20 {
        let mut simulation = small(seed)?;
        let members = add(&mut simulation, 2);
        wait_until_assigned(&mut simulation)?;
        add(&mut simulation, 2);
        until(&mut simulation, "a revocation", |simulation| {
            members.iter().any(|id| simulation.kip848_member(*id).is_some_and(|m| m.is_revoking()))
        })?;
        simulation.run_for(Duration::from_millis(25 * seed))?;
        let victim = kill_coordinator(&mut simulation)?;
        finish(&mut simulation, Some(victim)).with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}

#[test]
fn coordinator_crashes_during_commits_and_its_successor_while_loading() -> Result<()> {
    for seed in 0..15 {
        let mut simulation = small(seed)?;
        add(&mut simulation, 3);
        wait_for_commits(&mut simulation, 30)?;
        let first = kill_coordinator(&mut simulation)?;
        until(&mut simulation, "the next leader", move |simulation| {
            coordinator(simulation).is_ok_and(|next| next != first)
        })?;
        simulation.run_for(Duration::from_micros(300 * seed))?;
        let second = kill_coordinator(&mut simulation)?;
        simulation.start(first)?;
        finish(&mut simulation, Some(second)).with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}

#[test]
fn partitioned_coordinator_reassigns_no_partitions() -> Result<()> {
    for seed in 0..10 {
        let mut simulation = small(seed)?;
        add(&mut simulation, 2);
        wait_for_commits(&mut simulation, 20)?;
        let victim = coordinator(&simulation)?;
        simulation.isolate(victim, None);
        add(&mut simulation, 1);
        wait_for_commits(&mut simulation, 20).with_context(|| format!("seed {seed}"))?;
        simulation.heal_network();
        wait_until_replicated(&mut simulation)?;
        finish(&mut simulation, None).with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}

#[test]
fn partitions_of_a_hung_member_are_reassigned() -> Result<()> {
    for seed in 0..5 {
        let mut simulation = small(seed)?;
        let members = add(&mut simulation, 3);
        wait_until_assigned(&mut simulation)?;
        simulation.hang(members[1]);
        let killed = (seed % 2 == 1).then(|| kill_coordinator(&mut simulation)).transpose()?;
        finish(&mut simulation, killed).with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}

#[test]
fn static_member_keeps_its_assignment_across_rejoin_and_failover() -> Result<()> {
    for seed in 0..8 {
        let mut simulation = small(seed)?;
        let first = simulation.add_kip848_member(settings(Some("one")));
        let other = simulation.add_kip848_member(settings(Some("two")));
        wait_until_assigned(&mut simulation)?;
        let had = owned(&simulation, first)?;
        let others = owned(&simulation, other)?;
        simulation.leave_group(first, true);
        until(&mut simulation, "the member to leave", |simulation| {
            simulation.has_left_group(first)
        })?;
        let killed = (seed % 2 == 1).then(|| kill_coordinator(&mut simulation)).transpose()?;
        let again = simulation.add_kip848_member(settings(Some("one")));
        wait_until_assigned(&mut simulation).with_context(|| format!("seed {seed}"))?;
        ensure!(
            owned(&simulation, again)? == had,
            "seed {seed}: the static member's assignment changed"
        );
        ensure!(
            owned(&simulation, other)? == others,
            "seed {seed}: the other member's assignment changed"
        );
        finish(&mut simulation, killed).with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}

/// A second process with the same instance id waits until the first one is gone.
#[test]
fn instance_id_cannot_be_reused_before_its_session_expires() -> Result<()> {
    let mut simulation = small(3)?;
    let first = simulation.add_kip848_member(settings(Some("one")));
    wait_until_assigned(&mut simulation)?;
    let second = simulation.add_kip848_member(settings(Some("one")));
    simulation.run_for(Duration::from_secs(4))?;
    ensure!(owned(&simulation, first)?.len() == 4);
    ensure!(owned(&simulation, second).is_err(), "two members share an instance id");
    simulation.hang(first);
    finish(&mut simulation, None)?;
    ensure!(owned(&simulation, second)?.len() == 4);
    Ok(())
}

/// Replaces the members one by one with members of the other protocol. The coordinator is killed
/// shortly after replacement number `crash_at`.
fn roll(
    simulation: &mut Simulation,
    members: &[u32],
    to_new: bool,
    (crash_at, after): (usize, Duration),
) -> Result<(Vec<u32>, NodeId)> {
    let mut replaced = Vec::new();
    let mut killed = None;
    for (at, member) in members.iter().enumerate() {
        simulation.leave_group(*member, false);
        let new = match to_new {
            true => simulation.add_kip848_member(settings(None)),
            false => simulation.add_member(classic()),
        };
        replaced.push(new);
        if at == crash_at {
            simulation.run_for(after)?;
            killed = Some(kill_coordinator(simulation)?);
        }
        until(simulation, "the member to leave", |simulation| simulation.has_left_group(*member))?;
        wait_until_assigned(simulation).with_context(|| format!("after replacement {at}"))?;
    }
    Ok((replaced, killed.context("no coordinator was killed")?))
}

fn migrate_and_back(seed: u64, crash_at: usize) -> Result<()> {
    let mut simulation = small(seed)?;
    let classics: Vec<u32> = (0..3).map(|_| simulation.add_member(classic())).collect();
    wait_until_assigned(&mut simulation)?;
    wait_for_commits(&mut simulation, 20)?;
    let crash = (crash_at, Duration::from_millis(17 * (seed % 12)));
    let (new, killed) = roll(&mut simulation, &classics, true, crash)?;
    finish(&mut simulation, Some(killed))?;
    let (_, killed) = roll(&mut simulation, &new, false, crash)?;
    finish(&mut simulation, Some(killed))
}

#[test]
fn group_upgrades_and_downgrades_across_failovers() -> Result<()> {
    for seed in 0..24 {
        let crash_at = seed as usize % 3;
        migrate_and_back(seed, crash_at).with_context(|| {
            format!("seed {seed}, coordinator killed during replacement {crash_at}")
        })?;
    }
    Ok(())
}

/// The last KIP-848 member's partitions are reassigned even if a failover interrupts the rebalance
/// that its departure starts.
#[test]
fn downgrade_interrupted_by_failover_leaves_no_partition_unassigned() -> Result<()> {
    for seed in 0..6 {
        let mut simulation = small(seed)?;
        let last = add(&mut simulation, 1)[0];
        for _ in 0..2 {
            simulation.add_member(classic());
        }
        wait_until_assigned(&mut simulation)?;
        wait_for_commits(&mut simulation, 20)?;
        simulation.leave_group(last, false);
        until(&mut simulation, "the member to leave", |simulation| {
            simulation.has_left_group(last)
        })?;
        simulation.run_for(Duration::from_millis(10 * seed))?;
        let victim = kill_coordinator(&mut simulation)?;
        finish(&mut simulation, Some(victim)).with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}

/// Whether the group settles after a member's partitions are granted to a heartbeat that arrives
/// after its successors.
fn settles_after_a_late_heartbeat(bugs: &[HistoricalBug]) -> Result<bool> {
    let (long, second) = (Duration::from_secs(30), Duration::from_secs(1));
    let setup = SimSetup::new(1).with_bugs(bugs);
    let mut simulation = cluster(setup.set("group.consumer.session.timeout.ms", 10_000))?;
    let slow = Kip848MemberSettings { rebalance_timeout: long, ..settings(None) };
    let owner = simulation
        .add_kip848_member(Kip848MemberSettings { revocation: 8 * second, ..slow.clone() });
    wait_until_assigned(&mut simulation)?;
    let waiting = simulation.add_kip848_member(Kip848MemberSettings { interval: second, ..slow });
    let is_revoking =
        move |it: &Simulation| it.kip848_member(owner).is_some_and(|it| it.is_revoking());
    until(&mut simulation, "a revocation", is_revoking)?;

    let pause = ClientFault::pause().api("ConsumerGroupHeartbeat").client_id(format!("c{waiting}"));
    let late = simulation.inject_client_fault(&pause.count(1))?;
    until(&mut simulation, "its acknowledgement", |it| owned(it, owner).is_ok())?;
    ensure!(owned(&simulation, waiting)?.is_empty(), "the grant should be pending");
    ensure!(simulation.remove_client_fault(late)?.is_some_and(|fault| fault.hits == 1));
    simulation.run_for(5 * second)?;
    Ok(simulation.groups_are_settled())
}

#[test]
fn a_grant_to_a_late_heartbeat_is_repeated() -> Result<()> {
    ensure!(settles_after_a_late_heartbeat(&[])?);
    ensure!(!settles_after_a_late_heartbeat(&[HistoricalBug::AssignmentSentOnce])?);
    Ok(())
}
