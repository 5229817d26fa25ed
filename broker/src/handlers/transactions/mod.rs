//! The APIs of transactions (KIP-98, KIP-664, KIP-890): requests to the coordinator in its own terms, and its
//! answers in those of each version.
//!
//! | API | versions |
//! |---|---|
//! | AddPartitionsToTxn | up to 3 one transaction, by producers; from 4 on several, by leaders that ask or add |
//! | AddOffsetsToTxn, TxnOffsetCommit | `offsets.rs` |
//! | EndTxn | from 5 on the epoch is raised, and the answer has it (KIP-890) |
//! | WriteTxnMarkers | 2 tells whether the epoch was raised |
//! | DescribeTransactions | 0 |
//! | ListTransactions | 1 filters by duration, 2 by a pattern of the id |
//!
//! Before version 2 producers do not know PRODUCER_FENCED and are told INVALID_PRODUCER_EPOCH.

mod adding;
mod looking;
pub(super) mod offsets;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use coordinator::transactions::{ProducerIdAndEpoch, TxnAnswer, TxnRequest};
use protocol::messages::{EndTxnRequest, EndTxnResponse, WriteTxnMarkersRequest};
use protocol::{ErrorCode, ProducerEpoch, ProducerId, RequestBody};

use crate::core::{Broker, Responder};

/// The first version of EndTxn that raises the epoch.
const FIRST_RAISING_END: i16 = 5;
/// The first version of several APIs that knows PRODUCER_FENCED.
const FIRST_WITH_FENCED: i16 = 2;

/// Takes the requests of this folder's APIs.
pub(super) fn handle(core: &Arc<Broker>, version: i16, request: RequestBody, reply: Responder) {
    match request {
        RequestBody::AddPartitionsToTxn(request) => adding::handle(core, version, request, reply),
        RequestBody::AddOffsetsToTxn(request) => offsets::add(core, version, request, reply),
        RequestBody::EndTxn(request) => end(core, version, request, reply),
        RequestBody::WriteTxnMarkers(request) => write_markers(core, request, reply),
        RequestBody::DescribeTransactions(request) => {
            super::answer(reply, looking::describe(core, request));
        }
        RequestBody::ListTransactions(request) => {
            super::answer(reply, looking::list(core, request));
        }
        other => tracing::error!(api = ?other.api_key(), "not an API of transactions"),
    }
}

/// As the versions before [`FIRST_WITH_FENCED`] know it.
fn as_told(version: i16, error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if version < FIRST_WITH_FENCED => ErrorCode::InvalidProducerEpoch,
        other => other,
    }
}

fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn end(core: &Arc<Broker>, version: i16, request: EndTxnRequest, reply: Responder) {
    let raises_epoch = version >= FIRST_RAISING_END;
    let asked = TxnRequest::End {
        producer: producer(request.producer_id, request.producer_epoch),
        commit: request.committed,
        raises_epoch,
    };
    let on_answer = Box::new(move |answer| {
        let mut response = EndTxnResponse::default();
        if let TxnAnswer::Producer { error, producer } = answer {
            response.error_code = as_told(version, error).code();
            if raises_epoch && error == ErrorCode::None {
                response.producer_id = producer.id.get();
                response.producer_epoch = producer.epoch.get();
            }
        }
        super::answer(reply, response);
    });
    core.transactions.request(&request.transactional_id, asked, on_answer);
}

fn write_markers(core: &Arc<Broker>, request: WriteTxnMarkersRequest, reply: Responder) {
    core.transactions
        .write_markers(request, Box::new(move |response| super::answer(reply, response)));
}
