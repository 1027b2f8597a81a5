//! Keys as files have them, and what ring makes of them.

use super::JwtError;
use der::asn1::{AnyRef, BitStringRef};
use der::{Decode, Tag, TagNumber, Tagged};
use ring::error::Unspecified;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED, ECDSA_P384_SHA384_FIXED_SIGNING,
    ED25519, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RSA_PKCS1_2048_8192_SHA256,
    RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512,
    RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RSA_PSS_SHA256, RSA_PSS_SHA384,
    RSA_PSS_SHA512, RsaEncoding, RsaKeyPair, RsaParameters, UnparsedPublicKey, VerificationAlgorithm,
};
use rustls_pki_types::pem::{PemObject, SectionKind};
use rustls_pki_types::{AlgorithmIdentifier, alg_id};

/// Signs a message.
type Sign = Box<dyn Fn(&[u8]) -> Result<Vec<u8>, Unspecified> + Send + Sync>;
/// Says whether a message has this signature.
type Verify = Box<dyn Fn(&[u8], &[u8]) -> bool + Send + Sync>;
/// A part of a file in PEM: its label and its bytes.
type Section = (SectionKind, Vec<u8>);

/// The tag of a certificate's version, which those of version 1 do not have.
const VERSION_TAG: u32 = 0;
/// The tag of the public key in an EC private key.
const PUBLIC_KEY_TAG: u32 = 1;

pub(super) struct Key {
    /// `None`: there is a public key only.
    pub(super) sign: Option<Sign>,
    pub(super) verify: Verify,
}

impl Key {
    pub(super) fn load(method: &str, public: Option<&[u8]>, private: Option<&[u8]>) -> Result<Self, JwtError> {
        let rsa = |encoding: &'static dyn RsaEncoding, check: &'static RsaParameters| {
            let read = |section| rsa_pair(section, encoding);
            Self::of_pair(check, alg_id::RSA_ENCRYPTION, public, private, read)
        };
        match method {
            "RS256" => rsa(&RSA_PKCS1_SHA256, &RSA_PKCS1_2048_8192_SHA256),
            "RS384" => rsa(&RSA_PKCS1_SHA384, &RSA_PKCS1_2048_8192_SHA384),
            "RS512" => rsa(&RSA_PKCS1_SHA512, &RSA_PKCS1_2048_8192_SHA512),
            "PS256" => rsa(&RSA_PSS_SHA256, &RSA_PSS_2048_8192_SHA256),
            "PS384" => rsa(&RSA_PSS_SHA384, &RSA_PSS_2048_8192_SHA384),
            "PS512" => rsa(&RSA_PSS_SHA512, &RSA_PSS_2048_8192_SHA512),
            "ES256" => {
                let read = |section| ecdsa_pair(section, &ECDSA_P256_SHA256_FIXED_SIGNING);
                Self::of_pair(&ECDSA_P256_SHA256_FIXED, alg_id::ECDSA_P256, public, private, read)
            }
            "ES384" => {
                let read = |section| ecdsa_pair(section, &ECDSA_P384_SHA384_FIXED_SIGNING);
                Self::of_pair(&ECDSA_P384_SHA384_FIXED, alg_id::ECDSA_P384, public, private, read)
            }
            "EdDSA" => Self::of_pair(&ED25519, alg_id::ED25519, public, private, ed25519_pair),
            "HS256" => Self::of_secret(hmac::HMAC_SHA256, private),
            "HS384" => Self::of_secret(hmac::HMAC_SHA384, private),
            "HS512" => Self::of_secret(hmac::HMAC_SHA512, private),
            _ => Err(JwtError::Method),
        }
    }

    /// A key that signs and checks. As in etcd, it is the file as it is.
    fn of_secret(algorithm: hmac::Algorithm, secret: Option<&[u8]>) -> Result<Self, JwtError> {
        let secret = secret.filter(|secret| !secret.is_empty()).ok_or(JwtError::MissingKey)?;
        let key = hmac::Key::new(algorithm, secret);
        let signing = key.clone();
        Ok(Self {
            sign: Some(Box::new(move |message: &[u8]| {
                Ok(hmac::sign(&signing, message).as_ref().to_vec())
            })),
            verify: Box::new(move |message: &[u8], signature: &[u8]| hmac::verify(&key, message, signature).is_ok()),
        })
    }

    /// A pair of keys, or a public one alone. `read` gives what the private key signs with, and its public key.
    fn of_pair(
        algorithm: &'static dyn VerificationAlgorithm,
        identifier: AlgorithmIdentifier,
        public: Option<&[u8]>,
        private: Option<&[u8]>,
        read: impl FnOnce(Section) -> Option<(Sign, Vec<u8>)>,
    ) -> Result<Self, JwtError> {
        let public = public.map(|pem| public_key(pem, identifier).ok_or(JwtError::PublicKey));
        let pair = private.map(|pem| private_key(pem).and_then(read).ok_or(JwtError::PrivateKey));
        let (sign, key) = match (pair.transpose()?, public.transpose()?) {
            (Some((_, own)), Some(public)) if own != public => return Err(JwtError::Mismatch),
            (Some((sign, own)), _) => (Some(sign), own),
            (None, Some(public)) => (None, public),
            (None, None) => return Err(JwtError::MissingKey),
        };
        let key = UnparsedPublicKey::new(algorithm, key);
        Ok(Self {
            sign,
            verify: Box::new(move |message: &[u8], signature: &[u8]| key.verify(message, signature).is_ok()),
        })
    }
}

/// The first part of a file that has one of these labels.
fn section(pem: &[u8], kinds: &[SectionKind]) -> Option<Section> {
    let mut sections = Section::pem_slice_iter(pem).flatten();
    sections.find(|(kind, _)| kinds.contains(kind))
}

fn private_key(pem: &[u8]) -> Option<Section> {
    let kinds = [
        SectionKind::PrivateKey,
        SectionKind::RsaPrivateKey,
        SectionKind::EcPrivateKey,
    ];
    section(pem, &kinds)
}

/// The public key in a file, in the form that ring has, if it is for this algorithm.
fn public_key(pem: &[u8], expected: AlgorithmIdentifier) -> Option<Vec<u8>> {
    let (kind, der) = section(pem, &[SectionKind::PublicKey, SectionKind::Certificate])?;
    let mut info = AnyRef::from_der(&der).ok()?;
    if kind == SectionKind::Certificate {
        info = info_of_certificate(info)?;
    }
    let [algorithm, key] = elements(info)?[..] else {
        return None;
    };
    let key = key.decode_as::<BitStringRef<'_>>().ok()?;
    (*algorithm.value() == *expected).then(|| key.raw_bytes().to_vec())
}

fn elements(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    sequence.decode_as().ok()
}

/// Whether a field is the optional one of this number.
fn is_field(field: AnyRef<'_>, number: u32) -> bool {
    let number = TagNumber(number);
    field.tag()
        == Tag::ContextSpecific {
            constructed: true,
            number,
        }
}

/// The `SubjectPublicKeyInfo` of a certificate (RFC 5280, 4.1). As in etcd, neither its signature nor its dates matter.
fn info_of_certificate(certificate: AnyRef<'_>) -> Option<AnyRef<'_>> {
    let fields = elements(*elements(certificate)?.first()?)?;
    let has_version = is_field(*fields.first()?, VERSION_TAG);
    // Behind serial number, signature, issuer, validity and subject.
    fields.into_iter().nth(5 + usize::from(has_version))
}

fn public_of(pair: &impl KeyPair) -> Vec<u8> {
    let public: &[u8] = pair.public_key().as_ref();
    public.to_vec()
}

fn rsa_pair((kind, der): Section, encoding: &'static dyn RsaEncoding) -> Option<(Sign, Vec<u8>)> {
    let read = if kind == SectionKind::RsaPrivateKey {
        RsaKeyPair::from_der(&der)
    } else {
        RsaKeyPair::from_pkcs8(&der)
    };
    let pair = read.ok()?;
    let public = public_of(&pair);
    let sign: Sign = Box::new(move |message: &[u8]| {
        let mut signature = vec![0; pair.public().modulus_len()];
        pair.sign(encoding, &SystemRandom::new(), message, &mut signature)?;
        Ok(signature)
    });
    Some((sign, public))
}

fn ecdsa_pair((kind, der): Section, algorithm: &'static EcdsaSigningAlgorithm) -> Option<(Sign, Vec<u8>)> {
    let random = SystemRandom::new();
    let read = if kind == SectionKind::EcPrivateKey {
        // RFC 5915. ring reads such a key only inside of PKCS#8.
        let fields = elements(AnyRef::from_der(&der).ok()?)?;
        let public = fields.iter().find(|field| is_field(**field, PUBLIC_KEY_TAG))?;
        let public = BitStringRef::from_der(public.value()).ok()?;
        EcdsaKeyPair::from_private_key_and_public_key(algorithm, fields.get(1)?.value(), public.raw_bytes(), &random)
    } else {
        EcdsaKeyPair::from_pkcs8(algorithm, &der, &random)
    };
    let pair = read.ok()?;
    let public = public_of(&pair);
    let sign: Sign = Box::new(move |message: &[u8]| Ok(pair.sign(&random, message)?.as_ref().to_vec()));
    Some((sign, public))
}

fn ed25519_pair((_, der): Section) -> Option<(Sign, Vec<u8>)> {
    // OpenSSL and Go leave out the public key, which ring would compare.
    let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der).ok()?;
    let public = public_of(&pair);
    let sign: Sign = Box::new(move |message: &[u8]| Ok(pair.sign(message).as_ref().to_vec()));
    Some((sign, public))
}
