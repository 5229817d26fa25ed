//! A request and its partitions, with the API and the errors as enums.

use std::fmt;
use std::ops::{Deref, Range};
use std::time::Duration;

use protocol::{ApiKey, ErrorCode};

use crate::journal::{Applied, Delivery, Entry, Event, Partition, ProgramChange, Request};

pub type PartitionId = (String, i32);

/// The requests of the program under test.
pub fn program_calls(entries: &[Entry]) -> impl DoubleEndedIterator<Item = Call<'_>> + Clone {
    let own = entries.iter().enumerate().filter(|(_, entry)| entry.is_from_program());
    own.filter_map(|(position, entry)| Call::at(position, entry))
}

/// The parts of these requests that gave their client records.
pub fn deliveries<'a>(calls: impl Iterator<Item = Call<'a>>) -> impl Iterator<Item = Part<'a>> {
    let fetched = calls.filter(|call| call.is_fetch()).flat_map(Call::parts);
    fetched.filter(|part| part.is_acknowledged() && !part.offsets().is_empty())
}

/// Whether an entry is this change of an instance.
pub fn is_change(entry: &Entry, wanted: ProgramChange) -> bool {
    matches!(entry.event, Event::Program { change, .. } if change == wanted)
}

/// The error that the journal lists under this name.
pub fn error_named(name: &str) -> Option<ErrorCode> {
    ErrorCode::ALL.into_iter().find(|error| error.kafka_name() == name)
}

/// A request, whose other fields it derefs to.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// Its position in the journal.
    pub position: usize,
    pub api: ApiKey,
    pub entry: &'a Entry,
    pub request: &'a Request,
}

impl Deref for Call<'_> {
    type Target = Request;

    fn deref(&self) -> &Request {
        self.request
    }
}

impl<'a> Call<'a> {
    pub(super) fn at(position: usize, entry: &'a Entry) -> Option<Self> {
        let request = entry.request()?;
        Some(Self { position, api: request.api_key()?, entry, request })
    }

    /// The request of an entry, if it is one.
    pub fn of(entry: &'a Entry) -> Option<Self> {
        Self::at(entry.index as usize, entry)
    }

    pub fn started(self) -> Duration {
        self.entry.started()
    }

    /// When it ended, or the end of time if it has not.
    pub fn ended(self) -> Duration {
        if self.delivery == Delivery::Pending { Duration::MAX } else { self.entry.at() }
    }

    /// When the last of its repeats ended, or the end of time if it is pending.
    pub fn last_ended(self) -> Duration {
        self.ended().max(self.entry.last_repeat_us.map_or(Duration::ZERO, Duration::from_micros))
    }

    /// When it ended, and then about when each of its repeats did.
    pub fn times(self) -> impl DoubleEndedIterator<Item = Duration> {
        let (first, repeats) = (self.entry.at(), u32::try_from(self.repeats).unwrap_or(u32::MAX));
        let last = self.entry.last_repeat_us.map_or(first, Duration::from_micros);
        let interval = last.saturating_sub(first) / repeats.max(1);
        (0..=repeats).map(move |number| first + interval * number)
    }

    /// Whether the client waited for a response that never came.
    pub fn is_lost(self) -> bool {
        matches!(self.delivery, Delivery::Closed | Delivery::BrokerStopped)
    }

    /// Whether it is known to have had no effect. Of a Produce, each batch has a state of its own.
    pub fn is_rejected(self) -> bool {
        self.applied == Applied::No
    }

    /// Whether it commits offsets, in a transaction or not.
    pub fn is_commit(self) -> bool {
        matches!(self.api, ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit)
    }

    /// Whether it writes records or offsets, or ends a transaction. A client repeats these until they succeed.
    pub fn is_write(self) -> bool {
        use ApiKey::{EndTxn, OffsetCommit, Produce, TxnOffsetCommit};
        matches!(self.api, Produce | OffsetCommit | TxnOffsetCommit | EndTxn)
    }

    /// Whether it shows that its sender has turned to its work.
    pub fn is_for_group_or_partition(self) -> bool {
        self.group.is_some() || !self.partitions.is_empty()
    }

    /// Whether both have the same producer id and epoch.
    pub fn has_producer_of(self, other: Self) -> bool {
        (self.producer_id, self.producer_epoch) == (other.producer_id, other.producer_epoch)
    }

    /// Whether it only discovers the cluster. Clients repeat such requests, also after errors.
    pub fn is_lookup(self) -> bool {
        use ApiKey::{ApiVersions, GetTelemetrySubscriptions, Metadata};
        matches!(self.api, ApiVersions | Metadata | GetTelemetrySubscriptions)
    }

    /// Whether the client got this error.
    pub fn has_error(self, error: ErrorCode) -> bool {
        self.errors.iter().any(|name| name == error.kafka_name())
    }

    /// What the client saw, as a predicate: "failed with NOT_COORDINATOR".
    pub fn outcome(self) -> String {
        match self.delivery {
            Delivery::Delivered if self.errors.is_empty() => "succeeded".to_owned(),
            Delivery::Delivered => format!("failed with {}", self.errors.join(" and ")),
            Delivery::BrokerStopped => "got no response because the broker stopped".to_owned(),
            _ => "got no response".to_owned(),
        }
    }

    /// Names its broker in a sentence.
    pub fn broker(self) -> String {
        self.entry.node.map_or("the broker".to_owned(), |node| format!("broker {node}"))
    }

    pub fn parts(self) -> impl Iterator<Item = Part<'a>> {
        self.request.partitions.iter().map(move |partition| Part { call: self, partition })
    }
}

/// One partition of a request, such as a batch. It is displayed as `topic-partition`.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    pub call: Call<'a>,
    pub partition: &'a Partition,
}

impl fmt::Display for Part<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.partition.topic, self.partition.partition)
    }
}

impl<'a> Part<'a> {
    pub fn id(self) -> PartitionId {
        (self.partition.topic.clone(), self.partition.partition)
    }

    /// Its offset, or -1.
    pub fn offset(self) -> i64 {
        self.partition.offset.unwrap_or(-1)
    }

    /// The offsets that a fetch returned or a Produce wrote.
    pub fn offsets(self) -> Range<i64> {
        self.offset()..self.partition.end_offset.unwrap_or(-1)
    }

    /// Whether a fetch returned this offset. A ShareFetch can skip some within its range.
    pub fn has_offset(self, offset: i64) -> bool {
        let acquired = &self.partition.acquired;
        self.offsets().contains(&offset)
            && (acquired.is_empty() || acquired.iter().any(|it| it.offsets().contains(&offset)))
    }

    pub fn group(self) -> &'a str {
        self.call.request.group.as_deref().unwrap_or("?")
    }

    /// The error that the client got for it.
    pub fn error(self) -> Option<ErrorCode> {
        error_named(self.partition.error.as_deref()?)
    }

    /// Whether its batch was appended. With `acks=0`, Apache Kafka only shows that it has got it.
    pub fn is_written(self) -> bool {
        let is_passed_on = self.call.delivery == Delivery::NotExpected;
        self.partition.applied || (is_passed_on && self.call.applied == Applied::Unknown)
    }

    /// Whether the client got a response without an error for it.
    pub fn is_acknowledged(self) -> bool {
        self.call.acknowledged(self.partition)
    }

    /// Whether the client has no reason to retry: it has an acknowledgement, or expects none.
    pub fn is_done(self) -> bool {
        self.is_acknowledged() || self.call.delivery == Delivery::NotExpected
    }

    pub fn has_partition_of(self, other: Self) -> bool {
        self.partition.partition == other.partition.partition
            && self.partition.topic == other.partition.topic
    }
}
