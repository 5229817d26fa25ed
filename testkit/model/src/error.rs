//! The reasons for which an action fails.

/// The category of an [`Error`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The arguments are invalid.
    Invalid,
    /// A node, partition, log directory or fault does not exist.
    NotFound,
    /// The action is not possible in the cluster's current state.
    WrongState,
    /// The backend or this cluster's configuration does not support the action.
    Unsupported,
    /// A wait timed out.
    Timeout,
    /// An expectation does not hold, or a produce had another result than expected.
    ExpectationFailed,
    /// Any other failure, such as an I/O error or an invariant violation.
    Failed,
}

/// An action that was rejected or failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct Error {
    /// The category.
    pub kind: ErrorKind,
    /// The cause and, where there is one, the remedy.
    pub message: String,
    /// The argument that is at fault, if it is known.
    pub field: Option<&'static str>,
    /// The Kafka error that a `produce` got, if it expected another result.
    pub produce_error: Option<&'static str>,
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Creates an error.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), field: None, produce_error: None }
    }

    pub(crate) fn invalid(field: &'static str, message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message).at(field)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::NotFound, message)
    }

    pub(crate) fn wrong_state(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::WrongState, message)
    }

    pub(crate) fn at(self, field: &'static str) -> Self {
        Self { field: Some(field), ..self }
    }
}

/// Keeps the kind of an [`Error`] that a driver returned. Any other error is [`ErrorKind::Failed`].
impl From<anyhow::Error> for Error {
    fn from(error: anyhow::Error) -> Self {
        error.downcast().unwrap_or_else(|other| Self::new(ErrorKind::Failed, format!("{other:#}")))
    }
}
