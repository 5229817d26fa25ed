//! Rejects the settings for signed OAUTHBEARER tokens, so that such a configuration is never served
//! with unsecured ones.

use std::collections::BTreeMap;

use super::ConfigError;

/// The keys, without a prefix, that make Kafka fetch or verify signed tokens, or are meant to. The
/// expected audience and issuer are not among them: Kafka ignores those for unsecured tokens.
pub(super) const SIGNED_TOKEN_KEYS: &[&str] = &[
    "sasl.server.callback.handler.class",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.token.endpoint.url",
    "sasl.oauthbearer.jwt.validator.class",
    "sasl.oauthbearer.jwt.retriever.class",
];

/// The classes in `org.apache.kafka.common.security` that those keys stand for when unset.
const DEFAULT_CLASSES: [&str; 5] = [
    "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
    "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
    "oauthbearer.internals.OAuthBearerRefreshingLogin",
    "oauthbearer.DefaultJwtValidator",
    "oauthbearer.DefaultJwtRetriever",
];

/// Checks the properties of a node or client that uses OAUTHBEARER.
///
/// # Errors
/// A key for signed tokens has a value other than its default. Any prefix counts except that of
/// another mechanism, so that a misspelled listener name cannot leave a listener unsecured.
pub fn reject_signed_tokens(properties: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let is_for_tokens = |key: &str| {
        SIGNED_TOKEN_KEYS.iter().filter_map(|own| key.strip_suffix(own)).any(|prefix| {
            let after_listener = prefix.splitn(4, '.').nth(3).unwrap_or_default();
            !["plain.", "scram-sha-256.", "scram-sha-512.", "gssapi."].contains(&after_listener)
        })
    };
    let is_default = |value: &str| {
        let class = value.strip_prefix("org.apache.kafka.common.security.");
        value.is_empty() || class.is_some_and(|class| DEFAULT_CLASSES.contains(&class))
    };
    match properties.iter().find(|(key, value)| is_for_tokens(key) && !is_default(value.trim())) {
        Some((key, _)) => Err(ConfigError::Conflict(format!(
            "{} is set, but OAUTHBEARER supports neither signed tokens nor custom classes; remove \
             it to use Kafka's unsecured tokens, which let a client claim any user",
            key.escape_debug()
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_for_signed_tokens_are_rejected_under_any_prefix() {
        let check = |key: &str, value: &str| {
            reject_signed_tokens(&BTreeMap::from([(key.to_owned(), value.to_owned())]))
        };
        for base in SIGNED_TOKEN_KEYS {
            for prefix in ["", "listener.name.plain.", "listener.name.sasl.ssl.oauthbearer."] {
                let key = format!("{prefix}{base}");
                assert!(check(&key, "x").unwrap_err().to_string().starts_with(&key), "{key}");
                assert_eq!(check(&key, " "), Ok(()));
            }
            assert_eq!(check(&format!("listener.name.a.plain.{base}"), "x"), Ok(()));
        }
        let default = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.\
                       OAuthBearerUnsecuredValidatorCallbackHandler";
        assert_eq!(check("sasl.server.callback.handler.class", default), Ok(()));
    }
}
