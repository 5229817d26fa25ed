//! InitProducerId (KIP-98, KIP-360): assigns a producer id and epoch.
//!
//! Without a transactional id, every request gets a new id with epoch 0, even if it carries a
//! current id and epoch (v3+). Idempotent producers bump their epoch locally, so a request means a
//! fresh start. Sending only one of the two is `INVALID_REQUEST`. v6 adds two-phase commit and is
//! not advertised.
//!
//! Requests with a transactional id go to the transaction coordinator; an empty one is
//! `INVALID_REQUEST`. Before v4, `PRODUCER_FENCED` is reported as `INVALID_PRODUCER_EPOCH`.

use std::sync::Arc;

use coordinator::transactions::{ProducerIdAndEpoch, TxnRequest, TxnResponse};
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use protocol::{ErrorCode, ProducerEpoch, ProducerId};

use crate::core::Broker;
use crate::core::reply::Responder;

const NONE: i16 = -1;
/// The first version that supports `PRODUCER_FENCED`.
const FIRST_WITH_FENCED: i16 = 4;

pub(super) fn handle(
    core: &Arc<Broker>,
    version: i16,
    request: &InitProducerIdRequest,
    reply: Responder,
) {
    if let Some(error) = validation_error(request) {
        return super::respond(reply, error_response(error));
    }
    if let Some(id) = &request.transactional_id {
        return transactional(core, version, id, request, reply);
    }
    let on_id = Box::new(move |id: Result<ProducerId, ErrorCode>| {
        let response = match id {
            Ok(id) => InitProducerIdResponse {
                producer_id: id.get(),
                producer_epoch: 0,
                ..InitProducerIdResponse::default()
            },
            Err(error) => error_response(error),
        };
        super::respond(reply, response);
    });
    core.producer_ids.next(core.node, core.lifecycle.epoch(), on_id);
}

fn transactional(
    core: &Arc<Broker>,
    version: i16,
    id: &str,
    request: &InitProducerIdRequest,
    reply: Responder,
) {
    let max_timeout_ms = core.transactions.settings().shard.max_timeout_ms;
    if !(1..=max_timeout_ms).contains(&request.transaction_timeout_ms) {
        // Every broker validates the timeout, whether or not it is the coordinator.
        return super::respond(reply, error_response(ErrorCode::InvalidTransactionTimeout));
    }
    let expected = (request.producer_id != i64::from(NONE)).then_some(ProducerIdAndEpoch {
        id: ProducerId(request.producer_id),
        epoch: ProducerEpoch(request.producer_epoch),
    });
    let init = TxnRequest::Init { expected, timeout_ms: request.transaction_timeout_ms };
    let on_response = Box::new(move |result| {
        let response = match result {
            TxnResponse::Producer { error: ErrorCode::None, producer } => InitProducerIdResponse {
                producer_id: producer.id.get(),
                producer_epoch: producer.epoch.get(),
                ..InitProducerIdResponse::default()
            },
            TxnResponse::Producer { error: ErrorCode::ProducerFenced, .. }
                if version < FIRST_WITH_FENCED =>
            {
                error_response(ErrorCode::InvalidProducerEpoch)
            }
            TxnResponse::Producer { error, .. } => error_response(error),
            TxnResponse::Partitions(_) => error_response(ErrorCode::UnknownServerError),
        };
        super::respond(reply, response);
    });
    core.transactions.request(id, init, on_response);
}

fn validation_error(request: &InitProducerIdRequest) -> Option<ErrorCode> {
    let has_id = request.producer_id != i64::from(NONE);
    let has_epoch = request.producer_epoch != NONE;
    match &request.transactional_id {
        _ if has_id != has_epoch => Some(ErrorCode::InvalidRequest),
        None => None,
        Some(id) if id.is_empty() => Some(ErrorCode::InvalidRequest),
        Some(_) => None,
    }
}

fn error_response(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code: error.code(),
        producer_id: i64::from(NONE),
        producer_epoch: NONE,
        ..InitProducerIdResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::AllocateProducerIdsResponse;

    use super::*;
    use crate::handlers::testing::{TestBroker, response_of};

    fn request(transactional_id: Option<&str>, id: i64, epoch: i16) -> InitProducerIdRequest {
        InitProducerIdRequest {
            transactional_id: transactional_id.map(str::to_owned),
            producer_id: id,
            producer_epoch: epoch,
            ..InitProducerIdRequest::default()
        }
    }

    #[test]
    fn idempotent_producer_always_gets_new_id_with_epoch_0() {
        let broker = TestBroker::new();
        let first = broker.send(4, request(None, -1, -1));
        let second = broker.send(4, request(None, 17, 3));
        assert!(first.take().is_none());
        broker.one_call().respond(AllocateProducerIdsResponse {
            producer_id_start: 5000,
            producer_id_len: 1000,
            ..AllocateProducerIdsResponse::default()
        });
        let ids = [first, second].map(|inbox| {
            let response = response_of::<InitProducerIdRequest>(&inbox, 4);
            (response.error_code, response.producer_id, response.producer_epoch)
        });
        assert_eq!(ids, [(0, 5000, 0), (0, 5001, 0)]);
        assert_eq!(broker.call(0, request(None, -1, -1)).producer_id, 5002);
        assert!(broker.calls().is_empty());
    }

    #[test]
    fn failed_id_block_allocation_is_retriable() {
        let broker = TestBroker::new();
        let inbox = broker.send(4, request(None, -1, -1));
        broker.one_call().fail(crate::core::host::CallError::TimedOut);
        let response = response_of::<InitProducerIdRequest>(&inbox, 4);
        let error = ErrorCode::from_code(response.error_code);
        assert!(error.is_retriable(), "{error:?}");
        assert_eq!((response.producer_id, response.producer_epoch), (-1, -1));
    }

    #[test]
    fn id_and_epoch_must_be_sent_together() {
        let broker = TestBroker::new();
        for (id, epoch) in [(5, -1), (-1, 5)] {
            let response = broker.call(3, request(None, id, epoch));
            assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
        }
        assert!(broker.calls().is_empty());
    }

    #[test]
    fn non_coordinator_validates_then_rejects_transactional_id() {
        let broker = TestBroker::new();
        for (transaction_timeout_ms, error) in [
            (0, ErrorCode::InvalidTransactionTimeout),
            (900_001, ErrorCode::InvalidTransactionTimeout),
            (60_000, ErrorCode::NotCoordinator),
        ] {
            let init = request(Some("tx"), -1, -1);
            let response = broker.call(4, InitProducerIdRequest { transaction_timeout_ms, ..init });
            assert_eq!(response.error_code, error.code());
        }
        let response = broker.call(4, request(Some(""), -1, -1));
        assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
        assert!(broker.calls().is_empty());
    }
}
