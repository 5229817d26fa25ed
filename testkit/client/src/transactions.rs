//! Sends a request to a transaction's coordinator, over any transport.

use anyhow::Result;
use protocol::{ErrorCode, RequestBody, ResponseBody};

use crate::{CoordinatorType, find_coordinator_request};

/// Why an attempt to call a transaction coordinator failed.
#[derive(Clone, Debug)]
pub enum CoordinatorError {
    /// The coordinator is unknown, unreachable or busy, for this reason. Try again.
    Unavailable(String),
    /// The coordinator returned an error that is not retriable.
    Rejected(ErrorCode),
}

/// The error of an InitProducerId, AddPartitionsToTxn or EndTxn response.
pub fn transaction_error(response: &ResponseBody) -> ErrorCode {
    let code = match response {
        ResponseBody::InitProducerId(response) => Some(response.error_code),
        ResponseBody::EndTxn(response) => Some(response.error_code),
        ResponseBody::AddPartitionsToTxn(response) => {
            let topic = response.results_by_topic_v3_and_below.first();
            topic.and_then(|it| it.results_by_partition.first()).map(|it| it.partition_error_code)
        }
        _ => None,
    };
    ErrorCode::from_code(code.unwrap_or(-1))
}

/// Looks up the coordinator of the transactional id `id` on `broker`, and sends it `request` once.
/// `call` sends a request with a version to a node.
///
/// # Errors
/// There is no successful response.
pub fn call_transaction_coordinator(
    broker: i32,
    id: &str,
    (version, request): (i16, &RequestBody),
    mut call: impl FnMut(i32, i16, RequestBody) -> Result<ResponseBody>,
) -> Result<ResponseBody, CoordinatorError> {
    use CoordinatorError::{Rejected, Unavailable};
    let lookup = find_coordinator_request(CoordinatorType::Transaction, id);
    let found = match call(broker, 4, lookup.into()) {
        Ok(ResponseBody::FindCoordinator(found)) => found.coordinators.into_iter().next(),
        _ => None,
    };
    let Some(node) = found.filter(|it| it.error_code == 0).map(|it| it.node_id) else {
        return Err(Unavailable(format!("node {broker} knows no coordinator")));
    };
    let response = call(node, version, request.clone())
        .map_err(|error| Unavailable(format!("node {node}: {error:#}")))?;
    match transaction_error(&response) {
        ErrorCode::None => Ok(response),
        error if error.is_retriable() || error == ErrorCode::ConcurrentTransactions => {
            Err(Unavailable(format!("node {node} returned {error}")))
        }
        error => Err(Rejected(error)),
    }
}
