//! Checks unsecured tokens as the `unsecuredValidator` JAAS options require.

use std::time::Duration;

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use serde_json::{Map, Value};

use super::options::Options;
use crate::jaas::LoginModule;
use crate::sasl::LoginError;

/// Java ignores the unused bits of the last character.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// A listener's requirements for tokens.
#[derive(Clone)]
pub(crate) struct TokenValidator {
    principal_claim: String,
    scope_claim: String,
    /// Each scope is printable ASCII without quotes or backslashes, so JSON needs no escapes.
    required_scopes: Vec<String>,
    clock_skew_ms: u32,
}

/// An accepted token.
pub(crate) struct ValidToken {
    pub(crate) user: String,
    /// The time until `exp`. Zero if only the clock skew makes the token valid.
    pub(crate) remaining: Duration,
}

/// Why a token is not accepted.
pub(crate) struct TokenRejection {
    /// The JSON error for the client (RFC 7628, section 3.2.2).
    pub(crate) challenge: String,
    /// The cause for the log, which quotes nothing from the token.
    pub(crate) cause: &'static str,
}

fn invalid(cause: &'static str) -> TokenRejection {
    TokenRejection { challenge: r#"{"status":"invalid_token"}"#.to_owned(), cause }
}

impl TokenValidator {
    pub(crate) fn from_modules(modules: &[LoginModule]) -> Result<TokenValidator, LoginError> {
        let options = Options::find(modules, "unsecuredValidator")?;
        let scopes = options.text("RequiredScope").unwrap_or_default();
        if !scopes.bytes().all(|byte| matches!(byte, b' '..=b'~') && !b"\"\\".contains(&byte)) {
            let expected = "printable ASCII without quotes or backslashes";
            return Err(options.invalid("RequiredScope", expected));
        }
        let clock_skew_ms = options.number("AllowableClockSkewMs", "a non-negative integer")?;
        Ok(TokenValidator {
            principal_claim: options.principal_claim().to_owned(),
            scope_claim: options.text("ScopeClaimName").unwrap_or("scope").to_owned(),
            required_scopes: scopes.split_whitespace().map(str::to_owned).collect(),
            clock_skew_ms: clock_skew_ms.unwrap_or(0),
        })
    }

    pub(crate) fn validate(
        &self,
        token: &str,
        unix_time: Duration,
    ) -> Result<ValidToken, TokenRejection> {
        let claims = read_claims(token).map_err(invalid)?;
        let user = claims.get(&self.principal_claim).filter(|it| !it.is_number() && !it.is_array());
        let user = user.map(as_text).filter(|user| !user.trim().is_empty());
        let user = user.ok_or_else(|| invalid("the token's principal claim names no user"))?;
        // As in Kafka, a string is one scope even if it contains spaces.
        let scopes = match claims.get(&self.scope_claim) {
            None => Vec::new(),
            Some(Value::Number(_)) => return Err(invalid("the token's scope is a number")),
            Some(Value::Array(scopes)) => scopes.iter().map(as_text).collect(),
            Some(scope) => vec![as_text(scope)],
        };
        let remaining = self.check_times(&claims, unix_time).map_err(invalid)?;
        let is_granted = |required: &String| scopes.iter().any(|scope| scope.trim() == required);
        if !self.required_scopes.iter().all(is_granted) {
            let required = self.required_scopes.join(", ");
            return Err(TokenRejection {
                challenge: format!(r#"{{"status":"insufficient_scope", "scope":"[{required}]"}}"#),
                cause: "the token lacks a scope in unsecuredValidatorRequiredScope",
            });
        }
        Ok(ValidToken { user, remaining })
    }

    /// Checks `iat` and `exp`, and returns the time until the latter. Kafka ignores `nbf`.
    fn check_times(
        &self,
        claims: &Map<String, Value>,
        unix_time: Duration,
    ) -> Result<Duration, &'static str> {
        let millis = |claim: &Value| claim.as_f64().map(|seconds| (seconds * 1000.0).round());
        let (now_ms, skew_ms) = (unix_time.as_millis() as f64, f64::from(self.clock_skew_ms));
        let expiry_ms = claims.get("exp").and_then(millis).ok_or("the token has no numeric exp")?;
        if now_ms - skew_ms >= expiry_ms {
            return Err("the token has expired");
        }
        if let Some(issued) = claims.get("iat") {
            let issued_ms = millis(issued).ok_or("the token's iat is not a number")?;
            if issued_ms > now_ms + skew_ms {
                return Err("the token's iat is in the future; check the clocks, or set \
                            unsecuredValidatorAllowableClockSkewMs");
            }
            if expiry_ms <= issued_ms {
                return Err("the token's exp is not after its iat");
            }
        }
        // The cast saturates, and turns a negative number into zero.
        Ok(Duration::from_millis((expiry_ms - now_ms) as u64))
    }
}

/// The claims of a JWT that has no signature.
fn read_claims(token: &str) -> Result<Map<String, Value>, &'static str> {
    const MALFORMED: &str = "the token is not a JWT";
    let parts: Vec<&str> = token.splitn(4, '.').collect();
    let &[header, claims, signature] = parts.as_slice() else { return Err(MALFORMED) };
    // The parser limits nesting to 128 levels.
    let read = |part: &str| -> Option<Map<String, Value>> {
        serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
    };
    let header = read(header).ok_or(MALFORMED)?;
    if header.get("alg").and_then(Value::as_str) != Some("none") || !signature.is_empty() {
        return Err("the token is not an unsecured one (alg none, without a signature)");
    }
    read(claims).ok_or(MALFORMED)
}

/// A value as Kafka reads it where it expects text.
fn as_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(_) | Value::Object(_) => String::new(),
        other => other.to_string(),
    }
}
