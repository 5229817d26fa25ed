//! Reads the lines of JSON Lines files as editors and shells save them.

use std::io::{self, BufRead, Chain, Cursor, Read};

use anyhow::{Context, Result};
use serde::de::IgnoredAny;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// A line that is not blank.
pub(crate) struct Line {
    pub(crate) number: u64,
    bytes: Vec<u8>,
    /// Whether the file ends within this line's JSON value, as when its writer was killed.
    pub(crate) is_cut: bool,
}

impl Line {
    pub(crate) fn text(&self) -> Result<&str> {
        str::from_utf8(&self.bytes).ok().with_context(|| {
            format!("line {}: the text is not UTF-8 or UTF-16; save it as UTF-8", self.number)
        })
    }
}

/// Reads UTF-8 one line at a time, or UTF-16 as Windows PowerShell writes it.
pub(crate) fn lines(from: impl BufRead) -> impl Iterator<Item = Result<Line>> {
    let (error, reader) = match as_utf8(from) {
        Ok(reader) => (None, Some(reader)),
        Err(error) => (Some(Err(error)), None),
    };
    let all = error.into_iter().chain(reader.into_iter().flat_map(|reader| reader.split(b'\n')));
    let unmarked = all.map(|bytes| {
        // A mark can start any line of concatenated files.
        bytes.map(|bytes| bytes.strip_prefix(BYTE_ORDER_MARK).map(<[u8]>::to_vec).unwrap_or(bytes))
    });
    let is_blank = |bytes: &io::Result<Vec<u8>>| {
        bytes.as_ref().is_ok_and(|bytes| bytes.trim_ascii().is_empty())
    };
    let mut rest = (1..).zip(unmarked).filter(move |(_, bytes)| !is_blank(bytes)).peekable();
    std::iter::from_fn(move || {
        let (number, bytes) = rest.next()?;
        Some(bytes.map_err(Into::into).map(|bytes| {
            let parsed = || serde_json::from_slice::<IgnoredAny>(bytes.trim_ascii_end());
            let is_cut = rest.peek().is_none() && parsed().is_err_and(|error| error.is_eof());
            Line { number, bytes, is_cut }
        }))
    })
}

/// One half of the chain is empty: UTF-16 input is used up and decoded, and UTF-8 is left as it is.
fn as_utf8<R: BufRead>(mut from: R) -> io::Result<Chain<Cursor<String>, R>> {
    let unit: fn([u8; 2]) -> u16 = match from.fill_buf()? {
        [0xff, 0xfe, ..] | [_, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, ..] => u16::from_be_bytes,
        _ => return Ok(Cursor::default().chain(from)),
    };
    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes)?;
    let units: Vec<u16> = bytes.as_chunks().0.iter().map(|pair| unit(*pair)).collect();
    Ok(Cursor::new(String::from_utf16_lossy(&units)).chain(from))
}

#[cfg(test)]
mod tests {
    use crate::history::read_history;
    use crate::trace::{read_operations, read_trace, truncation_warning};

    const HISTORY: &str = include_str!("../../../testdata/released/history.jsonl");
    const TRACE: &str = include_str!("../../../testdata/released/trace.jsonl");

    fn encodings(text: &str) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        for text in [text.to_owned(), format!("\u{feff}{}", text.replace('\n', "\r\n"))] {
            for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                all.push(text.encode_utf16().flat_map(bytes).collect());
            }
            all.push(text.into_bytes());
        }
        all
    }

    #[test]
    fn byte_order_marks_and_utf_16_change_nothing() {
        let history = read_history(HISTORY.as_bytes()).unwrap();
        for bytes in encodings(HISTORY) {
            assert_eq!(read_history(&bytes[..]).unwrap(), history);
        }
        let trace = read_trace(TRACE.as_bytes()).unwrap();
        for bytes in encodings(TRACE) {
            assert_eq!(read_trace(&bytes[..]).unwrap(), trace);
            assert_eq!(read_operations(&bytes[..]).unwrap(), history);
            assert_eq!(truncation_warning(&bytes[..]), None);
        }
        let error = read_history(&b"\n{\"client\":\"caf\xe9\"}\n"[..]).unwrap_err().to_string();
        assert!(error.starts_with("line 2: the text is not UTF-8"), "{error}");
    }

    #[test]
    fn only_a_cut_last_line_of_a_trace_is_skipped() {
        let first = TRACE.lines().next().unwrap();
        let (last, expected) = (format!("{{\"why\":\"\u{e9}\",{}", &first[1..]), first.as_bytes());
        for length in 1..last.len() {
            let bytes = [expected, b"\n", &last.as_bytes()[..length]].concat();
            assert_eq!(read_trace(&bytes[..]).unwrap(), read_trace(expected).unwrap(), "{length}");
            assert!(truncation_warning(&bytes[..]).unwrap().starts_with("line 2 "));
        }
        for text in [format!("{{\"at\n{first}"), format!("{first}\ntext"), "{\"at".to_owned()] {
            assert!(read_trace(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn a_cut_history_is_rejected_by_name() {
        let error = read_history(&HISTORY.as_bytes()[..HISTORY.len() - 5]).unwrap_err();
        assert!(error.to_string().contains("is incomplete"), "{error}");
    }
}
