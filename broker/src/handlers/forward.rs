//! Forwards admin requests to the active controller and relays its responses.
//!
//! DeleteTopics, CreatePartitions, ElectLeaders, AlterPartitionReassignments,
//! ListPartitionReassignments, DescribeQuorum, AddRaftVoter, RemoveRaftVoter, UnregisterBroker,
//! UnregisterController, UpdateFeatures, AlterClientQuotas, CreateAcls, DeleteAcls and
//! AlterUserScramCredentials arrive directly. CreateTopics and config changes go through their own
//! handlers first. Messages keep the client's version, principal and address. The controller
//! authorizes and responds after committing; as in Kafka, this broker's metadata may lag briefly.
//!
//! If no response arrives, every item (or the top level, if the API has one) gets
//! `REQUEST_TIMED_OUT`, although the request may have taken effect. `timeout_ms` can shorten the
//! wait. As in Kafka, a zero or negative value times out without forwarding, except for the
//! read-only ListPartitionReassignments and for AddRaftVoter.

use std::time::Duration;

use controller::error_responses;
use protocol::{ErrorCode, RequestBody, ResponseBody};

use crate::core::host::CallError;
use crate::core::reply::{Responder, throttled};
use crate::core::{Broker, CallContext};

/// Forwards a request and passes the controller's response, or an error response, to `reply`.
pub(super) fn to_controller(
    core: &Broker,
    context: &CallContext,
    request: RequestBody,
    reply: Responder,
) {
    let version = context.api_version;
    let sent = request.clone();
    let Some(timeout) = timeout_of(&request, core.config.request_timeout) else {
        return super::respond(
            reply,
            error_responses::response(&sent, version, ErrorCode::RequestTimedOut),
        );
    };
    let on_response = Box::new(move |result: Result<ResponseBody, CallError>| {
        let response = match result {
            Ok(response) if response.api_key() == sent.api_key() => response,
            Ok(response) => {
                tracing::error!(
                    sent = ?sent.api_key(),
                    received = ?response.api_key(),
                    "unexpected response type from the controller"
                );
                error_responses::response(&sent, version, ErrorCode::UnknownServerError)
            }
            Err(error) => {
                tracing::warn!(api_key = ?sent.api_key(), %error, "a forwarded request failed");
                error_responses::response(&sent, version, code_of(&error))
            }
        };
        // The controller enforces the mutation quota and returns the throttle time.
        let throttle = u64::try_from(response.throttle_time_ms()).unwrap_or(0);
        reply(throttled(response, Duration::from_millis(throttle)));
    });
    let client = core.quotas.client_identity(context);
    core.host.controller.forward(client, &context.peer, version, request, timeout, on_response);
}

/// The client-facing error code for a failed controller call.
fn code_of(error: &CallError) -> ErrorCode {
    match error {
        CallError::TimedOut => ErrorCode::RequestTimedOut,
        CallError::Failed(_) => ErrorCode::UnknownServerError,
    }
}

/// The request's timeout, capped at and defaulting to `limit`. `None` if it has already expired.
fn timeout_of(request: &RequestBody, limit: Duration) -> Option<Duration> {
    let requested = match request {
        RequestBody::CreateTopics(request) => request.timeout_ms,
        RequestBody::DeleteTopics(request) => request.timeout_ms,
        RequestBody::CreatePartitions(request) => request.timeout_ms,
        RequestBody::ElectLeaders(request) => request.timeout_ms,
        RequestBody::UpdateFeatures(request) => request.timeout_ms,
        RequestBody::AlterPartitionReassignments(request) => request.timeout_ms,
        RequestBody::AddRaftVoter(request) if request.timeout_ms > 0 => request.timeout_ms,
        RequestBody::ListPartitionReassignments(request) if request.timeout_ms > 0 => {
            request.timeout_ms
        }
        _ => return Some(limit),
    };
    let millis = u64::try_from(requested).ok().filter(|millis| *millis > 0)?;
    Some(Duration::from_millis(millis).min(limit))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::messages::delete_topics_request::DeleteTopicState;
    use protocol::messages::delete_topics_response::DeletableTopicResult;
    use protocol::messages::{
        DeleteTopicsRequest, DeleteTopicsResponse, DescribeQuorumRequest, ElectLeadersRequest,
        IncrementalAlterConfigsResponse, ListPartitionReassignmentsRequest,
        UnregisterBrokerRequest, UnregisterControllerRequest,
    };
    use protocol::{ErrorCode, RequestBody};

    use crate::core::host::CallError;
    use crate::handlers::testing::{TestBroker, response_of};

    fn delete(name: &str, timeout_ms: i32) -> DeleteTopicsRequest {
        DeleteTopicsRequest {
            topics: vec![DeleteTopicState {
                name: Some(name.into()),
                ..DeleteTopicState::default()
            }],
            timeout_ms,
            ..DeleteTopicsRequest::default()
        }
    }

    #[test]
    fn forwards_request_and_response_unchanged() {
        let broker = TestBroker::new();
        let inbox = broker.send(6, delete("t", 5_000));
        assert!(inbox.take().is_none(), "responded before the controller did");
        let call = broker.one_call();
        assert_eq!((call.version, call.timeout), (6, Duration::from_secs(5)));
        assert_eq!(call.request, RequestBody::DeleteTopics(delete("t", 5_000)));
        let decided = DeleteTopicsResponse {
            responses: vec![DeletableTopicResult {
                name: Some("t".into()),
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                ..DeletableTopicResult::default()
            }],
            ..DeleteTopicsResponse::default()
        };
        call.respond(decided.clone());
        assert_eq!(response_of::<DeleteTopicsRequest>(&inbox, 6), decided);
    }

    #[test]
    fn broker_timeout_caps_request_timeout() {
        let broker = TestBroker::new();
        for (requested_ms, waited_s) in [(1_000, 1), (60_000, 30)] {
            let _inbox = broker.send(6, delete("t", requested_ms));
            assert_eq!(broker.one_call().timeout, Duration::from_secs(waited_s), "{requested_ms}");
        }
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn non_positive_timeout_expires_immediately_except_for_listing() {
        let broker = TestBroker::new();
        for timeout_ms in [0, -1] {
            let response = broker.call(6, delete("t", timeout_ms));
            assert_eq!(response.responses[0].error_code, ErrorCode::RequestTimedOut.code());
            assert!(broker.calls().is_empty());
            let list = ListPartitionReassignmentsRequest { timeout_ms, ..Default::default() };
            let _inbox = broker.send(0, list);
            assert_eq!(broker.one_call().timeout, Duration::from_secs(30));
        }
    }

    #[test]
    fn mismatched_response_becomes_unknown_server_error() {
        let broker = TestBroker::new();
        let inbox = broker.send(6, delete("t", 1_000));
        broker.one_call().respond(IncrementalAlterConfigsResponse::default());
        let response = response_of::<DeleteTopicsRequest>(&inbox, 6);
        assert_eq!(response.responses[0].error_code, ErrorCode::UnknownServerError.code());
    }

    #[test]
    fn controller_failure_sets_each_apis_error_field() {
        let broker = TestBroker::new();
        let timed_out = ErrorCode::RequestTimedOut.code();

        let inbox = broker.send(2, DescribeQuorumRequest::default());
        broker.one_call().fail(CallError::TimedOut);
        assert_eq!(response_of::<DescribeQuorumRequest>(&inbox, 2).error_code, timed_out);

        let inbox = broker.send(0, UnregisterBrokerRequest::default());
        broker.one_call().fail(CallError::TimedOut);
        assert_eq!(response_of::<UnregisterBrokerRequest>(&inbox, 0).error_code, timed_out);

        let inbox = broker.send(0, UnregisterControllerRequest::default());
        broker.one_call().fail(CallError::TimedOut);
        assert_eq!(response_of::<UnregisterControllerRequest>(&inbox, 0).error_code, timed_out);

        let inbox = broker.send(2, ElectLeadersRequest::default());
        broker.one_call().fail(CallError::TimedOut);
        assert_eq!(response_of::<ElectLeadersRequest>(&inbox, 2).error_code, timed_out);

        let inbox = broker.send(6, delete("t", 1));
        broker.one_call().fail(CallError::Failed("gone".into()));
        let response = response_of::<DeleteTopicsRequest>(&inbox, 6);
        assert_eq!(response.responses[0].error_code, ErrorCode::UnknownServerError.code());
    }
}
