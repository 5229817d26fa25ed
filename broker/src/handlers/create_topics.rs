//! CreateTopics.
//!
//! A client's request is forwarded to the controller, which responds once the topics are committed.
//! This broker's metadata may lag briefly; as in Kafka, a Metadata request in that window gets
//! `UNKNOWN_TOPIC_OR_PARTITION` and the client retries. The controller handles the version
//! differences: v4 accepts -1 for defaults, v5 returns configs, v7 returns topic ids.

use std::sync::Arc;

use protocol::messages::CreateTopicsRequest;

use super::forward;
use crate::core::reply::Responder;
use crate::core::{Broker, CallContext};

pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: CreateTopicsRequest,
    reply: Responder,
) {
    forward::to_controller(core, context, request.into(), reply);
}

#[cfg(test)]
mod tests {
    use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

    use crate::handlers::testing::{TestBroker, response_of};

    #[test]
    fn relays_controller_response() {
        let broker = TestBroker::new();
        let inbox = broker.send(7, CreateTopicsRequest::default());
        broker.one_call().respond(CreateTopicsResponse::default());
        response_of::<CreateTopicsRequest>(&inbox, 7);
    }
}
