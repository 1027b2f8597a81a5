//! Certificate revocation lists of versions 1 and 2.

use crate::bundle::parse;
use der::asn1::AnyRef;
use der::{Decode, Tag, TagNumber, Tagged};
use rustls::pki_types::CertificateDer;
use std::collections::BTreeSet;
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::num_bigint::BigUint;

/// A list is as trusted as the CA bundle, because both are the operator's files. So its signature and dates are not checked.
#[derive(Debug)]
pub struct RevocationList {
    issuer: Vec<u8>,
    serials: BTreeSet<BigUint>,
}

impl RevocationList {
    /// # Errors
    /// If it is malformed, or if its entries may mean something else than all that its issuer has revoked.
    pub fn from_der(der: &[u8]) -> Result<Self, &'static str> {
        const MALFORMED: &str = "it is malformed";
        let (_, list) = x509_parser::parse_x509_crl(der).map_err(|_| MALFORMED)?;
        // The parser drops all entries if it cannot read one.
        if count_entries(der) != Some(list.iter_revoked_certificates().count()) {
            return Err(MALFORMED);
        }
        let of_entries = list.iter_revoked_certificates().flat_map(|entry| entry.extensions());
        if !of_entries.chain(list.extensions()).all(may_be_ignored) {
            return Err(
                "it has a critical extension, as delta and indirect lists do: reissue it as a complete list of one CA",
            );
        }
        Ok(Self {
            issuer: list.issuer().as_raw().to_vec(),
            serials: list
                .iter_revoked_certificates()
                .map(|entry| entry.serial().clone())
                .collect(),
        })
    }

    /// CAs are told apart by their names: if two have the same one, the lists of both count for both.
    #[must_use]
    pub fn revokes(&self, certificate: &CertificateDer<'_>) -> bool {
        let parsed = parse(certificate).ok();
        parsed.is_none_or(|parsed| parsed.issuer().as_raw() == self.issuer && self.serials.contains(&parsed.serial))
    }
}

fn may_be_ignored(extension: &X509Extension<'_>) -> bool {
    let parsed = extension.parsed_extension();
    !extension.critical || matches!(parsed, ParsedExtension::IssuingDistributionPoint(point) if !point.indirect_crl)
}

/// After the version come algorithm, issuer, one or two dates, the entries and the extensions (RFC 5280, section 5.1).
fn count_entries(list: &[u8]) -> Option<usize> {
    let parts = Vec::<AnyRef<'_>>::from_der(list).ok()?;
    let fields: Vec<AnyRef<'_>> = parts.first()?.decode_as().ok()?;
    let is_date = |field: &AnyRef<'_>| matches!(field.tag(), Tag::UtcTime | Tag::GeneralizedTime);
    let after_dates = fields.rsplit(is_date).next()?.first();
    match after_dates.filter(|field| field.tag() != TagNumber(0).context_specific(true)) {
        Some(entries) => Some(entries.decode_as::<Vec<AnyRef<'_>>>().ok()?.len()),
        None => Some(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, CertificateRevocationListParams, Issuer, KeyIdMethod, KeyPair, RevokedCertParams};

    #[test]
    fn a_damaged_list_is_never_taken_for_an_empty_one() {
        let params = CertificateRevocationListParams {
            this_update: rcgen::date_time_ymd(2020, 1, 1),
            next_update: rcgen::date_time_ymd(2020, 1, 2),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: 7_u64.into(),
                revocation_time: rcgen::date_time_ymd(2020, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let ca = Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
        let list = params.signed_by(&ca).unwrap().der().to_vec();
        let count = |list: &[u8]| RevocationList::from_der(list).map(|list| list.serials.len());
        assert_eq!(count(&list), Ok(1));
        for bit in 0..list.len() * 8 {
            let mut damaged = list.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_ne!(count(&damaged), Ok(0), "bit {bit}");
        }
        assert!(count(&list.repeat(2)).is_err());
    }
}
