//! AddPartitionsToTxn and AddOffsetsToTxn handling. A partition must be added to the transaction
//! before it is written to, which its leader verifies before appending (KIP-890).

use protocol::ErrorCode;
use replication::time::Now;

use super::transaction::{TransactionState, TxnPartition};
use super::{ProducerIdAndEpoch, TransactionShard, TxnResponse, TxnShardOutput};
use crate::shard::Token;

impl TransactionShard {
    #[expect(clippy::too_many_arguments, reason = "the fields of one request")]
    pub(super) fn add_partitions(
        &mut self,
        token: Token,
        id: &str,
        producer: ProducerIdAndEpoch,
        partitions: Vec<TxnPartition>,
        raises_epoch: bool,
        now: Now,
        output: &mut TxnShardOutput,
    ) {
        if let Err(error) = self.check_add(id, producer) {
            return output.responses.push((token, TxnResponse::all(&partitions, error)));
        }
        let response = TxnResponse::all(&partitions, ErrorCode::None);
        let Some(entry) = self.entries.get(id) else { return };
        let current = &entry.current;
        let is_known = current.state == TransactionState::Ongoing
            && partitions.iter().all(|at| current.partitions.contains(at));
        if is_known {
            return output.responses.push((token, response));
        }
        let next = current.with_partitions(&partitions, raises_epoch, now.wall_clock_ms);
        self.write(id, next, Some((token, response)), output);
    }

    fn check_add(&self, id: &str, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let entry = self.entries.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        let is_next_producer_id = entry.current.is_next_producer_id(producer.id);
        if entry.current.producer_id != producer.id && !is_next_producer_id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if entry.current.producer_epoch != producer.epoch && !is_next_producer_id {
            return Err(ErrorCode::ProducerFenced);
        }
        if entry.is_busy() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        Ok(())
    }

    pub(super) fn verify(
        &self,
        id: &str,
        producer: ProducerIdAndEpoch,
        partitions: &[TxnPartition],
    ) -> TxnResponse {
        if id.is_empty() {
            return TxnResponse::all(partitions, ErrorCode::InvalidRequest);
        }
        let Some(entry) = self.entries.get(id) else {
            return TxnResponse::all(partitions, ErrorCode::InvalidProducerIdMapping);
        };
        let current = &entry.current;
        let rejected = if current.producer_id != producer.id {
            Some(ErrorCode::InvalidProducerIdMapping)
        } else if current.producer_epoch != producer.epoch {
            Some(ErrorCode::ProducerFenced)
        } else if current.state.is_prepared() {
            Some(ErrorCode::ConcurrentTransactions)
        } else {
            None
        };
        if let Some(error) = rejected {
            return TxnResponse::all(partitions, error);
        }
        let response = partitions.iter().map(|at| {
            let is_in =
                current.state == TransactionState::Ongoing && current.partitions.contains(at);
            let error = if is_in { ErrorCode::None } else { ErrorCode::TransactionAbortable };
            (at.clone(), error)
        });
        TxnResponse::Partitions(response.collect())
    }
}
