//! Parses an input line into headers, a key and a value.

use anyhow::{Result, bail, ensure};

use crate::settings::Properties;

/// A record to send.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct NewRecord {
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
}

impl NewRecord {
    /// The approximate size in a batch.
    pub(super) fn size(&self) -> usize {
        let size = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers: usize = self.headers.iter().map(|(key, value)| key.len() + size(value)).sum();
        8 + headers + size(&self.key) + size(&self.value)
    }
}

/// The reader properties.
pub(super) struct LineParser {
    /// Set with `parse.key`.
    key_separator: Option<Vec<u8>>,
    /// Set with `parse.headers`.
    headers_delimiter: Option<Vec<u8>>,
    headers_separator: Vec<u8>,
    headers_key_separator: Vec<u8>,
    null_marker: Option<Vec<u8>>,
    ignores_errors: bool,
}

impl LineParser {
    pub(super) fn new(properties: &Properties) -> Result<LineParser> {
        let separator = |key: &str, default: &str| {
            let bytes = properties.bytes(key, default);
            ensure!(!bytes.is_empty(), "{key} is empty");
            Ok(bytes)
        };
        let when = |flag: &str, key: &str| {
            properties.flag(flag, false)?.then(|| separator(key, "\t")).transpose()
        };
        Ok(LineParser {
            key_separator: when("parse.key", "key.separator")?,
            headers_delimiter: when("parse.headers", "headers.delimiter")?,
            headers_separator: separator("headers.separator", ",")?,
            headers_key_separator: separator("headers.key.separator", ":")?,
            null_marker: properties.0.get("null.marker").map(|text| text.as_bytes().to_vec()),
            ignores_errors: properties.flag("ignore.error", false)?,
        })
    }

    pub(super) fn parse(&self, line: &[u8], number: u64) -> Result<NewRecord> {
        let mut rest = line;
        let mut field = |end: &Option<Vec<u8>>, name: &str| {
            let Some(end) = end else { return Ok(None) };
            let Some((field, after)) = split_once(rest, end) else {
                ensure!(self.ignores_errors, "No {name} found on line number {number}");
                return Ok(None);
            };
            rest = after;
            Ok(self.nullable(field))
        };
        let headers = field(&self.headers_delimiter, "headers delimiter")?;
        let key = field(&self.key_separator, "key separator")?;
        let mut record = NewRecord { headers: Vec::new(), key, value: self.nullable(rest) };
        let mut left = headers.as_deref().unwrap_or_default();
        while !left.is_empty() {
            let (pair, after) = split_once(left, &self.headers_separator).unwrap_or((left, &[]));
            record.headers.push(match split_once(pair, &self.headers_key_separator) {
                Some((key, value)) => (key.to_vec(), self.nullable(value)),
                None if self.ignores_errors => (pair.to_vec(), None),
                None => bail!("No header key separator found on line number {number}"),
            });
            left = after;
        }
        Ok(record)
    }

    fn nullable(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        (self.null_marker.as_deref() != Some(bytes)).then(|| bytes.to_vec())
    }
}

fn split_once<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = bytes.windows(separator.len()).position(|window| window == separator)?;
    Some((&bytes[..at], &bytes[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parser(pairs: &str) -> LineParser {
        let pairs: Vec<String> = pairs.split(' ').map(str::to_owned).collect();
        LineParser::new(&Properties::load(None, &pairs).unwrap()).unwrap()
    }

    #[test]
    fn lines_split_at_the_first_separators() {
        let parser = parser("parse.key=true key.separator=:: parse.headers=true null.marker=NULL");
        let expected = NewRecord {
            headers: vec![(b"a".into(), Some(b"1:2".into())), (b"b".into(), None)],
            key: Some(b"k".into()),
            value: Some(b"v::\xff".into()),
        };
        assert_eq!(parser.parse(b"a:1:2,b:NULL\tk::v::\xff", 1).unwrap(), expected);
        assert_eq!(parser.parse(b"NULL\tNULL::NULL", 1).unwrap(), NewRecord::default());
    }

    #[test]
    fn a_missing_separator_fails_unless_errors_are_ignored() {
        let error = parser("parse.key=true").parse(b"v", 7).unwrap_err();
        assert_eq!(error.to_string(), "No key separator found on line number 7");
        let record = parser("parse.key=true ignore.error=true").parse(b"v", 7).unwrap();
        assert_eq!((record.key, record.value), (None, Some(b"v".into())));
    }
}
