//! Verifies the certificates of TLS peers as Java does.
//!
//! rustls's own verifier applies the rules of the public web, which differ from Java's both ways:
//! it lets any trusted certificate issue others and ignores key usages and policies, but rejects
//! old versions, directory name constraints and host names in the common name. So `chain.rs`
//! validates every path, and `tests/kafka` compares its verdicts with Kafka's.

mod alt_names;
mod asn1;
mod certificate;
mod chain;
mod constraints;
mod name;
mod policy;
mod provider;

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, InconsistentKeys,
    SignatureScheme,
};

use self::certificate::{Certificate, Role};
use self::chain::Validation;
use self::name::Name;
pub use self::provider::crypto_provider;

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
    let own = Certificate::parse(certified.end_entity_cert()?)?.public_key.der;
    if certified.key.public_key().as_deref() != Some(own) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(Arc::new(certified.into()))
}

/// The certificates of a trust store.
#[derive(Debug)]
pub struct Trust {
    anchors: Vec<Anchor>,
    provider: Arc<CryptoProvider>,
}

#[derive(Debug)]
struct Anchor {
    der: CertificateDer<'static>,
    subject: Name,
}

impl Trust {
    /// Trusts `certificates`, and those that the CAs among them issued.
    ///
    /// # Errors
    /// A certificate is malformed.
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Trust, Error> {
        let mut anchors = Vec::new();
        for der in certificates {
            anchors.push(Anchor { subject: Certificate::parse(&der)?.subject, der });
        }
        Ok(Trust { anchors, provider })
    }

    /// A verifier of servers, which also checks their host names if `checks_names` is set.
    ///
    /// # Errors
    /// There are no trusted certificates.
    pub fn servers(self, checks_names: bool) -> Result<Arc<dyn ServerCertVerifier>, Error> {
        self.check_not_empty()?;
        Ok(Arc::new(ServerVerifier { trust: self, checks_names }))
    }

    /// A verifier of clients, which need not have a certificate unless `is_required` is set.
    ///
    /// # Errors
    /// There are no trusted certificates.
    pub fn clients(self, is_required: bool) -> Result<Arc<dyn ClientCertVerifier>, Error> {
        self.check_not_empty()?;
        let mut subjects = Vec::new();
        for anchor in &self.anchors {
            subjects.push(Certificate::parse(&anchor.der)?.subject_der.to_vec().into());
        }
        Ok(Arc::new(ClientVerifier { trust: self, subjects, is_required }))
    }

    fn check_not_empty(&self) -> Result<(), Error> {
        match self.anchors.is_empty() {
            true => Err(Error::General("there are no trusted certificates".to_owned())),
            false => Ok(()),
        }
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
        let signer = Certificate::parse(certificate)?;
        let schemes = self.algorithms().mapping.iter();
        let mut candidates = schemes.filter(|own| own.0 == signed.scheme).flat_map(|own| own.1);
        if candidates.any(|algorithm| signer.has_signed(*algorithm, message, signed.signature())) {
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
        let key = Certificate::parse(certificate)?.public_key.der.into();
        verify_tls13_signature_with_raw_key(message, &key, signed, self.algorithms())
    }
}

#[derive(Debug)]
struct ServerVerifier {
    trust: Trust,
    checks_names: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let leaf = Certificate::parse(end_entity)?;
        let host = alt_names::dns_name(name).filter(|_| self.checks_names);
        Validation::new(&self.trust, now, host).run(&leaf, intermediates, Role::Server)?;
        if self.checks_names {
            alt_names::check_host(&leaf, name)?;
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
        self.trust.algorithms().supported_schemes()
    }
}

#[derive(Debug)]
struct ClientVerifier {
    trust: Trust,
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let leaf = Certificate::parse(end_entity)?;
        Validation::new(&self.trust, now, None).run(&leaf, intermediates, Role::Client)?;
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
        self.trust.algorithms().supported_schemes()
    }
}

#[cfg(test)]
mod tests;
