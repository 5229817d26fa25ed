//! The error type of consumer group request handlers.

use protocol::ErrorCode;

/// An error to return to the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ApiError {
    /// The Kafka error code.
    pub code: ErrorCode,
    /// The response's error message.
    pub message: Option<String>,
}

impl ApiError {
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { code, message: Some(message.into()) }
    }

    pub(super) fn invalid(message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::InvalidRequest, message)
    }

    pub(super) fn unknown_member(member: &str, group: &str) -> ApiError {
        ApiError::new(
            ErrorCode::UnknownMemberId,
            format!("Member {member} is not a member of group {group}."),
        )
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> ApiError {
        ApiError { code, message: None }
    }
}
