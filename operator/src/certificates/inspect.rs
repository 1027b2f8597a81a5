//! Reads what certificates say, with the same libraries by which members judge them. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_crds::names;
use althing_plan::certificates::{AuthorityId, Validity};
use althing_tls::{CaBundle, Purpose, certified_key, check_host};
use ring::digest::{SHA256, digest};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{CertificateError, Error};
use x509_parser::time::ASN1Time;

/// Where a certificate begins and ends in PEM (RFC 7468).
const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// A certificate in PEM, followed by intermediate ones, and its private key. Without `Debug`, so that no key gets into a
/// log.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Pair {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
}

impl Pair {
    /// The certificates; none if they cannot be read.
    pub(super) fn chain(&self) -> Vec<CertificateDer<'static>> {
        certificates(&self.certificate)
    }

    pub(super) fn private_key(&self) -> Option<PrivateKeyDer<'static>> {
        PrivateKeyDer::from_pem_slice(&self.key).ok()
    }

    /// Whether key and certificate belong together, as far as that can be told.
    pub(super) fn fits(&self) -> bool {
        let key = self.private_key();
        key.is_some_and(|key| certified_key(self.chain(), &key).is_ok())
    }
}

/// All certificates of a text in PEM; none if one of them cannot be read.
pub(super) fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    let found: Result<Vec<CertificateDer<'static>>, _> = CertificateDer::pem_slice_iter(pem).collect();
    found.unwrap_or_default()
}

/// An authority's certificate, as it is and in PEM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Authority {
    pub(super) certificate: CertificateDer<'static>,
    pem: String,
}

/// Authorities that are trusted.
pub(super) type Bundle = BTreeMap<AuthorityId, Authority>;

/// Why members would refuse a file with this text, for people; `None` if they read all of it. They refuse one that has a
/// part which they would pass over. With `is_rewritten`, each part will begin on a line of its own.
pub(super) fn overlooked(pem: &[u8], is_rewritten: bool) -> Option<&'static str> {
    let text = String::from_utf8_lossy(pem);
    let mut begins = text
        .split(['\r', '\n'])
        .filter_map(|line| Some((line.rfind("-----BEGIN ")?, line)));
    begins.find_map(|(at, line)| {
        if at > 0 && !is_rewritten {
            Some("does not begin on a line of its own; is there no newline before it?")
        } else if line.contains("-----BEGIN TRUSTED CERTIFICATE") {
            Some("only OpenSSL can read; `openssl x509` writes it as an ordinary certificate")
        } else {
            None
        }
    })
}

/// Reads the authorities of a text in PEM. What members could not read is left out.
pub(super) fn bundle(pem: &[u8]) -> Bundle {
    let text = String::from_utf8_lossy(pem);
    let sections = text.split_inclusive(END).filter_map(|section| {
        let pem = format!("{}\n", &section[section.find(BEGIN)?..]);
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
        CaBundle::new(vec![certificate.clone()]).ok()?;
        Some((id(&certificate), Authority { certificate, pem }))
    });
    sections.collect()
}

/// Writes authorities in PEM.
pub(super) fn to_pem(bundle: &Bundle) -> Vec<u8> {
    let sections = bundle.values().map(|authority| authority.pem.as_str());
    sections.collect::<String>().into_bytes()
}

/// The name of an authority: the SHA-256 of its certificate, in hex.
pub(super) fn id(authority: &CertificateDer<'_>) -> AuthorityId {
    let digest = digest(&SHA256, authority.as_ref());
    AuthorityId(data_encoding::HEXLOWER.encode(digest.as_ref()))
}

pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let name = certificate.subject().iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

/// When a certificate is valid; `None` if it cannot be read.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let since_1970 = |time: ASN1Time| Duration::from_secs(time.timestamp().try_into().unwrap_or(0));
    Some(Validity {
        begins: since_1970(certificate.validity().not_before),
        ends: since_1970(certificate.validity().not_after),
    })
}

/// Why members would refuse a certificate, for people; `None` if they accept it.
pub(super) fn flaw(chain: &[CertificateDer<'_>], trusted: &Bundle, now: Duration) -> Option<&'static str> {
    let cas = match CaBundle::new(trusted.values().map(|ca| ca.certificate.clone()).collect()) {
        Ok(cas) => cas,
        Err(error) => return Some(reason(&error)),
    };
    // Members are both.
    let purposes = [Purpose::Client, Purpose::Server];
    if let Some(error) = purposes
        .into_iter()
        .find_map(|purpose| find_path(chain, &cas, now, purpose).err())
    {
        return Some(reason(&error));
    }
    if signed(chain, trusted).is_some_and(|signed| now >= signed.valid.ends) {
        return Some("is signed by an authority that has ended");
    }
    let (certificate, intermediates) = chain.split_first()?;
    let is_refused = |purpose| {
        cas.verify(certificate, intermediates, purpose, UnixTime::since_unix_epoch(now))
            .is_err()
    };
    purposes
        .into_iter()
        .any(is_refused)
        .then_some("is signed by a CA whose dates, basicConstraints or key usages do not allow it")
}

fn reason(error: &Error) -> &'static str {
    if *error == CertificateError::Expired.into() {
        "has ended"
    } else if *error == CertificateError::NotValidYet.into() {
        "is not valid yet"
    } else if *error == CertificateError::InvalidPurpose.into() {
        "must be meant for clients and for servers (extended key usage), because members are both"
    } else if *error == CertificateError::UnknownIssuer.into() {
        "is not signed by an authority of ca.crt"
    } else {
        "is malformed, or not signed by an authority of ca.crt"
    }
}

/// What an authority has signed.
pub(super) struct Signed {
    pub(super) by: AuthorityId,
    /// When members accept it: they refuse a certificate also when an authority above it has ended.
    pub(super) valid: Validity,
}

/// Finds the authority that has signed a certificate; `None` if none of these has.
pub(super) fn signed(chain: &[CertificateDer<'_>], trusted: &Bundle) -> Option<Signed> {
    let own = validity(chain.first()?)?;
    // A certificate that has ended since was signed all the same. One above it may be younger: it was issued anew with
    // its old key.
    let begins = chain.iter().filter_map(validity).map(|valid| valid.begins);
    let at = begins.max()?;
    let found = trusted.iter().filter_map(|(id, authority)| {
        let above = find_path(
            chain,
            &CaBundle::new(vec![authority.certificate.clone()]).ok()?,
            at,
            Purpose::Client,
        )
        .ok()?;
        let authority = validity(&authority.certificate).map(|valid| valid.ends);
        let ends = above.into_iter().chain(authority).fold(own.ends, Duration::min);
        Some(Signed {
            by: id.clone(),
            valid: Validity { ends, ..own },
        })
    });
    // An authority that was issued anew with its old key is there twice.
    found.max_by_key(|signed| signed.valid.ends)
}

/// How long members and tenants accept a certificate; of one that no authority here has signed, its own time.
pub(super) fn lasts(chain: &[CertificateDer<'_>], trusted: &Bundle) -> Option<Validity> {
    let signed = signed(chain, trusted).map(|signed| signed.valid);
    let valid = signed.or_else(|| validity(chain.first()?))?;
    Some(while_root_signs(chain, valid))
}

/// Whether a certificate names a trust root as its issuer, the present one or a former one.
pub(super) fn is_root_signature(certificate: &CertificateDer<'_>) -> bool {
    x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, certificate)| {
        let mut issuer = certificate.issuer().iter_common_name();
        issuer.any(|name| name.as_str().is_ok_and(|name| name == names::TRUST_ROOT))
    })
}

/// When the newest signature of a trust root in a chain is valid. It is the chain's second certificate.
pub(super) fn root_signature(chain: &[CertificateDer<'_>]) -> Option<Validity> {
    validity(chain.get(1).filter(|second| is_root_signature(second))?)
}

/// Ends a certificate's time with that of the root's signature in its chain, if it has one.
pub(super) fn while_root_signs(chain: &[CertificateDer<'_>], valid: Validity) -> Validity {
    let ends = root_signature(chain).map_or(valid.ends, |signature| signature.ends.min(valid.ends));
    Validity { ends, ..valid }
}

/// Whether a server's certificate leads to one of `roots` through this signature of its CA, at a time when both are valid.
pub(super) fn leads_to(server: &CertificateDer<'_>, signature: &CertificateDer<'_>, roots: &Bundle) -> bool {
    let chain = [server.clone(), signature.clone()];
    let at = chain.iter().filter_map(validity).map(|valid| valid.begins).max();
    let roots = CaBundle::new(roots.values().map(|root| root.certificate.clone()).collect());
    let both = roots.ok().zip(at);
    both.is_some_and(|(roots, at)| find_path(&chain, &roots, at, Purpose::Server).is_ok())
}

/// Finds the certificates between a certificate and its CA, and returns when the first of them ends.
fn find_path(
    chain: &[CertificateDer<'_>],
    cas: &CaBundle,
    at: Duration,
    purpose: Purpose,
) -> Result<Option<Duration>, Error> {
    let (certificate, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    let above = cas.find_path(certificate, intermediates, purpose, UnixTime::since_unix_epoch(at))?;
    Ok(above.into_iter().filter_map(validity).map(|valid| valid.ends).min())
}

/// Whether a certificate has all of these host names and addresses.
pub(super) fn has_hosts(certificate: &CertificateDer<'_>, hosts: &[String]) -> bool {
    hosts.iter().all(|host| {
        // Any name below a domain stands for all of them.
        let name = ServerName::try_from(host.replacen('*', "any", 1));
        name.is_ok_and(|name| check_host(certificate, &name).is_ok())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_is_read_whatever_is_around_its_certificates() {
        let cluster = crate::cluster::build::fixtures::cluster();
        let [old, new] = [1, 2].map(|day| super::super::issue::authority(&cluster, Duration::from_secs(day * 86400)));
        let [old, new] = [old, new].map(|pair| String::from_utf8(pair.unwrap().certificate).unwrap());
        // No newline at the end of the first one.
        let text = format!("# the old one\n{}{new}\n# the end", old.trim_end());
        let both = bundle(text.as_bytes());
        assert_eq!(both.len(), 2);
        assert_eq!(bundle(&to_pem(&both)), both);
        assert_eq!(certificates(&to_pem(&both)).len(), 2);
        for unreadable in ["x", "eA=="] {
            let text = format!("-----BEGIN CERTIFICATE-----\n{unreadable}\n-----END CERTIFICATE-----");
            assert!(bundle(text.as_bytes()).is_empty());
        }
    }

    #[test]
    fn a_part_that_members_would_pass_over_is_noticed() {
        let part = "-----BEGIN CERTIFICATE-----\neA==\n-----END CERTIFICATE-----";
        let told = |text: String, is_rewritten| overlooked(text.as_bytes(), is_rewritten).unwrap_or_default();
        assert_eq!(told(format!("# old\r\n{part}\r\n{part}"), false), "");
        let joined = format!("{part}{part}");
        assert!(told(joined.clone(), false).contains("no newline"));
        assert_eq!(told(joined, true), "");
        assert!(told(part.replace("BEGIN ", "BEGIN TRUSTED "), true).contains("only OpenSSL"));
    }

    #[test]
    fn members_refuse_a_certificate_that_outlives_its_authority() {
        use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
        let years = |params: &mut CertificateParams, from, to| {
            (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(to, 1, 1));
        };
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        years(&mut params, 2020, 2030);
        let key = KeyPair::generate().unwrap();
        // Issued anew with the same key.
        let mut later = params.clone();
        years(&mut later, 2028, 2038);
        let later = later.self_signed(&key).unwrap();
        let authority = CertifiedIssuer::self_signed(params, key).unwrap();
        let mut params = CertificateParams::default();
        years(&mut params, 2025, 2035);
        let leaf = params.signed_by(&KeyPair::generate().unwrap(), &authority).unwrap();
        let chain = [leaf.der().clone()];
        let year = |year: u64| Duration::from_secs((year - 1970) * 31_557_600 + 86_400);
        let [old, both] = [authority.pem(), authority.pem() + &later.pem()].map(|pem| bundle(pem.as_bytes()));
        let ended = Some("is signed by an authority that has ended");
        assert_eq!([2029, 2031].map(|at| flaw(&chain, &old, year(at))), [None, ended]);
        assert_eq!(flaw(&chain, &both, year(2031)), None);
        assert_eq!(flaw(&chain, &both, year(2036)), Some("has ended"));
        let ends = |trusted: &Bundle| lasts(&chain, trusted).unwrap().ends;
        assert!(ends(&old) < year(2030) && ends(&both) > year(2034));
    }
}
