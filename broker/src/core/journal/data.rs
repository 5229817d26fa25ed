//! A record's key, value or header value in the client journal.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// Of longer data, the journal keeps this prefix.
const MAX_BYTES: usize = 16 << 10;
const MAX_DISPLAYED_CHARS: usize = 40;
const MAX_HEX_BYTES: usize = 20;

/// The start of binary data as `0x` and hexadecimal digits, and `...` if there is more. It is `None`
/// for text. Avro and Protobuf are often valid UTF-8, but have control characters.
pub fn short_hex(bytes: &[u8]) -> Option<String> {
    // Logs have colors, and FIX and Hive put byte 1 between their fields.
    let is_control = |byte: &u8| *byte < b' ' && !b"\t\n\r\x1b\x01".contains(byte);
    // Truncated text can end within a character.
    let is_invalid = str::from_utf8(bytes)
        .is_err_and(|error| error.error_len().is_some() || bytes.len() != MAX_BYTES);
    (is_invalid || bytes.iter().any(is_control)).then(|| {
        let digits = bytes.iter().take(MAX_HEX_BYTES).map(|byte| format!("{byte:02x}"));
        let end = if bytes.len() > MAX_HEX_BYTES { "..." } else { "" };
        format!("0x{}{end}", String::from_iter(digits))
    })
}

/// A key, a value or a header value, truncated to 16 KiB.
///
/// In JSON it is a string if it is whole and valid UTF-8, and otherwise an object with the kept
/// bytes as `base64` and the original `size`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(into = "Encoded", try_from = "Encoded")]
pub struct Data {
    bytes: Vec<u8>,
    size: usize,
}

impl Data {
    /// The kept bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The original size in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Whether nothing was truncated.
    pub fn is_whole(&self) -> bool {
        self.bytes.len() == self.size
    }

    /// Whether `whole` has this size and starts with the kept bytes.
    pub fn matches(&self, whole: &[u8]) -> bool {
        whole.len() == self.size && whole.starts_with(&self.bytes)
    }
}

impl From<&[u8]> for Data {
    fn from(whole: &[u8]) -> Self {
        Self { bytes: whole[..whole.len().min(MAX_BYTES)].to_vec(), size: whole.len() }
    }
}

impl fmt::Display for Data {
    /// The start of the data, quoted and escaped, or in hex if it is binary.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(hex) = short_hex(&self.bytes) {
            return f.write_str(&hex);
        }
        let text = String::from_utf8_lossy(&self.bytes);
        let shown: String = text.chars().take(MAX_DISPLAYED_CHARS).collect();
        write!(f, "{shown:?}{}", if shown.len() < text.len() { "..." } else { "" })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Encoded {
    Text(String),
    Binary { base64: String, size: usize },
}

impl From<Data> for Encoded {
    fn from(data: Data) -> Self {
        match std::str::from_utf8(&data.bytes) {
            Ok(text) if data.is_whole() => Self::Text(text.to_owned()),
            _ => Self::Binary { base64: STANDARD.encode(&data.bytes), size: data.size },
        }
    }
}

impl TryFrom<Encoded> for Data {
    type Error = base64::DecodeError;

    fn try_from(encoded: Encoded) -> Result<Self, Self::Error> {
        Ok(match encoded {
            Encoded::Text(text) => Self { size: text.len(), bytes: text.into_bytes() },
            Encoded::Binary { base64, size } => Self { bytes: STANDARD.decode(base64)?, size },
        })
    }
}
