//! The trait that Highwater and Apache Kafka clusters shared before [`Driver`].

use std::fmt::Debug;

use anyhow::Result;
use protocol::messages::metadata_response::MetadataResponsePartition;
use testkit_client::{Client, ReadRecord};
use testkit_model::driver::NodeOperation;
use testkit_model::{Action, Driver};

use super::views::{find_partition, read_log_files};
use super::waits::has_leaders;
use crate::{Cluster, ClusterDriver, KafkaCluster, KafkaDriver, NodeId, NodeState};

/// A cluster with real sockets and files: Highwater or Apache Kafka.
pub trait RealCluster: Debug {
    /// The backend's name in scenario output.
    fn kind(&self) -> &'static str;

    /// The ids of all nodes, running or not.
    fn nodes(&self) -> Vec<NodeId>;

    /// The node's lifecycle state.
    fn state(&self, node: NodeId) -> NodeState;

    /// Starts a node without waiting for it to become ready.
    ///
    /// # Errors
    /// The node is already running or cannot be started.
    fn start(&mut self, node: NodeId) -> Result<()>;

    /// Crashes a node.
    ///
    /// # Errors
    /// The node is not running.
    fn kill(&mut self, node: NodeId) -> Result<()>;

    /// Performs a controlled shutdown, which moves leadership off the node first.
    ///
    /// # Errors
    /// The node is not running or does not stop cleanly.
    fn stop(&mut self, node: NodeId) -> Result<()>;

    /// Suspends a node. Its sockets stay open but it does not respond.
    ///
    /// # Errors
    /// The node is not running.
    fn freeze(&mut self, node: NodeId) -> Result<()>;

    /// Resumes a frozen node.
    ///
    /// # Errors
    /// The node is not running.
    fn thaw(&mut self, node: NodeId) -> Result<()>;

    /// Downcasts to a Highwater cluster, which also supports network and disk faults.
    fn ours(&self) -> Option<&Cluster> {
        None
    }

    /// The mutable form of [`RealCluster::ours`].
    fn ours_mut(&mut self) -> Option<&mut Cluster> {
        None
    }

    /// The node's client address, as `host:port`.
    fn address(&self, node: NodeId) -> String;

    /// Connects a test client to a broker.
    ///
    /// # Errors
    /// The connection fails.
    fn client(&self, node: NodeId) -> Result<Client>;

    /// Creates a topic with one partition per replica list, whose first entry is the preferred
    /// leader. Waits until all running brokers know the leaders.
    ///
    /// # Errors
    /// Creation fails or times out.
    fn create_topic(
        &mut self,
        topic: &str,
        partitions: &[&[NodeId]],
        configs: &[(&str, &str)],
    ) -> Result<()>;

    /// A partition's metadata, from the first broker that responds.
    ///
    /// # Errors
    /// No broker responds, or the partition is unknown.
    fn partition(&self, topic: &str, partition: i32) -> Result<MetadataResponsePartition>;

    /// Reads all records from a replica's segment files, including uncommitted ones.
    ///
    /// # Errors
    /// The node has no such replica.
    fn read_replica(&self, node: NodeId, topic: &str, partition: i32) -> Result<Vec<ReadRecord>>;

    /// The primitives for performing actions, if this cluster has them.
    fn driver(&mut self) -> Option<Box<dyn Driver + '_>> {
        None
    }
}

/// Forwards to the inherent methods that both kinds of cluster have.
macro_rules! shared_methods {
    ($($method:ident $operation:ident),*) => {
        fn nodes(&self) -> Vec<NodeId> {
            Self::nodes(self)
        }

        fn state(&self, node: NodeId) -> NodeState {
            Self::state(self, node)
        }

        fn address(&self, node: NodeId) -> String {
            Self::address(self, node)
        }

        fn client(&self, node: NodeId) -> Result<Client> {
            Self::client(self, node)
        }

        $(fn $method(&mut self, node: NodeId) -> Result<()> {
            self.operate(node, NodeOperation::$operation)
        })*
    };
}

impl RealCluster for Cluster {
    shared_methods!(start Start, kill Kill, stop Stop, freeze Freeze, thaw Thaw);

    fn kind(&self) -> &'static str {
        "real"
    }

    fn ours(&self) -> Option<&Cluster> {
        Some(self)
    }

    fn ours_mut(&mut self) -> Option<&mut Cluster> {
        Some(self)
    }

    fn create_topic(
        &mut self,
        topic: &str,
        partitions: &[&[NodeId]],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        Cluster::create_topic(self, topic, partitions, configs)
    }

    fn partition(&self, topic: &str, partition: i32) -> Result<MetadataResponsePartition> {
        Cluster::partition(self, topic, partition)
    }

    fn read_replica(&self, node: NodeId, topic: &str, partition: i32) -> Result<Vec<ReadRecord>> {
        Cluster::read_replica(self, node, topic, partition)
    }

    fn driver(&mut self) -> Option<Box<dyn Driver + '_>> {
        Some(Box::new(ClusterDriver::from(self)))
    }
}

impl RealCluster for KafkaCluster {
    shared_methods!(start Start, kill Kill, stop Stop, freeze Freeze, thaw Thaw);

    fn kind(&self) -> &'static str {
        "kafka"
    }

    fn create_topic(
        &mut self,
        topic: &str,
        partitions: &[&[NodeId]],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        self.perform(&Action::create_topic(topic, partitions, configs))?;
        self.wait_for_all("the topic", |metadata| has_leaders(metadata, topic, partitions.len()))
    }

    fn partition(&self, topic: &str, partition: i32) -> Result<MetadataResponsePartition> {
        find_partition(&self.metadata()?, topic, partition)
    }

    fn read_replica(&self, node: NodeId, topic: &str, partition: i32) -> Result<Vec<ReadRecord>> {
        read_log_files(&self.log_dir(node).join(format!("{topic}-{partition}")))
    }

    fn driver(&mut self) -> Option<Box<dyn Driver + '_>> {
        Some(Box::new(KafkaDriver(&*self)))
    }
}
