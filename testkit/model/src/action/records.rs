//! The keys, values and headers of the records that `produce` sends.

use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};
use utoipa::openapi::schema::{AdditionalProperties, AnyOfBuilder, SchemaType};
use utoipa::openapi::{ArrayBuilder, ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use super::Produce;

const PAYLOAD_FORMS: &str = "text, null, {hex: DIGITS} or {base64: TEXT}";
const HEADER_FORMS: &str = "a map from names to values, or a list of {key: NAME, value: VALUE}";

/// A key, value or header value. It is written as text, `{hex: ff00}` or `{base64: /wA=}`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Payload(pub Vec<u8>);

impl Payload {
    /// Returns UTF-8 as it is, and other bytes as `0x` and hexadecimal digits, as histories do.
    pub fn text_of(bytes: &[u8]) -> String {
        str::from_utf8(bytes).map_or_else(|_| format!("0x{}", hex::encode(bytes)), str::to_owned)
    }

    fn from_json(value: Value) -> Result<Self, String> {
        let text = |value: Value| match value {
            Value::String(text) => Ok(text),
            // Parsing has already turned `1.10` into `1.1`.
            Value::Number(number) if number.is_f64() => Err(format!("write {number} in quotes")),
            Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
            _ => Err(format!("expected {PAYLOAD_FORMS}")),
        };
        let Value::Object(fields) = value else { return Ok(Self(text(value)?.into())) };
        let mut fields = fields.into_iter();
        match (fields.next(), fields.next()) {
            (Some((name, digits)), None) if name == "hex" => {
                hex::decode(text(digits)?).map(Self).map_err(|it| format!("invalid hex: {it}"))
            }
            (Some((name, digits)), None) if name == "base64" => {
                let decoded = BASE64_STANDARD.decode(text(digits)?);
                decoded.map(Self).map_err(|it| format!("invalid base64: {it}"))
            }
            _ => Err(format!("expected {PAYLOAD_FORMS}")),
        }
    }
}

impl From<&str> for Payload {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

/// Writes [`Payload::text_of`] the bytes.
impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Self::text_of(&self.0))
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(&self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => json!({ "hex": hex::encode(&self.0) }).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_json(Value::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

fn closed_object() -> ObjectBuilder {
    ObjectBuilder::new().additional_properties(Some(AdditionalProperties::FreeForm(false)))
}

impl PartialSchema for Payload {
    fn schema() -> RefOr<Schema> {
        let text = super::Text::schema;
        let forms = AnyOfBuilder::new()
            .item(text())
            .item(ObjectBuilder::new().schema_type(SchemaType::new(Type::Null)))
            .item(closed_object().property("hex", text()).property("base64", text()));
        Schema::AnyOf(forms.description(Some(PAYLOAD_FORMS)).build()).into()
    }
}

impl ToSchema for Payload {}

/// A record header.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Header {
    /// Its name, which need not be unique.
    pub key: String,
    /// Its value, which may be null.
    pub value: Option<Payload>,
}

impl Header {
    /// Creates a header.
    pub fn new(key: impl Into<String>, value: Option<Payload>) -> Self {
        Self { key: key.into(), value }
    }
}

/// Reads a list of headers, or a map as a short form of one.
fn headers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Header>, D::Error> {
    let headers = match Value::deserialize(deserializer)? {
        Value::Object(fields) => {
            let header = |(key, value)| Ok(Header { key, value: serde_json::from_value(value)? });
            fields.into_iter().map(header).collect()
        }
        list @ Value::Array(_) => serde_json::from_value(list),
        _ => return Err(D::Error::custom(format!("expected {HEADER_FORMS}"))),
    };
    headers.map_err(D::Error::custom)
}

fn headers_schema() -> Schema {
    let name = ObjectBuilder::new().schema_type(Type::String);
    let header = closed_object().property("key", name).property("value", Payload::schema());
    let forms = AnyOfBuilder::new()
        .item(ObjectBuilder::new().additional_properties(Some(Payload::schema())))
        .item(ArrayBuilder::new().items(header.required("key")));
    Schema::AnyOf(forms.description(Some(HEADER_FORMS)).build())
}

/// One record of a `produce`.
///
/// ```
/// use testkit_model::action::{NewRecord, Payload, Produce};
///
/// let binary = NewRecord::new(Some(Payload(vec![0xff]))).key("a").header("trace", "7");
/// let tombstone = NewRecord::new(None).key("b");
/// let action: testkit_model::Action = Produce::records("orders", [binary, tombstone]).into();
/// assert_eq!(action.arguments()["records"][0]["value"]["hex"], "ff");
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewRecord {
    /// Its key. The default is the `key` of the `produce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Payload>,
    /// Its value, or null for a tombstone.
    // It is required, so that an omission does not delete a key.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required = true)]
    pub value: Option<Payload>,
    /// Its headers, which follow those of the `produce`.
    #[serde(default, deserialize_with = "headers", skip_serializing_if = "Vec::is_empty")]
    #[schema(schema_with = headers_schema)]
    pub headers: Vec<Header>,
}

impl NewRecord {
    /// A record with this value, or a tombstone.
    pub fn new(value: Option<Payload>) -> Self {
        Self { key: None, value, headers: Vec::new() }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(self, key: impl Into<Payload>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, key: &str, value: impl Into<Payload>) -> Self {
        self.headers.push(Header::new(key, Some(value.into())));
        self
    }
}

/// A record as it is sent, whichever arguments describe it.
pub(crate) struct SentRecord<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

impl SentRecord<'_> {
    /// The size of its contents. Each header counts its two length fields, so none is free.
    pub(crate) fn size_bytes(&self) -> usize {
        let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = self.headers.iter().map(|(key, value)| 2 + key.len() + size(*value));
        size(self.key) + size(self.value) + headers.sum::<usize>()
    }
}

fn bytes_of(payload: &Option<Payload>) -> Option<&[u8]> {
    payload.as_ref().map(|payload| payload.0.as_slice())
}

impl Produce {
    /// One batch of these records for the leader of partition 0, with `acks=all`.
    pub fn records(topic: &str, records: impl IntoIterator<Item = NewRecord>) -> Self {
        Self { topic: topic.into(), records: records.into_iter().collect(), ..Self::default() }
    }

    pub(crate) fn record_count(&self) -> usize {
        self.values.len() + usize::from(self.tombstone) + self.records.len()
    }

    pub(crate) fn sent_records(&self) -> impl Iterator<Item = SentRecord<'_>> {
        let values = self.values.iter().map(|value| Some(value.0.as_bytes()));
        let plain = values.chain(self.tombstone.then_some(None)).map(|it| (None, it, &[][..]));
        let records = self.records.iter();
        let records = records.map(|it| (bytes_of(&it.key), bytes_of(&it.value), &it.headers[..]));
        plain.chain(records).map(|(key, value, own)| {
            let shared =
                self.headers.iter().map(|(key, it)| (key.as_bytes(), Some(it.0.as_bytes())));
            let own = own.iter().map(|it: &Header| (it.key.as_bytes(), bytes_of(&it.value)));
            let key = key.or(self.key.as_ref().map(|key| key.0.as_bytes()));
            SentRecord { key, value, headers: shared.chain(own).collect() }
        })
    }

    /// The text of each value with its position in the batch. The ledger ignores tombstones.
    pub(crate) fn value_texts(&self) -> impl Iterator<Item = (i64, String)> {
        (0..)
            .zip(self.sent_records())
            .filter_map(|(at, it)| Some((at, Payload::text_of(it.value?))))
    }
}
