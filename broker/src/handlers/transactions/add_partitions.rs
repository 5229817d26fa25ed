//! AddPartitionsToTxn. If any partition is denied or does not exist, none is added, and the others
//! get `OPERATION_NOT_ATTEMPTED`. Only brokers may add partitions of internal topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::transactions::{ProducerIdAndEpoch, TxnPartition, TxnRequest, TxnResponse};
use parking_lot::Mutex;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::{ApiKey, ErrorCode, ResponseBody};
use security::acl::{Operation, ResourceType};

use super::{error_for_version, producer};
use crate::core::internal_topics::is_internal_in;
use crate::core::metadata_cache::MetadataCache;
use crate::core::reply::{Outcome, Responder};
use crate::core::{Broker, CallContext};

/// The first inter-broker version, which batches transactions.
const FIRST_BATCHED: i16 = 4;

/// One transaction of a request.
struct Part {
    id: String,
    producer: ProducerIdAndEpoch,
    verify_only: bool,
    topics: Vec<AddPartitionsToTxnTopic>,
}

/// Collects the results of a batched request.
struct Gather {
    results: Vec<AddPartitionsToTxnResult>,
    missing: usize,
    reply: Option<Responder>,
}

pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: AddPartitionsToTxnRequest,
    reply: Responder,
) {
    let version = context.api_version;
    if version >= FIRST_BATCHED {
        return batched(core, request, reply);
    }
    let part = Part {
        id: request.v3_and_below_transactional_id,
        producer: producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch),
        verify_only: false,
        topics: request.v3_and_below_topics,
    };
    let finish = move |mut results: Vec<AddPartitionsToTxnTopicResult>| {
        for result in results.iter_mut().flat_map(|topic| &mut topic.results_by_partition) {
            let error = ErrorCode::from_code(result.partition_error_code);
            result.partition_error_code = error_for_version(version, error).code();
        }
        let response = AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results,
            ..AddPartitionsToTxnResponse::default()
        };
        reply(Outcome::Response(response.into()));
    };
    let access = core.access(context, ApiKey::AddPartitionsToTxn);
    let metadata = core.metadata();
    let may_write = |topic: &str| {
        !is_internal_in(&metadata.image, topic)
            && access
                .as_ref()
                .is_none_or(|one| one.authorize(Operation::Write, ResourceType::Topic, topic))
    };
    submit(core, part, false, &may_write, finish);
}

fn batched(core: &Arc<Broker>, request: AddPartitionsToTxnRequest, reply: Responder) {
    if request.transactions.is_empty() {
        return reply(Outcome::Response(AddPartitionsToTxnResponse::default().into()));
    }
    let results = request.transactions.iter().map(|part| AddPartitionsToTxnResult {
        transactional_id: part.transactional_id.clone(),
        ..AddPartitionsToTxnResult::default()
    });
    let gather = Arc::new(Mutex::new(Gather {
        results: results.collect(),
        missing: request.transactions.len(),
        reply: Some(reply),
    }));
    for (at, transaction) in request.transactions.into_iter().enumerate() {
        let part = Part {
            id: transaction.transactional_id,
            producer: producer(transaction.producer_id, transaction.producer_epoch),
            verify_only: transaction.verify_only,
            topics: transaction.topics,
        };
        let gather = gather.clone();
        submit(core, part, true, &|_| true, move |results| {
            let mut gathered = gather.lock();
            gathered.results[at].topic_results = results;
            gathered.missing -= 1;
            if gathered.missing > 0 {
                return;
            }
            let response = AddPartitionsToTxnResponse {
                results_by_transaction: std::mem::take(&mut gathered.results),
                ..AddPartitionsToTxnResponse::default()
            };
            let reply = gathered.reply.take();
            drop(gathered);
            if let Some(reply) = reply {
                reply(Outcome::Response(ResponseBody::from(response)));
            }
        });
    }
}

fn submit(
    core: &Arc<Broker>,
    part: Part,
    raises_epoch: bool,
    may_write: &dyn Fn(&str) -> bool,
    finish: impl FnOnce(Vec<AddPartitionsToTxnTopicResult>) + Send + 'static,
) {
    let Part { id, producer, verify_only, topics } = part;
    let partitions = match existing(&core.metadata(), &topics, may_write) {
        Ok(partitions) => partitions,
        Err(refused) => return finish(refused),
    };
    let request = match verify_only {
        true => TxnRequest::Verify { producer, partitions },
        false => TxnRequest::AddPartitions { producer, partitions, raises_epoch },
    };
    let on_response = Box::new(move |result| match result {
        TxnResponse::Partitions(results) if verify_only => finish(by_topic(results)),
        // All partitions share one error code and are returned as listed in the request.
        TxnResponse::Partitions(results) => {
            finish(same_for_all(topics, results.first().map_or(ErrorCode::None, |first| first.1)));
        }
        TxnResponse::Producer { .. } => finish(Vec::new()),
    });
    core.transactions.request(&id, request, on_response);
}

/// Returns the sorted, deduplicated partitions, or error results for all if any has an error.
///
/// Topic names are copied per partition only after that check. Otherwise a long name, sent once,
/// could be multiplied by an arbitrary partition count.
fn existing(
    metadata: &MetadataCache,
    topics: &[AddPartitionsToTxnTopic],
    may_write: &dyn Fn(&str) -> bool,
) -> Result<Vec<TxnPartition>, Vec<AddPartitionsToTxnTopicResult>> {
    let mut named: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for topic in topics {
        named.entry(&topic.name).or_default().extend(&topic.partitions);
    }
    let exists = |name: &str, index: &i32| {
        let topic = metadata.image.topic_by_name(name);
        topic.is_some_and(|topic| topic.partitions.contains_key(index))
    };
    let is_valid = |name: &str, indexes: &BTreeSet<i32>| {
        (indexes.is_empty() || may_write(name)) && indexes.iter().all(|index| exists(name, index))
    };
    if named.iter().all(|(name, indexes)| is_valid(name, indexes)) {
        let each = named.into_iter().flat_map(|(name, indexes)| {
            indexes.into_iter().map(move |index| (name.to_owned(), index))
        });
        return Ok(each.collect());
    }
    let refused = named.into_iter().map(|(name, indexes)| {
        let is_denied = !may_write(name);
        let results = indexes.into_iter().map(|index| match exists(name, &index) {
            _ if is_denied => result_of(index, ErrorCode::TopicAuthorizationFailed),
            true => result_of(index, ErrorCode::OperationNotAttempted),
            false => result_of(index, ErrorCode::UnknownTopicOrPartition),
        });
        AddPartitionsToTxnTopicResult {
            name: name.to_owned(),
            results_by_partition: results.collect(),
            ..AddPartitionsToTxnTopicResult::default()
        }
    });
    Err(refused.collect())
}

fn result_of(partition_index: i32, error: ErrorCode) -> AddPartitionsToTxnPartitionResult {
    AddPartitionsToTxnPartitionResult {
        partition_index,
        partition_error_code: error.code(),
        ..AddPartitionsToTxnPartitionResult::default()
    }
}

fn same_for_all(
    topics: Vec<AddPartitionsToTxnTopic>,
    error: ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let results = topics.into_iter().map(|topic| AddPartitionsToTxnTopicResult {
        name: topic.name,
        results_by_partition: topic.partitions.iter().map(|at| result_of(*at, error)).collect(),
        ..AddPartitionsToTxnTopicResult::default()
    });
    results.collect()
}

/// Groups consecutive partitions by topic.
fn by_topic(results: Vec<(TxnPartition, ErrorCode)>) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut topics: Vec<AddPartitionsToTxnTopicResult> = Vec::new();
    for ((name, index), error) in results {
        if topics.last().is_none_or(|topic| topic.name != name) {
            topics.push(AddPartitionsToTxnTopicResult { name, ..Default::default() });
        }
        if let Some(topic) = topics.last_mut() {
            topic.results_by_partition.push(result_of(index, error));
        }
    }
    topics
}
