//! Reads Java properties files, the format of `server.properties`: `#` and `!` comments, keys ended by
//! `=`, `:` or white space, lines continued by a backslash, the escapes `\t \n \r \f \uXXXX`. A key
//! given twice keeps its last value, as in Java. Unlike in Java, a byte order mark is skipped.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::iter::Peekable;
use std::path::{Path, PathBuf};
use std::str::Chars;

/// The size limit of a properties file, and of a file that holds a secret.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// An error reading a properties file.
#[derive(Debug, thiserror::Error)]
pub enum PropertiesError {
    /// The file could not be read from disk.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        /// The file's path.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// `\u` was not followed by four hexadecimal digits.
    #[error(
        "line {line}: \\u must be followed by four hexadecimal digits; write a literal backslash \
         as \\\\"
    )]
    MalformedUnicodeEscape {
        /// The 1-based line on which the entry starts.
        line: usize,
        /// Always empty, since the characters after `\u` may be part of a password.
        found: String,
    },
}

/// Reads a properties file as UTF-8 or UTF-16, falling back to Java's Latin-1.
pub fn read_file(path: &Path) -> Result<BTreeMap<String, String>, PropertiesError> {
    parse(&read_text(path)?)
}

/// Reads a text file in any encoding that a properties file may have.
pub(super) fn read_text(path: &Path) -> Result<String, PropertiesError> {
    read_bounded(path)
        .map_err(|source| PropertiesError::Unreadable { path: path.to_path_buf(), source })
}

/// Reads and decodes a file. The limit also applies to a pipe or a device, whose size is unknown.
pub(super) fn read_bounded(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        let reason = format!("it is larger than {} MiB; check the path", MAX_FILE_BYTES >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    decode(&bytes)
}

/// Detects UTF-16, which Windows PowerShell writes, by its byte order mark or its first character.
pub(super) fn decode(bytes: &[u8]) -> io::Result<String> {
    let invalid = || {
        let reason = "it is not text in UTF-8, UTF-16 or Latin-1; save it as UTF-8";
        io::Error::new(io::ErrorKind::InvalidData, reason)
    };
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, []) = bytes.as_chunks::<2>() else { return Err(invalid()) };
        let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
        String::from_utf16(&units).map_err(|_| invalid())
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes)?,
        _ => {
            let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
            let latin1 = || bytes.iter().map(|&byte| char::from(byte)).collect::<String>();
            std::str::from_utf8(bytes).map_or_else(|_| latin1(), str::to_owned)
        }
    };
    if text.contains('\0') { Err(invalid()) } else { Ok(text) }
}

/// Parses the text of a properties file.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, PropertiesError> {
    Ok(entries(text)?.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// One key of a properties file with its value.
pub(super) struct Entry {
    /// The 1-based line on which it starts.
    #[cfg_attr(not(feature = "host"), expect(dead_code))]
    pub(super) line: usize,
    pub(super) key: String,
    pub(super) value: String,
}

/// The entries in the order of the text, including those that repeat a key.
pub(super) fn entries(text: &str) -> Result<Vec<Entry>, PropertiesError> {
    let mut entries = Vec::new();
    for (line, logical) in logical_lines(text) {
        let (key, value) = split_entry(&logical);
        entries.push(Entry { line, key: unescape(key, line)?, value: unescape(value, line)? });
    }
    Ok(entries)
}

/// Formats settings as a properties file that [`parse`] reads back unchanged.
///
/// ```
/// use broker::config::properties::{format, parse};
///
/// let settings = parse("rack = a\\tb")?;
/// assert_eq!(format(&settings), "rack=a\\tb\n");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn format(settings: &BTreeMap<String, String>) -> String {
    let escape = |text: &str, special: &str| {
        let mut escaped = String::new();
        for (at, character) in text.char_indices() {
            match character {
                '\\' | '\n' | '\r' | '\t' => escaped.extend(character.escape_default()),
                _ if special.contains(character) || at == 0 && is_blank(character) => {
                    escaped.extend(['\\', character]);
                }
                _ => escaped.push(character),
            }
        }
        escaped
    };
    let lines = settings.iter().map(|(key, value)| (escape(key, " \x0c=:#!"), escape(value, "")));
    lines.map(|(key, value)| key + "=" + &value + "\n").collect()
}

/// Describes shell or YAML syntax that a properties file, like Kafka, takes as part of the value.
pub fn stray_syntax(value: &str) -> Option<&'static str> {
    let is_quoted = |quote: char| value.starts_with(quote) && value.ends_with(quote);
    if is_quoted('"') || is_quoted('\'') {
        Some("its quotes")
    } else if value.contains(" #") || value.contains("\t#") {
        Some("the text after #; put a comment on its own line")
    } else if value.contains("${") {
        Some("${...}; variables are not expanded unless config.providers names their provider")
    } else if value.ends_with(';') {
        Some("the final semicolon")
    } else {
        None
    }
}

/// Joins continuation lines and skips blank lines and comments. Each result has its 1-based
/// starting line number.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (index, natural) in natural_lines(text).into_iter().enumerate() {
        // A byte order mark can start any line of concatenated files.
        let natural = natural.trim_start_matches('\u{feff}').trim_start_matches(is_blank);
        let (number, mut joined) = match open.take() {
            Some(started) => started,
            None if natural.is_empty() || natural.starts_with(['#', '!']) => continue,
            None => (index + 1, String::new()),
        };
        joined.push_str(natural);
        if ends_in_continuation(natural) {
            joined.pop();
            open = Some((number, joined));
        } else {
            lines.push((number, joined));
        }
    }
    lines.extend(open);
    lines
}

/// Lines end with `\n`, `\r` or both.
fn natural_lines(text: &str) -> Vec<&str> {
    let mut lines = Vec::new();
    let mut rest = text;
    while let Some(end) = rest.find(['\n', '\r']) {
        lines.push(&rest[..end]);
        let ending = if rest[end..].starts_with("\r\n") { 2 } else { 1 };
        rest = &rest[end + ending..];
    }
    lines.push(rest);
    lines
}

/// A line continues if it ends in an odd number of backslashes; pairs are escaped backslashes.
fn ends_in_continuation(line: &str) -> bool {
    (line.len() - line.trim_end_matches('\\').len()) % 2 == 1
}

fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\x0c')
}

/// Splits a line into key and value, both still escaped, dropping whitespace around the separator.
fn split_entry(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line
        .char_indices()
        .find(|&(_, character)| {
            let ends = !escaped && (is_blank(character) || matches!(character, '=' | ':'));
            escaped = character == '\\' && !escaped;
            ends
        })
        .map_or(line.len(), |(index, _)| index);
    let rest = line[end..].trim_start_matches(is_blank);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (&line[..end], value.trim_start_matches(is_blank))
}

fn unescape(text: &str, line: usize) -> Result<String, PropertiesError> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut buffer = [0; 2];
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let plain = match character {
            '\\' => match characters.next() {
                Some('u') => {
                    units.push(unicode_unit(&mut characters, line)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some(other) => other,
                None => break,
            },
            other => other,
        };
        units.extend_from_slice(plain.encode_utf16(&mut buffer));
    }
    // Two escapes may form a surrogate pair, hence the conversion through UTF-16.
    Ok(String::from_utf16_lossy(&units))
}

fn unicode_unit(characters: &mut Peekable<Chars<'_>>, line: usize) -> Result<u16, PropertiesError> {
    let mut digits = String::with_capacity(4);
    while digits.chars().count() < 4 {
        let Some(digit) = characters.next() else {
            break;
        };
        digits.push(digit);
    }
    let malformed = digits.len() != 4 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    u16::from_str_radix(&digits, 16)
        .ok()
        .filter(|_| !malformed)
        .ok_or(PropertiesError::MalformedUnicodeEscape { line, found: String::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_over_the_limit_is_refused_without_being_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "a=b\n").unwrap();
        file.as_file().set_len(1 << 30).unwrap();
        let error = read_file(file.path()).unwrap_err().to_string();
        assert!(error.contains("larger than 16 MiB"), "{error}");
    }

    fn one(text: &str) -> (String, String) {
        let entries = parse(text).expect("well-formed");
        assert_eq!(entries.len(), 1, "{entries:?}");
        entries.into_iter().next().expect("one entry")
    }

    fn pair(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn a_key_ends_at_equals_colon_or_white_space() {
        for text in [
            "node.id=1",
            "node.id:1",
            "node.id 1",
            "  node.id \t=  1",
            "node.id\t:1",
            "node.id = 1",
        ] {
            assert_eq!(one(text), pair("node.id", "1"), "{text:?}");
        }
    }

    #[test]
    fn formatted_settings_are_read_back() {
        let settings = BTreeMap::from([pair("#a b=c", " x\\\r\n=\u{e9}\\"), pair("empty", "")]);
        assert_eq!(parse(&format(&settings)).expect("well-formed"), settings);
    }

    #[test]
    fn a_second_separator_belongs_to_the_value() {
        assert_eq!(one("map=A:B,C=D"), pair("map", "A:B,C=D"));
        assert_eq!(one("listeners=PLAINTEXT://:9092"), pair("listeners", "PLAINTEXT://:9092"));
        assert_eq!(one("a==b"), pair("a", "=b"));
    }

    #[test]
    fn comments_and_blank_lines_are_left_out() {
        let text = "# one\n! two\n\n   \t\n  # indented \\\nnode.id=1\n";
        assert_eq!(one(text), pair("node.id", "1"));
    }

    #[test]
    fn a_backslash_at_the_end_continues_the_line_without_its_indentation() {
        assert_eq!(
            one("voters=1@a:1,\\\n    2@b:2,\\\r\n\t3@c:3"),
            pair("voters", "1@a:1,2@b:2,3@c:3")
        );
        // A hash on a continuation line does not start a comment; a blank line ends the
        // continuation.
        assert_eq!(one("a=b\\\n#c"), pair("a", "b#c"));
        assert_eq!(one("a=b\\\n\n"), pair("a", "b"));
        assert_eq!(one("a=b\\"), pair("a", "b"));
    }

    #[test]
    fn an_even_number_of_backslashes_does_not_continue() {
        let entries = parse("path=c:\\\\\nnode.id=2").expect("well-formed");
        assert_eq!(entries["path"], "c:\\");
        assert_eq!(entries["node.id"], "2");
    }

    #[test]
    fn escapes_stand_for_their_characters() {
        assert_eq!(one(r"a\ b\=c=x\ty\nz\q\u00e9\u20AC"), pair("a b=c", "x\ty\nzq\u{e9}\u{20ac}"));
        assert_eq!(one(r"face=\uD83D\uDE00"), pair("face", "\u{1F600}"));
    }

    #[test]
    fn a_malformed_unicode_escape_names_its_line() {
        for text in ["ok=1\nbad=\\u12g4", "ok=1\nbad=\\u12", "ok=1\nbad=\\u+123"] {
            let error = parse(text).expect_err(text).to_string();
            assert!(error.starts_with("line 2: \\u must be followed by four"), "{error}");
        }
    }

    #[test]
    fn every_line_ending_works_and_the_last_value_wins() {
        let entries = parse("a=1\rb=2\r\nc=3\na=4").expect("well-formed");
        assert_eq!(
            entries.into_iter().collect::<Vec<_>>(),
            [pair("a", "4"), pair("b", "2"), pair("c", "3")]
        );
    }

    #[test]
    fn trailing_white_space_stays_and_a_key_alone_has_an_empty_value() {
        assert_eq!(one("a=b "), pair("a", "b "));
        assert_eq!(one("rack"), pair("rack", ""));
        assert_eq!(one("rack="), pair("rack", ""));
    }

    #[test]
    fn byte_order_marks_and_utf_16_do_not_change_the_keys() {
        for text in ["\u{feff}rack=caf\u{e9}\r\n", "rack=caf\u{e9}\n"] {
            let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
            let encodings: [Vec<u8>; 3] =
                [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
            for bytes in encodings {
                assert_eq!(one(&decode(&bytes).expect("text")), pair("rack", "caf\u{e9}"));
            }
        }
        assert_eq!(parse("a=1\n\u{feff}b=2").expect("well-formed")["b"], "2");
        for binary in [&b"\xff\xfe\0\0a\0\0\0"[..], b"\xff\xfea", b"PK\x03\x04\0\0"] {
            assert!(decode(binary).expect_err("binary").to_string().contains("save it as UTF-8"));
        }
    }

    #[test]
    fn a_file_that_is_not_utf_8_is_read_as_latin_1() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("server.properties");
        std::fs::write(&path, b"broker.rack=caf\xe9").expect("written");
        assert_eq!(read_file(&path).expect("read")["broker.rack"], "caf\u{e9}");
        let missing = read_file(&dir.path().join("none")).expect_err("missing").to_string();
        assert!(missing.starts_with("cannot read ") && missing.contains("none"), "{missing}");
    }
}
