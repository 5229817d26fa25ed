//! Reads a response's file slices at send time, as `sendfile` does (F08).

use broker::core::replica_manager::ReplicaManager;
use protocol::{Records, ResponseBody};

use super::network::RpcOutcome;

/// Replaces file slices with their bytes. A read error closes the connection and takes the log
/// directory offline.
pub(super) fn as_sent(body: ResponseBody, replicas: &ReplicaManager) -> RpcOutcome {
    let ResponseBody::Fetch(mut fetch) = body else {
        return RpcOutcome::Kafka(body);
    };
    for partition in fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        let Some(Records::File(region)) = &partition.records else {
            continue;
        };
        match region.read() {
            Ok(bytes) => partition.records = Some(Records::Bytes(bytes)),
            Err(error) => {
                if let Some(dir) = region.dir() {
                    replicas.on_read_error(dir, &error);
                }
                return RpcOutcome::Broken;
            }
        }
    }
    RpcOutcome::Kafka(ResponseBody::Fetch(fetch))
}
