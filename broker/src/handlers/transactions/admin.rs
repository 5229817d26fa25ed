//! DescribeTransactions and ListTransactions (KIP-664).

use std::collections::{BTreeMap, BTreeSet};

use coordinator::transactions::{ListFilter, Transaction, TransactionState};
use protocol::messages::describe_transactions_response::{
    TopicData, TransactionState as Described,
};
use protocol::messages::list_transactions_response::TransactionState as Listed;
use protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse,
};
use protocol::{ErrorCode, ProducerId};

use crate::core::Broker;

/// Valid Kafka state names that are never persisted, so they match no transaction.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(super) fn describe(
    core: &Broker,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    // Unlike Kafka, return a transaction that has partitions only once, to limit amplification: its
    // entry can be thousands of times larger than its id.
    let mut seen = BTreeSet::new();
    let described = request.transactional_ids.into_iter().filter_map(|id| {
        if seen.contains(&id) {
            return None;
        }
        let found = match core.transactions.describe(&id) {
            _ if id.is_empty() => Err(ErrorCode::InvalidRequest),
            Ok(Some(found)) => Ok(found),
            Ok(None) => Err(ErrorCode::TransactionalIdNotFound),
            Err(error) => Err(error),
        };
        let mut entry = match found {
            Ok(found) => to_entry(&found),
            Err(error) => Described { error_code: error.code(), ..Described::default() },
        };
        if !entry.topics.is_empty() {
            seen.insert(id.clone());
        }
        entry.transactional_id = id;
        Some(entry)
    });
    DescribeTransactionsResponse {
        transaction_states: described.collect(),
        ..DescribeTransactionsResponse::default()
    }
}

fn to_entry(found: &Transaction) -> Described {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, index) in &found.partitions {
        topics.entry(topic).or_default().push(*index);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| TopicData {
        topic: topic.to_owned(),
        partitions,
        ..TopicData::default()
    });
    Described {
        transaction_state: found.state.name().to_owned(),
        transaction_timeout_ms: found.timeout_ms,
        transaction_start_time_ms: found.start_ms,
        producer_id: found.producer_id.get(),
        producer_epoch: found.producer_epoch.get(),
        topics: topics.collect(),
        ..Described::default()
    }
}

pub(super) fn list(core: &Broker, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let state = |name: &String| TransactionState::ALL.into_iter().find(|of| of.name() == *name);
    let unknown = request
        .state_filters
        .iter()
        .filter(|name| state(name).is_none() && !TRANSIENT_STATES.contains(&name.as_str()));
    let mut response = ListTransactionsResponse {
        unknown_state_filters: unknown.cloned().collect(),
        ..ListTransactionsResponse::default()
    };
    let states = request.state_filters.iter().filter_map(state).collect();
    let filter = ListFilter {
        states: (!request.state_filters.is_empty()).then_some(states),
        producer_ids: request.producer_id_filters.into_iter().map(ProducerId).collect(),
        longer_than_ms: request.duration_filter,
        ..ListFilter::default()
    };
    let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    let filter = match pattern {
        None => filter,
        Some(pattern) => match filter.with_pattern(&pattern) {
            Ok(filter) => filter,
            Err(_) => {
                let error_code = ErrorCode::InvalidRegularExpression.code();
                return ListTransactionsResponse { error_code, ..Default::default() };
            }
        },
    };
    match core.transactions.list(&filter) {
        Ok(entries) => {
            let entries = entries.into_iter().map(|entry| Listed {
                transactional_id: entry.id,
                producer_id: entry.producer_id.get(),
                transaction_state: entry.state.name().to_owned(),
                ..Listed::default()
            });
            response.transaction_states = entries.collect();
        }
        Err(error) => response.error_code = error.code(),
    }
    response
}
