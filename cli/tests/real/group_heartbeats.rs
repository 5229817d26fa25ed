//! A third-party KIP-848 member gets its partitions although the heartbeat that grants them times
//! out or arrives after its successors. The test plays the member that gives them up.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, FindCoordinatorRequest,
};
use testkit::client::Client;
use testkit::model::{Action, ClientFault};
use testkit::real::Cluster;

use crate::support::clients::script;
use crate::support::model::inject;
use crate::support::process::Process;
use crate::support::topics::produce;
use crate::support::{Presets, cluster, permit, retry, wait_for};

/// The topic, the group and the member's client id.
pub const NAME: &str = "late";

/// What happens to the heartbeat that grants the partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Grant {
    TimesOut,
    ArrivesLate,
}

fn heartbeat(
    client: &mut Client,
    member_epoch: i32,
    topics: &[&str],
    owned: Option<Vec<TopicPartitions>>,
) -> Result<ConsumerGroupHeartbeatResponse> {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: NAME.into(),
        member_id: "owner".into(),
        member_epoch,
        rebalance_timeout_ms: 600_000,
        subscribed_topic_names: Some(topics.iter().map(|topic| (*topic).to_owned()).collect()),
        topic_partitions: owned,
        ..Default::default()
    };
    let response = client.call(1, request)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(response)
}

/// The assignment of a response, if it has this many partitions.
fn assignment(response: ConsumerGroupHeartbeatResponse, count: usize) -> Result<TopicPartitions> {
    let topics = response.assignment.into_iter().flat_map(|it| it.topic_partitions);
    let mut topics = topics.filter(|topic| topic.partitions.len() == count);
    let topic = topics.next().with_context(|| format!("not assigned {count} partitions"))?;
    Ok(TopicPartitions { topic_id: topic.topic_id, partitions: topic.partitions, ..<_>::default() })
}

fn pause() -> ClientFault {
    ClientFault::pause().api("ConsumerGroupHeartbeat").client_id(NAME).count(1)
}

fn wait_for_hit(cluster: &Cluster, id: u64) {
    wait_for("a paused heartbeat", || cluster.client_fault(id).is_some_and(|it| it.hits == 1));
}

fn wait_for_values(member: &Process, partitions: usize) {
    retry(&format!("the records of {partitions} partitions"), || {
        ensure!(member.stdout() == "value\n".repeat(partitions), "{}", member.output());
        Ok(())
    });
}

/// `member` returns the command of a consumer that prints each value on a line.
pub fn member_consumes_after(grant: Grant, member: impl Fn(&str) -> Command) -> Result<()> {
    let builder = cluster().brokers(1).fast_groups().with_faults(true);
    let mut cluster = builder
        .set("offsets.topic.replication.factor", 1)
        .set("group.consumer.assignment.interval.ms", 0)
        .set("group.consumer.max.session.timeout.ms", 600_000)
        .set("group.consumer.session.timeout.ms", 600_000)
        .start()?;
    cluster.perform(&Action::create_topic(NAME, &[&[1][..]; 4], &[]))?;
    let mut client = cluster.client(1)?;
    for partition in 0..4 {
        produce(&mut client, NAME, partition, &[b"value"]);
    }
    let joined = retry("the coordinator", || {
        client.call(3, FindCoordinatorRequest { key: NAME.into(), ..Default::default() })?;
        heartbeat(&mut client, 0, &[NAME], Some(Vec::new()))
    });
    let epoch = joined.member_epoch;
    assignment(joined, 4)?;

    // Until it has partitions, librdkafka sends full heartbeats, which always get the assignment.
    let member = Process::spawn(&mut member(&cluster.bootstrap()));
    let kept =
        retry("a revocation", || assignment(heartbeat(&mut client, epoch, &[NAME], None)?, 2));
    let epoch = heartbeat(&mut client, epoch, &[NAME], Some(vec![kept]))?.member_epoch;
    wait_for_values(&member, 2);

    // The member reaches the next epoch with the skipped heartbeats, and waits for the partitions.
    heartbeat(&mut client, epoch, &[], None)?;
    let granting = inject(&mut cluster, &Action::ClientFault(pause().skip(2)));
    wait_for_hit(&cluster, granting);
    let next = if grant == Grant::TimesOut { pause().after() } else { pause().skip(2) };
    let next = inject(&mut cluster, &Action::ClientFault(next));
    if grant == Grant::ArrivesLate {
        // Two successors have succeeded, and the third cannot overtake the late heartbeat.
        wait_for_hit(&cluster, next);
    }
    heartbeat(&mut client, epoch, &[], Some(Vec::new()))?;
    cluster.perform(&Action::release(granting))?;
    if grant == Grant::ArrivesLate {
        cluster.perform(&Action::release(next))?;
    }
    wait_for_values(&member, 4);
    Ok(())
}

fn librdkafka_consumes_after(grant: Grant) -> Result<()> {
    let _permit = permit::shared();
    member_consumes_after(grant, |bootstrap| {
        script("group_member_confluent.py", bootstrap, &[NAME])
    })
}

#[test]
#[ignore = "needs confluent-kafka"]
fn librdkafka_gets_partitions_whose_grant_times_out() -> Result<()> {
    librdkafka_consumes_after(Grant::TimesOut)
}

#[test]
#[ignore = "needs confluent-kafka"]
fn librdkafka_gets_partitions_that_a_late_heartbeat_was_granted() -> Result<()> {
    librdkafka_consumes_after(Grant::ArrivesLate)
}
