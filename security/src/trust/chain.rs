//! Validates the certificates that rustls rejects for their form alone.
//!
//! This is the basic path validation of RFC 5280: signatures, validity periods, CA flags, path
//! lengths and key usages. A path with name constraints or another critical extension is rejected,
//! since it is not evaluated here.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::{rfc4519, rfc5280};
use x509_cert::der::{AnyRef, Decode, Encode, Reader, SliceReader};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAltName};
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::{Certificate, TbsCertificate, Version};

use super::Trust;

/// Bounds the signature checks that a peer can cause.
const MAX_INTERMEDIATES: usize = 8;
const EVALUATED_EXTENSIONS: [ObjectIdentifier; 4] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
];

/// A certificate of any version.
pub(super) struct Parsed<'a> {
    der: &'a [u8],
    certificate: Certificate,
}

impl<'a> Parsed<'a> {
    pub(super) fn new(der: &'a [u8]) -> Option<Self> {
        Some(Parsed { der, certificate: Certificate::from_der(der).ok()? })
    }

    /// Parses `der` if it is a version 1 certificate.
    pub(super) fn version_1(der: &'a [u8]) -> Option<Self> {
        Parsed::new(der).filter(Parsed::is_version_1)
    }

    pub(super) fn is_accepted_only_by_java(&self, trust: &Trust) -> bool {
        self.is_version_1() || self.ca_constraints().is_some() || self.is_in(trust)
    }

    /// The `SubjectPublicKeyInfo`.
    pub(super) fn public_key(&self) -> Option<Vec<u8>> {
        self.fields().subject_public_key_info.to_der().ok()
    }

    /// Whether this certificate's key made `signature`.
    pub(super) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let info = &self.fields().subject_public_key_info;
        let verifies = |key| algorithm.verify_signature(key, message, signature).is_ok();
        is_algorithm(&info.algorithm, &algorithm.public_key_alg_id())
            && info.subject_public_key.as_bytes().is_some_and(verifies)
    }

    /// Whether the certificate is valid for a host name or address (RFC 2818).
    pub(super) fn covers(&self, name: &ServerName<'_>) -> bool {
        let der = CertificateDer::from(self.der);
        let by_rustls = ParsedCertificate::try_from(&der)
            .and_then(|parsed| rustls::client::verify_server_name(&parsed, name));
        if by_rustls.is_ok() {
            return true;
        }
        let (ServerName::DnsName(host), Ok(alternatives)) =
            (name, self.fields().get::<SubjectAltName>())
        else {
            return false;
        };
        let alternatives = alternatives.map(|(_, names)| names.0).unwrap_or_default();
        if alternatives.iter().any(|name| matches!(name, GeneralName::DnsName(_))) {
            return false;
        }
        // The last common name is the most specific.
        let attributes = self.fields().subject.0.iter().flat_map(|part| part.0.iter());
        let Some(common) = attributes.rev().find(|attribute| attribute.oid == rfc4519::CN) else {
            return false;
        };
        let (common, host): (&[u8], &str) = (common.value.value(), host.as_ref());
        match (common.strip_prefix(b"*."), host.split_once('.')) {
            (Some(domain), Some((_, own))) => domain.eq_ignore_ascii_case(own.as_bytes()),
            _ => common.eq_ignore_ascii_case(host.as_bytes()),
        }
    }

    /// Checks that the certificate is trusted, or that a trusted one issued it for `purpose`.
    pub(super) fn validate(
        &self,
        trust: &Trust,
        intermediates: &[CertificateDer<'_>],
        purpose: ObjectIdentifier,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        self.check_dates(now)?;
        if self.is_in(trust) {
            return Ok(());
        }
        self.check_extensions(purpose)?;
        let anchors: Vec<_> =
            trust.certificates.iter().filter_map(|der| Parsed::new(der)).collect();
        let offered = intermediates.iter().take(MAX_INTERMEDIATES);
        let offered: Vec<_> = offered.filter_map(|der| Parsed::new(der)).collect();
        let mut subject = self;
        for below in 0..=offered.len() {
            // Version 1 has no CA flag, so only the trust store can make such an issuer.
            let is_anchor = |anchor: &Parsed<'_>| anchor.is_version_1() || anchor.may_issue(below);
            let mut issuers = anchors.iter().filter(|anchor| subject.is_issued_by(anchor, trust));
            if issuers.any(|anchor| is_anchor(anchor) && !anchor.has_name_constraints()) {
                return Ok(());
            }
            subject = offered
                .iter()
                .find(|issuer| issuer.may_issue(below) && subject.is_issued_by(issuer, trust))
                .ok_or(CertificateError::UnknownIssuer)?;
            subject.check_dates(now)?;
            subject.check_extensions(purpose)?;
        }
        Err(CertificateError::UnknownIssuer)
    }

    fn fields(&self) -> &TbsCertificate {
        &self.certificate.tbs_certificate
    }

    fn is_version_1(&self) -> bool {
        self.fields().version == Version::V1 && self.fields().extensions.is_none()
    }

    fn is_in(&self, trust: &Trust) -> bool {
        trust.certificates.iter().any(|trusted| trusted.as_ref() == self.der)
    }

    fn ca_constraints(&self) -> Option<BasicConstraints> {
        let (_, constraints) = self.fields().get::<BasicConstraints>().ok()??;
        constraints.ca.then_some(constraints)
    }

    fn has_name_constraints(&self) -> bool {
        let mut extensions = self.fields().extensions.iter().flatten();
        extensions.any(|extension| extension.extn_id == rfc5280::ID_CE_NAME_CONSTRAINTS)
    }

    /// Whether this is a CA that may have `below` intermediates under it.
    fn may_issue(&self, below: usize) -> bool {
        let allows_depth = |constraints: BasicConstraints| {
            constraints.path_len_constraint.is_none_or(|limit| below <= usize::from(limit))
        };
        let usage = self.fields().get::<KeyUsage>();
        self.ca_constraints().is_some_and(allows_depth)
            && usage.is_ok_and(|usage| usage.is_none_or(|(_, usage)| usage.key_cert_sign()))
    }

    fn is_issued_by(&self, issuer: &Parsed<'_>, trust: &Trust) -> bool {
        // The signature covers the original bytes, which encoding the fields again may not give.
        let signed = AnyRef::from_der(self.der)
            .and_then(|outer| SliceReader::new(outer.value())?.tlv_bytes());
        let (Ok(signed), Some(signature)) = (signed, self.certificate.signature.as_bytes()) else {
            return false;
        };
        self.fields().issuer == issuer.fields().subject
            && trust.algorithms().all.iter().any(|algorithm| {
                is_algorithm(&self.fields().signature, &algorithm.signature_alg_id())
                    && issuer.has_signed(*algorithm, signed, signature)
            })
    }

    fn check_dates(&self, now: UnixTime) -> Result<(), CertificateError> {
        let validity = &self.fields().validity;
        if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
            Err(CertificateError::NotValidYet)
        } else if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
            Err(CertificateError::Expired)
        } else {
            Ok(())
        }
    }

    fn check_extensions(&self, purpose: ObjectIdentifier) -> Result<(), CertificateError> {
        let extensions = self.fields().extensions.iter().flatten();
        let mut critical = extensions.filter(|extension| extension.critical);
        if self.has_name_constraints()
            || critical.any(|extension| !EVALUATED_EXTENSIONS.contains(&extension.extn_id))
        {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        match self.fields().get::<ExtendedKeyUsage>() {
            Ok(None) => Ok(()),
            Ok(Some((_, usages))) if usages.0.contains(&purpose) => Ok(()),
            _ => Err(CertificateError::InvalidPurpose),
        }
    }
}

/// Compares an identifier with one from rustls, which omits the enclosing sequence.
fn is_algorithm(identifier: &AlgorithmIdentifierOwned, expected: &[u8]) -> bool {
    let der = identifier.to_der().unwrap_or_default();
    AnyRef::from_der(&der).is_ok_and(|sequence| sequence.value() == expected)
}
