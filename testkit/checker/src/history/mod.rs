//! Records, serializes and checks histories of client operations.
//!
//! A history has one entry per invocation and one per completion, in chronological order. The model
//! matches external checkers such as Jepsen's Kafka workload and Porcupine.
//! `docs/reference/history-format.md` defines the file format.

mod check;
mod jsonl;
mod recorder;
#[cfg(test)]
mod tests;
mod transactions;

use std::fmt;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::history::*;
pub use check::{Anomaly, Report, Rule, check};
pub use jsonl::{History, line, read_history, write_history};
pub use recorder::Recorder;

use protocol::ErrorCode;

/// How the `error` of a `send` starts if it stands for records that the history does not list.
pub const NOT_RECORDED: &str = "not recorded";

/// A record's identity in a history, derived from its value; `None` for a tombstone.
pub type RecordName = Option<String>;

/// The invocation or outcome of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The operation started.
    Invoke,
    /// The operation succeeded.
    Ok,
    /// The operation definitely had no effect.
    Fail,
    /// The outcome is unknown.
    Info,
}

/// The kind of a client operation, with its arguments and results.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Produces a batch.
    Send {
        /// The requested `acks` level.
        acks: i16,
        /// The records, with their offsets once acknowledged.
        records: Vec<(Option<i64>, RecordName)>,
        /// Whether a retry may have duplicated the batch.
        may_repeat: bool,
        /// The enclosing transaction, if any.
        transaction: Option<String>,
    },
    /// Fetches records.
    Poll {
        /// The fetch offset.
        from: i64,
        /// The records returned; empty in an invocation.
        records: Vec<(i64, RecordName)>,
        /// Whether this is part of the final read, which covers `from` to the log end.
        is_final: bool,
        /// Whether the isolation level is `read_committed`.
        read_committed: bool,
    },
    /// Seeks to an offset.
    Assign {
        /// The next offset to read.
        from: i64,
    },
    /// Ends a transaction, in all of its partitions.
    End {
        /// The transaction name.
        transaction: String,
        /// True to commit, false to abort.
        commit: bool,
    },
}

/// One line of a history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// Zero-based position in the history.
    pub index: u64,
    /// Nanoseconds since the start of the history.
    pub time: u64,
    /// The logical process that ran the operation.
    pub process: u64,
    /// The client that owns the process; empty if unknown.
    pub client: String,
    /// Invocation or outcome.
    pub phase: Phase,
    /// The partition, `topic-index`; empty for the end of a transaction.
    pub partition: String,
    /// The action performed.
    pub act: Action,
    /// The reason for a `fail` or `info` outcome.
    pub error: Option<String>,
}

impl Action {
    /// Creates a send invocation.
    pub fn send<V: AsRef<[u8]>>(acks: i16, values: &[V]) -> Action {
        let records = values.iter().map(|value| (None, name_of(Some(value.as_ref()))));
        Action::Send { acks, records: records.collect(), may_repeat: false, transaction: None }
    }

    /// Creates a `read_uncommitted` poll invocation.
    pub fn poll(from: i64) -> Action {
        Action::Poll { from, records: Vec::new(), is_final: false, read_committed: false }
    }

    /// Creates a `read_committed` poll invocation.
    pub fn poll_committed(from: i64) -> Action {
        Action::Poll { from, records: Vec::new(), is_final: false, read_committed: true }
    }

    /// Makes a send part of the named transaction.
    #[must_use]
    pub fn within(mut self, name: impl Into<String>) -> Action {
        if let Action::Send { transaction, .. } = &mut self {
            *transaction = Some(name.into());
        }
        self
    }

    /// Sets a send's acknowledged offsets. A negative `base` means the broker returned none.
    #[must_use]
    pub fn sent_at(mut self, base: i64) -> Action {
        if let Action::Send { records, .. } = &mut self {
            for (at, (offset, _)) in (0..).zip(records) {
                *offset = (base >= 0).then_some(base + at);
            }
        }
        self
    }

    /// Sets the records that a poll returned.
    #[must_use]
    pub fn read(mut self, read: Vec<(i64, RecordName)>) -> Action {
        if let Action::Poll { records, .. } = &mut self {
            *records = read;
        }
        self
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Action::Send { .. } => "send",
            Action::Poll { .. } => "poll",
            Action::Assign { .. } => "assign",
            Action::End { commit: true, .. } => "commit",
            Action::End { commit: false, .. } => "abort",
        })
    }
}

/// Converts a record value to its [`RecordName`].
pub fn name_of(value: Option<&[u8]>) -> RecordName {
    let value = value?;
    Some(match std::str::from_utf8(value) {
        Ok(text) => text.to_owned(),
        Err(_) => format!("0x{}", hex::encode(value)),
    })
}

/// Maps a produce error code to an outcome.
///
/// Only errors raised before the append are definite failures. A deposed leader, for example, may
/// return its error after appending.
pub fn phase_of(error: ErrorCode) -> Phase {
    match error {
        ErrorCode::None => Phase::Ok,
        ErrorCode::NotEnoughReplicas
        | ErrorCode::MessageTooLarge
        | ErrorCode::CorruptMessage
        | ErrorCode::InvalidRecord
        | ErrorCode::InvalidTimestamp
        | ErrorCode::InvalidRequiredAcks
        | ErrorCode::TopicAuthorizationFailed => Phase::Fail,
        _ => Phase::Info,
    }
}
