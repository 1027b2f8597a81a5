//! A certificate with its private key.

use crate::bundle::parse;
use crate::curves;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::sync::Arc;

/// What a server or a client shows. As in Go, the key's PEM label need not match its encoding.
///
/// # Errors
/// What is wrong, and what to reissue.
pub fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: &PrivateKeyDer<'_>,
) -> Result<Arc<SingleCertAndKey>, &'static str> {
    let der = key.secret_der();
    let encodings = [
        PrivateKeyDer::Pkcs8(der.into()),
        PrivateKeyDer::Pkcs1(der.into()),
        PrivateKeyDer::Sec1(der.into()),
    ];
    let key = encodings.iter().find_map(|key| any_supported_type(key).ok());
    let key = key.or_else(|| curves::signing_key(der)).ok_or(
        "the key is malformed or not supported: reissue the certificate with an unencrypted key of P-256, P-384, P-521, Ed25519, or RSA \
         with 2048, 3072 or 4096 bits and the exponent 65537",
    )?;
    let leaf = chain.first().and_then(|leaf| parse(leaf).ok());
    let leaf = leaf.ok_or("the certificate is missing or malformed: reissue it")?;
    if key.public_key().as_deref() != Some(leaf.public_key().raw) {
        return Err("the first certificate of the file is for another key: put the right one first, or reissue it");
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}
