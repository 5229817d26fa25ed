//! The coordinators' internal topics, and the mapping of keys to their partitions.

/// Stores group metadata and committed offsets.
pub const GROUP_TOPIC: &str = "__consumer_offsets";
/// Stores transaction state.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";
/// The topics that clients see as internal and may not write to.
pub const INTERNAL_TOPICS: [&str; 2] = [GROUP_TOPIC, TRANSACTION_TOPIC];

/// The partition for a group id or transactional id, computed as Kafka does. `None` if `partitions`
/// is zero.
pub fn partition_of(key: &str, partitions: i32) -> Option<i32> {
    let hash = java_hash(key);
    // `i32::MIN` has no absolute value; Kafka maps it to 0.
    let positive = hash.checked_abs().unwrap_or(0);
    positive.checked_rem(partitions)
}

/// Java's `String.hashCode`, which hashes UTF-16 code units.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observed on Kafka 4.4.0: the offsets of `group-100` are in partition 1 of 5.
    #[test]
    fn partitioning_matches_kafka() {
        assert_eq!(java_hash("group-100"), -1_484_205_661);
        assert_eq!(partition_of("group-100", 5), Some(1));
        assert_eq!(partition_of("", 50), Some(0));
        // This string hashes to `i32::MIN`.
        assert_eq!(java_hash("polygenelubricants"), i32::MIN);
        assert_eq!(partition_of("polygenelubricants", 50), Some(0));
        // Characters outside the Basic Multilingual Plane hash as surrogate pairs.
        assert_eq!(java_hash("\u{1F600}"), 0xD83D * 31 + 0xDE00);
        assert_eq!(partition_of("g", 0), None);
    }
}
