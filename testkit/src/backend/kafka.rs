//! The Apache Kafka backend. Starting Kafka takes longer than most scenarios, so a cluster can be
//! reused.

use anyhow::{Context, Result, ensure};
use protocol::messages::DeleteTopicsRequest;

use super::{Backend, ClusterRequirements, Process, RealBackend};
use crate::client::{delete_topics_request, error_name};
use crate::real::{KafkaCluster, RealCluster};

/// A backend that runs Apache Kafka processes.
pub type KafkaBackend = RealBackend<KafkaCluster>;

impl RealBackend<KafkaCluster> {
    /// Starts a Kafka cluster and waits until every broker is live.
    ///
    /// # Errors
    /// Fails if Kafka or Java is not installed, or the cluster does not start.
    pub fn start_kafka(needs: ClusterRequirements) -> Result<Self> {
        Self::kafka_from_setup(&ClusterRequirements { first_voters: 0, ..needs }.into())
    }

    /// Restarts or resumes every node and deletes all topics, ready for the next scenario.
    ///
    /// # Errors
    /// Fails if a node does not recover or a topic cannot be deleted.
    pub fn clear(&mut self) -> Result<()> {
        for node in self.nodes() {
            match self.process(node) {
                Process::IsDown => self.start(node)?,
                Process::Runs | Process::IsFrozen => self.thaw(node)?,
            }
        }
        let cluster = self.cluster();
        cluster.wait_until_all_live()?;
        let known = cluster.metadata()?.topics;
        let names: Vec<&str> = known.iter().filter_map(|topic| topic.name.as_deref()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let node = *cluster.responsive().first().context("no node is running")?;
        let request = DeleteTopicsRequest { timeout_ms: 20_000, ..delete_topics_request(&names) };
        let response = cluster.client(node)?.call(5, request)?;
        for topic in response.responses {
            ensure!(
                topic.error_code == 0,
                "cannot delete topic {:?}: error {}",
                topic.name,
                error_name(topic.error_code)
            );
        }
        cluster.wait_for_all("the topics to be deleted", |metadata| {
            let known = metadata.topics.len();
            if known == 0 { Ok(()) } else { Err(format!("{known} topics remain")) }
        })
    }
}
