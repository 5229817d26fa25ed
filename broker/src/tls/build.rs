//! Builds rustls configurations from [`TlsSettings`].

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
use security::stores::pem;
use security::trust::{Trust, certified_key, crypto_provider};

use super::error::TlsError;
use super::settings::{ClientAuth, KeyStore, TlsSettings};

/// Protocol versions that Java knows and rustls does not implement.
const OLD_VERSIONS: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];

/// Builds the server configuration for a listener.
///
/// # Errors
/// The key store is missing, or the keys and certificates are invalid or do not match.
pub fn server_config(settings: &TlsSettings) -> Result<Arc<ServerConfig>, TlsError> {
    let store = settings.key_store.as_ref().ok_or(TlsError::NoKey)?;
    let provider = provider(settings)?;
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(settings)?)?;
    let builder = match settings.client_auth {
        ClientAuth::None => builder.with_no_client_auth(),
        mode => builder.with_client_cert_verifier(
            trust(settings, &provider)?.clients(mode == ClientAuth::Required)?,
        ),
    };
    let mut config = builder.with_cert_resolver(identity(store, &provider)?);
    // Needed only to hand the session keys to kernel TLS.
    config.enable_secret_extraction = true;
    Ok(Arc::new(config))
}

/// Builds the client configuration for connections to other nodes. The node's certificate, if any,
/// is presented as the client certificate.
///
/// # Errors
/// The trust store is missing, or the keys and certificates are invalid.
pub fn client_config(settings: &TlsSettings) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider(settings)?;
    let verifier = trust(settings, &provider)?.servers(settings.checks_host_names)?;
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(settings)?)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    Ok(Arc::new(match &settings.key_store {
        Some(store) => builder.with_client_cert_resolver(identity(store, &provider)?),
        None => builder.with_no_client_auth(),
    }))
}

fn trust(settings: &TlsSettings, provider: &Arc<CryptoProvider>) -> Result<Trust, TlsError> {
    let text = settings.trusted.as_deref().ok_or(TlsError::NothingTrusted)?;
    Ok(Trust::new(pem::certificates(text, pem::TRUST_STORE)?, provider.clone())?)
}

fn identity(
    store: &KeyStore,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let chain = pem::certificates(&store.chain, pem::KEY_STORE)?;
    let key = pem::private_key(&store.key, store.password.as_deref())?;
    Ok(certified_key(chain, key, provider)?)
}

/// Checks that `settings` can be used to accept connections, to open them, or both.
pub(crate) fn validate(
    settings: &TlsSettings,
    accepts: bool,
    connects: bool,
) -> Result<(), TlsError> {
    if accepts {
        server_config(settings)?;
    }
    if connects {
        client_config(settings)?;
    }
    Ok(())
}

/// The Java names of all supported cipher suites.
pub fn cipher_suite_names() -> Vec<String> {
    ring::ALL_CIPHER_SUITES.iter().map(|suite| java_name(suite.suite())).collect()
}

/// rustls prefixes TLS 1.3 suites with `TLS13_` where Java uses `TLS_`.
fn java_name(suite: rustls::CipherSuite) -> String {
    let name = format!("{suite:?}");
    name.strip_prefix("TLS13_").map_or(name.clone(), |rest| format!("TLS_{rest}"))
}

/// The configured protocol versions and cipher suites that Java has and rustls lacks. They are left
/// out as long as another remains.
pub(crate) fn unavailable_options(settings: &TlsSettings) -> Vec<&str> {
    let suites = cipher_suite_names();
    let versions = settings.protocols.iter().filter(|name| is_old_version(name));
    let others = settings.cipher_suites.iter().filter(|name| !suites.contains(name));
    versions.chain(others).map(String::as_str).collect()
}

fn is_old_version(name: &str) -> bool {
    OLD_VERSIONS.contains(&name)
}

/// Rejects a name that Java does not know either, and a list without any `allowed` name.
fn check_names(
    names: &[String],
    allowed: Vec<String>,
    is_known_to_java: fn(&str) -> bool,
) -> Result<(), TlsError> {
    let has_allowed = names.iter().any(|name| allowed.contains(name));
    let is_usable = |name: &String| allowed.contains(name) || has_allowed && is_known_to_java(name);
    match names.iter().find(|name| !is_usable(name)) {
        Some(name) => Err(TlsError::Unknown { name: name.clone(), allowed }),
        None => Ok(()),
    }
}

fn provider(settings: &TlsSettings) -> Result<Arc<CryptoProvider>, TlsError> {
    let (mut provider, wanted) = (crypto_provider(), &settings.cipher_suites);
    if !wanted.is_empty() {
        let is_suite = |name: &str| name.starts_with("TLS_") || name.starts_with("SSL_");
        check_names(wanted, cipher_suite_names(), is_suite)?;
        provider.cipher_suites.retain(|suite| wanted.contains(&java_name(suite.suite())));
    }
    Ok(Arc::new(provider))
}

fn versions(settings: &TlsSettings) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let (known, wanted) = ([("TLSv1.2", &TLS12), ("TLSv1.3", &TLS13)], &settings.protocols);
    check_names(wanted, known.map(|(name, _)| name.to_owned()).to_vec(), is_old_version)?;
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|own| own == name);
    Ok(known.iter().filter(|(name, _)| is_wanted(name)).map(|(_, version)| *version).collect())
}
