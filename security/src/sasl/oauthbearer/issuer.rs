//! Creates unsecured tokens from the `unsecuredLogin` JAAS options.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Number, Value};

use super::message::{InitialResponse, is_extension};
use super::options::Options;
use crate::jaas::LoginModule;
use crate::sasl::LoginError;

const DEFAULT_LIFETIME_SECONDS: i64 = 3600;

/// The source of a client's tokens. Each login gets a new one, so nothing has to refresh them.
#[derive(PartialEq, Eq)]
pub(crate) struct TokenIssuer {
    pub(crate) user: String,
    /// Every claim except `exp`.
    claims: Map<String, Value>,
    /// As in Kafka, this may be negative, which produces expired tokens.
    lifetime_seconds: i64,
    extensions: Vec<(String, String)>,
}

impl TokenIssuer {
    /// Issues tokens with only a subject and the default lifetime.
    pub(crate) fn for_user(user: &str) -> TokenIssuer {
        TokenIssuer {
            user: user.to_owned(),
            claims: Map::from_iter([("sub".to_owned(), user.into())]),
            lifetime_seconds: DEFAULT_LIFETIME_SECONDS,
            extensions: Vec::new(),
        }
    }

    pub(crate) fn from_modules(modules: &[LoginModule]) -> Result<TokenIssuer, LoginError> {
        let options = Options::find(modules, "unsecuredLogin")?;
        let (mut claims, mut extensions) = (Map::new(), Vec::new());
        for (option, text) in options.all() {
            let invalid = |expected| options.invalid(option, expected);
            let Some((kind, name)) = option.split_once('_') else { continue };
            let value = match kind {
                "StringClaim" => text.into(),
                "ListClaim" => parse_list(text),
                "NumberClaim" => {
                    let number = text.trim().parse().ok().and_then(Number::from_f64);
                    Value::Number(number.ok_or_else(|| invalid("a number"))?)
                }
                "Extension" if is_extension(name, text) => {
                    extensions.push((name.to_owned(), text.to_owned()));
                    continue;
                }
                "Extension" => {
                    return Err(invalid("ASCII text, under a name of letters other than auth"));
                }
                _ => continue,
            };
            if ["iat", "exp"].contains(&name) {
                return Err(invalid("removed; set unsecuredLoginLifetimeSeconds instead"));
            }
            claims.insert(name.to_owned(), value);
        }
        let claim = options.principal_claim();
        let user = claims.get(claim).and_then(Value::as_str).filter(|it| !it.trim().is_empty());
        let missing = || options.invalid(&format!("StringClaim_{claim}"), "set to the user name");
        let user = user.ok_or_else(missing)?.to_owned();
        let lifetime_seconds =
            options.number("LifetimeSeconds", "an integer")?.unwrap_or(DEFAULT_LIFETIME_SECONDS);
        Ok(TokenIssuer { user, claims, lifetime_seconds, extensions })
    }

    /// The first message of a login, with a new token.
    ///
    /// The token has no `iat` claim, which is optional. A server whose clock is slightly behind
    /// would reject every new token as issued in the future.
    pub(crate) fn initial_response(&self, unix_time: Duration) -> String {
        let mut claims = self.claims.clone();
        let expiry_seconds = unix_time.as_secs_f64() + self.lifetime_seconds as f64;
        claims.insert("exp".to_owned(), expiry_seconds.into());
        let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
        let claims = URL_SAFE_NO_PAD.encode(Value::Object(claims).to_string());
        InitialResponse::encode(&format!("{header}.{claims}."), &self.extensions)
    }
}

/// Parses a list whose first character is its delimiter.
fn parse_list(text: &str) -> Value {
    let mut characters = text.chars();
    match (characters.next(), characters.as_str()) {
        (Some(delimiter), rest) if !rest.is_empty() => rest.split(delimiter).collect(),
        _ => Value::Array(Vec::new()),
    }
}
