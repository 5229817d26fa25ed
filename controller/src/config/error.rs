//! Config validation errors, worded as in Kafka.

/// An invalid key or value. The message includes the key, value and constraint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A value that does not parse or is out of its range.
    #[error("Invalid value {value} for configuration {key}: {reason}")]
    Invalid {
        /// The config key.
        key: String,
        /// The value as given.
        value: String,
        /// The violated constraint.
        reason: String,
    },
    /// A topic key that does not exist.
    #[error("Unknown topic config name: {0}")]
    UnknownTopicKey(String),
    /// An unknown group key.
    #[error("Unknown group config name: {0}")]
    UnknownGroupKey(String),
    /// An unknown client metrics key.
    #[error("Unknown client metrics configuration: {0}")]
    UnknownClientMetricsKey(String),
    /// A number outside fixed bounds or those set by broker configs.
    #[error("{key} must be in the range {min} to {max} inclusive.")]
    OutOfRange {
        /// The config key.
        key: String,
        /// The inclusive minimum.
        min: i64,
        /// The inclusive maximum.
        max: i64,
    },
    /// A required key is not set.
    #[error("Missing required configuration \"{0}\" which has no default value.")]
    Missing(String),
    /// Values that are individually valid but conflict.
    #[error("{0}")]
    Conflict(String),
}
