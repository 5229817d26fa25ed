//! The transaction coordinator's settings: `transaction.*` and `transactional.id.*`.

use std::time::Duration;

use coordinator::transactions::TransactionConfig;

use super::reader::Reader;
use crate::core::coordinators::transactions::TransactionSettings;

pub(super) fn read(reader: &mut Reader<'_>) -> TransactionSettings {
    let least = Duration::from_millis(1);
    TransactionSettings {
        shard: TransactionConfig {
            max_timeout_ms: reader.int("transaction.max.timeout.ms"),
            id_expiration: reader.millis("transactional.id.expiration.ms").max(least),
            abort_interval: reader
                .millis("transaction.abort.timed.out.transaction.cleanup.interval.ms")
                .max(least),
            expiry_interval: reader
                .millis("transaction.remove.expired.transaction.cleanup.interval.ms")
                .max(least),
            ..TransactionConfig::default()
        },
        load_bytes: reader.size("transaction.state.log.load.buffer.size"),
        verifies: reader.flag("transaction.partition.verification.enable"),
        ..TransactionSettings::default()
    }
}
