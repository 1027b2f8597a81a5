//! The common name in a certificate. rustls and webpki have no use for it, and etcd's users are known by it.

use althing_tls::TENANT_UNIT_PREFIX;
use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{Any, BmpString, Class, DerParser, FromDer, SequenceIterator, Tag};

/// A certificate whose subject cannot be read. Go, and so etcd, refuses it. It must not pass for one without a common name, which is for no
/// keyspace in particular and opens others than the name says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Unreadable;

/// Whom a certificate names.
#[derive(Default)]
pub(super) struct Subject {
    /// Of several it is the last one, as in Go, and so in etcd.
    pub(super) common_name: Option<String>,
    pub(super) tenant_uid: Option<String>,
}

impl Subject {
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Result<Self, Unreadable> {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate).map_err(|_| Unreadable)?;
        let subject = certificate.subject();
        // The parser ends a list at the first item that it cannot read, and says nothing.
        if count_attributes(subject.as_raw()) != Some(subject.iter_attributes().count()) {
            return Err(Unreadable);
        }
        let (mut names, mut units) = (subject.iter_common_name(), subject.iter_organizational_unit());
        Ok(Self {
            common_name: names.try_fold(None, |_, name| text(name.attr_value()).map(Some).ok_or(Unreadable))?,
            tenant_uid: units
                .find_map(|unit| Some(text(unit.attr_value())?.strip_prefix(TENANT_UNIT_PREFIX)?.to_owned())),
        })
    }
}

pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Result<Option<String>, Unreadable> {
    Ok(Subject::of(certificate)?.common_name)
}

/// A subject is a sequence of sets of attributes.
fn count_attributes(subject: &[u8]) -> Option<usize> {
    let items = SequenceIterator::<Any<'_>, DerParser>::new;
    let mut count = 0;
    for set in items(Any::from_der(subject).ok()?.1.data) {
        count += items(set.ok()?.data).collect::<Result<Vec<_>, _>>().ok()?.len();
    }
    Some(count)
}

/// A string of a kind that Go knows.
fn text(value: &Any<'_>) -> Option<String> {
    if value.class() != Class::Universal || value.header.is_constructed() {
        return None;
    }
    match value.tag() {
        Tag::Utf8String | Tag::NumericString | Tag::PrintableString | Tag::Ia5String => {
            str::from_utf8(value.data).ok().map(str::to_owned)
        }
        // Programs that write it mean Latin-1.
        Tag::TeletexString => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString if value.data.len().is_multiple_of(2) => Some(BmpString::try_from(value.clone()).ok()?.string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, DnValue, KeyPair};

    fn certificate(names: &[(DnType, DnValue)]) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        for (kind, value) in names {
            params.distinguished_name.push(kind.clone(), value.clone());
        }
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        certificate.der().clone()
    }

    #[test]
    fn the_common_name_is_found_among_the_parts_of_a_subject() {
        let text = |text: &str| DnValue::Utf8String(text.to_owned());
        let printable = DnValue::PrintableString("root".try_into().unwrap());
        let teletex = DnValue::TeletexString("root@blue".try_into().unwrap());
        let bmp = DnValue::BmpString("root@blue".try_into().unwrap());
        let long = "x".repeat(200);
        for (names, expected) in [
            (vec![(DnType::CommonName, text("root"))], Some("root")),
            (vec![(DnType::CommonName, printable)], Some("root")),
            (vec![(DnType::CommonName, teletex)], Some("root@blue")),
            (vec![(DnType::CommonName, bmp)], Some("root@blue")),
            (
                vec![
                    (DnType::OrganizationName, text("system:masters")),
                    (DnType::CommonName, text("Jörg")),
                    (DnType::OrganizationalUnitName, text("y")),
                ],
                Some("Jörg"),
            ),
            (vec![(DnType::CommonName, text(&long))], Some(long.as_str())),
            (vec![(DnType::OrganizationName, text("root"))], None),
            (Vec::new(), None),
        ] {
            let found = common_name(&certificate(&names)).unwrap();
            assert_eq!(found.as_deref(), expected, "{names:?}");
        }
    }

    #[test]
    fn a_name_that_cannot_be_read_is_not_taken_for_none() {
        let whole = certificate(&[(DnType::CommonName, "root".into())]).to_vec();
        let subject = b"\x31\x0d\x30\x0b\x06\x03\x55\x04\x03\x0c\x04root";
        let start = whole.windows(subject.len()).rposition(|part| part == subject).unwrap();
        // Each tag and each length.
        for offset in [0, 1, 2, 3, 4, 5, 9, 10] {
            let mut damaged = whole.clone();
            damaged[start + offset] = 0x7e;
            assert_eq!(common_name(&damaged.into()), Err(Unreadable), "byte {offset}");
        }
        let universal = DnValue::UniversalString("root@blue".try_into().unwrap());
        let names = [(DnType::CommonName, universal)];
        assert_eq!(common_name(&certificate(&names)), Err(Unreadable));
    }
}
