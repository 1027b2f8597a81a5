//! Whose certificates are accepted: one rule for all ports, and for the members that this one calls.
//!
//! A certificate counts if an authority of the bundle has signed it, both are valid now, no revocation list names it, and it is meant for
//! what it is used for. Host names and addresses do not count, because members move: a member is known by its id and its cluster's, which it
//! says after the handshake (`transport/handshake.rs`).

use crate::config::tls::{AllowedNames, TrustFiles};
use crate::net::tls::common_name::common_name;
use crate::net::tls::files::Contents;
use althing_tls::{
    CaBundle, Purpose, RevocationList, check_dates_and_purpose, check_host, signature_schemes, verify_tls12_signature,
    verify_tls13_signature,
};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

/// What a certificate must be meant for, if it says what it is meant for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// To be a client.
    Client,
    /// To be a member: it calls and is called. Often one authority signs the certificates of members and of clients (kubeadm's does), and a
    /// client's must not open the peer port.
    Member,
    /// To be called by members, if they call with another certificate.
    Server,
}

impl Role {
    fn purposes(self) -> &'static [Purpose] {
        match self {
            Self::Client => &[Purpose::Client],
            Self::Member => &[Purpose::Client, Purpose::Server],
            Self::Server => &[Purpose::Server],
        }
    }
}

/// What is trusted.
#[derive(Clone, Debug)]
pub(super) struct Trust {
    authorities: CaBundle,
    revoked: Arc<[RevocationList]>,
    common_names: Vec<String>,
    hosts: Vec<ServerName<'static>>,
    role: Role,
    /// Whether callers without a certificate are turned away.
    is_required: bool,
    /// Whose certificates pass the handshake too.
    readers: Option<Arc<Trust>>,
}

impl Trust {
    /// Reads it.
    ///
    /// # Errors
    /// Names the file that cannot be used.
    pub(super) fn read(contents: &Contents, files: &TrustFiles, role: Role) -> Result<Self, String> {
        let revoked = match &files.revoked {
            Some(file) => contents.revocation_lists(file)?,
            None => Vec::new(),
        };
        let AllowedNames { common_names, hosts } = &files.names;
        let hosts = hosts.iter().map(|host| {
            let name = ServerName::try_from(host.clone());
            name.map_err(|_| format!("{host:?} is neither a host name nor an address"))
        });
        let authorities = CaBundle::new(contents.authorities(&files.authorities)?)
            .map_err(|error| format!("{} has a malformed certificate: {error}", files.authorities.display()))?;
        Ok(Self {
            authorities,
            revoked: revoked.into(),
            common_names: common_names.clone(),
            hosts: hosts.collect::<Result<_, _>>()?,
            role,
            is_required: true,
            readers: None,
        })
    }

    /// The same for other certificates.
    pub(super) fn for_role(&self, role: Role) -> Self {
        Self { role, ..self.clone() }
    }

    /// The same for the port that also takes readers, and callers without a certificate.
    pub(super) fn for_admin_port(&self, readers: Option<Trust>) -> Self {
        Self {
            is_required: false,
            readers: readers.map(Arc::new),
            ..self.clone()
        }
    }

    /// Judges a certificate.
    ///
    /// # Errors
    /// Why it does not count.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        for purpose in self.role.purposes() {
            let issuers = self.authorities.verify(certificate, intermediates, *purpose, now)?;
            if self.has_revoked(certificate) || issuers.into_iter().any(|issuer| self.has_revoked(issuer)) {
                return Err(CertificateError::Revoked.into());
            }
        }
        // No rule is for a name that cannot be read, neither here nor where the name opens a keyspace.
        let common_name = common_name(certificate).map_err(|_| CertificateError::BadEncoding)?;
        if self.allows(common_name, certificate) {
            Ok(())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }

    fn has_revoked(&self, certificate: &CertificateDer<'_>) -> bool {
        self.revoked.iter().any(|list| list.revokes(certificate))
    }

    fn allows(&self, common_name: Option<String>, certificate: &CertificateDer<'_>) -> bool {
        if self.common_names.is_empty() && self.hosts.is_empty() {
            return true;
        }
        common_name.is_some_and(|name| self.common_names.contains(&name))
            || self.hosts.iter().any(|host| check_host(certificate, host).is_ok())
    }
}

/// Why no client accepts a certificate that a port shows, whichever authority has signed it.
pub(super) fn server_flaw(chain: &[CertificateDer<'_>], now: UnixTime) -> Option<Error> {
    check_dates_and_purpose(chain.first()?, Purpose::Server, now).err()
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    /// None: a client shows the certificate that it has. While authorities change, a list would keep some clients from showing theirs.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Err(refusal) = self.check(end_entity, intermediates, now) {
            let readers = self.readers.as_ref().ok_or_else(|| refusal.clone())?;
            // The log gets the reason of the CA that knows the certificate.
            let is_unknown = refusal == CertificateError::UnknownIssuer.into();
            let as_reader = readers.check(end_entity, intermediates, now);
            as_reader.map_err(|error| if is_unknown { error } else { refusal })?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature_schemes()
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(end_entity, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::tls::testing::Authority;
    use rcgen::{CertificateParams, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, date_time_ymd};

    /// Trusts some authorities, and no certificate with this serial number of the first one.
    fn trust(authorities: &[&Authority], revoked: Option<u64>, names: AllowedNames, role: Role) -> Trust {
        let bundle: Vec<String> = authorities.iter().map(|authority| authority.0.pem()).collect();
        let list = revoked.map(|serial| authorities[0].revoke(serial));
        let contents = Contents::of([("bundle", bundle.concat()), ("list", list.unwrap_or_default())]);
        let files = TrustFiles {
            authorities: "bundle".into(),
            revoked: revoked.map(|_| "list".into()),
            names,
        };
        Trust::read(&contents, &files, role).unwrap()
    }

    fn judge(trust: &Trust, authority: &Authority, change: impl FnOnce(&mut CertificateParams)) -> Result<(), Error> {
        let (certificate, _) = authority.sign(change);
        trust.check(certificate.der(), &[], UnixTime::now())
    }

    fn refusal(reason: CertificateError) -> Result<(), Error> {
        Err(Error::InvalidCertificate(reason))
    }

    #[test]
    fn a_certificate_counts_if_an_authority_of_the_bundle_signed_it_and_it_is_valid_now() {
        // While one authority replaces another, both may have the same name.
        let (old, new, foreign) = (
            Authority::new("members"),
            Authority::new("members"),
            Authority::new("others"),
        );
        let both = trust(&[&old, &new], None, AllowedNames::default(), Role::Member);
        assert_eq!(judge(&both, &old, |_| {}), Ok(()));
        assert_eq!(judge(&both, &new, |_| {}), Ok(()));
        assert_eq!(judge(&both, &foreign, |_| {}), refusal(CertificateError::UnknownIssuer));
        let expired = |params: &mut CertificateParams| {
            (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
        };
        assert_eq!(judge(&both, &old, expired), refusal(CertificateError::Expired));
        let early = |params: &mut CertificateParams| params.not_before = date_time_ymd(3000, 1, 1);
        assert_eq!(judge(&both, &old, early), refusal(CertificateError::NotValidYet));
    }

    #[test]
    fn an_authority_signs_only_while_it_is_valid_and_a_certificate_that_is_none_stands_for_itself() {
        let is_accepted = |bundle: &[&Authority]| {
            let trust = trust(bundle, None, AllowedNames::default(), Role::Member);
            judge(&trust, bundle[0], |_| {})
        };
        let former = Authority::with("members", |params| params.not_after = date_time_ymd(2021, 1, 1));
        assert_eq!(is_accepted(&[&former]), refusal(CertificateError::Expired));
        // Others in the bundle go on.
        let present = Authority::new("members");
        assert_eq!(is_accepted(&[&present, &former]), Ok(()));

        let pinned = Authority::with("root", |params| params.is_ca = IsCa::NoCa);
        assert!(is_accepted(&[&pinned]).is_err());
        let trust = trust(&[&pinned], None, AllowedNames::default(), Role::Member);
        assert_eq!(trust.check(pinned.0.der(), &[], UnixTime::now()), Ok(()));
    }

    #[test]
    fn a_revoked_certificate_is_refused_and_a_list_of_one_authority_says_nothing_of_another() {
        let (old, new) = (Authority::new("old"), Authority::new("new"));
        let trust = trust(&[&old, &new], Some(7), AllowedNames::default(), Role::Client);
        let serial = |serial: u64| move |params: &mut CertificateParams| params.serial_number = Some(serial.into());
        assert_eq!(judge(&trust, &old, serial(7)), refusal(CertificateError::Revoked));
        assert_eq!(judge(&trust, &old, serial(8)), Ok(()));
        assert_eq!(judge(&trust, &new, serial(7)), Ok(()));
    }

    #[test]
    fn a_certificate_whose_name_cannot_be_read_is_refused() {
        let authority = Authority::new("all");
        let trust = trust(&[&authority], None, AllowedNames::default(), Role::Client);
        let named = |params: &mut CertificateParams| {
            let name = DnValue::UniversalString("root@blue".try_into().unwrap());
            params.distinguished_name.push(DnType::CommonName, name);
        };
        let refused = refusal(CertificateError::BadEncoding);
        assert_eq!(judge(&trust, &authority, named), refused);
    }

    #[test]
    fn a_clients_certificate_makes_no_member() {
        let authority = Authority::new("all");
        let client = |params: &mut CertificateParams| {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        };
        let of = |role| trust(&[&authority], None, AllowedNames::default(), role);
        assert_eq!(judge(&of(Role::Client), &authority, client), Ok(()));
        let refused = refusal(CertificateError::InvalidPurpose);
        assert_eq!(judge(&of(Role::Member), &authority, client), refused);
        assert_eq!(judge(&of(Role::Server), &authority, client), refused);
    }

    #[test]
    fn names_tell_the_certificates_of_an_authority_apart_that_serves_others_too() {
        let authority = Authority::new("all");
        let of = |common_names: &[&str], hosts: &[&str]| {
            let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            let names = AllowedNames {
                common_names: owned(common_names),
                hosts: owned(hosts),
            };
            trust(&[&authority], None, names, Role::Member)
        };
        let named = |params: &mut CertificateParams| params.distinguished_name.push(DnType::CommonName, "orders");
        assert_eq!(judge(&of(&["events", "orders"], &[]), &authority, named), Ok(()));
        assert_eq!(judge(&of(&[], &["a.example"]), &authority, named), Ok(()));
        let refused = refusal(CertificateError::ApplicationVerificationFailure);
        assert_eq!(judge(&of(&["events"], &[]), &authority, named), refused);
        // A host name must be among the alternative names, and a common name in the subject.
        assert_eq!(judge(&of(&["a.example"], &["orders"]), &authority, named), refused);
    }
}
