//! Whether a node follows the metadata quorum, and what it is waiting for if not. The log and
//! `highwater health` report the same cause.

use std::sync::Arc;
use std::time::Duration;

use controller::client::ControllerClient;
use controller::quorum::QuorumWait;
use controller::rpc::{ControllerHandle, WaitLog};
use protocol::messages::DescribeClusterResponse;
use protocol::{ErrorCode, RequestBody, ResponseBody, UnknownTaggedField};

use crate::core::Broker;
use crate::core::lifecycle::LifecycleState;

/// A tagged field that turns DescribeCluster into a health check. In the response it holds the
/// reason why the node is not following the quorum, or nothing. Other brokers ignore it.
pub const HEALTH_TAG: u32 = 0x4857;

const LOG_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A broker's links to the quorum.
pub(super) struct Health {
    pub(super) client: ControllerClient,
    /// The controller on the same node, if any.
    pub(super) controller: Option<ControllerHandle>,
}

impl Health {
    /// The response to `request`, if it is a health check.
    pub(super) fn respond(&self, core: &Broker, request: &RequestBody) -> Option<ResponseBody> {
        let RequestBody::DescribeCluster(request) = request else { return None };
        request.unknown_tagged_fields.iter().find(|field| field.tag == HEALTH_TAG)?;
        let controller = self.controller.as_ref().and_then(ControllerHandle::waiting_for);
        // A controller must be running before it can be added to the quorum.
        let controller = controller.filter(|wait| *wait != QuorumWait::Membership);
        let waits = [
            controller.map(|wait| format!("the controller is {wait}")),
            self.broker_wait(core).map(|wait| format!("the broker is {wait}")),
        ];
        let text = waits.into_iter().flatten().collect::<Vec<_>>().join("; ");
        let field = UnknownTaggedField { tag: HEALTH_TAG, data: text.into() };
        let response = DescribeClusterResponse {
            cluster_id: core.cluster_id.clone(),
            unknown_tagged_fields: vec![field],
            ..Default::default()
        };
        Some(response.into())
    }

    /// Logs the broker's waits until the task is aborted. The controller logs its own.
    pub(super) async fn log_waits(self: Arc<Self>, core: Arc<Broker>) {
        let mut log = WaitLog::new(core.node, "broker");
        loop {
            log.observe(self.broker_wait(&core));
            tokio::time::sleep(LOG_POLL_INTERVAL).await;
        }
    }

    fn broker_wait(&self, core: &Broker) -> Option<String> {
        let (lifecycle, metadata) = (&core.lifecycle, core.metadata());
        let because = |wait: &str, cause: Option<String>| match cause {
            Some(cause) => format!("waiting {wait} ({cause})"),
            None => format!("waiting {wait}"),
        };
        let (call_error, stream_error) = (self.client.call_error(), self.client.stream_error());
        let wait = match lifecycle.state() {
            LifecycleState::Registering => {
                let rejection = lifecycle.last_rejection();
                let rejection = rejection.map(describe_rejection);
                because("to register with the controller", call_error.or(rejection))
            }
            LifecycleState::Stopping | LifecycleState::Stopped => {
                because("for its controlled shutdown to complete", call_error)
            }
            _ if !lifecycle.has_caught_up() => {
                let (applied, target) = (metadata.image.offset(), lifecycle.epoch().get());
                because(&format!("for metadata, at offset {applied} of {target}"), stream_error)
            }
            _ if stream_error.is_some() => because("for metadata updates", stream_error),
            _ if metadata.image.broker(core.node).is_none_or(|broker| broker.fenced) => {
                because("to be unfenced by the controller", call_error)
            }
            _ => return None,
        };
        Some(wait)
    }
}

fn describe_rejection(code: ErrorCode) -> String {
    let hint = match code {
        ErrorCode::DuplicateBrokerRegistration => {
            "; after a crash this lasts until the previous session expires, otherwise another \
             broker has this node.id"
        }
        ErrorCode::InvalidConfig => crate::core::lifecycle::OTHER_RULES,
        _ => "",
    };
    format!("rejected with {}{hint}", code.kafka_name())
}
