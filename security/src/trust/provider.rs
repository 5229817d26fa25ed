//! The cryptography of TLS: ring's, and from RustCrypto the elliptic curve operations that Java has
//! and ring lacks. Those are P-521, ECDSA with SHA-512, and keys that omit their public part.

use std::fmt;
use std::sync::{Arc, LazyLock};

use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::elliptic_curve::sec1::ToSec1Point;
use p521::pkcs8::{DecodePrivateKey, EncodePrivateKey, EncodePublicKey};
use rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, KeyProvider, SharedSecret, SupportedKxGroup,
    WebPkiSupportedAlgorithms, ring,
};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, NamedGroup, PeerMisbehaved, SignatureAlgorithm, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// The provider for every TLS configuration.
///
/// ```
/// let schemes = security::trust::crypto_provider().signature_verification_algorithms;
/// assert!(schemes.supported_schemes().contains(&rustls::SignatureScheme::ECDSA_NISTP521_SHA512));
/// ```
pub fn crypto_provider() -> CryptoProvider {
    static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(algorithms);
    let mut provider = ring_provider();
    provider.signature_verification_algorithms = *ALGORITHMS;
    provider.key_provider = &Keys;
    // A TLS 1.2 peer uses a P-521 certificate only if this group is offered too.
    provider.kx_groups.push(&P521Group);
    provider
}

#[expect(deprecated, reason = "ring lacks post-quantum key exchange, which Kafka does not offer")]
fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// Builds the tables once. They are leaked because rustls needs them to be static.
fn algorithms() -> WebPkiSupportedAlgorithms {
    const P521_SHA256: Algorithm = &Ecdsa(Curve::P521, Hash::Sha256);
    const P521_SHA384: Algorithm = &Ecdsa(Curve::P521, Hash::Sha384);
    // TLS 1.3 uses only the first algorithm of a scheme. In TLS 1.2 a scheme names only the hash.
    const SHA512: &[Algorithm] = &[
        &Ecdsa(Curve::P521, Hash::Sha512),
        &Ecdsa(Curve::P384, Hash::Sha512),
        &Ecdsa(Curve::P256, Hash::Sha512),
    ];
    let base = ring_provider().signature_verification_algorithms;
    let mut mapping = base.mapping.to_vec();
    for (scheme, algorithms) in &mut mapping {
        let added = match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => P521_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384 => P521_SHA384,
            _ => continue,
        };
        *algorithms = [algorithms, &[added][..]].concat().leak();
    }
    mapping.push((SignatureScheme::ECDSA_NISTP521_SHA512, SHA512));
    let all = [base.all, &[P521_SHA256, P521_SHA384], SHA512].concat();
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
}

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let digest = match self.1 {
            Hash::Sha256 => Sha256::digest(message).to_vec(),
            Hash::Sha384 => Sha384::digest(message).to_vec(),
            Hash::Sha512 => Sha512::digest(message).to_vec(),
        };
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(&digest, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let result = match self.0 {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        };
        result.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}

#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        macro_rules! parse {
            ($curve:ident) => {
                match &der {
                    PrivateKeyDer::Sec1(_) => {
                        $curve::SecretKey::from_sec1_der(der.secret_der()).ok()
                    }
                    _ => $curve::SecretKey::from_pkcs8_der(der.secret_der()).ok(),
                }
            };
        }
        // Java omits the public key, which ring needs. Encoding the key again adds it.
        let complete = parse!(p256).map(|key| key.to_pkcs8_der());
        let complete = complete.or_else(|| parse!(p384).map(|key| key.to_pkcs8_der()));
        if let Some(Ok(complete)) = complete {
            return ring::sign::any_ecdsa_type(&PrivateKeyDer::Pkcs8(complete.as_bytes().into()));
        }
        if let Some(key) = parse!(p521) {
            return Ok(Arc::new(P521Key(key.into())));
        }
        ring::sign::any_supported_type(&der).map_err(|_| {
            Error::General(
                "the private key is damaged or of an unsupported kind; use RSA with 2048 to 4096 \
                 bits, P-256, P-384, P-521 or Ed25519"
                    .to_owned(),
            )
        })
    }
}

#[derive(Clone)]
struct P521Key(p521::ecdsa::SigningKey);

impl fmt::Debug for P521Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("P521Key(hidden)")
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let key = p521::PublicKey::from(self.0.verifying_key());
        Some(key.to_public_key_der().ok()?.into_vec().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: p521::ecdsa::Signature =
            p521::ecdsa::signature::Signer::try_sign(&self.0, message)
                .map_err(|_| Error::General("signing with the P-521 key failed".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

#[derive(Debug)]
struct P521Group;

impl SupportedKxGroup for P521Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut bytes = p521::elliptic_curve::zeroize::Zeroizing::new([0; 66]);
        ring_provider().secure_random.fill(&mut *bytes)?;
        // Of 521 random bits, one value in 2^260 is not a valid scalar.
        bytes[0] &= 1;
        let secret =
            p521::SecretKey::from_slice(&*bytes).map_err(|_| Error::FailedToGetRandomBytes)?;
        let public = secret.public_key().to_sec1_point(false).as_bytes().to_vec();
        Ok(Box::new(P521Exchange { secret, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct P521Exchange {
    secret: p521::SecretKey,
    public: Vec<u8>,
}

impl ActiveKeyExchange for P521Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        // TLS allows only the uncompressed form, which has the length of our own key.
        let key = p521::PublicKey::from_sec1_bytes(peer).ok();
        let key = key.filter(|_| peer.len() == self.public.len());
        let key = key.ok_or(PeerMisbehaved::InvalidKeyShare)?;
        let shared = p521::ecdh::diffie_hellman(self.secret.to_nonzero_scalar(), key.as_affine());
        Ok(SharedSecret::from(&shared.raw_secret_bytes()[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
