//! AddOffsetsToTxn and TxnOffsetCommit: offsets of a group in a transaction. The partition of the groups'
//! topic that keeps the group is one of the transaction's partitions: added by AddOffsetsToTxn, from version
//! 5 of TxnOffsetCommit on by that itself (KIP-890).

use std::sync::Arc;

use coordinator::transactions::{TxnAnswer, TxnRequest};
use coordinator::{Caller, refuse_request};
use protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, TxnOffsetCommitRequest};
use protocol::{ErrorCode, ProducerEpoch, ProducerId, RequestBody};

use super::{as_told, producer};
use crate::core::coordinators::groups::{GroupReply, Verified};
use crate::core::internal_topics::{GROUP_TOPIC, partition_of};
use crate::core::partition::VerificationRequest;
use crate::core::{Broker, CallContext, Outcome, Responder};

/// The first version of TxnOffsetCommit that adds the partition by itself.
const FIRST_ADDING_VERSION: i16 = 5;
/// The first one that knows TRANSACTION_ABORTABLE.
const FIRST_ABORTABLE_VERSION: i16 = 4;

pub(super) fn add(
    core: &Arc<Broker>,
    version: i16,
    request: AddOffsetsToTxnRequest,
    reply: Responder,
) {
    // Before the topic is there its partitions are as many as it will have.
    let index = core
        .groups
        .partition_of(&request.group_id)
        .or_else(|| partition_of(&request.group_id, core.config.offsets_topic_partitions));
    let asked = TxnRequest::AddPartitions {
        producer: producer(request.producer_id, request.producer_epoch),
        partitions: vec![(GROUP_TOPIC.to_owned(), index.unwrap_or_default())],
        raises_epoch: false,
    };
    let on_answer = Box::new(move |answer| {
        let error = match answer {
            TxnAnswer::Partitions(verdicts) => verdicts.first().map(|(_, error)| *error),
            TxnAnswer::Producer { error, .. } => Some(error),
        };
        let error_code = as_told(version, error.unwrap_or(ErrorCode::UnknownServerError)).code();
        let response = AddOffsetsToTxnResponse { error_code, ..Default::default() };
        crate::handlers::answer(reply, response);
    });
    core.transactions.request(&request.transactional_id, asked, on_answer);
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
    let whom = (ProducerId(request.producer_id), ProducerEpoch(request.producer_epoch));
    let id = request.transactional_id.clone();
    let index = core.groups.partition_of(&request.group_id);
    let request = RequestBody::TxnOffsetCommit(request);
    let on_response: GroupReply = Box::new(move |response| reply(Outcome::Answer(response)));
    let Some(index) = index else {
        return core.groups.request(None, &caller, version, request, on_response);
    };
    let add = version >= FIRST_ADDING_VERSION;
    // The question is what adds the partition.
    let must_be_verified = add || core.transactions.settings().verifies;
    // Offsets have no sequence.
    let question = VerificationRequest { producer: whom, sequence: 0, raises_epoch: add };
    let unverified =
        if must_be_verified { core.groups.begin_verification(index, &question) } else { None };
    let guard = unverified.as_ref().map(|unverified| unverified.guard);
    let verified = must_be_verified.then_some(Verified { producer: whom, guard });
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
    let place = (GROUP_TOPIC.to_owned(), index);
    let then = core.clone();
    let asked = place.clone();
    let on_verdict = Box::new(move |verdicts: std::collections::BTreeMap<_, ErrorCode>| {
        let told = verdicts.get(&place).copied().unwrap_or(ErrorCode::UnknownServerError);
        then.groups.complete_verification(index, &unverified, told);
        match told {
            ErrorCode::None => then.groups.request_in_transaction(
                index,
                &caller,
                version,
                request,
                verified,
                on_response,
            ),
            error => {
                if let Some(response) = refuse_request(version, &request, verdict(version, error)) {
                    on_response(response);
                }
            }
        }
    });
    let whom = producer(whom.0.get(), whom.1.get());
    core.transactions.verify_partitions(&id, whom, vec![asked], add, on_verdict);
}

/// The coordinator's word as producers of this version know it.
fn verdict(version: i16, error: ErrorCode) -> ErrorCode {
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
