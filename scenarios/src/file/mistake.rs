//! Mistakes in a scenario file, and their display with the source line and a suggestion.

use std::fmt;

use testkit::model::did_you_mean;

use super::source::{Position, Source};

/// Validation stops after this many mistakes in one file.
const MAX_MISTAKES: usize = 50;
/// Longer source lines are shortened around the mistake.
const EXCERPT_CHARS: usize = 120;
const QUOTED_CHARS: usize = 60;
/// A configuration key that contains one of these has a secret value, even if it is misspelled.
const SECRET_WORDS: [&str; 5] = ["passw", "passphrase", "secret", "jaas", "store.key"];

/// One mistake in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Mistake {
    /// The line, counted from 1.
    pub line: usize,
    /// The column in characters, counted from 1.
    pub column: usize,
    /// What is wrong.
    pub message: String,
    /// How to correct it.
    pub help: String,
    /// The source line, and the number of its characters before the mistake.
    excerpt: (String, usize),
}

/// The mistakes in a file, in the order of their positions.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Mistakes {
    /// The file's path.
    pub origin: String,
    /// At least one mistake.
    pub list: Vec<Mistake>,
}

impl fmt::Display for Mistakes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = printable(&self.origin);
        for (index, mistake) in self.list.iter().enumerate() {
            let Mistake { line, column, message, help, excerpt: (text, before) } = mistake;
            let margin = " ".repeat(line.to_string().len());
            if index > 0 {
                f.write_str("\n")?;
            }
            writeln!(f, "{origin}:{line}:{column}: error: {message}")?;
            if !text.is_empty() {
                writeln!(f, " {line} | {text}\n {margin} | {}^", " ".repeat(*before))?;
            }
            write!(f, " {margin} = help: {help}")?;
        }
        if self.list.len() >= MAX_MISTAKES {
            write!(f, "\n{origin}: stopped after {MAX_MISTAKES} mistakes")?;
        }
        Ok(())
    }
}

impl std::error::Error for Mistakes {}

/// Collects the mistakes in one file.
#[derive(Debug, Default)]
pub(super) struct Report(Vec<(Position, String, String)>);

impl Report {
    /// Adds a mistake, unless the report is full or already has one at this position.
    pub(super) fn add(
        &mut self,
        position: Position,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        if !self.is_full() && self.0.iter().all(|(other, ..)| *other != position) {
            self.0.push((position, message.into(), help.into()));
        }
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.count() >= MAX_MISTAKES
    }

    /// Fails if there are any mistakes.
    pub(super) fn finish(self, source: &Source) -> Result<(), Mistakes> {
        if self.0.is_empty() { Ok(()) } else { Err(self.into_mistakes(source)) }
    }

    pub(super) fn into_mistakes(mut self, source: &Source) -> Mistakes {
        self.0.sort_by_key(|(position, ..)| *position);
        let locate = |(position, message, help): (Position, String, String)| Mistake {
            line: position.line,
            column: position.column,
            message: printable(&message),
            help: printable(&help),
            excerpt: excerpt(source, position),
        };
        Mistakes { origin: source.origin.clone(), list: self.0.into_iter().map(locate).collect() }
    }
}

/// Returns the source line for display, and the number of its characters before `position`.
pub(super) fn excerpt(source: &Source, position: Position) -> (String, usize) {
    let line: Vec<char> = without_secret(source.line(position.line)).chars().collect();
    let column = (position.column - 1).min(line.len());
    let start = if column < EXCERPT_CHARS { 0 } else { column - EXCERPT_CHARS / 2 };
    let end = line.len().min(start + EXCERPT_CHARS);
    let show = |chars: &[char]| printable(&String::from_iter(chars));
    let before = format!("{}{}", if start > 0 { "..." } else { "" }, show(&line[start..column]));
    let ellipsis = if end < line.len() { "..." } else { "" };
    (format!("{before}{}{ellipsis}", show(&line[column..end])), before.chars().count())
}

/// Escapes control and invisible characters, so that text from a file stays on one line and cannot
/// control a terminal.
pub fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        let is_bidirectional = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if c.is_control() || is_invisible(c) || is_bidirectional {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Quotes an argument for a command line that the user can paste into a shell.
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    } else if printable(text) == text {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    // Only `$'...'` can spell a newline or a control character on one line.
    format!("$'{}'", text.as_bytes().escape_ascii())
}

/// Whether a character looks like a space, or like nothing, but is not white space in YAML.
pub(super) fn is_invisible(c: char) -> bool {
    (c.is_whitespace() && !c.is_ascii()) || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}')
}

/// Quotes text from the file for a message, shortened if it is long.
pub(crate) fn quoted(text: &str) -> String {
    let text = without_secret(text);
    match text.char_indices().nth(QUOTED_CHARS) {
        Some((end, _)) => format!("`{}...`", &text[..end]),
        None => format!("`{text}`"),
    }
}

/// Hides whatever follows a configuration key with a secret value.
fn without_secret(text: &str) -> String {
    let mut end = 0;
    // Every separator is one byte long.
    for word in text.split([' ', '\t', ':', '=', ',', '{', '"', '\'']) {
        end += word.len();
        let lower = word.to_ascii_lowercase();
        let is_key = word.contains('.') && SECRET_WORDS.iter().any(|part| lower.contains(part));
        if is_key && end < text.len() {
            return format!("{}: [hidden]", &text[..end]);
        }
        end += 1;
    }
    text.to_owned()
}

/// Suggests the candidate that `name` misspells, or else lists the candidates.
pub(super) fn suggest(name: &str, candidates: &[&str]) -> String {
    match did_you_mean(name, candidates.iter().copied()) {
        Some(similar) => format!("did you mean `{similar}`?"),
        None => format!("expected one of: {}", candidates.join(", ")),
    }
}
