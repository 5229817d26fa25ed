//! Password-based decryption: PBES2 (RFC 8018), and the older schemes of PKCS12 (RFC 7292).

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipher, BlockDecryptMut, KeyInit, KeyIvInit};
use pkcs8::der::{Decode, Encode};
use pkcs8::pkcs5::pbes2;
use pkcs8::spki::AlgorithmIdentifierOwned;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use sha1::Sha1;

use super::StoreError;

/// Bounds the time that a damaged store can take.
const MAX_ITERATIONS: i64 = 2_000_000;
const MAX_SCRYPT_BYTES: u128 = 256 << 20;
const IV_BYTES: usize = 8;

/// Decrypts a PKCS#8 `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let info = EncryptedPrivateKeyInfo::from_der(der)
        .map_err(|_| StoreError::invalid("the encrypted private key is malformed"))?;
    let key = decrypt(&info.encryption_algorithm, info.encrypted_data.as_bytes(), password)?;
    // One wrong password in 256 yields valid padding.
    key.filter(|key| pkcs8::PrivateKeyInfo::from_der(key).is_ok())
        .ok_or_else(StoreError::wrong_key_password)
}

/// Returns `None` if the password is wrong.
pub(super) fn decrypt(
    algorithm: &AlgorithmIdentifierOwned,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let unsupported = || {
        StoreError::invalid(format!(
            "the encryption scheme {} or its cipher is not supported; re-encrypt with AES, for \
             example with `openssl pkcs8 -topk8 -v2 aes-256-cbc`",
            algorithm.oid
        ))
    };
    let parameters = algorithm.parameters.as_ref().and_then(|any| any.to_der().ok());
    let parameters = parameters.ok_or_else(unsupported)?;
    if algorithm.oid == pbes2::PBES2_OID {
        let parameters = pbes2::Parameters::from_der(&parameters).map_err(|_| unsupported())?;
        check_cost(&parameters.kdf)?;
        return Ok(parameters.decrypt(password, data).ok());
    }
    let parameters = Pkcs12PbeParams::from_der(&parameters).map_err(|_| unsupported())?;
    check_iterations(parameters.iterations.into())?;
    let legacy = Legacy { parameters, data, password };
    Ok(match algorithm.oid {
        pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC => legacy.decrypt::<des::TdesEde3>(24),
        pkcs12::PKCS_12_PBE_WITH_SHAAND2_KEY_TRIPLE_DES_CBC => legacy.decrypt::<des::TdesEde2>(16),
        pkcs12::PKCS_12_PBE_WITH_SHAAND128_BIT_RC2_CBC => legacy.decrypt::<rc2::Rc2>(16),
        pkcs12::PKCS_12_PBEWITH_SHAAND40_BIT_RC2_CBC => legacy.decrypt::<rc2::Rc2>(5),
        _ => return Err(unsupported()),
    })
}

/// Data under a scheme that Java 8 and OpenSSL 1.1 use by default.
struct Legacy<'a> {
    parameters: Pkcs12PbeParams,
    data: &'a [u8],
    password: &'a str,
}

impl Legacy<'_> {
    fn decrypt<C>(&self, key_bytes: usize) -> Option<Vec<u8>>
    where
        C: BlockCipher + BlockDecryptMut + KeyInit,
    {
        let (salt, rounds) = (self.parameters.salt.as_bytes(), self.parameters.iterations);
        let password = pkcs12_password(self.password);
        let derive = |kind, bytes| derive_key::<Sha1>(&password, salt, kind, rounds, bytes);
        let key = derive(Pkcs12KeyType::EncryptionKey, key_bytes);
        let iv = derive(Pkcs12KeyType::Iv, IV_BYTES);
        let cipher = cbc::Decryptor::<C>::new_from_slices(&key, &iv).ok()?;
        cipher.decrypt_padded_vec_mut::<Pkcs7>(self.data).ok()
    }
}

/// A password as Java's `char`s, in big-endian order.
pub(super) fn utf_16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The form of a password from which PKCS12 derives keys.
pub(super) fn pkcs12_password(password: &str) -> Vec<u8> {
    utf_16(&format!("{password}\0"))
}

fn check_cost(kdf: &pbes2::Kdf<'_>) -> Result<(), StoreError> {
    if let Some(scrypt) = kdf.scrypt() {
        let blocks = u128::from(scrypt.cost_parameter) * u128::from(scrypt.block_size);
        if 128 * blocks * u128::from(scrypt.parallelization) > MAX_SCRYPT_BYTES {
            return Err(StoreError::invalid("its scrypt cost exceeds 256 MiB; re-encrypt it"));
        }
    }
    check_iterations(kdf.pbkdf2().map_or(0, |pbkdf2| pbkdf2.iteration_count.into()))
}

pub(super) fn check_iterations(count: i64) -> Result<(), StoreError> {
    if count > MAX_ITERATIONS {
        return Err(StoreError::invalid(format!(
            "its password is hashed {count} times, but the limit is {MAX_ITERATIONS}; re-encrypt it"
        )));
    }
    Ok(())
}
