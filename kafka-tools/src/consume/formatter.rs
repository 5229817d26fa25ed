//! Prints a record as Kafka's `DefaultMessageFormatter` does.

use anyhow::{Result, bail, ensure};
use protocol::records::{BatchHeader, Record, TimestampType};
use testkit_model::action::{Header, Payload};
use testkit_model::internal::record_line;

use crate::settings::Properties;

#[derive(Clone, Copy)]
enum Field {
    Timestamp,
    Partition,
    Offset,
    Headers,
    Key,
    Value,
    /// All of the record, as a line of JSON.
    Json,
}

/// The fields in output order, with the properties that select them.
const FIELDS: [(Field, &str); 6] = [
    (Field::Timestamp, "print.timestamp"),
    (Field::Partition, "print.partition"),
    (Field::Offset, "print.offset"),
    (Field::Headers, "print.headers"),
    (Field::Key, "print.key"),
    (Field::Value, "print.value"),
];

#[derive(Clone, Copy)]
enum Deserializer {
    Raw,
    /// A big-endian signed integer of this many bytes.
    Integer(usize),
}

impl Deserializer {
    fn of(properties: &Properties, key: &str) -> Result<Deserializer> {
        let Some(class) = properties.text(key) else { return Ok(Deserializer::Raw) };
        Ok(match class.strip_prefix("org.apache.kafka.common.serialization.") {
            Some("StringDeserializer" | "ByteArrayDeserializer") => Deserializer::Raw,
            Some("ShortDeserializer") => Deserializer::Integer(2),
            Some("IntegerDeserializer") => Deserializer::Integer(4),
            Some("LongDeserializer") => Deserializer::Integer(8),
            _ => bail!("{key} {class} is not supported; --help lists those that are"),
        })
    }
}

pub(super) struct Formatter {
    fields: Vec<Field>,
    field_separator: Vec<u8>,
    line_separator: Vec<u8>,
    headers_separator: Vec<u8>,
    null_literal: Vec<u8>,
    key: Deserializer,
    value: Deserializer,
    header: Deserializer,
}

impl Formatter {
    pub(super) fn new(properties: &Properties) -> Result<Formatter> {
        let mut fields = Vec::new();
        for (field, key) in FIELDS {
            if properties.flag(key, matches!(field, Field::Value))? {
                fields.push(field);
            }
        }
        for key in ["print.epoch", "print.delivery"] {
            ensure!(!properties.flag(key, false)?, "{key} is not supported");
        }
        Ok(Formatter {
            fields,
            field_separator: properties.bytes("key.separator", "\t"),
            line_separator: properties.bytes("line.separator", "\n"),
            headers_separator: properties.bytes("headers.separator", ","),
            null_literal: properties.bytes("null.literal", "null"),
            key: Deserializer::of(properties, "key.deserializer")?,
            value: Deserializer::of(properties, "value.deserializer")?,
            header: Deserializer::of(properties, "headers.deserializer")?,
        })
    }

    /// Prints the lines that `explore --input` reads.
    pub(super) fn json() -> Result<Formatter> {
        Ok(Formatter { fields: vec![Field::Json], ..Formatter::new(&Properties::default())? })
    }

    /// Replaces the contents of `line` with the record's text.
    pub(super) fn format(
        &self,
        partition: i32,
        batch: &BatchHeader,
        record: &Record<'_>,
        line: &mut Vec<u8>,
    ) -> Result<()> {
        line.clear();
        for (index, field) in self.fields.iter().enumerate() {
            if index > 0 {
                line.extend(&self.field_separator);
            }
            match field {
                Field::Timestamp => line.extend(
                    match batch.timestamp_type() {
                        TimestampType::CreateTime => format!("CreateTime:{}", record.timestamp),
                        TimestampType::LogAppendTime => {
                            format!("LogAppendTime:{}", batch.max_timestamp())
                        }
                    }
                    .bytes(),
                ),
                Field::Partition => line.extend(format!("Partition:{partition}").bytes()),
                Field::Offset => line.extend(format!("Offset:{}", record.offset).bytes()),
                Field::Headers if record.headers.is_empty() => line.extend(b"NO_HEADERS"),
                Field::Headers => {
                    for (index, header) in record.headers.enumerate() {
                        if index > 0 {
                            line.extend(&self.headers_separator);
                        }
                        line.extend(header.key);
                        line.push(b':');
                        self.append(self.header, header.value, line)?;
                    }
                }
                Field::Key => self.append(self.key, record.key, line)?,
                Field::Value => self.append(self.value, record.value, line)?,
                Field::Json => {
                    let headers = Vec::from_iter(record.headers.map(|header| {
                        let value = header.value.map(|bytes| Payload(bytes.into()));
                        Header::new(Payload::text_of(header.key), value)
                    }));
                    let json = record_line(
                        partition,
                        record.offset.get(),
                        record.key,
                        record.value,
                        &headers,
                    );
                    line.extend(json.to_string().bytes());
                }
            }
        }
        if !self.fields.is_empty() {
            line.extend(&self.line_separator);
        }
        Ok(())
    }

    fn append(&self, kind: Deserializer, bytes: Option<&[u8]>, line: &mut Vec<u8>) -> Result<()> {
        match (bytes, kind) {
            (None, _) => line.extend(&self.null_literal),
            (Some(bytes), Deserializer::Raw) => line.extend(bytes),
            (Some(bytes), Deserializer::Integer(size)) => {
                ensure!(
                    bytes.len() == size,
                    "the deserializer needs {size} bytes, found {}",
                    bytes.len()
                );
                let sign = i64::from(bytes[0] as i8) >> 8;
                let number =
                    bytes.iter().fold(sign, |number, byte| (number << 8) | i64::from(*byte));
                line.extend(number.to_string().bytes());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_signed_and_big_endian() {
        let (formatter, mut line) = (Formatter::new(&Properties::default()).unwrap(), Vec::new());
        formatter.append(Deserializer::Integer(2), Some(&[1, 2]), &mut line).unwrap();
        formatter
            .append(Deserializer::Integer(4), Some(&(-7_i32).to_be_bytes()), &mut line)
            .unwrap();
        assert_eq!(line, b"258-7");
        assert!(formatter.append(Deserializer::Integer(8), Some(b"short"), &mut line).is_err());
    }
}
