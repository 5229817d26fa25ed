//! Trace events for controller decisions, and their causes.

use replication::trace::{Event, Why};

use super::directories::dir;
use super::*;
use crate::events;

impl Cluster {
    /// The name and cause of each event produced by `act`.
    fn traced(&mut self, act: impl FnOnce(&mut Self)) -> Vec<(&'static str, Why)> {
        let before = self.follower.clone();
        act(self);
        let delta = ImageDelta::between(&before, &self.follower);
        let events = events::between(&before, &self.follower, &delta);
        events.iter().map(|event: &Event| (event.name(), event.why())).collect()
    }
}

#[test]
fn leader_fencing_shutdown_and_restart_are_traced() {
    let mut cluster = Cluster::with_topic();
    let traced = cluster.traced(|cluster| cluster.fence(1));
    assert_eq!(
        traced,
        [("BrokerFenced", Why::HeartbeatTimeout), ("LeaderElected", Why::HeartbeatTimeout)]
    );
    let traced = cluster.traced(|cluster| cluster.unfence(1));
    assert_eq!(traced, [("BrokerUnfenced", Why::HeartbeatCaughtUp)]);
    cluster.set_isr(&[2, 3, 1]);
    let traced = cluster.traced(|cluster| {
        cluster.heartbeat(2, HeartbeatOptions { shut_down: true, ..HeartbeatOptions::default() });
    });
    assert_eq!(
        traced,
        [
            ("BrokerShuttingDown", Why::ControlledShutdown),
            ("LeaderElected", Why::ControlledShutdown)
        ]
    );
    cluster.advance_ms(20_000);
    cluster.heartbeat(3, HeartbeatOptions::default());
    let traced = cluster.traced(|cluster| assert_eq!(cluster.register(1, 250).error_code, 0));
    assert_eq!(
        traced,
        [("BrokerRegistered", Why::Registration), ("LeaderElected", Why::Registration)]
    );
}

#[test]
fn isr_shrink_and_expansion_are_traced() {
    let mut cluster = Cluster::with_topic();
    let traced = cluster.traced(|cluster| cluster.fence(3));
    assert_eq!(
        traced,
        [("BrokerFenced", Why::HeartbeatTimeout), ("IsrChanged", Why::HeartbeatTimeout)]
    );
    cluster.unfence(3);
    let traced = cluster.traced(|cluster| cluster.set_isr(&[1, 2, 3]));
    assert_eq!(traced, [("IsrChanged", Why::IsrConfirmed)]);
    let traced = cluster.traced(|cluster| cluster.set_isr(&[1, 2]));
    assert_eq!(traced, [("IsrChanged", Why::IsrConfirmed)]);
}

#[test]
fn directory_failure_and_resulting_elections_are_traced_c08() {
    let mut cluster = Cluster::with_dirs();
    let traced = cluster.traced(|cluster| {
        cluster.report_failed(1, &[dir(1, 1)]);
    });
    assert_eq!(
        traced,
        [("DirectoryLost", Why::LogDirectoryFailed), ("LeaderElected", Why::LogDirectoryFailed)]
    );
}

#[test]
fn topic_creation_and_deletion_are_traced_i01() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    let traced = cluster.traced(|cluster| cluster.create(&[&[1, 2], &[2, 3]], &[]));
    let elected = ("LeaderElected", Why::LeaderChosenByController);
    assert_eq!(traced, [("TopicCreated", Why::TopicLifecycle), elected, elected]);
    let traced = cluster.traced(|cluster| {
        let topic_names = vec![TOPIC.to_owned()];
        let request = protocol::messages::DeleteTopicsRequest { topic_names, ..Default::default() };
        cluster.send(5, request);
    });
    assert_eq!(traced, [("TopicDeleted", Why::TopicLifecycle)]);
}

#[test]
fn loss_of_last_isr_member_is_traced() {
    let mut cluster = Cluster::of(&[1]);
    cluster.create(&[&[1]], &[]);
    let traced = cluster.traced(|cluster| cluster.fence(1));
    assert_eq!(
        traced,
        [("BrokerFenced", Why::HeartbeatTimeout), ("LeaderElected", Why::NoLeaderAvailable)]
    );
}

#[test]
fn elections_with_empty_isr_are_traced_c06() {
    let mut cluster = Cluster::of(&[1, 2]);
    cluster.create(&[&[1, 2]], &[("min.insync.replicas", "2")]);
    cluster.fence(1);
    cluster.fence(2);
    let traced = cluster.traced(|cluster| cluster.unfence(1));
    let unfenced = ("BrokerUnfenced", Why::HeartbeatCaughtUp);
    assert_eq!(traced, [unfenced, ("LeaderElected", Why::EligibleLeader)]);
    cluster.unfence(2);
    cluster.set_isr(&[1, 2]);
    cluster.fence(1);
    cluster.fence(2);
    cluster.advance_ms(10_000);
    assert_eq!(cluster.register(1, 201).error_code, 0);
    assert_eq!(cluster.register(2, 202).error_code, 0);
    let traced = cluster.traced(|cluster| {
        cluster.unfence(1);
        cluster.unfence(2);
    });
    assert_eq!(traced[2..], [("LeaderElected", Why::LastKnownLeader)]);
}

#[test]
fn config_changes_are_traced_without_secrets() {
    use crate::records::{Config, MetadataRecord};

    let mut image = Cluster::with_topic().follower;
    let mut change = |resource_type, name: &str, key: &str, value: Option<&str>| {
        let (resource_name, key, value) = (name.into(), key.into(), value.map(Into::into));
        let record = MetadataRecord::from(Config { resource_type, resource_name, key, value });
        let (before, mut delta) = (image.clone(), ImageDelta::default());
        image.apply_batch(before.offset().next(), before.epoch(), &[record], &mut delta).unwrap();
        let events = events::between(&before, &image, &delta);
        events.iter().map(ToString::to_string).collect::<String>()
    };
    let set = change(2, TOPIC, "segment.ms", Some("2000"));
    assert!(set.starts_with(&format!("topic:{TOPIC} segment.ms = 2000;")), "{set}");
    assert_eq!(change(2, TOPIC, "segment.ms", Some("2000")), "");
    assert!(change(2, TOPIC, "segment.ms", None).contains(" = ;"));
    let secret = change(4, "", "ssl.key.password", Some("hunter2"));
    assert!(secret.starts_with("broker:default ssl.key.password = [hidden];"), "{secret}");
}
