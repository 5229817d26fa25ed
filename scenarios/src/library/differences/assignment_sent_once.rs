//! A member misses the heartbeat response that gives it a partition. Kafka sends an assignment once,
//! so the partition has no consumer. Highwater repeats it until the member has reported it.

use anyhow::Result;
use testkit::HistoricalBug;
use testkit::model::ClusterSetup;

use super::{Member, move_coordinator};
use crate::ScenarioSpec;
use crate::library::shorthand::topic;
use crate::runner::Runner;

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "a group member misses the response that assigns it a partition";
    let mut scenario = ScenarioSpec::new("differences/assignment-sent-once", title, script);
    scenario.cluster = ClusterSetup::default().set("group.consumer.assignment.interval.ms", 0);
    scenario.topic(topic(&[1, 2, 3]))
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    let coordinator = move_coordinator(runner)?;
    let owner = Member::join(runner, coordinator, "A")?;
    let mut member = Member::join(runner, coordinator, "B")?;
    owner.leave(runner)?;
    let mut heartbeat = |runner: &mut Runner<'_>| -> Result<bool> {
        let assignment = member.send(runner, Default::default())?.assignment;
        Ok(assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty()))
    };
    // Kafka computes assignments in the background.
    let mut is_assigned = false;
    for _ in 0..50 {
        is_assigned = heartbeat(runner)?;
        if is_assigned {
            break;
        }
        runner.cluster.perform(&testkit::model::Action::Sleep(100))?;
    }
    runner.assert("a response assigns the partition to B, which ignores it", is_assigned)?;
    let is_repeated = heartbeat(runner)?;
    if runner.follows_kafka_in(HistoricalBug::AssignmentSentOnce) {
        runner.assert("the next response has no assignment", !is_repeated)
    } else {
        runner.assert("the next response repeats the assignment", is_repeated)
    }
}
