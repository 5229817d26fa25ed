//! The errors that Kafka can return, from `errors.tsv`. No plan injects any other.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use protocol::{ApiKey, ErrorCode};
use serde::{Deserialize, Deserializer, de};

use crate::behavior::Behavior;

static TABLE: LazyLock<Vec<KafkaError>> = LazyLock::new(|| {
    let mut format = csv::ReaderBuilder::new();
    let text = include_bytes!("errors.tsv").as_slice();
    let rows = format.delimiter(b'\t').comment(Some(b'#')).from_reader(text).into_deserialize();
    rows.collect::<Result<_, _>>().expect("errors.tsv is valid, as a test shows")
});

/// One row. The comments of `errors.tsv` define the columns.
#[derive(Debug, Deserialize)]
pub(super) struct KafkaError {
    #[serde(deserialize_with = "api")]
    pub(super) api: ApiKey,
    #[serde(deserialize_with = "versions")]
    pub(super) versions: RangeInclusive<i16>,
    #[serde(deserialize_with = "error")]
    pub(super) error: ErrorCode,
    pub(super) at: Level,
    pub(super) applied: Applied,
    retry: Retry,
    pub(super) needs: Needs,
    pub(super) requests: Requests,
}

impl KafkaError {
    pub(super) fn is_recoverable(&self) -> bool {
        // A member that has been removed was away for its whole session.
        let is_member = self.needs != Needs::State || self.error == ErrorCode::MemberIdRequired;
        self.retry == Retry::Yes || (self.retry == Retry::Rejoin && is_member)
    }

    /// Whether the program's requests are of the kind that can get it.
    pub(super) fn fits(&self, behavior: &Behavior) -> bool {
        let mut own = behavior.sites.iter().filter(|site| site.api == self.api);
        match self.requests {
            Requests::All => true,
            Requests::AcksAll => own.all(|site| site.acks == Some(-1)),
            Requests::Transactional if self.api == ApiKey::OffsetFetch => {
                behavior.sends(ApiKey::TxnOffsetCommit)
            }
            Requests::Transactional => {
                behavior.sends(self.api) && own.all(|site| site.is_transactional)
            }
            Requests::NonTransactional => behavior.sites.iter().all(|site| !site.is_transactional),
            Requests::Incremental => behavior.has_fetch_sessions,
            // A client validates its position only if it fetches with epochs.
            Requests::WithEpoch if self.api == ApiKey::OffsetForLeaderEpoch => {
                behavior.apis_with_epoch.contains(&ApiKey::Fetch)
            }
            Requests::WithEpoch => behavior.apis_with_epoch.contains(&self.api),
        }
    }
}

/// The part of a response that has the error.
#[derive(Clone, Copy, PartialEq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    Response,
    Topic,
    Partition,
    Group,
    Member,
    Coordinator,
    Resource,
}

#[derive(Clone, Copy, PartialEq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Applied {
    No,
    Maybe,
}

#[derive(Clone, Copy, PartialEq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Retry {
    Yes,
    Rejoin,
    Abort,
    No,
}

/// What must be true for Kafka to return the error.
#[derive(Clone, Copy, PartialEq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Needs {
    Nothing,
    Rebalance,
    Operator,
    Accident,
    State,
    Request,
}

/// The requests that can get the error.
#[derive(Clone, Copy, PartialEq, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Requests {
    All,
    #[serde(rename = "acks=all")]
    AcksAll,
    Transactional,
    NonTransactional,
    Incremental,
    WithEpoch,
}

/// The errors for this version of `api`, or those that all its versions have.
pub(super) fn errors_of(
    api: ApiKey,
    version: Option<i16>,
) -> impl Iterator<Item = &'static KafkaError> {
    let (oldest, newest) = version.map_or(api.valid_versions().into_inner(), |one| (one, one));
    TABLE.iter().filter(move |row| {
        row.api == api && row.versions.contains(&oldest) && row.versions.contains(&newest)
    })
}

/// Whether a client should go on after this error, by retrying or by rejoining its group.
pub(crate) fn is_recoverable(api: ApiKey, error: &str) -> bool {
    TABLE
        .iter()
        .any(|row| row.api == api && row.error.kafka_name() == error && row.is_recoverable())
}

fn api<'de, D: Deserializer<'de>>(column: D) -> Result<ApiKey, D::Error> {
    let name = <&str>::deserialize(column)?;
    ApiKey::ALL.into_iter().find(|api| api.name() == name).ok_or_else(|| de::Error::custom(name))
}

fn error<'de, D: Deserializer<'de>>(column: D) -> Result<ErrorCode, D::Error> {
    let name = <&str>::deserialize(column)?;
    let found = ErrorCode::ALL.into_iter().find(|error| error.kafka_name() == name);
    found.ok_or_else(|| de::Error::custom(name))
}

/// Reads `3`, `3-13` or `9+`.
fn versions<'de, D: Deserializer<'de>>(column: D) -> Result<RangeInclusive<i16>, D::Error> {
    let text = <&str>::deserialize(column)?;
    let number = |digits: &str| digits.parse().map_err(de::Error::custom);
    match text.split_once(['-', '+']).unwrap_or((text, text)) {
        (first, "") => Ok(number(first)?..=i16::MAX),
        (first, last) => Ok(number(first)?..=number(last)?),
    }
}
