//! When a node starts to serve clients.

use std::pin::Pin;
use std::time::Duration;

use protocol::Offset;

use super::node::Node;
use crate::core::Broker;

const MAX_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Node {
    /// Resolves once the broker is unfenced and lists itself in its metadata. On a node without a
    /// broker, it resolves once the controller has committed metadata.
    pub fn serving(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let (broker, controller) = (self.broker().cloned(), self.controller_status());
        Box::pin(poll_until(move || match (&broker, &controller) {
            (Some(core), _) => is_unfenced(core),
            (None, Some(status)) => {
                let status = status.borrow();
                status.leader.is_some() && status.high_watermark >= Offset::ZERO
            }
            (None, None) => false,
        }))
    }
}

/// Whether the metadata shows this incarnation of the broker as unfenced.
pub(super) fn is_unfenced(core: &Broker) -> bool {
    core.lifecycle.has_caught_up()
        && core.metadata().image.broker(core.node).is_some_and(|broker| !broker.fenced)
}

/// Polls `condition`, frequently at first.
pub(super) async fn poll_until(mut condition: impl FnMut() -> bool) {
    let mut pause = Duration::from_millis(1);
    while !condition() {
        tokio::time::sleep(pause).await;
        pause = (pause + pause / 4).min(MAX_POLL_INTERVAL);
    }
}
