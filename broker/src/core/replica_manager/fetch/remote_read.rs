//! Reads one partition below its local log start offset. A consumer gets the records from the remote
//! tier, once a reader thread has them (R03). A follower is sent to the tier itself (R04).

use protocol::{ErrorCode, LeaderEpoch, Records};
use replication::internal::{FollowerReport, LocalLogStart};
use replication::partition::{FetchIsolation, FetchReader};

use super::partition_read::{PartitionRead, ReadRequest};
use crate::core::partition::{Partition, Replica};
use crate::core::replica_manager::ReplicaManager;
use crate::core::replica_manager::read_error::ReadError;
use crate::core::replica_manager::remote::{FETCH_TIMEOUT, Found, Query, ReadKey};

impl ReplicaManager {
    pub(super) fn read_tiered(
        &self,
        replica: &Replica,
        partition: &Partition,
        request: &ReadRequest<'_>,
    ) -> Result<PartitionRead, ReadError> {
        let (params, fetch) = (request.params, &request.requested.fetch);
        let mut read = PartitionRead::of(self.offsets_result(replica, request));
        if matches!(params.reader, FetchReader::Replica(_)) {
            let offset = replica.log.local_log_start_offset();
            let previous_epoch =
                replica.log.epochs().epoch_at(offset - 1).unwrap_or(LeaderEpoch::NONE);
            let start = LocalLogStart { offset, previous_epoch };
            read.report = Some(Box::new(FollowerReport::LocalLogStart(start)));
            read.result.error = ErrorCode::OffsetMovedToTieredStorage;
            read.result.last_stable_offset = protocol::Offset::NONE;
            return Ok(read);
        }
        let bound = replica.state.last_fetchable_offset(params.isolation, &replica.facts());
        if fetch.fetch_offset >= bound.offset {
            return Ok(read);
        }
        let committed = params.isolation == FetchIsolation::TransactionCommitted;
        let query = Query::Records { offset: fetch.fetch_offset, committed };
        let key = ReadKey::new(partition, replica, query);
        let max_batch_bytes = if request.min_one_batch { usize::MAX } else { request.limit };
        // Without a tier, the broker has warned that it has a tiered topic.
        let remote =
            self.remote.as_ref().ok_or(ReadError::Refused(ErrorCode::UnknownServerError))?;
        match remote.take_read(&key, max_batch_bytes) {
            Some(Found::Records(records)) => {
                let len = records.len_within(request.limit);
                read.result.records = Records::Bytes(records.bytes.slice(..len));
                read.result.aborted_transactions = committed.then_some(records.aborted);
                read.end_offset = (len > 0).then_some(records.upper_bound_offset);
                read.is_remote_result = true;
            }
            Some(Found::Failed(error)) => return Err(ReadError::Refused(error)),
            Some(_) => return Err(ReadError::Refused(ErrorCode::OffsetOutOfRange)),
            // Only a request's first read starts one.
            None if request.update_follower => {
                let max_bytes = usize::try_from(fetch.max_bytes.min(params.max_bytes)).unwrap_or(0);
                remote.begin_read(&key, max_bytes, self.dynamic_timeout(FETCH_TIMEOUT));
                read.awaited = Some(Box::new(key));
            }
            None => {}
        }
        Ok(read)
    }
}
