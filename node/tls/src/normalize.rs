//! Rewrites a certificate into the profile of the public web, which is the only one that webpki reads.
//!
//! The result grants nothing that the original does not: names, key, dates and the constraints of CAs stay. The CA has signed the original,
//! so [`OriginalSignature`] verifies the signature over that.

use der::asn1::{Any, ObjectIdentifier};
use der::{Decode, Encode, Tag, Tagged};
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};

const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");
const POLICIES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.32");
const PURPOSES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37");
const ANY_PURPOSE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");
const SERVER_AND_CLIENT: [ObjectIdentifier; 2] = [
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1"),
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2"),
];
/// `[0] INTEGER 2`.
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
const EMPTY_SEQUENCE: &[u8] = &[0x30, 0];
/// Serial number, algorithm, issuer, validity, subject and key (RFC 5280, section 4.1).
const VERSION_1_FIELDS: usize = 6;
const VALIDITY_FIELD: usize = 3;
/// As `UTCTime`.
const UNIX_EPOCH: &[u8] = b"700101000000Z";

/// Where a certificate stands in its chain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChainPosition {
    Leaf,
    Issuer,
}

#[derive(Debug)]
pub(crate) struct NormalizedCertificate {
    pub(crate) der: CertificateDer<'static>,
    /// The `TBSCertificate` of `der`, and that of the original. `None`: `der` is the original.
    bodies: Option<[Vec<u8>; 2]>,
}

impl NormalizedCertificate {
    /// What is malformed stays as it is, for webpki to refuse.
    pub(crate) fn new(original: &CertificateDer<'_>, position: ChainPosition) -> Self {
        Self::rewrite(original, position).unwrap_or_else(|| Self {
            der: original.clone().into_owned(),
            bodies: None,
        })
    }

    pub(crate) fn leaf(original: &CertificateDer<'_>) -> Self {
        Self::new(original, ChainPosition::Leaf)
    }

    fn rewrite(original: &[u8], position: ChainPosition) -> Option<Self> {
        let mut parts = Vec::<Any>::from_der(original).ok()?;
        let body = parts.first_mut()?;
        let signed = body.to_der().ok()?;
        let mut fields: Vec<Any> = body.decode_as().ok()?;
        // Unique identifiers take no part in a chain, and webpki cannot skip them.
        fields.retain(|field| !field.tag().is_context_specific() || field.tag().is_constructed());
        let version = usize::from(fields.first()?.tag().is_context_specific());
        rewrite_validity(fields.get_mut(version + VALIDITY_FIELD)?)?;
        if fields.len() == version + VERSION_1_FIELDS {
            fields.splice(..version, [Any::from_der(VERSION_3).ok()?]);
        } else {
            let last = fields.last_mut().filter(|last| last.tag().is_context_specific())?;
            let mut extensions = Vec::<Vec<Any>>::from_der(last.value()).ok()?;
            for extension in &mut extensions {
                rewrite_extension(extension, position)?;
            }
            *last = Any::new(last.tag(), extensions.to_der().ok()?).ok()?;
        }
        *body = Any::encode_from(&fields).ok()?;
        Some(Self {
            bodies: Some([body.to_der().ok()?, signed]),
            der: parts.to_der().ok()?.into(),
        })
    }
}

/// webpki has no time before 1970, such as Go's zero time.
fn rewrite_validity(validity: &mut Any) -> Option<()> {
    let mut times: Vec<Any> = validity.decode_as().ok()?;
    let (tag, digits) = times.first().map(|not_before| (not_before.tag(), not_before.value()))?;
    // In two digits, 50 is 1950, and 49 is 2049.
    let is_early = tag == Tag::UtcTime && matches!(digits, [b'5' | b'6', ..])
        || tag == Tag::GeneralizedTime && digits < &b"1970"[..];
    if is_early {
        times[0] = Any::new(Tag::UtcTime, UNIX_EPOCH).ok()?;
        *validity = Any::encode_from(&times).ok()?;
    }
    Some(())
}

/// An extension is an id, optionally the flag `critical`, and a value.
fn rewrite_extension(extension: &mut Vec<Any>, position: ChainPosition) -> Option<()> {
    let [id, .., value] = &mut extension[..] else {
        return None;
    };
    let is = |known: ObjectIdentifier| id.value() == known.as_bytes();
    if is(BASIC_CONSTRAINTS) && position == ChainPosition::Leaf {
        // A leaf signs nothing in this chain, whether it may or not.
        *value = Any::new(Tag::OctetString, EMPTY_SEQUENCE).ok()?;
    } else if is(PURPOSES) {
        let purposes = Vec::<Any>::from_der(value.value()).ok()?;
        if purposes.contains(&ANY_PURPOSE.into()) {
            *value = Any::new(Tag::OctetString, SERVER_AND_CLIENT.to_der().ok()?).ok()?;
        }
    } else if is(POLICIES) {
        // No policy is asked for, so any will do. A CA that asks for one says so in `policyConstraints`, which stays critical.
        extension.retain(|part| part.tag() != Tag::Boolean);
    }
    Some(())
}

/// An algorithm that is given a normalized certificate's body, and verifies the signature of the original one.
#[derive(Debug)]
pub(crate) struct OriginalSignature<'a> {
    pub(crate) algorithm: &'a dyn SignatureVerificationAlgorithm,
    pub(crate) chain: &'a [NormalizedCertificate],
}

impl SignatureVerificationAlgorithm for OriginalSignature<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let mut bodies = self.chain.iter().filter_map(|certificate| certificate.bodies.as_ref());
        let original = bodies.find_map(|[body, original]| (body == message).then_some(original.as_slice()));
        self.algorithm
            .verify_signature(key, original.unwrap_or(message), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
