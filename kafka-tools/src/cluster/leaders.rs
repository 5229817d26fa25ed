//! Keeps a partition's leader from reverting to an older one (KIP-320).
//!
//! A deposed leader lacks the newest records, so a consumer that returned to it would find its
//! position out of range and reset it.

use std::collections::BTreeMap;

use protocol::Uuid;
use protocol::messages::MetadataResponse;

/// The highest leader epoch seen and its leader, by topic id and partition.
#[derive(Default)]
pub(super) struct NewestLeaders(BTreeMap<(Uuid, i32), (i32, i32)>);

impl NewestLeaders {
    /// Records the leaders in `metadata`, and replaces those that are known to be outdated.
    pub(super) fn merge(&mut self, metadata: &mut MetadataResponse) {
        for topic in metadata.topics.iter_mut().filter(|topic| topic.topic_id != Uuid::default()) {
            for partition in &mut topic.partitions {
                let reported = (partition.leader_epoch, partition.leader_id);
                let key = (topic.topic_id, partition.partition_index);
                let newest = self.0.entry(key).or_insert(reported);
                if reported.0 >= newest.0 {
                    *newest = reported;
                }
                (partition.leader_epoch, partition.leader_id) = *newest;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    #[test]
    fn an_older_epoch_is_ignored_unless_the_topic_was_created_again() {
        let mut newest = NewestLeaders::default();
        let mut leader = |topic: u8, leader_epoch, leader_id| {
            let partition =
                MetadataResponsePartition { leader_epoch, leader_id, ..Default::default() };
            let topic = MetadataResponseTopic {
                topic_id: Uuid([topic; 16]),
                partitions: vec![partition],
                ..Default::default()
            };
            let mut metadata = MetadataResponse { topics: vec![topic], ..Default::default() };
            newest.merge(&mut metadata);
            metadata.topics[0].partitions[0].leader_id
        };
        assert_eq!([leader(1, 0, 1), leader(1, 1, 2), leader(1, 0, 1)], [1, 2, 2]);
        assert_eq!(leader(2, 0, 1), 1);
    }
}
