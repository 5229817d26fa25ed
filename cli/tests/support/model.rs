//! Shorthands for reading a cluster's snapshot and logs, and one interface to both kinds of cluster.

use anyhow::{Context, Result, ensure};
use testkit::client::Client;
use testkit::model::snapshot::{Partition, Replica};
use testkit::model::{Action, BackendKind, Error, NodeId, Outcome, Record, Snapshot};
use testkit::real::{Cluster, KafkaCluster};

use super::retry;

/// Lets a test run on Highwater and on Apache Kafka.
pub trait EitherCluster {
    fn kind(&self) -> BackendKind;
    fn client(&self, node: NodeId) -> Result<Client>;
    fn perform(&mut self, action: &Action) -> Result<Outcome, Error>;
    fn snapshot(&self, internal: bool) -> Snapshot;
}

macro_rules! either_cluster {
    ($cluster:ident, $kind:ident) => {
        impl EitherCluster for $cluster {
            fn kind(&self) -> BackendKind {
                BackendKind::$kind
            }

            fn client(&self, node: NodeId) -> Result<Client> {
                $cluster::client(self, node)
            }

            fn perform(&mut self, action: &Action) -> Result<Outcome, Error> {
                $cluster::perform(self, action)
            }

            fn snapshot(&self, internal: bool) -> Snapshot {
                $cluster::snapshot(self, internal)
            }
        }
    };
}

either_cluster!(Cluster, Real);
either_cluster!(KafkaCluster, Kafka);

/// A partition in the first snapshot that has it. A busy broker can miss a snapshot's timeout.
#[track_caller]
pub fn partition_of(cluster: &dyn EitherCluster, topic: &str, index: i32) -> Partition {
    retry("a snapshot with the partition", || {
        let snapshot = cluster.snapshot(topic.starts_with("__"));
        snapshot.partition(topic, index).cloned().with_context(|| format!("{snapshot:?}"))
    })
}

/// A partition's leader. Does not wait for an election.
pub fn leader_of(cluster: &dyn EitherCluster, topic: &str, index: i32) -> Result<NodeId> {
    let leader = partition_of(cluster, topic, index).leader;
    ensure!(leader >= 0, "{topic}-{index} has no leader");
    Ok(leader)
}

/// A running node's report on its replica of partition 0.
#[track_caller]
pub fn replica_on(cluster: &Cluster, node: NodeId, topic: &str) -> Replica {
    retry("the replica's offsets", || {
        let partition = partition_of(cluster, topic, 0);
        let replica = partition.replica(node).filter(|replica| replica.log_end.is_some());
        replica.cloned().with_context(|| format!("{partition:?}"))
    })
}

/// The records in a node's log of partition 0.
pub fn log_on(cluster: &mut Cluster, node: NodeId, topic: &str) -> Result<Vec<Record>> {
    cluster.perform(&Action::read_replica(node, topic, 0))?.records.context("no records")
}

/// Waits until all nodes have the same records in partition 0, and returns them.
#[track_caller]
pub fn equal_logs(cluster: &mut Cluster, topic: &str) -> Vec<Record> {
    retry("equal replicas", || {
        let logs = cluster.nodes().into_iter().map(|node| log_on(cluster, node, topic));
        let mut logs = logs.collect::<Result<Vec<_>>>()?;
        let lengths: Vec<usize> = logs.iter().map(Vec::len).collect();
        ensure!(logs.windows(2).all(|pair| pair[0] == pair[1]), "logs of {lengths:?} records");
        Ok(logs.swap_remove(0))
    })
}

/// Performs a fault action, and returns the id of its fault.
#[track_caller]
pub fn inject(cluster: &mut Cluster, fault: &Action) -> u64 {
    cluster.perform(fault).expect("a fault").fault_ids[0]
}
