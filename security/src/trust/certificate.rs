//! The fields of an X.509 certificate of any version, and the checks on a single certificate.

use std::sync::Arc;
use std::time::Duration;

use rustls::CertificateError::{self, BadEncoding};
use rustls::OtherError;
use rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};
use x509_cert::der::DateTime;
use x509_cert::der::oid::ObjectIdentifier as Oid;
use x509_cert::der::oid::db::rfc5280;

use super::asn1::{BOOLEAN, INTEGER, Item, OBJECT_IDENTIFIER, OCTET_STRING, Result, SEQUENCE};
use super::name::Name;

const VERSION_TAG: u8 = 0xa0;
const EXTENSIONS_TAG: u8 = 0xa3;
const KEY_IDENTIFIER_TAG: u8 = 0x80;
const ISSUER_SERIAL_TAG: u8 = 0x82;
const UTC_TIME: u8 = 0x17;

const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_CERT_SIGN: u8 = 0x04;
const NETSCAPE_CLIENT: u8 = 0x80;
const NETSCAPE_SERVER: u8 = 0x40;

const NETSCAPE_TYPE: Oid = Oid::new_unwrap("2.16.840.1.113730.1.1");
const ANY_USAGE: Oid = Oid::new_unwrap("2.5.29.37.0");
const CLIENT_USAGES: &[Oid] = &[rfc5280::ID_KP_CLIENT_AUTH, ANY_USAGE];
/// The last two are Netscape's and Microsoft's server-gated cryptography.
const SERVER_USAGES: &[Oid] = &[
    rfc5280::ID_KP_SERVER_AUTH,
    ANY_USAGE,
    Oid::new_unwrap("2.16.840.1.113730.4.1"),
    Oid::new_unwrap("1.3.6.1.4.1.311.10.3.3"),
];
/// The extensions that may be critical.
const EVALUATED_EXTENSIONS: [Oid; 9] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_INHIBIT_ANY_POLICY,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_MAPPINGS,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
];

/// The side of the handshake that presented a certificate.
#[derive(Clone, Copy)]
pub(super) enum Role {
    Client,
    Server,
}

struct Extension<'a> {
    id: &'a [u8],
    is_critical: bool,
    value: &'a [u8],
}

/// Extensions are decoded on use, so an oddity in an unused part of a trust store does no harm.
pub(super) struct Certificate<'a> {
    pub(super) der: &'a [u8],
    pub(super) issuer: Name,
    pub(super) subject: Name,
    pub(super) subject_der: &'a [u8],
    /// The `SubjectPublicKeyInfo`.
    pub(super) public_key: Item<'a>,
    /// False for versions 1 and 2, which have no extensions.
    pub(super) is_version_3: bool,
    /// The part that the signature covers.
    pub(super) signed: &'a [u8],
    pub(super) signature: &'a [u8],
    pub(super) signature_algorithm: &'a [u8],
    serial: &'a [u8],
    validity: Item<'a>,
    /// Sorted by id, without duplicates.
    extensions: Vec<Extension<'a>>,
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> Result<Self> {
        let [signed, outer_algorithm, signature] = Item::parse(der)?.fields()?;
        let fields = signed.children(SEQUENCE)?;
        let (version, fields) = match &fields[..] {
            [first, rest @ ..] if first.tag == VERSION_TAG => {
                (Item::parse(first.value)?.count(), rest)
            }
            all => (0, all),
        };
        let [serial, algorithm, issuer, validity, subject, public_key, optional @ ..] = fields
        else {
            return Err(BadEncoding);
        };
        // The field counts from zero.
        let is_version_3 = version == 2;
        let extensions = match optional.iter().find(|field| field.tag == EXTENSIONS_TAG) {
            Some(list) if is_version_3 => parse_extensions(Item::parse(list.value)?)?,
            Some(_) => return Err(BadEncoding),
            None => Vec::new(),
        };
        let certificate = Certificate {
            der,
            issuer: Name::parse(*issuer)?,
            subject: Name::parse(*subject)?,
            subject_der: subject.der,
            public_key: *public_key,
            is_version_3,
            signed: signed.der,
            signature: signature.bytes()?,
            signature_algorithm: algorithm.expect(SEQUENCE)?,
            serial: serial.expect(INTEGER)?,
            validity: *validity,
            extensions,
        };
        let is_valid =
            version <= 2 && algorithm.der == outer_algorithm.der && !certificate.issuer.is_empty();
        if is_valid { Ok(certificate) } else { Err(BadEncoding) }
    }

    /// An error that names this certificate, for a cause that rustls has no variant for.
    pub(super) fn refusal(&self, cause: &str) -> CertificateError {
        let subject = crate::mtls::subject::of(self.der).unwrap_or_default();
        let message: Box<dyn std::error::Error + Send + Sync> =
            format!("the certificate of {subject:?} {cause}").into();
        CertificateError::Other(OtherError(Arc::from(message)))
    }

    fn find(&self, id: Oid) -> Option<&Extension<'a>> {
        self.extensions.iter().find(|extension| extension.id == id.as_bytes())
    }

    pub(super) fn is_critical(&self, id: Oid) -> bool {
        self.find(id).is_some_and(|extension| extension.is_critical)
    }

    pub(super) fn extension(&self, id: Oid) -> Result<Option<Item<'a>>> {
        self.find(id).map(|extension| Item::parse(extension.value)).transpose()
    }

    /// The entries of an extension that is a list. There are none if it is absent.
    pub(super) fn entries(&self, id: Oid) -> Result<Vec<Item<'a>>> {
        self.extension(id)?.map_or(Ok(Vec::new()), |list| list.children(SEQUENCE))
    }

    /// An optional field of an extension.
    pub(super) fn field(&self, id: Oid, tag: u8) -> Result<Option<Item<'a>>> {
        self.extension(id)?.map_or(Ok(None), |extension| extension.field(tag))
    }

    /// Whether an extension that is a set of flags is absent, or has `mask` in its first byte.
    fn allows(&self, id: Oid, mask: u8) -> Result<bool> {
        let Some(flags) = self.extension(id)? else { return Ok(true) };
        Ok(flags.bits()?.first().is_some_and(|byte| byte & mask != 0))
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether this certificate's key made `signature`.
    pub(super) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let Ok([kind, key]) = self.public_key.fields() else { return false };
        kind.value == algorithm.public_key_alg_id().as_ref()
            && key
                .bytes()
                .is_ok_and(|key| algorithm.verify_signature(key, message, signature).is_ok())
    }

    /// Whether the authority key identifier, if any, fits `anchor`.
    pub(super) fn identifies(&self, anchor: &Certificate<'_>) -> Result<bool> {
        let field = |tag| self.field(rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER, tag);
        let own = anchor.extension(rfc5280::ID_CE_SUBJECT_KEY_IDENTIFIER)?;
        let key = field(KEY_IDENTIFIER_TAG)?.zip(own);
        let serial = field(ISSUER_SERIAL_TAG)?.filter(|_| anchor.is_version_3);
        Ok(key.is_none_or(|(wanted, own)| wanted.value == own.value)
            && serial.is_none_or(|wanted| wanted.value == anchor.serial))
    }

    /// Checks that this is a CA whose key may sign certificates.
    pub(super) fn check_may_issue(&self) -> Result<()> {
        if !self.field(rfc5280::ID_CE_BASIC_CONSTRAINTS, BOOLEAN)?.is_some_and(Item::is_true) {
            return Err(self.refusal("is not a CA, so it cannot issue others; it needs CA:true"));
        }
        if !self.allows(rfc5280::ID_CE_KEY_USAGE, KEY_CERT_SIGN)? {
            return Err(self.refusal("cannot issue others: its key usage lacks keyCertSign"));
        }
        Ok(())
    }

    /// Checks that the key may authenticate a peer. Every supported key exchange needs a signature.
    pub(super) fn check_role(&self, role: Role) -> Result<()> {
        if !self.allows(rfc5280::ID_CE_KEY_USAGE, DIGITAL_SIGNATURE)? {
            return Err(self.refusal("is not for TLS: its key usage lacks digitalSignature"));
        }
        let (wanted, netscape_type) = match role {
            Role::Client => (CLIENT_USAGES, NETSCAPE_CLIENT),
            Role::Server => (SERVER_USAGES, NETSCAPE_SERVER),
        };
        let is_wanted = |usage: &Item<'_>| wanted.iter().any(|id| id.as_bytes() == usage.value);
        let has_usage = self.find(rfc5280::ID_CE_EXT_KEY_USAGE).is_none()
            || self.entries(rfc5280::ID_CE_EXT_KEY_USAGE)?.iter().any(is_wanted);
        match has_usage && self.allows(NETSCAPE_TYPE, netscape_type)? {
            true => Ok(()),
            false => Err(CertificateError::InvalidPurpose),
        }
    }

    pub(super) fn check_critical_extensions(&self) -> Result<()> {
        let is_known = |id| EVALUATED_EXTENSIONS.iter().any(|known| known.as_bytes() == id);
        match self.extensions.iter().any(|own| own.is_critical && !is_known(own.id)) {
            true => Err(CertificateError::UnhandledCriticalExtension),
            false => Ok(()),
        }
    }

    pub(super) fn check_dates(&self, now: UnixTime) -> Result<()> {
        let [not_before, not_after] = self.validity.fields()?;
        let now = DateTime::from_unix_duration(Duration::from_secs(now.as_secs()));
        let mut now = now.map_err(|_| CertificateError::Expired)?.to_string();
        now.retain(|char| char.is_ascii_digit());
        if now.as_bytes() < &timestamp(not_before)?[..] {
            Err(CertificateError::NotValidYet)
        } else if now.as_bytes() > &timestamp(not_after)?[..] {
            Err(CertificateError::Expired)
        } else {
            Ok(())
        }
    }
}

fn parse_extensions(list: Item<'_>) -> Result<Vec<Extension<'_>>> {
    let mut extensions = Vec::new();
    for extension in list.children(SEQUENCE)? {
        let (id, is_critical, value) = match extension.children(SEQUENCE)?[..] {
            [id, value] => (id, false, value),
            [id, flag, value] => (id, flag.is_true(), value),
            _ => return Err(BadEncoding),
        };
        let (id, value) = (id.expect(OBJECT_IDENTIFIER)?, value.expect(OCTET_STRING)?);
        extensions.push(Extension { id, is_critical, value });
    }
    extensions.sort_by_key(|extension| extension.id);
    let has_duplicate = extensions.windows(2).any(|pair| pair[0].id == pair[1].id);
    if has_duplicate { Err(BadEncoding) } else { Ok(extensions) }
}

/// A time as `YYYYMMDDhhmmss`, which sorts chronologically and also covers the years before 1970.
fn timestamp(time: Item<'_>) -> Result<Vec<u8>> {
    let century: &[u8] = match (time.tag, time.value.first()) {
        (UTC_TIME, Some(b'0'..=b'4')) => b"20",
        (UTC_TIME, _) => b"19",
        _ => b"",
    };
    let digits = [century, time.value.strip_suffix(b"Z").ok_or(BadEncoding)?].concat();
    let is_valid = digits.len() == "YYYYMMDDhhmmss".len() && digits.iter().all(u8::is_ascii_digit);
    if is_valid { Ok(digits) } else { Err(BadEncoding) }
}
