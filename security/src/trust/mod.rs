//! Verifies the certificates of TLS peers as Java does.
//!
//! rustls applies the rules of the public web. Its verdict stands unless the peer's certificate is
//! of a kind that only Java accepts, which `chain.rs` then validates:
//!
//! - It is X.509 version 1, as from `openssl x509 -req` without extensions.
//! - It is marked as a CA, as from `openssl req -x509`.
//! - It is itself in the trust store.
//! - It has no DNS `subjectAltName`, and its common name is the host name.

mod chain;

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, InconsistentKeys,
    RootCertStore, SignatureScheme,
};
use x509_cert::der::oid::db::rfc5280::{ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};

use self::chain::Parsed;

/// Pairs a certificate chain of any X.509 version with its private key.
///
/// # Errors
/// The key is of an unsupported kind, or does not belong to the first certificate.
pub fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, Error> {
    let key = provider.key_provider.load_private_key(key)?;
    let certified = CertifiedKey::new(chain, key);
    match Parsed::version_1(certified.end_entity_cert()?) {
        Some(own) if own.public_key().as_deref() == certified.key.public_key().as_deref() => {}
        Some(_) => return Err(InconsistentKeys::KeyMismatch.into()),
        None => certified.keys_match()?,
    }
    Ok(Arc::new(certified.into()))
}

/// The certificates of a trust store.
#[derive(Debug)]
pub struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl Trust {
    /// Trusts `certificates` and those that they issued.
    ///
    /// # Errors
    /// A certificate is malformed.
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Trust, Error> {
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            roots.add(certificate.clone())?;
        }
        Ok(Trust { certificates, roots: Arc::new(roots), provider })
    }

    /// A verifier of servers, which also checks their host names if `checks_names` is set.
    ///
    /// # Errors
    /// There are no trusted certificates.
    pub fn servers(self, checks_names: bool) -> Result<Arc<dyn ServerCertVerifier>, Error> {
        let (roots, provider) = (self.roots.clone(), self.provider.clone());
        let strict = WebPkiServerVerifier::builder_with_provider(roots, provider).build();
        let strict = strict.map_err(|error| Error::General(error.to_string()))?;
        Ok(Arc::new(ServerVerifier { trust: self, strict, checks_names }))
    }

    /// A verifier of clients, which need not have a certificate unless `is_required` is set.
    ///
    /// # Errors
    /// There are no trusted certificates.
    pub fn clients(self, is_required: bool) -> Result<Arc<dyn ClientCertVerifier>, Error> {
        let (roots, provider) = (self.roots.clone(), self.provider.clone());
        let strict = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        let strict = strict.map_err(|error| Error::General(error.to_string()))?;
        Ok(Arc::new(ClientVerifier { trust: self, strict, is_required }))
    }

    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.provider.signature_verification_algorithms
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(old) = Parsed::version_1(certificate) else {
            return verify_tls12_signature(message, certificate, signed, self.algorithms());
        };
        let schemes = self.algorithms().mapping.iter();
        let mut candidates = schemes.filter(|own| own.0 == signed.scheme).flat_map(|own| own.1);
        if candidates.any(|algorithm| old.has_signed(*algorithm, message, signed.signature())) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Parsed::version_1(certificate).and_then(|old| old.public_key()) {
            Some(key) => {
                verify_tls13_signature_with_raw_key(message, &key.into(), signed, self.algorithms())
            }
            None => verify_tls13_signature(message, certificate, signed, self.algorithms()),
        }
    }
}

#[derive(Debug)]
struct ServerVerifier {
    trust: Trust,
    strict: Arc<WebPkiServerVerifier>,
    checks_names: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let strict = &self.strict;
        let Err(error) =
            strict.verify_server_cert(end_entity, intermediates, name, ocsp_response, now)
        else {
            return Ok(ServerCertVerified::assertion());
        };
        // rustls checks the name last, so every other check has passed.
        let is_about_name = matches!(
            error,
            Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
            )
        );
        if is_about_name && !self.checks_names {
            return Ok(ServerCertVerified::assertion());
        }
        let is_candidate = |leaf: &Parsed<'_>| match is_about_name {
            true => leaf.covers(name),
            false => leaf.is_accepted_only_by_java(&self.trust),
        };
        let leaf = Parsed::new(end_entity).filter(is_candidate).ok_or(error)?;
        leaf.validate(&self.trust, intermediates, ID_KP_SERVER_AUTH, now)?;
        if self.checks_names && !leaf.covers(name) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.strict.supported_verify_schemes()
    }
}

#[derive(Debug)]
struct ClientVerifier {
    trust: Trust,
    strict: Arc<dyn ClientCertVerifier>,
    is_required: bool,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.strict.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Err(error) = self.strict.verify_client_cert(end_entity, intermediates, now) {
            let leaf = Parsed::new(end_entity);
            let leaf =
                leaf.filter(|leaf| leaf.is_accepted_only_by_java(&self.trust)).ok_or(error)?;
            leaf.validate(&self.trust, intermediates, ID_KP_CLIENT_AUTH, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.strict.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests;
