//! JAAS configuration: the value of `sasl.jaas.config`, and files with named sections.
//!
//! Text that Kafka accepts is split into the same tokens as by Java's `StreamTokenizer`. Any token
//! may be part of a password, so errors give a line number and never quote the text.

use std::collections::BTreeMap;
use std::fmt;

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
/// Maximum size of a JAAS file.
#[cfg(feature = "host")]
const MAX_FILE_BYTES: u64 = 16 << 20;

/// A syntax error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid JAAS configuration at line {line}: expected {expected}")]
pub struct JaasError {
    line: usize,
    expected: &'static str,
}

/// A login module and its options. `Debug` prints neither.
#[derive(Clone, PartialEq, Eq)]
pub struct LoginModule {
    class: String,
    options: BTreeMap<String, String>,
}

impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginModule").finish_non_exhaustive()
    }
}

impl LoginModule {
    /// Parses the value of `sasl.jaas.config`, which has exactly one module.
    pub fn parse(text: &str) -> Result<LoginModule, JaasError> {
        let mut parser = Parser::new(text);
        let module = parser.module()?;
        match parser.skip_blanks() {
            "" => Ok(module),
            _ => Err(parser.error("nothing after the login module's semicolon")),
        }
    }

    /// Whether this is the class with the given name, in any package.
    pub(crate) fn is(&self, simple_name: &str) -> bool {
        self.class.rsplit('.').next() == Some(simple_name)
    }

    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// The options whose names start with `prefix`, which is removed.
    pub(crate) fn options_with_prefix(
        &self,
        prefix: &'static str,
    ) -> impl Iterator<Item = (&str, &str)> {
        let options = self.options.iter();
        options.filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
    }
}

/// The sections of a JAAS file, such as `KafkaServer`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JaasFile(BTreeMap<String, Vec<LoginModule>>);

impl JaasFile {
    /// Parses the contents of a file.
    pub fn parse(text: &str) -> Result<JaasFile, JaasError> {
        let (mut parser, mut sections) = (Parser::new(text), BTreeMap::new());
        while !parser.skip_blanks().is_empty() {
            let name = parser.value("a section name such as KafkaServer")?;
            if sections.contains_key(&name) {
                return Err(parser.error("each section only once"));
            }
            parser.require('{', "{ after the section name")?;
            let mut modules = Vec::new();
            while !parser.take('}') {
                modules.push(parser.module()?);
            }
            parser.take(';');
            sections.insert(name, modules);
        }
        Ok(JaasFile(sections))
    }

    /// Reads a file in UTF-8. The error names the path.
    #[cfg(feature = "host")]
    pub fn read(path: &str) -> Result<JaasFile, String> {
        let failed = |cause: &dyn fmt::Display| format!("JAAS file {path}: {cause}");
        let found = std::fs::metadata(path).map_err(|error| failed(&error))?;
        if !found.is_file() || found.len() > MAX_FILE_BYTES {
            return Err(failed(&"it must be a regular file of at most 16 MiB"));
        }
        let bytes = std::fs::read(path).map_err(|error| failed(&error))?;
        if bytes.contains(&0) {
            return Err(failed(&"it is UTF-16 or binary; save it as UTF-8"));
        }
        JaasFile::parse(&String::from_utf8_lossy(&bytes)).map_err(|error| failed(&error))
    }

    /// The login modules of a section.
    pub fn section(&self, name: &str) -> Option<&[LoginModule]> {
        self.0.get(name).map(Vec::as_slice)
    }
}

/// The JAAS file that JVM options such as `KAFKA_OPTS` name. As in Java, the last one counts.
///
/// ```
/// let options = "-Xmx1g -Djava.security.auth.login.config=/etc/kafka/jaas.conf";
/// assert_eq!(security::jaas::file_in_jvm_options(options), Some("/etc/kafka/jaas.conf"));
/// ```
pub fn file_in_jvm_options(options: &str) -> Option<&str> {
    const QUOTES: [char; 2] = ['"', '\''];
    let path = options.split_whitespace().rev().find_map(|option| {
        option.trim_matches(QUOTES).strip_prefix("-Djava.security.auth.login.config=")
    })?;
    // Java accepts a second `=` and a URL.
    let path = path.trim_start_matches('=').trim_matches(QUOTES);
    Some(path.strip_prefix("file:").unwrap_or(path)).filter(|path| !path.is_empty())
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    /// The first non-breaking space, or quote or comment without an end, and what was expected. Java
    /// accepts those, but they are the likely cause of a later error.
    suspect: Option<(&'a str, &'static str)>,
}

/// Java's white space: the control characters and the space, but nothing beyond ASCII.
fn is_blank(char: char) -> bool {
    char <= ' '
}

fn is_line_break(char: char) -> bool {
    matches!(char, '\n' | '\r')
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Self {
        Parser { text, rest: text.trim_start_matches('\u{feff}'), suspect: None }
    }

    fn error(&self, expected: &'static str) -> JaasError {
        let (rest, expected) = self.suspect.unwrap_or((self.rest, expected));
        let read = &self.text[..self.text.len() - rest.len()];
        JaasError { line: 1 + read.matches('\n').count(), expected }
    }

    /// Skips white space and comments, and returns what is left. A single slash starts a comment
    /// too, even directly after a word. Environment variables often keep the line continuations of
    /// a properties file, so those are skipped as well.
    fn skip_blanks(&mut self) -> &'a str {
        loop {
            self.rest = self.rest.trim_start_matches(is_blank);
            self.rest = if let Some(comment) = self.rest.strip_prefix("/*") {
                let after = comment.split_once("*/").map(|(_, after)| after);
                if after.is_none() {
                    self.suspect.get_or_insert((comment, "*/ to end the comment"));
                }
                after.unwrap_or_default()
            } else if let Some(comment) = self.rest.strip_prefix('/') {
                comment.trim_start_matches(|char| !is_line_break(char))
            } else if let Some(rest) = self.rest.strip_prefix('\\')
                && rest.starts_with(is_blank)
            {
                rest
            } else {
                return self.rest;
            };
        }
    }

    fn take(&mut self, symbol: char) -> bool {
        let rest = self.skip_blanks().strip_prefix(symbol);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn require(&mut self, symbol: char, expected: &'static str) -> Result<(), JaasError> {
        if self.take(symbol) { Ok(()) } else { Err(self.error(expected)) }
    }

    /// Reads a word or a quoted string.
    fn value(&mut self, expected: &'static str) -> Result<String, JaasError> {
        let rest = self.skip_blanks();
        // Quotes that were escaped for a properties file count as quotes.
        if let Some(quote) = ["\"", "'", "\\\""].into_iter().find(|quote| rest.starts_with(quote)) {
            return Ok(self.quoted(quote));
        }
        let ends_word = |char: char| is_blank(char) || "=;/\"'{}\\".contains(char);
        let (word, after) = rest.split_at(rest.find(ends_word).unwrap_or(rest.len()));
        self.rest = after;
        if word.contains(char::is_whitespace) {
            self.suspect.get_or_insert((rest, "a plain space instead of the non-breaking one"));
        }
        if word.is_empty() { Err(self.error(expected)) } else { Ok(word.to_owned()) }
    }

    /// Reads up to the closing quote or the end of the line.
    fn quoted(&mut self, quote: &str) -> String {
        let mut value = String::new();
        self.rest = &self.rest[quote.len()..];
        loop {
            if let Some(rest) = self.rest.strip_prefix(quote) {
                self.rest = rest;
                return value;
            }
            let mut chars = self.rest.chars();
            let Some(char) = chars.next().filter(|char| !is_line_break(*char)) else {
                self.suspect.get_or_insert((self.rest, "a closing quote"));
                return value;
            };
            self.rest = chars.as_str();
            value.extend(if char == '\\' { self.escape() } else { Some(char) });
        }
    }

    /// Reads what follows a backslash: the longest octal byte, a C escape, or any character.
    fn escape(&mut self) -> Option<char> {
        let digits = self.rest.bytes().take(3).take_while(u8::is_ascii_digit).count();
        for length in (1..=digits).rev() {
            if let Ok(byte) = u8::from_str_radix(&self.rest[..length], 8) {
                self.rest = &self.rest[length..];
                return Some(byte.into());
            }
        }
        let char = self.rest.chars().next()?;
        self.rest = &self.rest[char.len_utf8()..];
        Some(match char {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other => other,
        })
    }

    fn module(&mut self) -> Result<LoginModule, JaasError> {
        const FLAG: &str = "`required` after the login module's class name";
        const OPTION: &str = "name=\"value\", or a semicolon after the last option (outside \
                              quotes, / starts a comment)";
        let class = self.value("the class name of a login module")?;
        if !CONTROL_FLAGS.contains(&self.value(FLAG)?.to_lowercase().as_str()) {
            return Err(self.error(FLAG));
        }
        let mut options = BTreeMap::new();
        while !self.take(';') {
            let name = self.value(OPTION)?;
            self.require('=', OPTION)?;
            options.insert(name, self.value(OPTION)?);
        }
        Ok(LoginModule { class, options })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "// Users.\nKafkaServer {\n  a.PlainLoginModule required /* node */\n  \
        username=\"admin\"\n  user_a=\"x;}//\\\"y\";\n  a.ScramLoginModule Optional;\n};\n\
        internal.KafkaServer { };\n";

    #[test]
    fn file_is_read_with_any_line_ending_and_a_byte_order_mark() {
        let file = JaasFile::parse(FILE).unwrap();
        let [plain, scram] = file.section("KafkaServer").unwrap() else { panic!("two modules") };
        assert!(plain.is("PlainLoginModule") && scram.is("ScramLoginModule"));
        assert_eq!(plain.options_with_prefix("user_").collect::<Vec<_>>(), [("a", "x;}//\"y")]);
        assert_eq!(file.section("internal.KafkaServer"), Some(&[][..]));
        for text in
            [FILE.replace('\n', "\r\n"), FILE.replace('\n', "\r"), format!("\u{feff}{FILE}")]
        {
            assert_eq!(JaasFile::parse(&text).as_ref(), Ok(&file));
        }
    }

    #[test]
    fn inline_value_may_be_spelled_in_several_ways() {
        for text in [
            r#"M required username="a" password="b-1";"#,
            "M required username = 'a' password=b-1 ;\n",
            "M required \\\n username=\"a\" \\ \"password\"=\"b-1\";",
            r#"M required username=\"a\" password=\"b-1\";"#,
        ] {
            let module = LoginModule::parse(text).expect(text);
            assert_eq!(
                (module.option("username"), module.option("password")),
                (Some("a"), Some("b-1"))
            );
        }
    }

    #[test]
    fn errors_give_the_line_and_never_the_text() {
        for (text, line) in [
            ("", 1),
            ("M hush;", 1),
            ("M required\npassword=\"hush\"", 2),
            ("M required\npassword=\"hush\n\";", 2),
            ("M required password=\"a\"hush\";", 1),
            ("M required;\nhush required;", 2),
            ("M required /* hush", 1),
        ] {
            let error = LoginModule::parse(text).expect_err(text);
            assert_eq!(error.line, line, "{text}");
            assert!(!error.to_string().contains("hush"));
        }
        for end in 12..FILE.find("\n}").unwrap() {
            assert!(JaasFile::parse(&FILE[..end]).is_err(), "truncated at {end}");
        }
        assert!(JaasFile::parse("A {}; A {};").is_err());
        let error = LoginModule::parse("M\u{a0}required a=b;").unwrap_err().to_string();
        assert!(error.contains("non-breaking"), "{error}");
    }

    #[test]
    fn jvm_options_name_the_file() {
        let flag = "-Djava.security.auth.login.config";
        for options in ["FLAG=/a", "'FLAG=/a' -Dx=y", "FLAG=/b FLAG==\"/a\"", "FLAG=file:/a"] {
            assert_eq!(file_in_jvm_options(&options.replace("FLAG", flag)), Some("/a"));
        }
        assert_eq!(file_in_jvm_options("-Xmx1g"), None);
    }

    /// Text that Kafka accepts has the same options here. `tools/tls-fixtures/record` wrote the data.
    #[test]
    fn options_are_those_that_kafka_reads() {
        let (mut compared, mut different) = (0, Vec::new());
        for line in include_str!("../../testdata/tls/jaas.jsonl").lines() {
            let case: serde_json::Value = serde_json::from_str(line).unwrap();
            let text = format!("M required {};", case["options"].as_str().unwrap());
            let file = JaasFile::parse(&format!("KafkaServer {{ {text} }};"));
            let in_file = file.map(|file| file.section("KafkaServer").unwrap()[0].clone());
            for (form, read) in [("inline", LoginModule::parse(&text)), ("file", in_file)] {
                let read = read.ok().map(|module| module.options);
                let expected = serde_json::from_value(case[form].clone()).ok();
                compared += usize::from(expected.is_some());
                if expected.is_some() && read != expected {
                    different.push(format!("{form} {text:?}: {read:?}, not {expected:?}"));
                }
            }
        }
        assert!(compared > 100 && different.is_empty(), "{compared} compared: {different:#?}");
    }
}
