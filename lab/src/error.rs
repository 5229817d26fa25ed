//! The reasons for which a request fails.

use serde::Serialize;
use testkit::model;

/// As `Failure` in `lab/web/api.d.ts`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Invalid,
    Rejected,
    Unsupported,
    Gone,
    Limit,
    Failed,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Error {
    pub(crate) kind: Kind,
    pub(crate) message: String,
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub(crate) fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Kind::Invalid, message)
    }
}

impl From<model::Error> for Error {
    fn from(error: model::Error) -> Self {
        let kind = match error.kind {
            model::ErrorKind::Invalid => Kind::Invalid,
            model::ErrorKind::Unsupported => Kind::Unsupported,
            model::ErrorKind::Failed => Kind::Failed,
            _ => Kind::Rejected,
        };
        Self::new(kind, error.message)
    }
}

impl From<anyhow::Error> for Error {
    fn from(error: anyhow::Error) -> Self {
        Self::new(Kind::Failed, format!("{error:#}"))
    }
}
