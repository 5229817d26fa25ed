//! Reads Java's JKS format.

use bytes::Buf;
use jks::{KeyStore, KeyStoreError, KeyStoreOptions};
use pkcs8::der::Decode;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use sha1::{Digest, Sha1};

use super::password::utf_16;
use super::{KeyEntry, StoreError};

const PRIVATE_KEY_TAG: u32 = 1;
/// The format hashes this between the password and the contents.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";

/// The key entry with the first alias.
pub(super) fn key_entry(
    bytes: &[u8],
    store_password: Option<&str>,
    key_password: &str,
) -> Result<Option<KeyEntry>, StoreError> {
    let store = load(bytes, store_password)?;
    let Some(alias) = store.aliases().into_iter().find(|alias| store.is_private_key_entry(alias))
    else {
        return Ok(None);
    };
    // The library indexes into the encrypted key without checking its structure.
    let encrypted = store.get_raw_private_key_entry(&alias).map_err(|_| damaged())?.private_key;
    EncryptedPrivateKeyInfo::from_der(&encrypted).map_err(|_| damaged())?;
    let entry = store
        .get_private_key_entry(&alias, &utf_16(key_password))
        .map_err(|_| StoreError::wrong_key_password())?;
    let chain = entry.certificate_chain.into_iter().map(|certificate| certificate.content);
    Ok(Some(KeyEntry { key: entry.private_key, chain: chain.collect() }))
}

/// The trusted certificates, and the first certificate of each key entry.
pub(super) fn trusted(bytes: &[u8], password: Option<&str>) -> Result<Vec<Vec<u8>>, StoreError> {
    let store = load(bytes, password)?;
    let certificate = |alias: &String| match store.get_trusted_certificate_entry(alias) {
        Ok(entry) => Some(entry.certificate),
        Err(_) => store.get_private_key_entry_certificate_chain(alias).ok()?.into_iter().next(),
    };
    Ok(store.aliases().iter().filter_map(certificate).map(|found| found.content).collect())
}

/// As in Java, the integrity check is skipped if there is no password.
fn load(bytes: &[u8], password: Option<&str>) -> Result<KeyStore, StoreError> {
    let (contents, digest) = bytes.split_at(contents_length(bytes).ok_or_else(damaged)?);
    let mut store = KeyStore::with_options(KeyStoreOptions {
        ordered_aliases: true,
        case_exact_aliases: true,
        password_bytes: <[u8]>::to_vec,
        ..KeyStoreOptions::default()
    });
    // The library's own integrity check cannot take a password beyond Latin-1.
    if !matches!(store.load(bytes, &[]), Ok(()) | Err(KeyStoreError::InvalidDigest)) {
        return Err(damaged());
    }
    let hash = |password| Sha1::digest([&utf_16(password), DIGEST_SALT, contents].concat());
    match password.is_none_or(|password| digest.starts_with(&hash(password))) {
        true => Ok(store),
        false => Err(StoreError::StorePassword),
    }
}

/// The length of the file up to its digest. Checks that every length and count fits in the file,
/// because the library allocates them first.
fn contents_length(bytes: &[u8]) -> Option<usize> {
    fn skip(rest: &mut &[u8], length: usize) -> Option<()> {
        *rest = rest.get(length..)?;
        Some(())
    }
    fn skip_string(rest: &mut &[u8]) -> Option<()> {
        let length = rest.try_get_u16().ok()?;
        skip(rest, length.into())
    }
    fn skip_bytes(rest: &mut &[u8]) -> Option<()> {
        let length = rest.try_get_u32().ok()?;
        skip(rest, length as usize)
    }
    let rest = &mut &bytes[..];
    let (_magic, version) = (rest.try_get_u32().ok()?, rest.try_get_u32().ok()?);
    for _ in 0..rest.try_get_u32().ok()? {
        let tag = rest.try_get_u32().ok()?;
        skip_string(rest)?;
        let _created_ms = rest.try_get_u64().ok()?;
        let mut certificates = 1;
        if tag == PRIVATE_KEY_TAG {
            skip_bytes(rest)?;
            certificates = rest.try_get_u32().ok()?;
        }
        for _ in 0..certificates {
            if version > 1 {
                skip_string(rest)?;
            }
            skip_bytes(rest)?;
        }
    }
    Some(bytes.len() - rest.len())
}

fn damaged() -> StoreError {
    StoreError::invalid("the JKS file is truncated or damaged; copy it again in binary mode")
}
