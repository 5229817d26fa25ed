//! Reads a response's file slices at send time, as `sendfile` does (F08).

use broker::core::replica_manager::ReplicaManager;
use protocol::{Records, ResponseBody};

use super::network::RpcOutcome;

/// Replaces file slices with their bytes. A read error closes the connection and takes the log
/// directory offline.
pub(super) fn as_sent(mut body: ResponseBody, replicas: &ReplicaManager) -> RpcOutcome {
    let read = |records: &mut Records| {
        let Records::File(region) = records else {
            return true;
        };
        let bytes = region.read();
        if let (Err(error), Some(dir)) = (&bytes, region.dir()) {
            replicas.on_read_error(dir, error);
        }
        bytes.map(|bytes| *records = Records::Bytes(bytes)).is_ok()
    };
    let is_read = match &mut body {
        ResponseBody::Fetch(fetch) => {
            let partitions = fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.filter_map(|partition| partition.records.as_mut()).all(read)
        }
        ResponseBody::ShareFetch(fetch) => {
            let partitions = fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.map(|partition| &mut partition.records).all(read)
        }
        _ => true,
    };
    if is_read { RpcOutcome::Kafka(body) } else { RpcOutcome::Broken }
}
