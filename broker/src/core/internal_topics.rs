//! The coordinators' internal topics, and the mapping of keys to their partitions.

use controller::{ClusterImage, ConfigResource};

use super::share_settings::share_groups_enabled;

/// Stores group metadata and committed offsets.
pub const GROUP_TOPIC: &str = "__consumer_offsets";
/// Stores transaction state.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";
/// Stores the state of share partitions.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// The topics of the group and transaction coordinators. [`is_internal`] covers all coordinators.
pub const INTERNAL_TOPICS: [&str; 2] = [GROUP_TOPIC, TRANSACTION_TOPIC];

/// The configs that leave the deletion of state records to the share coordinator.
pub(crate) const SHARE_STATE_CONFIGS: [(&str, &str); 2] =
    [("cleanup.policy", "delete"), ("retention.ms", "-1")];

/// Whether this is the name of a coordinator's topic.
pub fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name) || name == SHARE_STATE_TOPIC
}

/// Whether clients see the topic as internal and may not write to it. A user's topic that has the
/// name of the share coordinator's stays an ordinary one until share groups are enabled.
pub(crate) fn is_internal_in(image: &ClusterImage, name: &str) -> bool {
    if name != SHARE_STATE_TOPIC {
        return is_internal(name);
    }
    share_groups_enabled(image) || image.topic_id(name).is_none() || has_share_state_configs(image)
}

/// Whether [`SHARE_STATE_TOPIC`] sets [`SHARE_STATE_CONFIGS`]. Otherwise it is a user's topic from
/// before the name was reserved, or one that would lose state, and no coordinator touches it.
pub(crate) fn has_share_state_configs(image: &ClusterImage) -> bool {
    let Some(configs) = image.configs(&ConfigResource::topic(SHARE_STATE_TOPIC)) else {
        return false;
    };
    let is_set =
        |(key, value): &(&str, &str)| configs.get(*key).is_some_and(|it| it.trim() == *value);
    SHARE_STATE_CONFIGS.iter().all(is_set)
}

/// The partition for a group id, transactional id or share partition key, computed as Kafka does.
/// `None` if `partitions` is zero.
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
