//! Log directories on real disks: a directory fails alone when its volume fills up (C08), and logs
//! unknown to the metadata are kept as strays (I01).

use std::fs;
use std::path::Path;

use testkit::model::{Action, Condition};
use testkit::producer::RetryingProducer;
use testkit::real::Cluster;

use crate::support::model::leader_of;
use crate::support::volume::Volume;
use crate::support::{Presets, TIMEOUT, cluster, permit};

const TOPIC: &str = "ledger";

/// The partitions stored in the log directory `dir`.
fn partitions_in(dir: &Path) -> Vec<i32> {
    let names = fs::read_dir(dir).expect("the log directory").filter_map(|entry| {
        entry.ok()?.file_name().to_str()?.strip_prefix("ledger-")?.parse().ok()
    });
    names.collect()
}

fn offline_replicas(cluster: &Cluster, requested: i32, index: i32) -> Vec<i32> {
    let mut client = cluster.client(requested).expect("a client");
    let response = client.metadata().expect("metadata");
    let topic = response.topics.iter().find(|topic| topic.name.as_deref() == Some(TOPIC));
    let partitions = &topic.expect("the topic").partitions;
    let found = partitions.iter().find(|partition| partition.partition_index == index);
    found.expect("the partition").offline_replicas.clone()
}

#[test]
#[ignore = "needs the privilege to mount a tmpfs"]
fn c08_a_full_volume_moves_only_its_own_leaders_and_recovers_after_a_restart() {
    let _permit = permit::shared();
    let root = tempfile::tempdir().expect("a directory");
    let second = root.path().join("second");
    let volume = Volume::mount(&second);
    let (first, dir) = (root.path().join("first"), second.join("data"));
    let dirs = format!("{},{}", first.display(), dir.display());
    let mut cluster = cluster()
        .set_on(1, "log.dirs", dirs)
        .fast_failover()
        .set("replica.lag.time.max.ms", 3000)
        .set("log.index.size.max.bytes", 65536)
        .start()
        .expect("a cluster");
    let replicas: &[i32] = &[1, 2, 3];
    cluster.perform(&Action::create_topic(TOPIC, &[replicas; 4], &[])).expect("a topic");
    let lost = partitions_in(&dir);
    let kept = partitions_in(&first);
    assert_eq!((lost.len(), kept.len()), (2, 2), "two partitions in each directory");
    let bootstrap = cluster.bootstrap();
    let send = |index: i32, count: usize| {
        let mut producer = RetryingProducer::new(&bootstrap, TOPIC, index).expect("a producer");
        for number in 0..count {
            let value = format!("{index}: {number} {}", "x".repeat(2000));
            producer.send(value.as_bytes(), TIMEOUT).expect("acknowledged in time");
        }
    };
    for index in 0..4 {
        send(index, 5);
    }
    volume.fill();
    for index in &lost {
        // The write that hits the full volume fails and is retried at the new leader.
        send(*index, 20);
        cluster.wait(Condition::on(TOPIC, *index).isr(&[2, 3])).expect("the ISR without node 1");
        assert_ne!(leader_of(&cluster, TOPIC, *index).expect("a leader"), 1);
        assert_eq!(offline_replicas(&cluster, 2, *index), [1]);
    }
    for index in &kept {
        send(*index, 5);
        assert_eq!(leader_of(&cluster, TOPIC, *index).expect("a leader"), 1);
        cluster.wait(Condition::on(TOPIC, *index).isr(replicas)).expect("a full ISR");
    }
    assert_eq!(
        partitions_in(&first).len(),
        2,
        "offline logs must not be recreated in another directory"
    );
    let output = cluster.output(1);
    assert!(output.contains("log directory failed") && output.contains("second/data"), "{output}");
    cluster.perform(&Action::kill(1)).expect("killed");
    volume.empty();
    cluster.perform(&Action::start(1)).expect("started again");
    for index in 0..4 {
        cluster.wait(Condition::on(TOPIC, index).isr(replicas)).expect("everything is back");
    }
    for index in lost {
        let log = std::fs::metadata(dir.join(format!("{TOPIC}-{index}")));
        assert!(log.is_ok(), "in its own directory");
        assert!(offline_replicas(&cluster, 2, index).is_empty());
    }
}

fn values(cluster: &mut Cluster) -> Vec<Vec<u8>> {
    // Metadata shows a leader slightly before it serves requests.
    let records = cluster.wait_for("node 1 to lead", |cluster| {
        Ok(cluster.client(1)?.read_all(TOPIC, 0, 0).map_err(|error| error.to_string()))
    });
    let records = records.expect("records");
    records.into_iter().filter_map(|record| record.value).collect()
}

/// Simulates a broker configured with the wrong controllers: the cluster id matches, but its topics
/// are unknown. Their logs are renamed to `-stray`, and restored when it rejoins its own quorum
/// (I01).
#[test]
fn i01_a_broker_keeps_the_logs_of_topics_unknown_to_the_cluster() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().brokers(1).start().expect("a node");
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[])).expect("a topic");
    let mut producer = RetryingProducer::new(&cluster.bootstrap(), TOPIC, 0).expect("a producer");
    producer.send(b"kept", TIMEOUT).expect("acknowledged");
    let dir = cluster.data_dir(1);
    let (metadata, hidden) = (dir.join("__cluster_metadata-0"), dir.join("hidden"));
    cluster.perform(&Action::kill(1)).expect("killed");
    fs::rename(&metadata, &hidden).expect("renamed");
    cluster.perform(&Action::start(1)).expect("a node of a new quorum");
    let names = || fs::read_dir(&dir).expect("a directory").filter_map(|entry| entry.ok());
    let is_stray = |entry: fs::DirEntry| entry.file_name().to_string_lossy().ends_with("-stray");
    cluster
        .wait_for("the log to be set aside", |_| {
            Ok(if names().any(is_stray) { Ok(()) } else { Err("it is not".to_owned()) })
        })
        .expect("a stray directory");
    assert!(partitions_in(&dir).is_empty());
    cluster
        .perform(&Action::create_topic(TOPIC, &[&[1]], &[]))
        .expect("another topic of that name");
    assert!(values(&mut cluster).is_empty());

    cluster.perform(&Action::kill(1)).expect("killed");
    fs::remove_dir_all(&metadata).expect("removed");
    fs::rename(&hidden, &metadata).expect("renamed");
    cluster.perform(&Action::start(1)).expect("a node of its own quorum");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1])).expect("a leader");
    assert_eq!(values(&mut cluster), [b"kept"]);
    assert!(!names().any(is_stray), "an empty log must not be kept as a stray");
}
