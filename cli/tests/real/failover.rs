//! Leaders are killed, frozen and restarted under load, and no acknowledged record is lost, moved
//! or duplicated (INV-I2, INV-I6, INV-I14). This exercises fencing on session expiry (C01) and
//! idempotent retries across a failover (X02).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use testkit::client::describe_quorum_request;
use testkit::model::{Action, Condition};
use testkit::producer::{Acknowledged, RetryingProducer};
use testkit::real::{Cluster, NodeId};

use crate::support::model::{equal_logs, leader_of, partition_of};
use crate::support::{Presets, SESSION_TIMEOUT, TIMEOUT, cluster, permit, wait_for};

const TOPIC: &str = "ledger";

/// A shorter history would prove little.
const MIN_RECORDS: usize = 200;

fn start(session_timeout: Duration) -> Cluster {
    let mut cluster = cluster()
        .fast_failover()
        .set("broker.session.timeout.ms", session_timeout.as_millis())
        .set("replica.lag.time.max.ms", 3000)
        .start()
        .expect("a cluster");
    cluster
        .perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[("min.insync.replicas", "2")]))
        .expect("a topic with three replicas");
    cluster
}

/// A producer running on its own thread.
struct Load {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    thread: std::thread::JoinHandle<Vec<Acknowledged>>,
}

impl Load {
    fn start(bootstrap: &str) -> Load {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let (stopping, counter) = (stop.clone(), acknowledged.clone());
        let bootstrap = bootstrap.to_owned();
        let thread = std::thread::spawn(move || {
            let mut producer = RetryingProducer::new(&bootstrap, TOPIC, 0).expect("a producer");
            let mut number = 0;
            while !stopping.load(Ordering::SeqCst) {
                let value = format!("record {number}");
                producer.send(value.as_bytes(), TIMEOUT).expect("acknowledged in time");
                number += 1;
                counter.store(number, Ordering::SeqCst);
                std::thread::sleep(Duration::from_millis(20));
            }
            producer.history
        });
        Load { stop, acknowledged, thread }
    }

    fn wait_for_total(&self, total: usize) {
        wait_for("acknowledged records", || self.acknowledged.load(Ordering::SeqCst) >= total);
    }

    fn wait_for_more(&self, more: usize) {
        self.wait_for_total(self.acknowledged.load(Ordering::SeqCst) + more);
    }

    /// Waits for enough acknowledged records, then stops the producer and returns them all.
    fn finish(self) -> Vec<Acknowledged> {
        self.wait_for_total(MIN_RECORDS + 1);
        self.stop.store(true, Ordering::SeqCst);
        self.thread.join().expect("the producer ends without a panic")
    }
}

/// Every acknowledged record is at its offset on every replica, and nowhere else.
fn check_history(cluster: &mut Cluster, history: &[Acknowledged]) {
    assert!(history.len() > MIN_RECORDS, "only {} records were acknowledged", history.len());
    let log = equal_logs(cluster, TOPIC);
    let mut offsets: BTreeMap<&[u8], Vec<i64>> = BTreeMap::new();
    for record in &log {
        let value = record.value.as_deref().unwrap_or_default();
        offsets.entry(value.as_bytes()).or_default().push(record.offset);
    }
    for acknowledged in history {
        let found = offsets.get(acknowledged.value.as_slice());
        let value = String::from_utf8_lossy(&acknowledged.value);
        assert_eq!(found, Some(&vec![acknowledged.offset]), "{value}");
    }
}

/// The node that leads the metadata quorum.
fn active_controller(cluster: &Cluster, through: NodeId) -> NodeId {
    let request = describe_quorum_request();
    let response = cluster.client(through).expect("a client").call(2, request).expect("a response");
    response.topics[0].partitions[0].leader_id
}

#[test]
fn killing_leaders_loses_no_acknowledged_record() {
    let _permit = permit::shared();
    let mut cluster = start(SESSION_TIMEOUT);
    let load = Load::start(&cluster.bootstrap());
    load.wait_for_more(50);
    let first = leader_of(&cluster, TOPIC, 0).expect("a leader");
    cluster.perform(&Action::kill(first)).expect("killed");
    let second = cluster
        .wait(Condition::on(TOPIC, 0).not_leader(first))
        .expect("an election")
        .node
        .expect("a second leader");
    cluster.perform(&Action::start(first)).expect("started again");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the first is in the ISR again");
    cluster.perform(&Action::kill(second)).expect("killed");
    cluster.wait(Condition::on(TOPIC, 0).not_leader(second)).expect("a third leader");
    cluster.perform(&Action::start(second)).expect("started again");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the second is in the ISR again");
    let history = load.finish();
    check_history(&mut cluster, &history);
}

#[test]
fn freezing_a_leader_past_its_session_loses_no_acknowledged_record() {
    let _permit = permit::shared();
    let mut cluster = start(SESSION_TIMEOUT);
    let load = Load::start(&cluster.bootstrap());
    load.wait_for_more(50);
    let frozen = leader_of(&cluster, TOPIC, 0).expect("a leader");
    cluster.perform(&Action::freeze(frozen)).expect("frozen");
    cluster.wait(Condition::on(TOPIC, 0).not_leader(frozen)).expect("another leader");
    // The new leader must get ahead of the frozen one.
    load.wait_for_more(50);
    cluster.perform(&Action::thaw(frozen)).expect("thawed");
    cluster
        .wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3]))
        .expect("the frozen one is in the ISR again");
    let history = load.finish();
    check_history(&mut cluster, &history);
}

#[test]
fn killing_the_active_controller_loses_no_acknowledged_record() {
    let _permit = permit::shared();
    let mut cluster = start(SESSION_TIMEOUT);
    let load = Load::start(&cluster.bootstrap());
    load.wait_for_more(50);
    let victim = active_controller(&cluster, 1);
    cluster.perform(&Action::kill(victim)).expect("killed");
    let survivor = if victim == 1 { 2 } else { 1 };
    let next = cluster
        .wait_for("another active controller", |cluster| {
            let leader = active_controller(cluster, survivor);
            if leader >= 0 && leader != victim {
                Ok(Ok(leader))
            } else {
                Ok(Err(leader.to_string()))
            }
        })
        .expect("another active controller");
    assert_ne!(next, victim);
    cluster.perform(&Action::start(victim)).expect("started again");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the victim is in the ISR again");
    let history = load.finish();
    check_history(&mut cluster, &history);
}

#[test]
fn killing_all_nodes_loses_no_acknowledged_record() {
    let _permit = permit::shared();
    let mut cluster = start(SESSION_TIMEOUT);
    let load = Load::start(&cluster.bootstrap());
    load.wait_for_more(100);
    for node in cluster.nodes() {
        cluster.perform(&Action::kill(node)).expect("killed");
    }
    for node in cluster.nodes() {
        cluster.perform(&Action::start(node)).expect("started again");
    }
    cluster.wait_until_all_live().expect("all live again");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("a full ISR");
    let epoch = partition_of(&cluster, TOPIC, 0).leader_epoch;
    // Outlast the sessions of the killed processes, whose expiry must not cause an election.
    std::thread::sleep(2 * SESSION_TIMEOUT);
    let settled = partition_of(&cluster, TOPIC, 0).leader_epoch;
    assert_eq!(epoch, settled, "leadership did not stabilize");
    let history = load.finish();
    check_history(&mut cluster, &history);
}

#[test]
fn c03_controlled_shutdown_moves_leadership_first_and_loses_nothing() {
    let _permit = permit::shared();
    // Sessions never expire here, so only the controlled shutdown can move leadership.
    let mut cluster = start(10 * TIMEOUT);
    let load = Load::start(&cluster.bootstrap());
    load.wait_for_more(50);
    let leader = leader_of(&cluster, TOPIC, 0).expect("a leader");
    cluster.perform(&Action::stop(leader)).expect("a clean stop");
    let marker = cluster.data_dir(leader).join(".kafka_cleanshutdown");
    assert!(marker.is_file(), "the clean shutdown marker is missing");
    let next = leader_of(&cluster, TOPIC, 0).expect("the leader had moved before the stop");
    assert_ne!(next, leader);
    load.wait_for_more(50);
    cluster.perform(&Action::start(leader)).expect("started again");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("in the ISR again");
    let history = load.finish();

    check_history(&mut cluster, &history);
}
