//! Verifies a chain against trusted certificates.

use crate::handshake::ALGORITHMS;
use crate::normalize::{ChainPosition, NormalizedCertificate, OriginalSignature};
use crate::refusal::refused;
use rustls::Error;
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::server::ParsedCertificate;
use std::time::Duration;
use webpki::{EndEntityCert, KeyUsage, RequiredEkuNotFoundContext, VerifiedPath};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

/// An extended key usage. A certificate that lists none has all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// `clientAuth`.
    Client,
    /// `serverAuth`.
    Server,
}

impl Purpose {
    fn usage(self) -> KeyUsage {
        match self {
            Self::Client => KeyUsage::client_auth(),
            Self::Server => KeyUsage::server_auth(),
        }
    }
}

/// Trusted certificates. Each is accepted itself, and a CA's also vouches for what it has signed.
#[derive(Clone, Debug)]
pub struct CaBundle {
    certificates: Vec<CertificateDer<'static>>,
    /// In the same order.
    anchors: Vec<TrustAnchor<'static>>,
}

impl CaBundle {
    /// # Errors
    /// If a certificate is malformed.
    pub fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        let anchors = certificates
            .iter()
            .map(|certificate| NormalizedCertificate::new(certificate, ChainPosition::Issuer))
            .map(|normalized| Ok(webpki::anchor_from_trusted_cert(&normalized.der)?.to_owned()));
        Ok(Self {
            anchors: anchors.collect::<Result<_, _>>().map_err(refused)?,
            certificates,
        })
    }

    /// Verifies a certificate, and returns those of `intermediates` that lead to the bundle.
    ///
    /// # Errors
    /// Why it is refused; [`crate::explain`] adds the remedy.
    pub fn verify<'a, 'der>(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &'a [CertificateDer<'der>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<Vec<&'a CertificateDer<'der>>, Error> {
        if self.certificates.iter().any(|trusted| trusted == certificate) {
            EndEntityCert::try_from(&NormalizedCertificate::leaf(certificate).der).map_err(refused)?;
            return check_dates_and_purpose(certificate, purpose, now).map(|()| Vec::new());
        }
        self.search(certificate, intermediates, purpose, now, &|path| {
            self.check_issuers(path, purpose, now)
        })
    }

    /// As [`CaBundle::verify`], whether or not the CA may sign now. It tells which CA has signed, and must not decide about access.
    ///
    /// # Errors
    /// Why there is no path.
    pub fn find_path<'a, 'der>(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &'a [CertificateDer<'der>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<Vec<&'a CertificateDer<'der>>, Error> {
        self.search(certificate, intermediates, purpose, now, &|_| Ok(()))
    }

    fn search<'a, 'der>(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &'a [CertificateDer<'der>],
        purpose: Purpose,
        now: UnixTime,
        check: &dyn Fn(&VerifiedPath<'_>) -> Result<(), webpki::Error>,
    ) -> Result<Vec<&'a CertificateDer<'der>>, Error> {
        let mut chain = vec![NormalizedCertificate::leaf(certificate)];
        chain.extend(
            intermediates
                .iter()
                .map(|issuer| NormalizedCertificate::new(issuer, ChainPosition::Issuer)),
        );
        let leaf = EndEntityCert::try_from(&chain[0].der).map_err(refused)?;
        let issuers: Vec<_> = chain[1..]
            .iter()
            .map(|issuer| CertificateDer::from_slice(&issuer.der))
            .collect();
        let algorithms = ALGORITHMS.all.iter().map(|&algorithm| OriginalSignature {
            algorithm,
            chain: &chain,
        });
        let algorithms: Vec<_> = algorithms.collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> = algorithms.iter().map(|one| one as _).collect();
        let path = leaf
            .verify_for_usage(
                &algorithms,
                &self.anchors,
                &issuers,
                now,
                purpose.usage(),
                None,
                Some(check),
            )
            .map_err(refused)?;
        let is_used = |issuer: &CertificateDer<'_>| path.intermediate_certificates().any(|used| used.der() == *issuer);
        let used = intermediates.iter().zip(&issuers).filter(|(_, issuer)| is_used(issuer));
        Ok(used.map(|(original, _)| original).collect())
    }

    /// What Go checks and webpki does not: the key usage of every issuer, and the limits of the trusted certificate.
    fn check_issuers(&self, path: &VerifiedPath<'_>, purpose: Purpose, now: UnixTime) -> Result<(), webpki::Error> {
        let mut cas_below = 0;
        for issuer in path.intermediate_certificates() {
            check_ca(&parse(&issuer.der())?, cas_below)?;
            cas_below += 1;
        }
        let all = self.anchors.iter().zip(&self.certificates);
        // One that was renewed with its old key is there twice.
        let checked = all.filter(|(anchor, _)| *anchor == path.anchor()).map(|(_, trusted)| {
            let trusted = parse(trusted)?;
            check_use(&trusted, purpose, now).and_then(|()| check_ca(&trusted, cas_below))
        });
        checked.reduce(Result::or).unwrap_or(Err(webpki::Error::UnknownIssuer))
    }
}

pub(crate) fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, webpki::Error> {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.map(|(_, parsed)| parsed).map_err(|_| webpki::Error::BadDer)
}

fn check_ca(issuer: &X509Certificate<'_>, cas_below: u32) -> Result<(), webpki::Error> {
    let usage = issuer.key_usage().map_err(|_| webpki::Error::BadDer)?;
    let constraints = issuer.basic_constraints().map_err(|_| webpki::Error::BadDer)?;
    // Version 1 has no CA flag. webpki takes such an issuer only from the bundle.
    let is_ca = issuer.is_ca() || issuer.version() == X509Version::V1;
    if !is_ca || usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err(webpki::Error::EndEntityUsedAsCa);
    }
    let cas_max = constraints.and_then(|constraints| constraints.value.path_len_constraint);
    if cas_max.is_some_and(|cas_max| cas_below > cas_max) {
        return Err(webpki::Error::PathLenConstraintViolated);
    }
    Ok(())
}

fn check_use(certificate: &X509Certificate<'_>, purpose: Purpose, now: UnixTime) -> Result<(), webpki::Error> {
    let [not_before, not_after] = [certificate.validity().not_before, certificate.validity().not_after]
        .map(|time| UnixTime::since_unix_epoch(Duration::from_secs(time.timestamp().try_into().unwrap_or(0))));
    let listed = certificate.extended_key_usage().map_err(|_| webpki::Error::BadDer)?;
    let has_purpose = listed.is_none_or(|listed| match purpose {
        Purpose::Client => listed.value.any || listed.value.client_auth,
        Purpose::Server => listed.value.any || listed.value.server_auth,
    });
    if now < not_before {
        Err(webpki::Error::CertNotValidYet { time: now, not_before })
    } else if now > not_after {
        Err(webpki::Error::CertExpired { time: now, not_after })
    } else if has_purpose {
        Ok(())
    } else {
        Err(webpki::Error::RequiredEkuNotFoundContext(RequiredEkuNotFoundContext {
            required: purpose.usage(),
            present: Vec::new(),
        }))
    }
}

/// Checks what does not depend on a CA.
///
/// # Errors
/// Why the certificate is refused.
pub fn check_dates_and_purpose(certificate: &CertificateDer<'_>, purpose: Purpose, now: UnixTime) -> Result<(), Error> {
    parse(certificate)
        .and_then(|parsed| check_use(&parsed, purpose, now))
        .map_err(refused)
}

/// Checks that a host is among a certificate's alternative names.
///
/// # Errors
/// Lists the names that it has.
pub fn check_host(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    let normalized = NormalizedCertificate::leaf(certificate);
    rustls::client::verify_server_name(&ParsedCertificate::try_from(&normalized.der)?, host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa,
        KeyPair,
    };

    /// Has every extension that is rewritten.
    fn params(name: &str) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(3));
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any, ExtendedKeyUsagePurpose::CodeSigning];
        let mut policies = CustomExtension::from_oid_content(&[2, 5, 29, 32], vec![0x30, 6, 0x30, 4, 6, 2, 42, 3]);
        policies.set_criticality(true);
        params.custom_extensions.push(policies);
        params
    }

    fn verify_chain(root: &CertificateDer<'static>, middle: Vec<u8>, leaf: Vec<u8>) -> Result<usize, Error> {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(1 << 30));
        let (bundle, issuers) = (CaBundle::new(vec![root.clone()])?, [middle.into()]);
        Ok(bundle.verify(&leaf.into(), &issuers, Purpose::Client, now)?.len())
    }

    #[test]
    fn a_certificate_may_be_valid_since_before_1970() {
        let key = || KeyPair::generate().unwrap();
        for (year, is_valid) in [(1, true), (1949, true), (1950, true), (1969, true), (2049, false)] {
            let since = |name| {
                let mut params = params(name);
                params.not_before = rcgen::date_time_ymd(year, 1, 1);
                params
            };
            let root = CertifiedIssuer::self_signed(params("root"), key()).unwrap();
            let middle = CertifiedIssuer::signed_by(since("middle"), key(), &root).unwrap();
            let leaf = since("leaf").signed_by(&key(), &middle).unwrap();
            let verified = verify_chain(root.der(), middle.der().to_vec(), leaf.der().to_vec());
            assert_eq!(verified.is_ok(), is_valid, "{year}: {verified:?}");
        }
    }

    #[test]
    fn unique_identifiers_are_skipped() {
        use der::asn1::{Any, BitString};
        use der::{Decode, Encode};
        use rcgen::SigningKey;
        let with_identifiers = |certificate: &[u8], signer: &KeyPair| {
            let mut parts = Vec::<Any>::from_der(certificate).unwrap();
            let mut fields: Vec<Any> = parts[0].decode_as().unwrap();
            for tag in [0x81, 0x82] {
                fields.insert(fields.len() - 1, Any::from_der(&[tag, 2, 0, 7]).unwrap());
            }
            parts[0] = Any::encode_from(&fields).unwrap();
            let signature = signer.sign(&parts[0].to_der().unwrap()).unwrap();
            parts[2] = Any::encode_from(&BitString::from_bytes(&signature).unwrap()).unwrap();
            parts.to_der().unwrap()
        };
        let key = || KeyPair::generate().unwrap();
        let root = CertifiedIssuer::self_signed(params("root"), key()).unwrap();
        let middle = CertifiedIssuer::signed_by(params("middle"), key(), &root).unwrap();
        let leaf = params("leaf").signed_by(&key(), &middle).unwrap();
        let trusted = with_identifiers(root.der(), root.key()).into();
        let issuer = with_identifiers(middle.der(), root.key());
        let by = |signer| verify_chain(&trusted, issuer.clone(), with_identifiers(leaf.der(), signer));
        assert_eq!(by(middle.key()), Ok(1));
        assert!(by(root.key()).is_err());
    }

    #[test]
    fn the_signatures_cover_every_byte_of_a_rewritten_chain() {
        let key = || KeyPair::generate().unwrap();
        let root = CertifiedIssuer::self_signed(params("root"), key()).unwrap();
        let middle = CertifiedIssuer::signed_by(params("middle"), key(), &root).unwrap();
        let leaf = params("leaf").signed_by(&key(), &middle).unwrap();
        let bundle = CaBundle::new(vec![root.der().clone()]).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(1 << 30));
        let verify = |[leaf, middle]: [Vec<u8>; 2]| {
            let issuers = [middle.into()];
            bundle
                .verify(&leaf.into(), &issuers, Purpose::Client, now)
                .map(|used| used.len())
        };
        let chain = [leaf.der().to_vec(), middle.der().to_vec()];
        assert_eq!(verify(chain.clone()), Ok(1));
        for (position, certificate) in chain.iter().enumerate() {
            for offset in 0..certificate.len() {
                let mut damaged = chain.clone();
                damaged[position][offset] ^= 1;
                assert!(verify(damaged).is_err(), "certificate {position}, byte {offset}");
            }
        }
        let rewritten = NormalizedCertificate::leaf(leaf.der()).der.to_vec();
        assert!(verify([rewritten, middle.der().to_vec()]).is_err());
    }
}
