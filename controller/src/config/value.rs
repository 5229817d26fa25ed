//! Config value types and parsing.

use std::fmt;

use super::{ConfigError, HIDDEN};

/// Kafka's types of config values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigType {
    /// `true` or `false`, ignoring case.
    Boolean,
    /// A 32-bit integer.
    Int,
    /// A 64-bit integer.
    Long,
    /// A 16-bit integer.
    Short,
    /// A floating-point number.
    Double,
    /// A string.
    String,
    /// A comma-separated list.
    List,
    /// A Java class name, which selects a built-in behaviour.
    Class,
    /// A sensitive string that is never displayed.
    Password,
}

impl ConfigType {
    /// The type id in DescribeConfigs.
    pub fn code(self) -> i8 {
        match self {
            ConfigType::Boolean => 1,
            ConfigType::String => 2,
            ConfigType::Int => 3,
            ConfigType::Short => 4,
            ConfigType::Long => 5,
            ConfigType::Double => 6,
            ConfigType::List => 7,
            ConfigType::Class => 8,
            ConfigType::Password => 9,
        }
    }

    pub(super) fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "boolean" => ConfigType::Boolean,
            "int" => ConfigType::Int,
            "long" => ConfigType::Long,
            "short" => ConfigType::Short,
            "double" => ConfigType::Double,
            "string" => ConfigType::String,
            "list" => ConfigType::List,
            "class" => ConfigType::Class,
            "password" => ConfigType::Password,
            _ => return None,
        })
    }

    fn kafka_name(self) -> &'static str {
        match self {
            ConfigType::Boolean => "BOOLEAN",
            ConfigType::Int => "INT",
            ConfigType::Long => "LONG",
            ConfigType::Short => "SHORT",
            ConfigType::Double => "DOUBLE",
            ConfigType::String => "STRING",
            ConfigType::List => "LIST",
            ConfigType::Class => "CLASS",
            ConfigType::Password => "PASSWORD",
        }
    }

    /// Parses `text`, ignoring surrounding whitespace.
    pub fn parse(self, key: &str, text: &str) -> Result<ConfigValue, ConfigError> {
        let trimmed = text.trim();
        let reject = |reason: String| ConfigError::Invalid {
            key: key.to_owned(),
            value: text.to_owned(),
            reason,
        };
        let not_a_number = || reject(format!("Not a number of type {}", self.kafka_name()));
        Ok(match self {
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("true") => {
                ConfigValue::Boolean(true)
            }
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("false") => {
                ConfigValue::Boolean(false)
            }
            ConfigType::Boolean => {
                return Err(reject("Expected value to be either true or false".to_owned()));
            }
            ConfigType::Int => ConfigValue::Int(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Long => ConfigValue::Long(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Short => ConfigValue::Short(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Double => ConfigValue::Double(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::String => ConfigValue::String(trimmed.to_owned()),
            ConfigType::Class => ConfigValue::Class(trimmed.to_owned()),
            ConfigType::Password => ConfigValue::Password(trimmed.to_owned()),
            ConfigType::List => ConfigValue::List(split_list(trimmed)),
        })
    }
}

/// Splits a comma-separated list and trims its elements. Empty text is an empty list.
pub fn split_list(text: &str) -> Vec<String> {
    let text = text.trim();
    if text.is_empty() {
        return Vec::new();
    }
    text.split(',').map(|element| element.trim().to_owned()).collect()
}

/// A parsed config value.
#[derive(Clone, PartialEq)]
pub enum ConfigValue {
    /// A value of type [`ConfigType::Boolean`].
    Boolean(bool),
    /// A value of type [`ConfigType::Int`].
    Int(i32),
    /// A value of type [`ConfigType::Long`].
    Long(i64),
    /// A value of type [`ConfigType::Short`].
    Short(i16),
    /// A value of type [`ConfigType::Double`].
    Double(f64),
    /// A value of type [`ConfigType::String`].
    String(String),
    /// A value of type [`ConfigType::List`].
    List(Vec<String>),
    /// A value of type [`ConfigType::Class`].
    Class(String),
    /// A value of type [`ConfigType::Password`].
    Password(String),
}

impl fmt::Debug for ConfigValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, value): (&str, &dyn fmt::Debug) = match self {
            ConfigValue::Boolean(value) => ("Boolean", value),
            ConfigValue::Int(value) => ("Int", value),
            ConfigValue::Long(value) => ("Long", value),
            ConfigValue::Short(value) => ("Short", value),
            ConfigValue::Double(value) => ("Double", value),
            ConfigValue::String(value) => ("String", value),
            ConfigValue::List(value) => ("List", value),
            ConfigValue::Class(value) => ("Class", value),
            ConfigValue::Password(_) => ("Password", &HIDDEN),
        };
        f.debug_tuple(name).field(value).finish()
    }
}

impl ConfigValue {
    /// The value, if it is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            ConfigValue::Boolean(value) => Some(*value),
            _ => None,
        }
    }

    /// The value, if it is an int, long or short.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            ConfigValue::Int(value) => Some(i64::from(*value)),
            ConfigValue::Long(value) => Some(*value),
            ConfigValue::Short(value) => Some(i64::from(*value)),
            _ => None,
        }
    }

    /// The value, if it is numeric.
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            ConfigValue::Double(value) => Some(*value),
            other => other.as_i64().map(|value| value as f64),
        }
    }

    /// The text of a string, class or password.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            ConfigValue::String(text) | ConfigValue::Class(text) | ConfigValue::Password(text) => {
                Some(text)
            }
            _ => None,
        }
    }

    /// The elements of a list.
    pub fn as_list(&self) -> Option<&[String]> {
        match self {
            ConfigValue::List(elements) => Some(elements),
            _ => None,
        }
    }
}
