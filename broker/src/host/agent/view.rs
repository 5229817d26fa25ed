//! Serves the node's own view to its supervisor.

use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use controller::ClusterImage;
use controller::node::NodeStatus;
use controller::rpc::{ControllerHandle, ControllerHost};
use parking_lot::Mutex;
use protocol::NodeId;
use tokio::runtime::Handle;

use super::{Agent, VIEW};
use crate::config::BrokerConfig;
use crate::core::Broker;
use crate::core::view::{LocalController, NodeView};

/// How long to wait for a controller that is blocked on its disk, before using older metadata.
const IMAGE_TIMEOUT: Duration = Duration::from_millis(250);

struct Controller {
    handle: ControllerHandle,
    runtime: Handle,
    static_voters: Vec<NodeId>,
    /// The committed metadata as of the last view, so that polling does not wake the controller.
    image: Arc<Mutex<ClusterImage>>,
}

/// Responds to [`VIEW`] requests for a node with these roles.
pub(in crate::host) fn serve_view(
    agent: &Agent,
    config: &BrokerConfig,
    broker: Option<&Arc<Broker>>,
    controller: Option<&ControllerHost>,
) {
    let broker = broker.map(Arc::downgrade);
    let controller = controller.map(|controller| Controller {
        handle: controller.handle(),
        runtime: Handle::current(),
        static_voters: config.quorum.voters.iter().map(|voter| voter.id).collect(),
        image: Arc::default(),
    });
    agent.serve(VIEW, move |internal: bool| {
        let state = controller.as_ref().and_then(Controller::state);
        let local = controller.as_ref().zip(state.as_ref()).map(|(controller, (status, image))| {
            LocalController { status: *status, image, static_voters: &controller.static_voters }
        });
        let broker = broker.as_ref().and_then(Weak::upgrade);
        Ok(NodeView::of(broker.as_deref(), local, internal))
    });
}

impl Controller {
    /// The controller's status and committed metadata, unless it has stopped.
    fn state(&self) -> Option<(NodeStatus, ClusterImage)> {
        let watched = self.handle.status();
        watched.has_changed().ok()?;
        let status = *watched.borrow();
        if self.image.lock().offset() < status.high_watermark {
            let (handle, cached) = (self.handle.clone(), self.image.clone());
            let (finished, on_finished) = mpsc::channel::<()>();
            self.runtime.spawn(async move {
                if let Ok(image) = handle.image().await {
                    let mut cached = cached.lock();
                    if cached.offset() < image.offset() {
                        *cached = image;
                    }
                }
                drop(finished);
            });
            let _ = on_finished.recv_timeout(IMAGE_TIMEOUT);
        }
        Some((status, self.image.lock().clone()))
    }
}
