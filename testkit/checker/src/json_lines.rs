//! Reads the lines of JSON Lines files as editors and shells save them, in bounded memory.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read};

use anyhow::{Context, Result, bail, ensure};
use serde::de::IgnoredAny;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// The longest line, unless it holds a client operation. Trace events are far shorter.
const MAX_LINE_BYTES: usize = 1 << 20;
/// The longest client operation. It holds every value of a fetch response, each in up to six times
/// its size.
const MAX_OPERATION_BYTES: usize = 1 << 30;

/// Whether a line that starts with these bytes holds a client operation.
pub(crate) type IsOperation = fn(&[u8]) -> bool;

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

/// Reads UTF-8 one line at a time, or UTF-16 as Windows PowerShell writes it. Ends after an error.
pub(crate) fn lines(
    from: impl BufRead,
    is_operation: IsOperation,
) -> impl Iterator<Item = Result<Line>> {
    let mut reader = Some(as_utf8(from));
    let all = (1..).map_while(move |number| {
        let next = reader.take()?.map_err(Into::into).and_then(|mut from| {
            let bytes = read_line(&mut from, number, is_operation)?;
            reader = Some(Ok(from));
            Ok(bytes.map(|bytes| Line { number, bytes, is_cut: false }))
        });
        next.transpose()
    });
    let is_blank =
        |line: &Result<Line>| line.as_ref().is_ok_and(|it| it.bytes.trim_ascii().is_empty());
    let mut rest = all.filter(move |line| !is_blank(line)).peekable();
    std::iter::from_fn(move || {
        Some(rest.next()?.map(|line| {
            let parsed = || serde_json::from_slice::<IgnoredAny>(line.bytes.trim_ascii_end());
            let is_cut = rest.peek().is_none() && parsed().is_err_and(|error| error.is_eof());
            Line { is_cut, ..line }
        }))
    })
}

/// Returns `None` at the end of the input.
fn read_line(
    from: &mut dyn BufRead,
    number: u64,
    is_operation: IsOperation,
) -> Result<Option<Vec<u8>>> {
    let mut line = LineReader { from, bytes: Vec::new(), position: 0, is_complete: false };
    if line.read_more()? == 0 {
        return Ok(None);
    }
    // A mark can start any line of concatenated files.
    if line.bytes.starts_with(BYTE_ORDER_MARK) {
        line.bytes.drain(..BYTE_ORDER_MARK.len());
    }
    if !line.is_complete {
        let remedy = "the file must have one JSON object on each line";
        ensure!(
            is_operation(line.bytes.trim_ascii_start()),
            "line {number} is longer than {} MiB; {remedy}",
            MAX_LINE_BYTES >> 20
        );
        // Parsing while reading stops early if the line holds more than one value.
        match serde_json::from_reader::<_, IgnoredAny>(&mut line) {
            Err(error) if error.is_io() => bail!("line {number} {}", io::Error::from(error)),
            Err(error) if !error.is_eof() => {
                bail!("line {number} is invalid at column {}; {remedy}", error.column())
            }
            _ => {}
        }
    }
    Ok(Some(line.bytes))
}

/// Collects one line, no further than it is read.
struct LineReader<'a> {
    from: &'a mut dyn BufRead,
    bytes: Vec<u8>,
    /// How much of `bytes` has been read.
    position: usize,
    is_complete: bool,
}

impl LineReader<'_> {
    /// Returns the number of bytes consumed, including a line feed.
    fn read_more(&mut self) -> io::Result<usize> {
        let limit = MAX_LINE_BYTES + 1;
        let read = (&mut *self.from).take(limit as u64).read_until(b'\n', &mut self.bytes)?;
        self.is_complete = self.bytes.pop_if(|last| *last == b'\n').is_some() || read < limit;
        Ok(read)
    }
}

impl Read for LineReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position == self.bytes.len() && !self.is_complete {
            if self.bytes.len() > MAX_OPERATION_BYTES {
                let gibibytes = MAX_OPERATION_BYTES >> 30;
                return Err(io::Error::other(format!("is longer than {gibibytes} GiB")));
            }
            let reserved = self.bytes.try_reserve(MAX_LINE_BYTES + 1);
            reserved.map_err(|_| io::Error::other("does not fit in memory"))?;
            self.read_more()?;
        }
        let read = (&self.bytes[self.position..]).read(buffer)?;
        self.position += read;
        Ok(read)
    }
}

fn as_utf8<R: BufRead>(mut from: R) -> io::Result<BufReader<Decoder<R>>> {
    let unit: Option<fn([u8; 2]) -> u16> = match from.fill_buf()? {
        [0xff, 0xfe, ..] | [_, 0, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, ..] => Some(u16::from_be_bytes),
        _ => None,
    };
    Ok(BufReader::new(Decoder { from, unit, carried: None, decoded: VecDeque::new() }))
}

/// Converts UTF-16 to UTF-8, a block at a time.
struct Decoder<R> {
    from: R,
    /// Decodes a UTF-16 code unit. `None` if the input is UTF-8 already.
    unit: Option<fn([u8; 2]) -> u16>,
    /// A high surrogate that ended the previous block.
    carried: Option<u16>,
    decoded: VecDeque<u8>,
}

impl<R: Read> Read for Decoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        const BLOCK_BYTES: usize = 8192;
        let Some(unit) = self.unit else { return self.from.read(buffer) };
        if self.decoded.is_empty() {
            let mut block = Vec::with_capacity(BLOCK_BYTES);
            self.from.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
            let units = block.as_chunks().0.iter().map(|pair| unit(*pair));
            let mut units: Vec<u16> = self.carried.into_iter().chain(units).collect();
            let may_continue = block.len() == BLOCK_BYTES;
            self.carried = units.pop_if(|last| may_continue && (0xd800..0xdc00).contains(last));
            self.decoded = String::from_utf16_lossy(&units).into_bytes().into();
        }
        self.decoded.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Action, line, read_history};
    use crate::trace::{read_operations, read_trace, truncation_warning, write_operations};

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

    /// Reads `start` and then 100 MB of `filler`. Returns the error and the bytes consumed.
    fn refusal(
        start: &[u8],
        filler: u8,
        read: fn(&mut dyn BufRead) -> Result<()>,
    ) -> (String, u64) {
        const TOTAL_BYTES: u64 = 100_000_000;
        let mut input = start.chain(io::repeat(filler)).take(TOTAL_BYTES);
        let error = read(&mut BufReader::new(&mut input)).unwrap_err().to_string();
        (error, TOTAL_BYTES - input.limit())
    }

    #[test]
    fn a_file_on_one_line_is_refused_after_its_first_megabytes() {
        let readers: [fn(&mut dyn BufRead) -> Result<()>; 3] = [
            |from| read_trace(from).map(drop),
            |from| read_operations(from).map(drop),
            |from| read_history(from).map(drop),
        ];
        let joined = [TRACE, HISTORY, "{\"operation\":{}}{}"].map(|text| text.replace('\n', ""));
        let starts = joined.iter().map(String::as_bytes).chain([&b"["[..], b"a\0", b"\0\0"]);
        for start in starts {
            for read in readers {
                let (error, consumed) = refusal(start, b'a', read);
                assert!(error.starts_with("line 1 is ") && error.ends_with("each line"), "{error}");
                assert!(consumed < 3 << 20, "{consumed}");
            }
        }
    }

    #[test]
    fn an_operation_with_megabytes_of_values_is_read_in_every_encoding() {
        let mut history = read_history(HISTORY.as_bytes()).unwrap();
        history.truncate(1);
        history[0].act = Action::send(1, &["a\u{1f600}".repeat(250_000)]);
        let mut trace = Vec::new();
        write_operations(&history, &mut trace).unwrap();
        assert_eq!(read_operations(&trace[..]).unwrap(), history);
        for bytes in encodings(&line(&history[0])) {
            assert!(read_history(&bytes[..]).unwrap() == history);
        }
        let cut = [TRACE.as_bytes(), &trace[..trace.len() - 9]].concat();
        assert!(truncation_warning(&cut[..]).is_some());
    }

    #[test]
    fn a_cut_history_is_rejected_by_name() {
        let error = read_history(&HISTORY.as_bytes()[..HISTORY.len() - 5]).unwrap_err();
        assert!(error.to_string().contains("is incomplete"), "{error}");
    }
}
