//! The arguments of the actions of share group members.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::coordinators::coordinator_key;
use super::requests::error_alone;
use super::validate::within;
use super::{MAX_VALUES, Text, arguments};
use crate::Target;
use crate::error::{Error, Result};

/// What a member does with a record that it has acquired.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// The record was processed.
    #[default]
    Accept = 1,
    /// The record may be delivered again.
    Release = 2,
    /// The record cannot be processed, and is archived.
    Reject = 3,
    /// The acquisition lock starts again.
    Renew = 4,
}

arguments! {
    /// Acquires records of one partition for a member of a share group.
    #[derive(Default)]
    pub struct ShareFetch {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The share group's id.
        pub group: String,
        /// The member's name, which is also its `client.id`.
        pub consumer: String,
        /// The broker to send to. The default is the leader.
        pub node: Option<Target>,
        /// The most records to acquire. The default is 500.
        pub max_records: Option<u64>,
        /// The consumer's `fetch.max.wait.ms`. The default is 500.
        pub max_wait_ms: Option<u64>,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
        /// The expected values of the acquired records.
        pub values: Option<Vec<Text>>,
        /// The expected delivery count of each acquired record.
        pub delivery_counts: Option<Vec<i16>>,
    }

    /// Acknowledges records for a member of a share group.
    #[derive(Default)]
    pub struct ShareAcknowledge {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The share group's id.
        pub group: String,
        /// The member's name, as in `share-fetch`.
        pub consumer: String,
        /// The records' offsets, in ascending order.
        pub offsets: Vec<i64>,
        /// `accept` (the default), `release`, `reject` or `renew`.
        #[serde(default)]
        pub acknowledge_type: AcknowledgeType,
        /// The broker to send to. The default is the one that the member last fetched from.
        pub node: Option<Target>,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
    }
}

impl ShareFetch {
    pub(super) fn validate(&self) -> Result<()> {
        coordinator_key("group", &self.group)?;
        within("max_records", self.max_records.unwrap_or(1), 1, MAX_VALUES as u64)?;
        error_alone(&self.error, self.values.is_some() || self.delivery_counts.is_some())
    }
}

impl ShareAcknowledge {
    pub(super) fn validate(&self) -> Result<()> {
        coordinator_key("group", &self.group)?;
        let offsets = &self.offsets;
        let is_listed = offsets.len() <= MAX_VALUES && offsets.first().is_some_and(|it| *it >= 0);
        if !is_listed || !offsets.is_sorted_by(|one, next| one < next) {
            let message =
                format!("`offsets` must list 1 to {MAX_VALUES} offsets, in ascending order");
            return Err(Error::invalid("offsets", message));
        }
        Ok(())
    }
}
