//! Plumbing between Highwater's own crates, with no compatibility promise.

#[cfg(feature = "host")]
use crate::config::BrokerConfig;
#[cfg(feature = "host")]
use crate::host::{Node, NodeOptions, StartError};

/// Like [`Node::start`]. The broker adds `registration_fields` to each BrokerRegistration request.
///
/// # Errors
/// See [`StartError`].
#[cfg(feature = "host")]
pub async fn start_node(
    config: BrokerConfig,
    options: NodeOptions,
    registration_fields: Vec<protocol::UnknownTaggedField>,
) -> Result<Node, StartError> {
    Node::start_boxed(config, options, registration_fields).await
}
