//! The last KIP-848 member leaves a group, which becomes a classic one and starts a rebalance. Then
//! the coordinator moves. Kafka's new one sees a stable group, so the departed member's partition has
//! no consumer. Highwater's starts the rebalance again.

use anyhow::Result;
use testkit::HistoricalBug;
use testkit::client::consumer_protocol::subscription;
use testkit::harness::ErrorCode;
use testkit::model::ClusterSetup;
use testkit::model::internal::messages::join_group_request::JoinGroupRequestProtocol;
use testkit::model::internal::messages::{HeartbeatRequest, JoinGroupRequest};

use super::{GROUP, Member, move_coordinator};
use crate::ScenarioSpec;
use crate::library::shorthand::topic;
use crate::runner::{Runner, TOPIC};

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "the coordinator moves just after a group is downgraded to the classic protocol";
    let mut scenario =
        ScenarioSpec::new("differences/downgrade-rebalance-forgotten", title, script);
    scenario.cluster = ClusterSetup::default().set("group.consumer.assignment.interval.ms", 0);
    scenario.topic(topic(&[1, 2, 3]))
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    let coordinator = move_coordinator(runner)?;
    let owner = Member::join(runner, coordinator, "A")?;
    runner.step("a member with the classic protocol joins")?;
    let protocol = JoinGroupRequestProtocol {
        name: "range".to_owned(),
        metadata: subscription(TOPIC, None),
        ..Default::default()
    };
    let join = JoinGroupRequest {
        group_id: GROUP.to_owned(),
        session_timeout_ms: 120_000,
        rebalance_timeout_ms: 120_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![protocol],
        ..Default::default()
    };
    // Version 3 needs no member id in advance.
    let joined = runner.cluster.call(coordinator, 3, join)?;
    runner.assert_error("it is a member", joined.error_code, ErrorCode::None)?;
    owner.leave(runner)?;
    let coordinator = move_coordinator(runner)?;
    let heartbeat = HeartbeatRequest {
        group_id: GROUP.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        ..Default::default()
    };
    let error = runner.cluster.call(coordinator, 3, heartbeat)?.error_code;
    if runner.follows_kafka_in(HistoricalBug::DowngradeRebalanceForgotten) {
        runner.assert_error("its heartbeat shows no rebalance", error, ErrorCode::None)
    } else {
        runner.assert_error(
            "its heartbeat shows a rebalance",
            error,
            ErrorCode::RebalanceInProgress,
        )
    }
}
