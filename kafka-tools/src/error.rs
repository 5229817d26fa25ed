//! Errors that decide whether a tool retries and which exit code it returns.

use std::fmt;
use std::io;

use protocol::ErrorCode;

/// An error code in a response. It displays like the Java client's exception, whose class name
/// scripts search for.
#[derive(Clone, Debug)]
pub(crate) struct ApiError {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

/// A failure that a later attempt may not have, such as a lost connection.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub(crate) struct Transient(pub(crate) anyhow::Error);

/// A failure after which Kafka's tool exits with 0. The `highwater` subcommands exit with 1.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub(crate) struct Tolerated(pub(crate) anyhow::Error);

impl ApiError {
    pub(crate) fn new(code: ErrorCode) -> ApiError {
        ApiError { code, message: default_message(code).to_owned() }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = match self.code {
            ErrorCode::TopicAlreadyExists => "TopicExists".to_owned(),
            ErrorCode::NonEmptyGroup => "GroupNotEmpty".to_owned(),
            ErrorCode::InvalidConfig => "InvalidConfiguration".to_owned(),
            ErrorCode::MessageTooLarge => "RecordTooLarge".to_owned(),
            ErrorCode::RequestTimedOut => "Timeout".to_owned(),
            code => format!("{code:?}").replace("Failed", "").replace("Exception", ""),
        };
        write!(f, "org.apache.kafka.common.errors.{class}Exception: {}", self.message)
    }
}

impl std::error::Error for ApiError {}

/// The text for a response without a message. Kafka's tools print some of these on standard output.
fn default_message(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::GroupIdNotFound => "The group id does not exist.",
        ErrorCode::NonEmptyGroup => "The group is not empty.",
        ErrorCode::GroupSubscribedToTopic => {
            "Deleting offsets of a topic is forbidden while the consumer group is actively \
             subscribed to it."
        }
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::CoordinatorNotAvailable => {
            "The coordinator is not available. Are there offsets.topic.replication.factor brokers?"
        }
        code => code.kafka_name(),
    }
}

/// Fails unless `code` is NONE.
pub(crate) fn check(code: i16) -> Result<(), ApiError> {
    check_with(code, &None)
}

/// Like [`check`], with the response's error message.
pub(crate) fn check_with(code: i16, message: &Option<String>) -> Result<(), ApiError> {
    match (ErrorCode::from_code(code), message) {
        (ErrorCode::None, _) => Ok(()),
        (code, Some(message)) if !message.is_empty() => {
            Err(ApiError { code, message: message.clone() })
        }
        (code, _) => Err(ApiError::new(code)),
    }
}

/// The broker's error code, if that is what `error` is.
pub(crate) fn code_of(error: &anyhow::Error) -> Option<ErrorCode> {
    error.downcast_ref::<ApiError>().map(|error| error.code)
}

/// The error's message without an exception class.
pub(crate) fn message_of(error: &anyhow::Error) -> String {
    error.downcast_ref::<ApiError>().map_or_else(|| format!("{error:#}"), |api| api.message.clone())
}

pub(crate) fn transient(error: impl Into<anyhow::Error>) -> anyhow::Error {
    Transient(error.into()).into()
}

/// Makes a missing partition retriable, for requests to a leader that may not have it yet.
pub(crate) fn at_leader(error: ApiError) -> anyhow::Error {
    if error.code == ErrorCode::UnknownTopicOrPartition { transient(error) } else { error.into() }
}

pub(crate) fn is_retriable(error: &anyhow::Error) -> bool {
    error.is::<Transient>()
        || code_of(error).is_some_and(|code| match code {
            ErrorCode::UnknownTopicOrPartition | ErrorCode::CorruptMessage => false,
            code => code.is_retriable(),
        })
}

/// Whether a request that failed with `error` may have taken effect.
pub(crate) fn is_outcome_unknown(error: &anyhow::Error) -> bool {
    let cause = error.downcast_ref::<Transient>().map_or(error, |transient| &transient.0);
    matches!(code_of(cause), None | Some(ErrorCode::RequestTimedOut))
}

/// Whether the reader of standard output has gone, as `head` does.
pub(crate) fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == io::ErrorKind::BrokenPipe)
}
