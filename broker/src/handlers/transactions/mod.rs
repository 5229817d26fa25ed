//! Transaction APIs (KIP-98, KIP-664, KIP-890). Translates between versioned wire messages and the
//! coordinator's own request and response types.
//!
//! | API | versions |
//! |---|---|
//! | AddPartitionsToTxn | up to v3, one transaction from a producer; from v4, a batch from a leader, to verify or add |
//! | AddOffsetsToTxn, TxnOffsetCommit | see [`offsets`] |
//! | EndTxn | v5 bumps the epoch and returns it (KIP-890) |
//! | WriteTxnMarkers | v2 indicates whether the epoch was bumped |
//! | DescribeTransactions | v0 only |
//! | ListTransactions | v1 filters by duration, v2 by id pattern |
//!
//! Before v2, `PRODUCER_FENCED` is reported as `INVALID_PRODUCER_EPOCH`.

mod add_partitions;
mod admin;
pub(super) mod offsets;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use coordinator::transactions::{ProducerIdAndEpoch, TxnRequest, TxnResponse};
use protocol::messages::{EndTxnRequest, EndTxnResponse, WriteTxnMarkersRequest};
use protocol::{ErrorCode, ProducerEpoch, ProducerId, RequestBody};

use crate::core::reply::Responder;
use crate::core::{Broker, CallContext};

/// The first EndTxn version that bumps the epoch.
const FIRST_WITH_EPOCH_BUMP: i16 = 5;
/// The first version of these APIs that supports `PRODUCER_FENCED`.
const FIRST_WITH_FENCED: i16 = 2;

/// Routes a transaction request to its handler.
pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: RequestBody,
    reply: Responder,
) {
    let version = context.api_version;
    match request {
        RequestBody::AddPartitionsToTxn(request) => {
            add_partitions::handle(core, context, request, reply)
        }
        RequestBody::AddOffsetsToTxn(request) => offsets::add(core, version, request, reply),
        RequestBody::EndTxn(request) => end(core, version, request, reply),
        RequestBody::WriteTxnMarkers(request) => write_markers(core, request, reply),
        RequestBody::DescribeTransactions(request) => {
            super::respond(reply, admin::describe(core, request));
        }
        RequestBody::ListTransactions(request) => {
            super::respond(reply, admin::list(core, request));
        }
        other => tracing::error!(api = ?other.api_key(), "not a transaction API"),
    }
}

/// Maps `error` to a code that `version` supports.
fn error_for_version(version: i16, error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if version < FIRST_WITH_FENCED => ErrorCode::InvalidProducerEpoch,
        other => other,
    }
}

fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn end(core: &Arc<Broker>, version: i16, request: EndTxnRequest, reply: Responder) {
    let raises_epoch = version >= FIRST_WITH_EPOCH_BUMP;
    let txn_request = TxnRequest::End {
        producer: producer(request.producer_id, request.producer_epoch),
        commit: request.committed,
        raises_epoch,
    };
    let on_response = Box::new(move |result| {
        let mut response = EndTxnResponse::default();
        if let TxnResponse::Producer { error, producer } = result {
            response.error_code = error_for_version(version, error).code();
            if raises_epoch && error == ErrorCode::None {
                response.producer_id = producer.id.get();
                response.producer_epoch = producer.epoch.get();
            }
        }
        super::respond(reply, response);
    });
    core.transactions.request(&request.transactional_id, txn_request, on_response);
}

fn write_markers(core: &Arc<Broker>, request: WriteTxnMarkersRequest, reply: Responder) {
    core.transactions
        .write_markers(request, Box::new(move |response| super::respond(reply, response)));
}
