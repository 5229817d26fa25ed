//! Configuration errors and warnings.

use std::fmt;

use controller::config::ConfigError;

/// All errors found in a configuration. Any of them prevents startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            match error {
                ConfigError::Invalid { key, value, reason } => {
                    let (key, value, reason) = (key.clone(), visible(value), reason.clone());
                    ConfigError::Invalid { key, value, reason }.fmt(f)?;
                }
                other => other.fmt(f)?,
            }
        }
        Ok(())
    }
}

/// Quotes and escapes a value that is empty or has line breaks or invisible characters.
fn visible(value: &str) -> String {
    let is_invisible = |char: char| !"\"'\\".contains(char) && char.escape_debug().len() > 1;
    if value.is_empty() || value.contains(is_invisible) {
        format!("{value:?}")
    } else {
        value.into()
    }
}

impl std::error::Error for ConfigErrors {}

/// A configuration problem that does not prevent startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigWarning {
    /// A Kafka key that Highwater does not implement.
    NoEffect {
        /// The key.
        key: String,
    },
    /// An unknown key.
    Unknown {
        /// The key.
        key: String,
    },
    /// A valid but inadvisable combination of values.
    Advice(String),
}

impl fmt::Display for ConfigWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigWarning::NoEffect { key } => {
                write!(f, "configuration {key} is accepted but has no effect")
            }
            ConfigWarning::Unknown { key } => {
                write!(f, "configuration {key} is not known and is ignored")
            }
            ConfigWarning::Advice(text) => f.write_str(text),
        }
    }
}
