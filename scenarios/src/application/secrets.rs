//! Finds the secrets that a user's commands are given, and masks them in what those commands print.
//!
//! A secret is recognized where it is given: by the name of its variable, option or property, or by its
//! position in a URL. It is then masked by its value, so the form in which a program prints it does not
//! matter.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt;
use std::io::Read;
use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;

use memchr::memmem;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use regex::Regex;
use testkit::model::internal::{HIDDEN, is_sensitive};

/// A shorter value is a part of too many ordinary words.
const MIN_SECRET_BYTES: usize = 4;
/// A shorter value of a name such as `PARTITION_KEY` is taken for an ordinary word.
const MIN_KEY_BYTES: usize = 16;
/// The most output that is delayed because it may be the start of a secret.
const MAX_PENDING_BYTES: usize = 1 << 20;
const ESCAPED_IN_URL: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

static SECRET_NAME: LazyLock<Regex> = LazyLock::new(|| {
    regex(concat!(
        r"(?i-u)password|passwd|passphrase|secret|token|credential|jaas|user[._-]?info",
        r"|(api|access|account|private)[._-]?key|(^|[._-])(pass|pwd?)($|[._-])",
    ))
});
static KEY_NAME: LazyLock<Regex> = LazyLock::new(|| {
    regex(r"(?i-u)(^|[._-])(key|auth|authorization|cookie|pat|sig|webhook)($|[._-])")
});
/// A name such as `TOKEN_TTL` describes a secret, and holds none.
static DESCRIPTIVE_NAME: LazyLock<Regex> = LazyLock::new(|| {
    regex(r"(?i-u)[._-](count|dir|file|length|ms|path|seconds|size|tokens|ttl|type)$")
});
/// A name and what separates it from its value: `name=`, `"name": ` or `--name `.
static ASSIGNMENT: LazyLock<Regex> =
    LazyLock::new(|| regex(r#"(?-u)([\w.-]+)(["']?=|\s+=\s+|["']\s*:\s*|\s+)"#));
/// A password can contain an unescaped `/` or `@`, so each URL is read in both ways. Go's MySQL
/// driver takes an address without a scheme.
static URL_PASSWORDS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
    [r"://[^\s:/]*:([^\s@]+)@", r"://[^\s:/]*:([^\s/]+)@", r":(\S+)@(?:tcp\(|unix\(|/)"].map(regex)
});
/// A token in place of the user, as in a Sentry DSN.
static URL_TOKEN: LazyLock<Regex> = LazyLock::new(|| regex(r"://([^\s:/@]+)@"));

/// The values to mask.
#[derive(Clone, Default)]
pub struct Secrets(BTreeSet<String>);

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

impl Secrets {
    /// The secrets in the nodes' configuration, which a program needs to log in.
    pub fn of_settings(settings: &BTreeMap<String, String>) -> Self {
        let mut secrets = Self::default();
        for (key, value) in settings.iter().filter(|(key, _)| is_sensitive(key)) {
            secrets.add_variable(key, value);
            // The JAAS options of SASL/PLAIN name each password after its user.
            secrets.add_text(&value.replace(" user_", " password_"), |_| true);
        }
        secrets
    }

    /// Adds those in this process's environment, which every command inherits.
    pub(crate) fn add_environment(&mut self) {
        for (name, value) in std::env::vars_os() {
            self.add_variable(&name.to_string_lossy(), &value.to_string_lossy());
        }
    }

    /// Adds those in a program's arguments, each of which may be a shell command.
    pub(crate) fn add_command(&mut self, words: &[OsString]) {
        let words = Vec::from_iter(words.iter().map(|word| word.to_string_lossy()));
        for (index, word) in words.iter().enumerate() {
            self.add_text(word, |value| !value.starts_with(['$', '-']));
            if word.starts_with('-') {
                let next = words.get(index + 1).filter(|next| !next.starts_with('-'));
                let option = word.split_once('=').or(next.map(|next| (&**word, &**next)));
                option.into_iter().for_each(|(name, value)| self.add_named(name, value));
            }
        }
    }

    fn add_variable(&mut self, name: &str, value: &str) {
        self.add_named(name, value);
        self.add_text(value, |_| true);
    }

    /// Adds the passwords in URLs and the values of secret names, if they are literals.
    fn add_text(&mut self, text: &str, is_literal: fn(&str) -> bool) {
        let passwords = URL_PASSWORDS.iter().flat_map(|pattern| pattern.captures_iter(text));
        for password in passwords.map(|found| found.extract::<1>().1[0]) {
            if is_literal(password) && password.len() < MIN_SECRET_BYTES {
                self.0.insert(format!(":{password}@"));
            } else if is_literal(password) {
                self.add(password);
            }
        }
        for token in URL_TOKEN.captures_iter(text).map(|found| found.extract::<1>().1[0]) {
            if is_literal(token) && token.len() >= MIN_KEY_BYTES {
                self.add(token);
            }
        }
        for found in ASSIGNMENT.captures_iter(text) {
            let (_, [name, separator]) = found.extract();
            if separator.trim().is_empty() && !name.starts_with('-') {
                continue;
            }
            for value in leading_values(&text[found.get_match().end()..]) {
                if is_literal(value) {
                    self.add_named(name, value);
                }
            }
        }
    }

    fn add_named(&mut self, name: &str, value: &str) {
        let is_secret =
            SECRET_NAME.is_match(name) || (KEY_NAME.is_match(name) && value.len() >= MIN_KEY_BYTES);
        let is_flag = ["true", "false"].iter().any(|flag| value.eq_ignore_ascii_case(flag));
        let is_path = || value.starts_with('/') && Path::new(value).exists();
        if is_secret && !DESCRIPTIVE_NAME.is_match(name) && !is_flag && !is_path() {
            self.add(value);
        }
    }

    /// Adds each line of a value, also as it is written inside and outside of a URL, and in JSON.
    fn add(&mut self, value: &str) {
        for line in value.lines().map(str::trim).filter(|line| line.len() >= MIN_SECRET_BYTES) {
            let json = serde_json::Value::from(line).to_string();
            let spellings = [
                line.to_owned(),
                percent_decode_str(line).decode_utf8_lossy().into_owned(),
                utf8_percent_encode(line, ESCAPED_IN_URL).to_string(),
                json[1..json.len() - 1].to_owned(),
            ];
            self.0.extend(spellings.into_iter().filter(|text| text.len() >= MIN_SECRET_BYTES));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces each secret in `text` with `[hidden]`.
    pub fn mask(&self, text: &str) -> String {
        let bytes = text.as_bytes();
        String::from_utf8_lossy(&replace(bytes, &self.find(bytes))).into_owned()
    }

    /// Like [`Secrets::mask`], for a command that is to be run again. A password such as `postgres` is
    /// masked only as a whole word or value: `[hidden]_sink.py` would not run, and would reveal it.
    pub fn mask_command(&self, text: &str) -> String {
        // A long secret is not a part of another word by chance.
        let found = self.find_where(text.as_bytes(), |range| {
            range.len() >= MIN_KEY_BYTES || is_whole_value(text, range)
        });
        String::from_utf8_lossy(&replace(text.as_bytes(), &found)).into_owned()
    }

    /// Passes all that `source` yields to `sink`, masked. Only what may be the start of a secret waits
    /// for the next read.
    pub(crate) fn mask_stream(&self, mut source: impl Read, mut sink: impl FnMut(&[u8])) {
        let (mut pending, mut buffer) = (Vec::new(), [0; 8192]);
        while let Ok(length @ 1..) = source.read(&mut buffer) {
            pending.extend_from_slice(&buffer[..length]);
            let mut found = self.find(&pending);
            let mut end = pending.len();
            if end <= MAX_PENDING_BYTES {
                end -= self.unfinished_bytes(&pending);
                end = found.iter().find(|range| range.contains(&end)).map_or(end, |hit| hit.start);
            }
            found.retain(|range| range.end <= end);
            sink(&replace(&pending[..end], &found));
            pending.drain(..end);
        }
        // A program that is killed may have flushed only the first part of a secret.
        if pending.len() >= MIN_SECRET_BYTES { sink(HIDDEN.as_bytes()) } else { sink(&pending) }
    }

    /// The positions of the secrets in ascending order. Those that overlap are joined.
    fn find(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        self.find_where(bytes, |_| true)
    }

    fn find_where(&self, bytes: &[u8], keep: impl Fn(&Range<usize>) -> bool) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for secret in &self.0 {
            found.extend(memmem::find_iter(bytes, secret).map(|at| at..at + secret.len()));
        }
        found.retain(keep);
        found.sort_by_key(|range| range.start);
        found.dedup_by(|next, earlier| {
            let overlaps = next.start < earlier.end;
            if overlaps {
                earlier.end = earlier.end.max(next.end);
            }
            overlaps
        });
        found
    }

    /// The length of the longest end of `bytes` that is the start of a secret, but not all of it.
    fn unfinished_bytes(&self, bytes: &[u8]) -> usize {
        let longest = |secret: &String| {
            (1..secret.len()).rfind(|length| bytes.ends_with(&secret.as_bytes()[..*length]))
        };
        self.0.iter().filter_map(longest).max().unwrap_or(0)
    }
}

/// The ways to read the value at the start of `text`. Without quotes, punctuation may end it or be a
/// part of it.
fn leading_values(text: &str) -> Vec<&str> {
    let before = |end: &dyn Fn(char) -> bool, from: usize| text[from..].split(end).next();
    let values = match text.chars().next() {
        Some(quote @ ('"' | '\'')) => [before(&|c| c == quote, 1), None],
        _ => [
            before(&|c| c.is_whitespace() || "&;,\"')]}".contains(c), 0),
            before(&|c| c.is_whitespace() || "&;".contains(c), 0),
        ],
    };
    values.into_iter().flatten().collect()
}

/// Whether `range` is neither a part of a longer name or path in `text`, nor the scheme of a URL.
fn is_whole_value(text: &str, range: &Range<usize>) -> bool {
    let is_in_name = |c: char| c.is_alphanumeric() || "_-./".contains(c);
    let (before, value, after) = (&text[..range.start], &text[range.clone()], &text[range.end..]);
    let (outside, prefix) = before.split_at(before.trim_end_matches(is_in_name).len());
    // These are `-pVALUE`, `${NAME:-VALUE}`, `user\nVALUE` and `user/VALUE@host`.
    let is_attached = (prefix.starts_with('-') && prefix.len() <= 2 && prefix != "--")
        || (outside.ends_with('\\') && prefix.len() == 1)
        || (prefix.ends_with('/') && after.starts_with('@'));
    let starts = prefix.is_empty() || is_attached || !value.starts_with(is_in_name);
    let continues = after.starts_with(is_in_name) || after.starts_with("://");
    starts && !(continues && value.ends_with(is_in_name))
}

fn replace(bytes: &[u8], secrets: &[Range<usize>]) -> Vec<u8> {
    let (mut masked, mut copied) = (Vec::with_capacity(bytes.len()), 0);
    for secret in secrets {
        masked.extend_from_slice(&bytes[copied..secret.start]);
        masked.extend_from_slice(HIDDEN.as_bytes());
        copied = secret.end;
    }
    masked.extend_from_slice(&bytes[copied..]);
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_variable(name: &str, value: &str) -> Secrets {
        let mut secrets = Secrets::default();
        secrets.add_variable(name, value);
        secrets
    }

    fn streamed(secrets: &Secrets, (first, second): (&str, &str)) -> String {
        let mut masked = Vec::new();
        secrets.mask_stream(first.as_bytes().chain(second.as_bytes()), |bytes| {
            masked.extend_from_slice(bytes);
        });
        String::from_utf8(masked).unwrap()
    }

    #[test]
    fn the_secret_part_of_a_variable_is_masked() {
        for (name, value, masked) in [
            ("DATABASE_URL", "postgres://app:hunter2@db/shop", "postgres://app:[hidden]@db/shop"),
            ("DATABASE_URL", "postgres://app:hunt@er2@db/a", "postgres://app:[hidden]@db/a"),
            ("DATABASE_URL", "postgres://app:hun/ter2@db/a", "postgres://app:[hidden]@db/a"),
            ("DATABASE_URL", "postgres://app:pw@db/pw", "postgres://app[hidden]db/pw"),
            (
                "REDIS",
                "redis://:first@a,redis://:other@b",
                "redis://:[hidden]@a,redis://:[hidden]@b",
            ),
            ("DSN", "app:hunter2@tcp(db)/shop", "app:[hidden]@tcp(db)/shop"),
            ("SENTRY", "https://0123456789abcdef@host/1", "https://[hidden]@host/1"),
            ("JDBC", "jdbc:h2://db?password=hunter2&a=b", "jdbc:h2://db?password=[hidden]&a=b"),
            ("ODBC", "Server=db;Pwd=hun,ter2;Uid=app", "Server=db;Pwd=[hidden];Uid=app"),
            ("JAVA_OPTS", "-Xmx1g -Ddb.password='a b c'", "-Xmx1g -Ddb.password='[hidden]'"),
            ("CONFIG", r#"{"apiKey": "hunter2"}"#, r#"{"apiKey": "[hidden]"}"#),
            ("PGPASSWORD", "1234", "[hidden]"),
            ("DB_PASS", "hunter2", "[hidden]"),
            ("SECRET_KEY_BASE", "hunter2", "[hidden]"),
            ("STRIPE_KEY", "sk_0123456789abcdef", "[hidden]"),
            ("TLS_PRIVATE_KEY", "first line\nsecond line", "[hidden]\n[hidden]"),
        ] {
            assert_eq!(of_variable(name, value).mask(value), masked, "{name}");
        }
    }

    #[test]
    fn a_command_has_a_short_secret_masked_only_as_a_whole_word_or_value() {
        let secrets = of_variable("PGPASSWORD", "postgres");
        let names = "postgres_sink.py postgres.py ./postgres to-postgres --postgres postgres://db";
        assert_eq!(secrets.mask_command(names), names);
        for masked in [
            "[hidden]",
            "A=[hidden] app --password '[hidden]' -p[hidden]",
            "postgres://app:[hidden]@db/postgres?password=[hidden]&a=b",
            r"${A:-[hidden]} app\n[hidden] app/[hidden]@db",
        ] {
            assert_eq!(secrets.mask_command(&masked.replace(HIDDEN, "postgres")), masked);
        }
        let short = of_variable("URL", "db://app:pw@db");
        assert_eq!(short.mask_command("db://app:pw@db"), "db://app[hidden]db");
        let long = of_variable("TOKEN", "0123456789abcdef");
        assert_eq!(long.mask_command("host/bot0123456789abcdef/send"), "host/bot[hidden]/send");
    }

    #[test]
    fn ordinary_variables_have_no_secret() {
        for (name, value) in [
            ("PWD", "/"),
            ("GIT_AUTHOR_NAME", "A name that is long enough"),
            ("PARTITION_KEY", "customer"),
            ("TOKEN_TTL", "3600"),
            ("PASSWORD_FILE", "secrets/db"),
            ("TOKENIZERS_PARALLELISM", "false"),
            ("GOOGLE_APPLICATION_CREDENTIALS", env!("CARGO_MANIFEST_DIR")),
            ("DATABASE_URL", "postgres://orders@secret-store:5432/shop"),
        ] {
            assert!(of_variable(name, value).is_empty(), "{name}");
        }
    }

    #[test]
    fn a_secret_is_masked_in_its_other_spellings() {
        let in_url = of_variable("DATABASE_URL", "postgres://app:a%40b%2Fc@db");
        assert_eq!(in_url.mask("password=a@b/c"), "password=[hidden]");
        let plain = of_variable("PGPASSWORD", r#"a@b"c"#);
        assert_eq!(plain.mask(r#"a%40b%22c "a@b\"c""#), r#"[hidden] "[hidden]""#);
    }

    #[test]
    fn arguments_and_settings_have_secrets_too() {
        let jaas = r#"PlainLoginModule required user_alice="fifth";"#;
        let settings =
            [("sasl.jaas.config", jaas), ("ssl.key.password", "sixth"), ("a.b", "other")];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut secrets = Secrets::of_settings(&settings.into());
        let script = "PGPASSWORD=third psql --token fourth --password $OWN --no-password --host";
        let words = ["app", "--password", "a first", "--token=a second", "--key", "order", script];
        secrets.add_command(&words.map(OsString::from));
        let masked = secrets.mask("a first,a second,third,fourth,fifth,sixth,");
        assert_eq!(masked, "[hidden],".repeat(6));
        let public = "order alice other $OWN --host psql";
        assert_eq!(secrets.mask(public), public);
    }

    #[test]
    fn no_boundary_between_two_reads_reveals_a_part() {
        let mut secrets = Secrets::default();
        ["hunter", "hunter22", "22-skidoo"].into_iter().for_each(|value| secrets.add(value));
        let text = "a hunter22-skidoo, a hunter and a hunt\n";
        for at in 0..=text.len() {
            let masked = streamed(&secrets, text.split_at(at));
            assert_eq!(masked, "a [hidden], a [hidden] and a hunt\n", "{at}");
        }
    }

    #[test]
    fn output_that_ends_within_a_secret_is_masked() {
        let secrets = of_variable("PGPASSWORD", "hunter2");
        assert_eq!(streamed(&secrets, ("with hun", "ter")), "with [hidden]");
        assert_eq!(streamed(&secrets, ("enoug", "h")), "enough");
    }
}
