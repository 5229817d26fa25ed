//! H13 (KIP-497, KIP-903): the controller's error for each invalid AlterPartition request, in
//! validation order. Proposing the current ISR is a no-op.
//!
//! Only the simulator can send crafted requests to the controller.

use anyhow::{Context, Result};
use testkit::harness::{ErrorCode, Proposal, Uuid};
use testkit::model::{Action, BackendKind};

use crate::ScenarioSpec;
use crate::library::shorthand::{partition, topic};
use crate::runner::{Runner, TOPIC};
use crate::steps::Code;

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "the controller validates AlterPartition requests";
    let mut scenario = ScenarioSpec::new("H13", title, script);
    scenario.rules = &["H13", "H10", "H11"];
    scenario
        .topic(topic(&[1, 2, 3]))
        .requires("direct requests to the controller", &[BackendKind::Simulated])
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.wait(partition().leader(1))?;
    runner.act(Action::produce(TOPIC, &["a0", "a1"]))?;
    let old = runner.broker_epoch(1)?;
    // Bump the leader epoch, so that a stale one exists.
    runner.act(Action::kill(1))?;
    runner.wait(partition().leader(2))?;
    runner.act(Action::start(1))?;
    let leader_epoch = runner.wait(partition().isr(&[1, 2, 3]))?.leader_epoch;
    let mut epochs = [0; 3];
    for (node, epoch) in (1..).zip(&mut epochs) {
        *epoch = runner.broker_epoch(node)?;
    }
    let [one, two, three] = [(1, epochs[0]), (2, epochs[1]), (3, epochs[2])];
    let good = Proposal {
        sender: two,
        topic_id: runner.topic_id(2)?,
        partition: 0,
        leader_epoch: leader_epoch.context("the partition has no epoch")?,
        partition_epoch: runner.partition_epoch()?,
        isr: vec![one, two, three],
        is_recovering: false,
    };
    let actual = runner.propose("the current ISR", &good)?;
    runner.assert_eq(
        "the partition epoch is unchanged",
        &(Code(actual.0), actual.1),
        &(Code(0), good.partition_epoch),
    )?;
    let with = |change: &dyn Fn(&mut Proposal)| {
        let mut proposal = good.clone();
        change(&mut proposal);
        proposal
    };
    let unknown_id = Uuid([7; 16]);
    for (what, error, proposal) in [
        (
            "an ISR with a stale sender broker epoch",
            ErrorCode::StaleBrokerEpoch,
            with(&|p| p.sender = (2, two.1 - 1)),
        ),
        (
            "an ISR for an unknown topic",
            ErrorCode::UnknownTopicId,
            with(&|p| p.topic_id = unknown_id),
        ),
        (
            "an ISR for an unknown partition",
            ErrorCode::UnknownTopicOrPartition,
            with(&|p| p.partition = 7),
        ),
        (
            "an ISR with a future leader epoch",
            ErrorCode::NotController,
            with(&|p| p.leader_epoch += 1),
        ),
        (
            "an ISR with a future partition epoch",
            ErrorCode::NotController,
            with(&|p| p.partition_epoch += 1),
        ),
        (
            "an ISR with a stale leader epoch",
            ErrorCode::FencedLeaderEpoch,
            with(&|p| p.leader_epoch -= 1),
        ),
        ("an ISR from a follower", ErrorCode::InvalidRequest, with(&|p| p.sender = one)),
        (
            "an ISR with a stale partition epoch",
            ErrorCode::InvalidUpdateVersion,
            with(&|p| p.partition_epoch -= 1),
        ),
        (
            "an ISR with an unassigned broker",
            ErrorCode::InvalidRequest,
            with(&|p| p.isr.push((9, 1))),
        ),
        (
            "an ISR without the leader",
            ErrorCode::InvalidRequest,
            with(&|p| p.isr = vec![one, three]),
        ),
        (
            "three ISR members while RECOVERING",
            ErrorCode::InvalidRequest,
            with(&|p| p.is_recovering = true),
        ),
        (
            "a return to RECOVERING",
            ErrorCode::InvalidRequest,
            with(&|p| (p.isr, p.is_recovering) = (vec![two], true)),
        ),
        (
            "an ISR with b1's old broker epoch",
            ErrorCode::IneligibleReplica,
            with(&|p| p.isr[0].1 = old),
        ),
    ] {
        let actual = runner.propose(what, &proposal)?;
        runner.assert_error("the proposal is rejected with the expected error", actual.0, error)?;
    }
    // INELIGIBLE_REPLICA has bumped the partition epoch.
    let valid = with(&|p| (p.isr, p.partition_epoch) = (vec![two, three], p.partition_epoch + 1));
    let actual = runner.propose("an ISR of b2 and b3", &valid)?;
    runner.assert_eq(
        "a valid proposal bumps the partition epoch",
        &(Code(actual.0), actual.1),
        &(Code(0), valid.partition_epoch + 1),
    )?;
    runner.wait(partition().isr(&[1, 2, 3]))?;
    Ok(())
}
