//! Reads the PKCS12 format (RFC 7292).

use cms::content_info::ContentInfo;
use cms::encrypted_data::EncryptedData;
use hmac::digest::core_api::BlockSizeUser;
use hmac::digest::{Digest, FixedOutputReset};
use hmac::{Mac, SimpleHmac};
use pkcs8::der::asn1::OctetString;
use pkcs8::der::oid::ObjectIdentifier;
use pkcs8::der::oid::db::{rfc5911, rfc5912};
use pkcs8::der::{self, AnyRef, Decode};
use pkcs12::cert_type::CertBag;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::mac_data::MacData;
use pkcs12::pfx::Pfx;
use pkcs12::safe_bag::SafeBag;
use x509_cert::Certificate;

use super::{KeyEntry, StoreError, password};

/// The attribute that links a key to its certificate.
const LOCAL_KEY_ID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.21");
/// The attribute with which Java marks a trusted certificate entry.
const TRUSTED_USAGE: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("2.16.840.1.113894.746875.1.1");

/// The first key, with its certificate and those of its issuers.
pub(super) fn key_entry(
    bytes: &[u8],
    store_password: Option<&str>,
    key_password: &str,
) -> Result<Option<KeyEntry>, StoreError> {
    let bags = bags(bytes, store_password)?;
    let Some(key_bag) = bags.iter().find(|bag| is_key(bag)) else { return Ok(None) };
    let key = match key_bag.bag_id {
        pkcs12::PKCS_12_KEY_BAG_OID => content(key_bag)?.to_vec(),
        _ => password::decrypt_key(content(key_bag)?, key_password)?,
    };
    let mut certificates = certificates(&bags)?;
    let key_id = attribute(key_bag, LOCAL_KEY_ID);
    let own = certificates.iter().position(|(bag, _)| attribute(bag, LOCAL_KEY_ID) == key_id);
    let mut next = own.or((!certificates.is_empty()).then_some(0));
    let mut chain = Vec::new();
    while let Some(at) = next {
        let (_, der) = certificates.remove(at);
        let names = |der: &[u8]| {
            let fields = Certificate::from_der(der).ok()?.tbs_certificate;
            Some((fields.subject, fields.issuer))
        };
        next = names(&der).filter(|(subject, issuer)| subject != issuer).and_then(|(_, issuer)| {
            certificates.iter().position(|(_, der)| names(der).is_some_and(|own| own.0 == issuer))
        });
        chain.push(der);
    }
    Ok(Some(KeyEntry { key, chain }))
}

/// The trusted certificates, and the certificate of each key but not its issuers. OpenSSL does not
/// mark certificates as trusted, so in a store without keys all count.
pub(super) fn trusted(bytes: &[u8], password: Option<&str>) -> Result<Vec<Vec<u8>>, StoreError> {
    let bags = bags(bytes, password)?;
    let has_key = bags.iter().any(is_key);
    let is_trusted = |bag: &SafeBag| {
        !has_key || [TRUSTED_USAGE, LOCAL_KEY_ID].iter().any(|id| attribute(bag, *id).is_some())
    };
    let all = certificates(&bags)?.into_iter();
    Ok(all.filter(|(bag, _)| is_trusted(bag)).map(|(_, der)| der).collect())
}

/// Decrypts the store. As in Java, the integrity check is skipped if there is no password.
fn bags(bytes: &[u8], password: Option<&str>) -> Result<Vec<SafeBag>, StoreError> {
    let pfx = Pfx::from_der(bytes).map_err(malformed)?;
    let safes = pfx.auth_safe.content.value();
    if let (Some(mac), Some(password)) = (&pfx.mac_data, password) {
        verify(mac, safes, password)?;
    }
    let mut bags = Vec::new();
    for safe in Vec::<ContentInfo>::from_der(safes).map_err(malformed)? {
        if safe.content_type != rfc5911::ID_ENCRYPTED_DATA {
            bags.extend(Vec::<SafeBag>::from_der(safe.content.value()).map_err(malformed)?);
            continue;
        }
        let info = safe.content.decode_as::<EncryptedData>().map_err(malformed)?.enc_content_info;
        let data = info.encrypted_content.as_ref().map(OctetString::as_bytes).unwrap_or_default();
        let plain = password::decrypt(&info.content_enc_alg, data, password.unwrap_or_default())?;
        let decoded = plain.and_then(|plain| Vec::<SafeBag>::from_der(&plain).ok());
        bags.extend(decoded.ok_or(StoreError::StorePassword)?);
    }
    Ok(bags)
}

fn verify(mac: &MacData, data: &[u8], password: &str) -> Result<(), StoreError> {
    password::check_iterations(mac.iterations.into())?;
    let verified = match mac.mac.algorithm.oid {
        rfc5912::ID_SHA_1 => verify_with::<sha1::Sha1>(mac, data, password),
        rfc5912::ID_SHA_256 => verify_with::<sha2::Sha256>(mac, data, password),
        rfc5912::ID_SHA_384 => verify_with::<sha2::Sha384>(mac, data, password),
        rfc5912::ID_SHA_512 => verify_with::<sha2::Sha512>(mac, data, password),
        other => {
            return Err(StoreError::invalid(format!(
                "its MAC algorithm {other} is not supported; export it again with \
                 `openssl pkcs12 -export -macalg sha256`"
            )));
        }
    };
    verified.ok_or(StoreError::StorePassword)
}

fn verify_with<D>(mac: &MacData, data: &[u8], password: &str) -> Option<()>
where
    D: Digest + FixedOutputReset + BlockSizeUser,
{
    let (salt, bytes) = (mac.mac_salt.as_bytes(), <D as Digest>::output_size());
    let password = password::pkcs12_password(password);
    let key = derive_key::<D>(&password, salt, Pkcs12KeyType::Mac, mac.iterations, bytes);
    let hmac = <SimpleHmac<D> as Mac>::new_from_slice(&key).ok()?;
    Mac::chain_update(hmac, data).verify_slice(mac.mac.digest.as_bytes()).ok()
}

fn is_key(bag: &SafeBag) -> bool {
    [pkcs12::PKCS_12_KEY_BAG_OID, pkcs12::PKCS_12_PKCS8_KEY_BAG_OID].contains(&bag.bag_id)
}

fn certificates(bags: &[SafeBag]) -> Result<Vec<(&SafeBag, Vec<u8>)>, StoreError> {
    let mut found = Vec::new();
    for bag in bags.iter().filter(|bag| bag.bag_id == pkcs12::PKCS_12_CERT_BAG_OID) {
        let certificate = CertBag::from_der(content(bag)?).map_err(malformed)?;
        found.push((bag, certificate.cert_value.into_bytes()));
    }
    Ok(found)
}

/// The bag's value without its explicit tag.
fn content(bag: &SafeBag) -> Result<&[u8], StoreError> {
    Ok(AnyRef::from_der(&bag.bag_value).map_err(malformed)?.value())
}

fn attribute(bag: &SafeBag, id: ObjectIdentifier) -> Option<&[u8]> {
    let found = bag.bag_attributes.as_ref()?.iter().find(|attribute| attribute.oid == id)?;
    Some(found.values.iter().next()?.value())
}

fn malformed(_: der::Error) -> StoreError {
    StoreError::invalid(
        "the file is not a DER-encoded PKCS12 store, or it is damaged; convert a single \
         certificate with `openssl x509 -inform der`, and a store with a JDK's \
         `keytool -importkeystore`",
    )
}
