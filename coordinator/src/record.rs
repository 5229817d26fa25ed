//! Encoding and decoding of `__consumer_offsets` records.
//!
//! A key starts with an int16 record type and a value with an int16 version. A null value
//! (tombstone) deletes the key. Unknown record types, such as those of streams groups, are skipped
//! along with their tombstones. Share groups have their own type, [`crate::ShareRecord`].

use bytes::{BufMut, Bytes, BytesMut};
use protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey,
    ConsumerGroupMetadataValue, ConsumerGroupPartitionMetadataKey,
    ConsumerGroupPartitionMetadataValue, ConsumerGroupRegularExpressionKey,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberKey,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataKey,
    ConsumerGroupTargetAssignmentMetadataValue, GroupMetadataKey, GroupMetadataValue,
    LegacyOffsetCommitKey, LegacyOffsetCommitValue, OffsetCommitKey, OffsetCommitValue,
};
use protocol::{DecodeError, EncodeError, Message};

/// A failure to decode or encode a coordinator record.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    /// The key is missing, or the key or value is shorter than its int16 prefix.
    #[error("record has no key or a truncated prefix")]
    NoKey,
    /// The value has an unsupported version.
    #[error("unsupported version {version} of {name}")]
    UnknownVersion {
        /// The value's schema name.
        name: &'static str,
        /// The version found in the record.
        version: i16,
    },
    /// The key or value is malformed.
    #[error("cannot decode record: {0}")]
    Decode(#[from] DecodeError),
    /// The transaction state id is unknown.
    #[error("unknown transaction state {0}")]
    UnknownState(i8),
    /// The key or value cannot be serialized.
    #[error("cannot encode record: {0}")]
    Encode(#[from] EncodeError),
}

macro_rules! records {
    (
        $(#[$attribute:meta])* pub enum $name:ident;
        $($(#[$doc:meta])* $variant:ident($key:ident . $group:ident, $value:ident) = $number:literal;)*
    ) => {
        $(#[$attribute])*
        #[derive(Clone, PartialEq, Debug)]
        pub enum $name {
            $($(#[$doc])* $variant($key, Option<$value>),)*
        }

        impl $name {
            /// Decodes a record. Returns `None` for an unknown record type.
            pub fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<$name>, RecordError> {
                let (number, key) = split(key)?;
                Ok(Some(match number {
                    $($number => $name::$variant(
                        Message::from_bytes(key, 0)?,
                        value.map(decode_value).transpose()?,
                    ),)*
                    _ => return Ok(None),
                }))
            }

            /// Encodes the key and value in Kafka's format.
            pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), RecordError> {
                match self {
                    $($name::$variant(key, value) => {
                        let key = prefixed($number, key, 0)?;
                        let value = match value {
                            Some(value) => {
                                let version = value.written_version();
                                Some(prefixed(version, value, version)?)
                            }
                            None => None,
                        };
                        Ok((key, value))
                    })*
                }
            }

            /// The group that the record belongs to.
            pub fn group(&self) -> &str {
                match self {
                    $($name::$variant(key, _) => key.group_id(),)*
                }
            }

            /// Whether the record deletes its key.
            pub fn is_tombstone(&self) -> bool {
                match self {
                    $($name::$variant(_, value) => value.is_none(),)*
                }
            }
        }

        $(impl Key for $key {
            fn group_id(&self) -> &str {
                &self.$group
            }
        })*
    };
}

pub(crate) use records;

/// A record key. Every key contains a group id.
pub(crate) trait Key {
    fn group_id(&self) -> &str;
}

records! {
    /// A record's key and value. A `None` value is a tombstone.
    pub enum Record;
    /// A committed offset in the format used before Kafka 0.9.
    LegacyOffsetCommit(LegacyOffsetCommitKey.group, LegacyOffsetCommitValue) = 0;
    /// A committed offset.
    OffsetCommit(OffsetCommitKey.group, OffsetCommitValue) = 1;
    /// The complete metadata of a classic group.
    GroupMetadata(GroupMetadataKey.group, GroupMetadataValue) = 2;
    /// The epoch of a consumer group.
    ConsumerGroupMetadata(ConsumerGroupMetadataKey.group_id, ConsumerGroupMetadataValue) = 3;
    /// A consumer group's topic metadata. Superseded by the metadata hash.
    ConsumerGroupPartitionMetadata(ConsumerGroupPartitionMetadataKey.group_id, ConsumerGroupPartitionMetadataValue) = 4;
    /// A member of a consumer group and its subscription.
    ConsumerGroupMemberMetadata(ConsumerGroupMemberMetadataKey.group_id, ConsumerGroupMemberMetadataValue) = 5;
    /// The epoch of a consumer group's target assignment.
    ConsumerGroupTargetAssignmentMetadata(ConsumerGroupTargetAssignmentMetadataKey.group_id, ConsumerGroupTargetAssignmentMetadataValue) = 6;
    /// The target assignment of one member.
    ConsumerGroupTargetAssignmentMember(ConsumerGroupTargetAssignmentMemberKey.group_id, ConsumerGroupTargetAssignmentMemberValue) = 7;
    /// The current assignment of one member.
    ConsumerGroupCurrentMemberAssignment(ConsumerGroupCurrentMemberAssignmentKey.group_id, ConsumerGroupCurrentMemberAssignmentValue) = 8;
    /// The topics matched by a subscribed regular expression.
    ConsumerGroupRegularExpression(ConsumerGroupRegularExpressionKey.group_id, ConsumerGroupRegularExpressionValue) = 16;
}

/// A record value and the version in which Kafka 4.4 writes it.
pub(crate) trait Value: Message {
    fn written_version(&self) -> i16 {
        *Self::VERSIONS.end()
    }
}

impl Value for LegacyOffsetCommitValue {}
impl Value for ConsumerGroupMetadataValue {}
impl Value for ConsumerGroupPartitionMetadataValue {}
impl Value for ConsumerGroupMemberMetadataValue {}
impl Value for ConsumerGroupTargetAssignmentMetadataValue {}
impl Value for ConsumerGroupTargetAssignmentMemberValue {}
impl Value for ConsumerGroupCurrentMemberAssignmentValue {}
impl Value for ConsumerGroupRegularExpressionValue {}

impl Value for OffsetCommitValue {
    /// Only version 1 carries an expiry time.
    fn written_version(&self) -> i16 {
        if self.expire_timestamp == -1 { 4 } else { 1 }
    }
}

impl Value for GroupMetadataValue {
    fn written_version(&self) -> i16 {
        3
    }
}

pub(crate) fn split(mut bytes: Bytes) -> Result<(i16, Bytes), RecordError> {
    if bytes.len() < 2 {
        return Err(RecordError::NoKey);
    }
    let head = bytes.split_to(2);
    Ok((i16::from_be_bytes([head[0], head[1]]), bytes))
}

pub(crate) fn decode_value<V: Message>(bytes: Bytes) -> Result<V, RecordError> {
    let (version, bytes) = split(bytes)?;
    if !V::VERSIONS.contains(&version) {
        return Err(RecordError::UnknownVersion { name: V::NAME, version });
    }
    Ok(V::from_bytes(bytes, version)?)
}

pub(crate) fn prefixed<M: Message>(
    prefix: i16,
    message: &M,
    version: i16,
) -> Result<Bytes, RecordError> {
    let body = message.to_bytes(version)?;
    let mut bytes = BytesMut::with_capacity(2 + body.len());
    bytes.put_i16(prefix);
    bytes.put_slice(&body);
    Ok(bytes.freeze())
}

/// Converts a legacy offset commit to the current record type.
pub(crate) fn modern_commit(
    key: &LegacyOffsetCommitKey,
    value: Option<&LegacyOffsetCommitValue>,
) -> (OffsetCommitKey, Option<OffsetCommitValue>) {
    let modern_key = OffsetCommitKey {
        group: key.group.clone(),
        topic: key.topic.clone(),
        partition: key.partition,
    };
    let modern_value = value.map(|value| OffsetCommitValue {
        offset: value.offset,
        metadata: value.metadata.clone(),
        commit_timestamp: value.commit_timestamp,
        ..OffsetCommitValue::default()
    });
    (modern_key, modern_value)
}
