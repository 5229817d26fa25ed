//! The control API's bearer token.

use std::ffi::OsString;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use base64::prelude::{BASE64_STANDARD, Engine};
use subtle::ConstantTimeEq;

pub(super) const TOKEN_VARIABLE: &str = "HIGHWATER_CONTROL_TOKEN";
pub(super) const FILE_VARIABLE: &str = "HIGHWATER_CONTROL_TOKEN_FILE";
const MAX_TOKEN_BYTES: usize = 1024;

/// A secret that requests to the control API carry as `Authorization: Bearer TOKEN`.
///
/// ```
/// use testkit_cluster::control::ControlToken;
///
/// let token: ControlToken = "s3cret".parse()?;
/// assert!(!format!("{token:?}").contains("s3cret"));
/// # anyhow::Ok(())
/// ```
#[derive(Clone)]
pub struct ControlToken(String);

/// A token is invalid or cannot be read. The message never contains the token.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct TokenError(String);

impl ControlToken {
    /// Reads `HIGHWATER_CONTROL_TOKEN`, or the file that `HIGHWATER_CONTROL_TOKEN_FILE` names.
    /// Returns `None` if neither is set.
    ///
    /// # Errors
    /// Both are set, the file cannot be read, or the token is invalid. An empty token is invalid,
    /// so that a failed shell substitution does not turn authentication off.
    pub fn from_env() -> Result<Option<Self>, TokenError> {
        let file = std::env::var_os(FILE_VARIABLE).map(PathBuf::from);
        Self::from_either(std::env::var_os(TOKEN_VARIABLE), file.as_deref())
    }

    pub(super) fn random() -> Self {
        Self(crate::agent::new_token())
    }

    /// The secret itself.
    pub fn expose(&self) -> &str {
        &self.0
    }

    fn from_either(
        token: Option<OsString>,
        file: Option<&Path>,
    ) -> Result<Option<Self>, TokenError> {
        let (variable, parsed) = match (token, file) {
            (None, None) => return Ok(None),
            (Some(token), None) => (TOKEN_VARIABLE, token.to_string_lossy().parse()),
            (None, Some(file)) => (FILE_VARIABLE, Self::read(file)),
            (Some(_), Some(_)) => {
                let message =
                    format!("{TOKEN_VARIABLE} and {FILE_VARIABLE} are both set; unset one");
                return Err(TokenError(message));
            }
        };
        parsed.map(Some).map_err(|error| TokenError(format!("{variable}: {error}")))
    }

    pub(super) fn read(path: &Path) -> Result<Self, TokenError> {
        let mut bytes = Vec::new();
        // The path is not quoted, because it may be a token that was put in the wrong variable.
        std::fs::File::open(path)
            .and_then(|file| file.take(2 * MAX_TOKEN_BYTES as u64).read_to_end(&mut bytes))
            .map_err(|error| TokenError(format!("cannot read the file: {error}")))?;
        String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').parse()
    }

    /// The value of the `Authorization` header.
    pub(crate) fn authorization(&self) -> String {
        format!("Bearer {}", self.0)
    }

    /// Whether an `Authorization` header carries this token. The time taken does not depend on how
    /// much of it matches.
    pub(crate) fn authorizes(&self, header: &[u8]) -> bool {
        header.split_at_checked("Bearer ".len()).is_some_and(|(scheme, token)| {
            scheme.eq_ignore_ascii_case(b"Bearer ")
                && bool::from(token.trim_ascii().ct_eq(self.0.as_bytes()))
        })
    }

    /// Like [`Self::authorizes`], but also accepts the token as a Basic password, which a browser
    /// prompts for.
    pub(super) fn authorizes_browser(&self, header: &[u8]) -> bool {
        let basic = header.strip_prefix(b"Basic ").and_then(|it| BASE64_STANDARD.decode(it).ok());
        let Some(credentials) = basic else { return self.authorizes(header) };
        let password = credentials.splitn(2, |byte| *byte == b':').nth(1).unwrap_or_default();
        password.ct_eq(self.0.as_bytes()).into()
    }
}

/// Surrounding whitespace, such as a file's final newline, is ignored.
impl FromStr for ControlToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let token = text.trim();
        let problem = match token.len() {
            0 => "is empty",
            length if length > MAX_TOKEN_BYTES => "is too long",
            _ if !token.bytes().all(|byte| byte.is_ascii_graphic()) => "has an invalid character",
            _ => return Ok(Self(token.to_owned())),
        };
        Err(TokenError(format!(
            "the token {problem}; use 1 to {MAX_TOKEN_BYTES} ASCII letters, digits or punctuation"
        )))
    }
}

impl std::fmt::Debug for ControlToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ControlToken([hidden])")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_token_with_the_bearer_scheme_authorizes() {
        let token: ControlToken = "s3cret".parse().unwrap();
        for header in ["Bearer s3cret", "bearer  s3cret"] {
            assert!(token.authorizes(header.as_bytes()), "{header}");
        }
        for header in ["", "Bearer ", "s3cret", "Bearer s3cre", "Bearer s3crets", "Digest s3cret"] {
            assert!(!token.authorizes(header.as_bytes()), "{header}");
        }
    }

    #[test]
    fn a_file_is_read_as_an_editor_saves_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "\u{feff}s3cret\r\n").unwrap();
        let token = ControlToken::from_either(None, Some(file.path())).unwrap().unwrap();
        assert_eq!(token.authorization(), "Bearer s3cret");
    }

    #[test]
    fn errors_name_the_variable_but_not_the_token() {
        let long = "s3cret".repeat(200);
        for (token, file, expected) in [
            (Some(""), None, "HIGHWATER_CONTROL_TOKEN: the token is empty"),
            (Some("s3cret\r\nx: y"), None, "invalid character"),
            (Some(long.as_str()), None, "too long"),
            (None, Some("s3cret"), "HIGHWATER_CONTROL_TOKEN_FILE: cannot read"),
            (Some("s3cret"), Some("file"), "both set"),
        ] {
            let result = ControlToken::from_either(token.map(Into::into), file.map(Path::new));
            let error = result.unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
        }
    }
}
