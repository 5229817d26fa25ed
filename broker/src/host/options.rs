//! Startup options that are not Kafka configuration keys.

use std::sync::Arc;

use replication::trace::{NoTrace, TraceSink};

/// Startup options in addition to the node's configuration.
#[derive(Clone)]
pub struct NodeOptions {
    /// The cluster ID.
    pub cluster_id: String,
    /// Receives the node's trace events.
    pub trace: Arc<dyn TraceSink>,
}

impl NodeOptions {
    /// Options for a node of `cluster_id`, with tracing disabled.
    pub fn new(cluster_id: impl Into<String>) -> Self {
        Self { cluster_id: cluster_id.into(), trace: Arc::new(NoTrace) }
    }
}
