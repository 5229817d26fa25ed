//! The initial SCRAM users of a cluster: the syntax of `kafka-storage format --add-scram`, and the
//! form in which they are stored until the first controller writes them to the metadata log.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;

use super::{ScramCredential, ScramMechanism};

const SYNTAX: &str = "expected SCRAM-SHA-256=[name=USER,password=PASSWORD] or the same with \
                      SCRAM-SHA-512; iterations, salt and saltedpassword are optional";

/// An invalid user specification. The message quotes none of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UserCredentialError(&'static str);

/// One user's credential for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserCredential {
    /// The user name.
    pub user: String,
    /// The mechanism.
    pub mechanism: ScramMechanism,
    /// The credential.
    pub credential: ScramCredential,
}

impl UserCredential {
    /// Parses `MECHANISM=[name=…,password=…]`. `default_salt` is used unless the text has a salt.
    ///
    /// ```
    /// use security::scram::UserCredential;
    ///
    /// let parsed = UserCredential::parse("SCRAM-SHA-512=[name=alice,password=secret]", b"salt")?;
    /// assert_eq!((parsed.user.as_str(), parsed.credential.iterations), ("alice", 4096));
    /// # Ok::<(), security::scram::UserCredentialError>(())
    /// ```
    pub fn parse(text: &str, default_salt: &[u8]) -> Result<Self, UserCredentialError> {
        Self::parse_fields(text, default_salt).map_err(UserCredentialError)
    }

    fn parse_fields(text: &str, default_salt: &[u8]) -> Result<Self, &'static str> {
        let (mechanism, list) = text.trim().split_once('=').ok_or(SYNTAX)?;
        let mechanism = ScramMechanism::from_name(mechanism).ok_or(SYNTAX)?;
        let list = list.strip_prefix('[').and_then(|list| list.strip_suffix(']')).ok_or(SYNTAX)?;
        let mut fields = BTreeMap::new();
        for field in list.split(',') {
            let (name, value) = field.split_once('=').ok_or(SYNTAX)?;
            let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
            fields.insert(name.trim(), unquoted.unwrap_or(value));
        }
        let user = fields.remove("name").filter(|name| !name.is_empty()).ok_or(SYNTAX)?.to_owned();
        let allowed = ScramMechanism::MIN_ITERATIONS..=ScramMechanism::MAX_ITERATIONS;
        let iterations = fields.remove("iterations").map_or(Ok(*allowed.start()), str::parse);
        let iterations = iterations.ok().filter(|count| allowed.contains(count));
        let iterations = iterations.ok_or("iterations must be between 4096 and 16384")?;
        let mut bytes = |name| {
            let decoded = fields.remove(name).map(|text| BASE64.decode(text)).transpose();
            decoded.map_err(|_| "salt and saltedpassword must be base64")
        };
        let (salt, salted) = (bytes("salt")?, bytes("saltedpassword")?);
        let has_salt = salt.is_some();
        let salt = salt.unwrap_or_else(|| default_salt.to_vec());
        let salted = match (fields.remove("password"), salted) {
            (Some(password), None) => mechanism.salt_password(password, &salt, iterations),
            (None, Some(salted)) if has_salt => salted,
            _ => return Err("give either password, or saltedpassword with its salt"),
        };
        if !fields.is_empty() || salt.is_empty() {
            return Err(SYNTAX);
        }
        let credential =
            ScramCredential::from_salted_password(mechanism, &salted, &salt, iterations);
        Ok(UserCredential { user, mechanism, credential })
    }

    /// The stored form: one line, from which the password cannot be read.
    pub fn to_line(&self) -> String {
        let ScramCredential { salt, stored_key, server_key, iterations } = &self.credential;
        let fields = [self.user.as_bytes(), salt, stored_key, server_key].map(|f| BASE64.encode(f));
        format!("{} {iterations} {}\n", self.mechanism.name(), fields.join(" "))
    }

    /// Reads the result of [`UserCredential::to_line`].
    pub fn from_line(line: &str) -> Option<Self> {
        let mut fields = line.split_whitespace();
        let mechanism = ScramMechanism::from_name(fields.next()?)?;
        let iterations = fields.next()?.parse().ok()?;
        let mut bytes = || BASE64.decode(fields.next()?).ok();
        let user = String::from_utf8(bytes()?).ok()?;
        let (salt, stored_key, server_key) = (bytes()?, bytes()?, bytes()?);
        let is_whole = server_key.len() == mechanism.hash(&[]).len();
        let credential = ScramCredential { salt, stored_key, server_key, iterations };
        is_whole.then_some(UserCredential { user, mechanism, credential })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_and_salted_password_give_the_same_credential() {
        let text = r#"SCRAM-SHA-256=[name="a b",password=x=y,iterations=4100,salt="c2FsdA=="]"#;
        let parsed = UserCredential::parse(text, b"unused").unwrap();
        let salted = BASE64.encode(ScramMechanism::Sha256.salt_password("x=y", b"salt", 4100));
        let text = text.replace("password=x=y", &format!("saltedpassword={salted}"));
        assert_eq!(UserCredential::parse(&text, b"unused").as_ref(), Ok(&parsed));
        assert_eq!(parsed.user, "a b");
        let line = parsed.to_line();
        assert_eq!(UserCredential::from_line(&line), Some(parsed));
        assert_eq!(UserCredential::from_line(&line[..line.len() - 5]), None);
    }

    #[test]
    fn invalid_specifications_are_rejected_without_being_quoted() {
        for text in [
            "hush",
            "SCRAM-SHA-1=[name=a,password=hush]",
            "SCRAM-SHA-256=name=a,password=hush",
            "SCRAM-SHA-256=[password=hush]",
            "SCRAM-SHA-256=[name=hush]",
            "SCRAM-SHA-256=[name=a,password=x,hush]",
            "SCRAM-SHA-256=[name=a,password=x,hush=1]",
            "SCRAM-SHA-256=[name=a,saltedpassword=hush]",
            "SCRAM-SHA-256=[name=a,password=hush,iterations=4095]",
            "SCRAM-SHA-256=[name=a,password=hush,salt=!]",
        ] {
            let error = UserCredential::parse(text, b"salt").expect_err(text);
            assert!(!error.to_string().contains("hush"), "{error}");
        }
    }
}
