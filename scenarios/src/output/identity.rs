//! The part of a record that identifies it across runs, and its text in a file.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use testkit::model::internal::short_hex;
use twox_hash::XxHash3_64;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::Schema;
use utoipa::{PartialSchema, ToSchema};

use super::{OutputError, Record, fields};
use crate::file::printable;

/// A longer id or key is shortened to this size.
const MAX_LABEL_BYTES: usize = 100;
/// The size of `...#` and the hash.
const SUFFIX_BYTES: usize = 20;
const HASH_MARK: &str = "...#";
const NULL: &str = "<null>";
const EMPTY: &str = "<empty>";

/// The part of a record that is the same in every run. As text it is `value`, `key`, `header:NAME`
/// or a JSON pointer such as `/order/id`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
#[non_exhaustive]
pub enum Identity {
    /// The whole value.
    #[default]
    Value,
    /// The key.
    Key,
    /// The last header with this name.
    Header(String),
    /// The field of a JSON value at this pointer (RFC 6901). A tombstone's is `<null>`.
    Pointer(String),
}

impl Identity {
    /// Returns the record's id as a file stores it. Fails if the record lacks the field.
    pub fn of(&self, record: &Record) -> Result<String, OutputError> {
        if let Some((_, id)) = record.shortened.as_deref().filter(|(identity, _)| identity == self)
        {
            return id.clone();
        }
        let lacks = |what: String| {
            let value = record.value.as_deref().map_or(NULL.to_owned(), label);
            OutputError(format!(
                "the record at offset {} of {}-{} {what}, so it has no id (its value is {value}); \
                 choose an `--id` that every record has",
                record.offset, record.topic, record.partition
            ))
        };
        match (self, &record.value) {
            (Self::Value | Self::Pointer(_), None) => Ok(NULL.to_owned()),
            (Self::Value, Some(value)) => Ok(label(value)),
            (Self::Key, _) => {
                record.key.as_deref().map(label).ok_or_else(|| lacks("has no key".into()))
            }
            (Self::Header(name), _) => match record.headers.iter().rfind(|it| it.0 == *name) {
                Some((_, value)) => Ok(value.as_deref().map_or(NULL.to_owned(), label)),
                None => Err(lacks(format!("has no header `{}`", printable(name)))),
            },
            (Self::Pointer(pointer), Some(value)) => {
                let json: Value =
                    serde_json::from_slice(value).map_err(|_| lacks("is not JSON".into()))?;
                match json.pointer(pointer) {
                    Some(Value::String(text)) => Ok(label(text.as_bytes())),
                    Some(other) => Ok(label(other.to_string().as_bytes())),
                    None => Err(lacks(format!("has no field `{}`", printable(pointer)))),
                }
            }
        }
    }

    /// The other identities that `record` has.
    pub(super) fn alternatives(record: &Record) -> Vec<Self> {
        const MAX_POINTERS: usize = 50;
        let json = record.json().unwrap_or_default();
        let leaves = fields::leaves(&json, false).into_iter().take(MAX_POINTERS);
        let pointers = leaves.map(|(pointer, _)| Self::Pointer(pointer));
        let headers = record.headers.iter().map(|(name, _)| Self::Header(name.clone()));
        pointers.chain(headers).chain([Self::Key]).collect()
    }
}

/// Returns short, printable text as it is, and anything else as a prefix with a hash of the whole.
/// The prefix of binary data is in hex.
/// A label is its own label, so a file may hold either form.
pub(super) fn label(bytes: &[u8]) -> String {
    let start = &bytes[..bytes.len().min(MAX_LABEL_BYTES)];
    let mut prefix = match (std::str::from_utf8(bytes), short_hex(bytes)) {
        (_, Some(hex)) => hex.trim_end_matches('.').to_owned(),
        (Ok(""), _) => return EMPTY.to_owned(),
        (Ok(text), _) if text.len() <= MAX_LABEL_BYTES && printable(text) == text => {
            return text.into();
        }
        _ => printable(&String::from_utf8_lossy(start)),
    };
    while prefix.len() > MAX_LABEL_BYTES - SUFFIX_BYTES {
        prefix.pop();
    }
    format!("{prefix}{HASH_MARK}{:016x}", XxHash3_64::oneshot(bytes))
}

/// The start of a label, and its hash if it has one.
fn split_label(label: &str) -> Option<(&str, &str)> {
    let (prefix, suffix) = label.split_at_checked(label.len().checked_sub(SUFFIX_BYTES)?)?;
    let is_hash = suffix.strip_prefix(HASH_MARK)?.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_hash.then_some((prefix, suffix))
}

/// The part of a label by which it is compared. That is the hash, if it has one, because files of
/// earlier releases spell the start of binary data in another way.
pub fn fingerprint(label: &str) -> &str {
    split_label(label).map_or(label, |(_, hash)| hash)
}

/// A label for people. Binary data needs no hash if all of it is shown.
pub fn shown(label: &str) -> &str {
    let is_whole = |prefix: &&str| {
        let bytes = prefix.strip_prefix("0x").and_then(|digits| hex::decode(digits).ok());
        bytes.is_some_and(|bytes| self::label(&bytes) == label)
    };
    split_label(label).map(|(prefix, _)| prefix).filter(is_whole).unwrap_or(label)
}

impl FromStr for Identity {
    type Err = OutputError;

    fn from_str(text: &str) -> Result<Self, OutputError> {
        match (text, text.strip_prefix("header:")) {
            ("value", _) => Ok(Self::Value),
            ("key", _) => Ok(Self::Key),
            (_, Some(name)) if !name.is_empty() => Ok(Self::Header(name.to_owned())),
            _ if text.starts_with('/') => Ok(Self::Pointer(text.to_owned())),
            _ => Err(OutputError(format!(
                "`{}` is not an id; write value, key, header:NAME, or a JSON pointer such as /order/id",
                printable(text)
            ))),
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value => f.write_str("value"),
            Self::Key => f.write_str("key"),
            Self::Header(name) => write!(f, "header:{name}"),
            Self::Pointer(pointer) => f.write_str(pointer),
        }
    }
}

impl TryFrom<String> for Identity {
    type Error = OutputError;

    fn try_from(text: String) -> Result<Self, OutputError> {
        text.parse()
    }
}

impl From<Identity> for String {
    fn from(identity: Identity) -> Self {
        identity.to_string()
    }
}

impl PartialSchema for Identity {
    fn schema() -> RefOr<Schema> {
        String::schema()
    }
}

impl ToSchema for Identity {}
