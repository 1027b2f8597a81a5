//! The parts of ECDSA that ring lacks, from the RustCrypto crates.

use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::pkcs8::EncodePrivateKey;
use ring::digest::{Algorithm, SHA256, SHA384, SHA512, digest};
use rustls::SignatureScheme::{ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, ECDSA_NISTP521_SHA512};
use rustls::pki_types::alg_id::{ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use std::sync::Arc;

/// In TLS 1.2 a scheme names only the hash. In TLS 1.3 it means its first algorithm alone.
pub(crate) static ECDSA: [(SignatureScheme, EcdsaAlgorithm); 5] = [
    (
        ECDSA_NISTP521_SHA512,
        EcdsaAlgorithm(Curve::P521, &SHA512, ECDSA_SHA512),
    ),
    (
        ECDSA_NISTP521_SHA512,
        EcdsaAlgorithm(Curve::P384, &SHA512, ECDSA_SHA512),
    ),
    (
        ECDSA_NISTP521_SHA512,
        EcdsaAlgorithm(Curve::P256, &SHA512, ECDSA_SHA512),
    ),
    (
        ECDSA_NISTP384_SHA384,
        EcdsaAlgorithm(Curve::P521, &SHA384, ECDSA_SHA384),
    ),
    (
        ECDSA_NISTP256_SHA256,
        EcdsaAlgorithm(Curve::P521, &SHA256, ECDSA_SHA256),
    ),
];

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

/// The key's curve, the hash, and the id of signatures with that hash.
#[derive(Debug)]
pub(crate) struct EcdsaAlgorithm(Curve, &'static Algorithm, AlgorithmIdentifier);

impl SignatureVerificationAlgorithm for EcdsaAlgorithm {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let verify = match self.0 {
            Curve::P256 => verify::<p256::ecdsa::VerifyingKey, p256::ecdsa::DerSignature>,
            Curve::P384 => verify::<p384::ecdsa::VerifyingKey, p384::ecdsa::DerSignature>,
            Curve::P521 => verify::<p521::ecdsa::VerifyingKey, p521::ecdsa::DerSignature>,
        };
        verify(key, digest(self.1, message).as_ref(), signature).ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => ECDSA_P256,
            Curve::P384 => ECDSA_P384,
            Curve::P521 => ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.2
    }
}

fn verify<Key, Signature>(key: &[u8], hash: &[u8], signature: &[u8]) -> Option<()>
where
    Key: for<'a> TryFrom<&'a [u8]> + PrehashVerifier<Signature>,
    Signature: for<'a> TryFrom<&'a [u8]>,
{
    let (key, signature) = (Key::try_from(key).ok()?, Signature::try_from(signature).ok()?);
    key.verify_prehash(hash, &signature).ok()
}

/// Loads a key of P-521, or one without its public part. ring signs with the latter once that is added.
pub(crate) fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let complete = if let Ok(key) = p256::SecretKey::from_der(der) {
        key.to_pkcs8_der().ok()?
    } else if let Ok(key) = p384::SecretKey::from_der(der) {
        key.to_pkcs8_der().ok()?
    } else {
        return Some(Arc::new(P521Key(p521::SecretKey::from_der(der).ok()?.into())));
    };
    rustls::crypto::ring::sign::any_ecdsa_type(&PrivateKeyDer::Pkcs8(complete.as_bytes().into())).ok()
}

/// Its `Debug` does not show the secret.
#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(
            &ECDSA_P521,
            self.0.verifying_key().to_sec1_point(false),
        ))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signed: Result<p521::ecdsa::DerSignature, _> = self.0.try_sign(message);
        Ok(signed
            .map_err(|error| Error::General(error.to_string()))?
            .as_bytes()
            .to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        ECDSA_NISTP521_SHA512
    }
}
