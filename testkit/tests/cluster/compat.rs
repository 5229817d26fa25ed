//! The released fault and wait methods of `Cluster`, where they differ from actions and conditions.

#![allow(deprecated)]

use std::time::Duration;

use anyhow::Result;
use protocol::ApiKey;
use testkit::model::driver::LinkEffect;
use testkit::model::{Action, ErrorKind, MessageType};
use testkit::real::{
    Cluster, EpochStart, Fault, FaultKind, FetchSessions, FollowerSession, Hosting, LinkFilter,
    Message, NodeSpec, NodeState, Proxy, Supervisor,
};

use crate::faults::{TOPIC, fast_failover, produce};
use crate::permit;

#[test]
fn waits_for_fetch_sessions_epochs_and_leaders_s01() {
    let _permit = permit::shared();
    let cluster = fast_failover().with_faults(true).with_metrics(true);
    let mut cluster = cluster.start().expect("a cluster");
    cluster.create_topic(TOPIC, &[&[1, 2, 3]], &[]).expect("a topic");
    produce(&cluster, 1, -1);
    let two = |seen: FetchSessions| seen.open == 2 && seen.partitions == 2;
    let seen = cluster.wait_for_fetch_sessions(1, "two followers", two).expect("one session each");
    let is_incremental = |seen: FollowerSession| seen.id != 0 && seen.epoch > 2;
    let first = cluster
        .wait_for_follower_session(2, 1, "incremental", is_incremental)
        .expect("an incremental session");
    let is_next = |seen: FollowerSession| seen.id == first.id && seen.epoch > first.epoch;
    cluster.wait_for_follower_session(2, 1, "next epoch", is_next).expect("the epoch advances");
    assert_eq!(cluster.fetch_sessions(1).expect("a scrape").evicted, seen.evicted);
    cluster.kill(1).expect("killed");
    let leader = cluster.wait_for_other_leader(TOPIC, 0, 1).expect("another leader");
    let epoch = cluster.wait_for_leader(TOPIC, 0, leader).expect("it leads");
    produce(&cluster, leader, -1);
    let other = 5 - leader;
    let epochs = [EpochStart { epoch: 0, start: 0 }, EpochStart { epoch, start: 1 }];
    for node in [leader, other] {
        cluster.wait_for_epochs(node, TOPIC, 0, &epochs).expect("the epochs of both leaders");
        cluster.wait_for_log_start(node, TOPIC, 0, 0).expect("nothing is deleted");
    }
    let at_another = |seen: FollowerSession| seen.id != 0;
    cluster
        .wait_for_follower_session(other, leader, "at the new leader", at_another)
        .expect("a new session");
}

#[test]
fn the_methods_accept_what_actions_reject() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = fast_failover().brokers(1).with_faults(true).start()?;
    for _ in 0..2 {
        cluster.create_topic(TOPIC, &[&[1]], &[])?;
    }
    assert!(cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[])).is_err());
    cluster.slow_disk(1, Duration::ZERO)?;
    let error = cluster.perform(&Action::slow_disk(1, Duration::ZERO)).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Invalid);
    produce(&cluster, 1, -1);
    produce(&cluster, 1, -1);
    cluster.wait_for_high_watermark(1, TOPIC, 0, 1)?;
    assert_eq!((cluster.leader(TOPIC, 0)?, cluster.high_watermark(1, TOPIC, 0, 0)?), (1, 2));
    let view = cluster.view();
    assert_eq!((view.live[&1].as_slice(), view.partitions[0].isr.as_slice()), (&[1][..], &[1][..]));
    let replica = cluster.replica(1, TOPIC, 0)?;
    let offsets = [replica.log_start, replica.log_end, replica.high_watermark];
    assert_eq!(offsets, [Some(0), Some(2), Some(2)]);
    cluster.wait_for_isr(TOPIC, 0, &[1])?;
    assert_eq!(cluster.wait_for_equal_replicas(TOPIC, 0)?.len(), 2);

    cluster.kill(1)?;
    assert_eq!(cluster.state(1), NodeState::IsDown);
    let path = cluster.data_dir(1).join(format!("{TOPIC}-0/00000000000000000000.log"));
    let mut bytes = std::fs::read(&path)?;
    let end_of_first = bytes.len() / 2;
    bytes[end_of_first - 2] ^= 1;
    std::fs::write(&path, bytes)?;
    let error = format!("{:#}", cluster.read_replica(1, TOPIC, 0).unwrap_err());
    assert!(error.contains("the batch at offset 0 is damaged"), "{error}");
    Ok(())
}

#[test]
fn create_topic_sends_no_fetch_request() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = fast_failover().brokers(1).with_metrics(true).start()?;
    cluster.create_topic(TOPIC, &[&[1]], &[])?;
    let fetches = |cluster: &Cluster| {
        cluster.metrics(1)?.plain("kafka_server_brokertopicmetrics_totalfetchrequests_total")
    };
    assert_eq!(fetches(&cluster)?, 0.0);
    cluster.snapshot(false);
    assert!(fetches(&cluster)? > 0.0);
    Ok(())
}

#[test]
fn released_faults_and_node_specs_convert_to_their_successors_and_back() -> Result<()> {
    let proxy = Proxy::start()?;
    let (faults, way) = (proxy.faults(), LinkFilter::between(1, 2));
    let harm = FaultKind::Hold(Message::Answer(ApiKey::Fetch));
    assert_eq!(harm.to_string(), "hold answer:Fetch");
    let id = faults.add(way, harm)?;
    let effect = LinkEffect::Hold(MessageType::Response(ApiKey::Fetch));
    assert_eq!(faults.find(id).map(|it| (it.filter, it.effect)), Some((way, effect)));
    assert_eq!(faults.end(id), Some(Fault { id, way, harm, held: 0, met: 0 }));
    assert!(faults.active().is_empty());

    let spec = NodeSpec { folder: "node1".into(), ..NodeSpec::default() };
    let supervisor = Supervisor::new(Hosting::OneProcess, None, [(1, spec.clone())].into());
    assert_eq!(supervisor.launch_of(1)?.dir, spec.folder);
    assert_eq!(supervisor.spec(1)?.folder, spec.folder);
    assert!(supervisor.spec(2).is_err());
    Ok(())
}
