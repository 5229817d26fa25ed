//! What the client journal lists of a share consumer's requests. Names are part of its JSON format.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

/// Consecutive offsets that a ShareFetch acquired.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Acquired {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, which is included.
    pub last_offset: i64,
    /// The number of deliveries to the group, including this one.
    pub delivery_count: i16,
}

impl Acquired {
    /// The offsets.
    pub fn offsets(&self) -> RangeInclusive<i64> {
        self.first_offset..=self.last_offset
    }
}

/// What a share consumer reports about a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// There is no record at the offset.
    Gap,
    /// It was processed.
    Accept,
    /// It is to be delivered again.
    Release,
    /// It cannot be processed.
    Reject,
    /// It is still being processed.
    Renew,
    /// The request has no valid type for it.
    #[default]
    Invalid,
}

impl AcknowledgeType {
    pub(crate) fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Gap,
            1 => Self::Accept,
            2 => Self::Release,
            3 => Self::Reject,
            4 => Self::Renew,
            _ => Self::Invalid,
        }
    }

    /// The serialized name, such as `accept`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Gap => "gap",
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
            Self::Renew => "renew",
            Self::Invalid => "invalid",
        }
    }
}

/// Consecutive offsets that a request acknowledges with one type. The range is the client's, so it
/// can be empty or huge.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Acknowledgement {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, which is included.
    pub last_offset: i64,
    /// The type.
    #[serde(rename = "type")]
    pub kind: AcknowledgeType,
}

/// The settings of a share group that decide which records it delivers, and when.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ShareConfig {
    /// Whether `share.auto.offset.reset` is `latest`.
    pub starts_at_latest: bool,
    /// `share.delivery.count.limit`.
    pub delivery_count_limit: i16,
    /// `share.record.lock.duration.ms`.
    pub record_lock_duration_ms: u64,
}
