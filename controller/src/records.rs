//! Metadata records generated from `proto/metadata.proto`, conversions to `protocol` types, and the
//! encoding of batches (one per log entry) and snapshots.

use prost::Message;
use protocol::types::{LeaderEpoch, NodeId, Offset, Uuid};

use crate::voters::VoterSet;

#[allow(missing_docs, clippy::all)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/highwater.metadata.rs"));
}

pub use generated::metadata_record::Kind;
pub use generated::*;

/// The input is not a valid metadata batch or snapshot.
#[derive(Debug, thiserror::Error)]
#[error("malformed metadata records: {0}")]
pub struct RecordDecodeError(#[from] prost::DecodeError);

/// Encodes records as one log entry.
pub fn encode_batch(records: &[MetadataRecord]) -> bytes::Bytes {
    MetadataBatch { records: records.to_vec() }.encode_to_vec().into()
}

/// Decodes one log entry. A new leader's empty entry has no records.
pub fn decode_batch(bytes: &[u8]) -> Result<Vec<MetadataRecord>, RecordDecodeError> {
    Ok(MetadataBatch::decode(bytes)?.records)
}

/// Whether a log entry changes the voters. That record is alone in its batch, so a prefix check
/// suffices: batch field 1, a length, then record field 14.
pub(crate) fn changes_voters(entry: &[u8]) -> bool {
    const RECORDS: u8 = 1 << 3 | 2;
    const VOTERS: u8 = 14 << 3 | 2;
    let Some((&RECORDS, rest)) = entry.split_first() else { return false };
    let length_bytes = rest.iter().take_while(|byte| **byte >= 0x80).count() + 1;
    rest.get(length_bytes) == Some(&VOTERS)
}

/// Decodes only the voter set of a snapshot. Empty if it has none.
pub(crate) fn voters_of_snapshot(snapshot: &[u8]) -> Result<VoterSet, RecordDecodeError> {
    let voters = SnapshotVoters::decode(snapshot)?.voters;
    Ok(voters.as_ref().map(VoterSet::from_record).unwrap_or_default())
}

impl From<replication::Deletions> for Deletions {
    fn from(deletions: replication::Deletions) -> Self {
        Self { below: deletions.below.get(), since_epoch: deletions.since.get() }
    }
}

impl From<Deletions> for replication::Deletions {
    fn from(record: Deletions) -> Self {
        Self { below: Offset(record.below), since: LeaderEpoch(record.since_epoch) }
    }
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let value = self.value.as_deref().map(|value| crate::config::redact(&self.key, value));
        f.debug_struct("Config")
            .field("resource_type", &self.resource_type)
            .field("resource_name", &self.resource_name)
            .field("key", &self.key)
            .field("value", &value)
            .finish()
    }
}

impl std::fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramKeys").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

impl MetadataSnapshot {
    /// Encodes the snapshot.
    pub fn to_bytes(&self) -> bytes::Bytes {
        self.encode_to_vec().into()
    }

    /// Decodes the output of [`MetadataSnapshot::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        Ok(Self::decode(bytes)?)
    }
}

impl From<Uuid> for Id {
    fn from(uuid: Uuid) -> Self {
        let bits = u128::from_be_bytes(uuid.0);
        Id { high: (bits >> 64) as u64, low: bits as u64 }
    }
}

impl From<Id> for Uuid {
    fn from(id: Id) -> Self {
        Uuid((u128::from(id.high) << 64 | u128::from(id.low)).to_be_bytes())
    }
}

/// Converts an id field, treating an absent one as zero.
pub(crate) fn uuid_of(id: &Option<Id>) -> Uuid {
    id.map_or(Uuid::ZERO, Uuid::from)
}

/// Converts node ids for a record.
pub(crate) fn raw_nodes(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.get()).collect()
}

/// Node ids from a record.
pub(crate) fn typed_nodes(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

impl NodeList {
    pub(crate) fn of(nodes: &[NodeId]) -> Self {
        NodeList { nodes: raw_nodes(nodes) }
    }
}

macro_rules! record_from {
    ($($message:ident),* $(,)?) => {$(
        impl From<$message> for MetadataRecord {
            fn from(message: $message) -> Self {
                MetadataRecord { kind: Some(Kind::$message(message)) }
            }
        }
    )*};
}

record_from!(
    ClusterBoot,
    NoOp,
    FeatureLevel,
    RegisterBroker,
    UnregisterBroker,
    BrokerChange,
    Topic,
    Partition,
    PartitionChange,
    RemoveTopic,
    Config,
    ProducerIds,
    ClientQuota,
    Voters,
    FormerVoter,
    AccessControlEntry,
    UserScramCredential,
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_round_trip() {
        let uuid = Uuid(*b"0123456789abcdef");
        assert_eq!(Uuid::from(Id::from(uuid)), uuid);
        assert_eq!(uuid_of(&None), Uuid::ZERO);
    }

    #[test]
    fn voter_change_is_detected_from_batch_prefix() {
        let many = (0..40).map(|node_id| Voter { node_id, ..Default::default() });
        for voters in [Voters::default(), Voters { voters: many.collect() }] {
            assert!(changes_voters(&encode_batch(&[voters.into()])));
        }
        let topic = Topic { name: "r".repeat(200), topic_id: None };
        for other in [MetadataRecord::from(NoOp {}), topic.into()] {
            assert!(!changes_voters(&encode_batch(&[other])));
        }
        assert!(!changes_voters(&[]));
    }

    #[test]
    fn batch_round_trips_and_empty_entry_has_no_records() {
        let records = vec![
            MetadataRecord::from(NoOp {}),
            Topic { name: "t".into(), topic_id: Some(Uuid([7; 16]).into()) }.into(),
        ];
        assert_eq!(decode_batch(&encode_batch(&records)).unwrap(), records);
        assert_eq!(decode_batch(&[]).unwrap(), Vec::new());
        assert!(decode_batch(&[0xff, 0xff]).is_err());
    }
}
