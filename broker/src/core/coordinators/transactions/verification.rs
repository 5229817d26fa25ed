//! Sends a partition leader's verification requests to the transaction coordinator (KIP-890).
//! Verification keeps a late record from starting a hanging transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::transactions::{ProducerIdAndEpoch, TxnPartition, TxnRequest, TxnResponse};
use protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::{ErrorCode, NodeId};

use super::TransactionCoordinator;

const VERSION: i16 = 5;

/// Receives the verification result for each partition.
pub type VerificationReply = Box<dyn FnOnce(BTreeMap<TxnPartition, ErrorCode>) + Send>;

impl TransactionCoordinator {
    /// Verifies that the partitions are in the producer's transaction or, if `add` is set, adds
    /// them.
    pub fn verify_partitions(
        self: &Arc<Self>,
        id: &str,
        producer: ProducerIdAndEpoch,
        partitions: Vec<TxnPartition>,
        add: bool,
        reply: VerificationReply,
    ) {
        let all = |partitions: &[TxnPartition], error: ErrorCode| {
            partitions.iter().map(|at| (at.clone(), error)).collect::<BTreeMap<_, _>>()
        };
        let leader = self.runtime.locate(id).map(|(_, leader)| leader);
        let Some(leader) = leader.filter(|leader| *leader != NodeId::NONE) else {
            return reply(all(&partitions, ErrorCode::CoordinatorNotAvailable));
        };
        if leader == self.dependencies.replicas.node() {
            let request = match add {
                true => TxnRequest::AddPartitions { producer, partitions, raises_epoch: true },
                false => TxnRequest::Verify { producer, partitions },
            };
            let on_response = Box::new(move |result| match result {
                TxnResponse::Partitions(errors) => reply(errors.into_iter().collect()),
                TxnResponse::Producer { .. } => reply(BTreeMap::new()),
            });
            return self.request(id, request, on_response);
        }
        let request = build_request(id, producer, &partitions, add);
        let on_response = move |response: Option<AddPartitionsToTxnResponse>| {
            let mut errors = all(&partitions, ErrorCode::CoordinatorNotAvailable);
            if let Some(response) = response {
                match ErrorCode::from_code(response.error_code) {
                    ErrorCode::None => {}
                    // This broker was denied. The producer must not take the error for its own.
                    ErrorCode::ClusterAuthorizationFailed => {
                        errors = all(&partitions, ErrorCode::InvalidTxnState);
                    }
                    error => errors = all(&partitions, error),
                }
                let results = response.results_by_transaction.into_iter();
                for topic in results.flat_map(|result| result.topic_results) {
                    for result in topic.results_by_partition {
                        let error = ErrorCode::from_code(result.partition_error_code);
                        errors.insert((topic.name.clone(), result.partition_index), error);
                    }
                }
            }
            reply(errors);
        };
        let timeout = self.settings.commit_timeout + self.settings.commit_timeout;
        self.host.call_peer(leader, VERSION, request, timeout, on_response);
    }
}

fn build_request(
    id: &str,
    producer: ProducerIdAndEpoch,
    partitions: &[TxnPartition],
    add: bool,
) -> AddPartitionsToTxnRequest {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, index) in partitions {
        topics.entry(topic).or_default().push(*index);
    }
    let topics = topics.into_iter().map(|(name, partitions)| AddPartitionsToTxnTopic {
        name: name.to_owned(),
        partitions,
        ..AddPartitionsToTxnTopic::default()
    });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: id.to_owned(),
        producer_id: producer.id.get(),
        producer_epoch: producer.epoch.get(),
        verify_only: !add,
        topics: topics.collect(),
        ..AddPartitionsToTxnTransaction::default()
    };
    AddPartitionsToTxnRequest {
        transactions: vec![transaction],
        ..AddPartitionsToTxnRequest::default()
    }
}
