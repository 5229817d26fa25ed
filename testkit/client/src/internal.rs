//! Plumbing between Highwater's own crates, with no compatibility promise.

use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{
    AlterPartitionReassignmentsRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};

/// Builds the request that cancels a partition's reassignment.
pub fn cancel_reassignment_request(
    topic: &str,
    partition: i32,
) -> AlterPartitionReassignmentsRequest {
    let mut request = crate::reassignment_request(topic, partition, &[]);
    request.topics[0].partitions[0].replicas = None;
    request
}

/// Builds an UnregisterBroker request.
pub fn unregister_request(broker_id: i32) -> UnregisterBrokerRequest {
    UnregisterBrokerRequest { broker_id, ..Default::default() }
}

/// Builds the request that turns eligible leader replicas on or off. It needs version 1 or later.
pub fn set_elr_request(is_enabled: bool) -> UpdateFeaturesRequest {
    const UPGRADE: i8 = 1;
    const SAFE_DOWNGRADE: i8 = 2;
    let feature_updates = vec![FeatureUpdateKey {
        feature: "eligible.leader.replicas.version".into(),
        max_version_level: is_enabled.into(),
        upgrade_type: if is_enabled { UPGRADE } else { SAFE_DOWNGRADE },
        ..Default::default()
    }];
    UpdateFeaturesRequest { feature_updates, ..Default::default() }
}

/// The partition, of `count`, that the Java client chooses for a key.
pub fn partition_of_key(key: &[u8], count: usize) -> usize {
    (murmur2(key) & 0x7fff_ffff) as usize % count
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(bytes: &[u8]) -> u32 {
    const MULTIPLIER: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ bytes.len() as u32;
    let (words, tail) = bytes.as_chunks::<4>();
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        hash = hash.wrapping_mul(MULTIPLIER) ^ (word ^ (word >> 24)).wrapping_mul(MULTIPLIER);
    }
    if !tail.is_empty() {
        let word = tail.iter().rev().fold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = (hash ^ word).wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(MULTIPLIER);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    #[test]
    fn keys_hash_as_in_the_java_client() {
        let keys = ["21", "abc", "foobar", "a-little-bit-long-string"];
        let hashes = keys.map(|key| super::murmur2(key.as_bytes()) as i32);
        assert_eq!(hashes, [-973_932_308, 479_470_107, -790_332_482, -985_981_536]);
    }
}
