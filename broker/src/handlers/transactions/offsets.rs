//! AddOffsetsToTxn and TxnOffsetCommit: transactional offset commits.
//!
//! The group's `__consumer_offsets` partition takes part in the transaction. AddOffsetsToTxn adds
//! it explicitly; from v5, TxnOffsetCommit adds it implicitly (KIP-890).

use std::sync::Arc;

use coordinator::transactions::{TxnRequest, TxnResponse};
use coordinator::{Caller, reject_request};
use protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, TxnOffsetCommitRequest};
use protocol::{ErrorCode, ProducerEpoch, ProducerId, RequestBody};

use super::{error_for_version, producer};
use crate::core::coordinators::groups::{GroupReply, Verified};
use crate::core::internal_topics::{GROUP_TOPIC, partition_of};
use crate::core::partition::VerificationRequest;
use crate::core::reply::{Outcome, Responder};
use crate::core::{Broker, CallContext};

/// The first TxnOffsetCommit version that adds the partition implicitly.
const FIRST_ADDING_VERSION: i16 = 5;
/// The first version that supports `TRANSACTION_ABORTABLE`.
const FIRST_ABORTABLE_VERSION: i16 = 4;

pub(super) fn add(
    core: &Arc<Broker>,
    version: i16,
    request: AddOffsetsToTxnRequest,
    reply: Responder,
) {
    // If the topic does not exist yet, use its configured partition count.
    let index = core
        .groups
        .partition_of(&request.group_id)
        .or_else(|| partition_of(&request.group_id, core.config.offsets_topic_partitions));
    let requested = TxnRequest::AddPartitions {
        producer: producer(request.producer_id, request.producer_epoch),
        partitions: vec![(GROUP_TOPIC.to_owned(), index.unwrap_or_default())],
        raises_epoch: false,
    };
    let on_response = Box::new(move |result| {
        let error = match result {
            TxnResponse::Partitions(results) => results.first().map(|(_, error)| *error),
            TxnResponse::Producer { error, .. } => Some(error),
        };
        let error_code =
            error_for_version(version, error.unwrap_or(ErrorCode::UnknownServerError)).code();
        let response = AddOffsetsToTxnResponse { error_code, ..Default::default() };
        crate::handlers::respond(reply, response);
    });
    core.transactions.request(&request.transactional_id, requested, on_response);
}

pub(in crate::handlers) fn commit(
    core: &Arc<Broker>,
    context: &CallContext,
    request: TxnOffsetCommitRequest,
    reply: Responder,
) {
    let version = context.api_version;
    let caller = Caller {
        client_id: context.client_id.clone().unwrap_or_default(),
        client_host: format!("/{}", context.peer),
    };
    let id_and_epoch = (ProducerId(request.producer_id), ProducerEpoch(request.producer_epoch));
    let id = request.transactional_id.clone();
    let index = core.groups.partition_of(&request.group_id);
    let request = RequestBody::TxnOffsetCommit(request);
    let on_response: GroupReply = Box::new(move |response| reply(Outcome::Response(response)));
    if let Some(rejection) = core.groups.validate(version, &request) {
        return on_response(rejection);
    }
    let Some(index) = index else {
        return core.groups.request(None, &caller, version, request, on_response);
    };
    let add = version >= FIRST_ADDING_VERSION;
    // The verification request adds the partition, so it cannot be skipped from v5.
    let must_be_verified = add || core.verifies_transactions();
    // Offset commits have no sequence numbers.
    let verification =
        VerificationRequest { producer: id_and_epoch, sequence: 0, raises_epoch: add };
    let unverified =
        if must_be_verified { core.groups.begin_verification(index, &verification) } else { None };
    let guard = unverified.as_ref().map(|unverified| unverified.guard);
    let verified = must_be_verified.then_some(Verified { producer: id_and_epoch, guard });
    let Some(unverified) = unverified else {
        let groups = &core.groups;
        return groups.request_in_transaction(
            index,
            &caller,
            version,
            request,
            verified,
            on_response,
        );
    };
    let partition = (GROUP_TOPIC.to_owned(), index);
    let broker = core.clone();
    let requested = partition.clone();
    let on_verified = Box::new(move |results: std::collections::BTreeMap<_, ErrorCode>| {
        let result = results.get(&partition).copied().unwrap_or(ErrorCode::UnknownServerError);
        broker.groups.complete_verification(index, &unverified, result);
        match result {
            ErrorCode::None => broker.groups.request_in_transaction(
                index,
                &caller,
                version,
                request,
                verified,
                on_response,
            ),
            error => {
                if let Some(response) =
                    reject_request(version, &request, commit_error(version, error))
                {
                    on_response(response);
                }
            }
        }
    });
    let id_and_epoch = producer(id_and_epoch.0.get(), id_and_epoch.1.get());
    core.transactions.verify_partitions(&id, id_and_epoch, vec![requested], add, on_verified);
}

/// Maps a verification error to a code that this TxnOffsetCommit version supports.
fn commit_error(version: i16, error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if version < FIRST_ABORTABLE_VERSION => {
            ErrorCode::InvalidTxnState
        }
        ErrorCode::ConcurrentTransactions if version < FIRST_ADDING_VERSION => {
            ErrorCode::CoordinatorLoadInProgress
        }
        ErrorCode::NetworkException
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::CoordinatorLoadInProgress,
        other => other,
    }
}
