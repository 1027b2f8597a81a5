//! Makes keys, authorities and certificates. Keys are ECDSA with P-256: handshakes cost little, and every client of etcd
//! can use them.

use std::time::Duration;

use althing_crds::{ValidatedCluster, names};
use althing_plan::certificates::Holder;
use althing_tls::TENANT_UNIT_PREFIX;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SerialNumber, date_time_ymd,
};
use ring::rand::{SecureRandom, SystemRandom};

use super::inspect::{Pair, bundle, signed, validity};
use crate::cluster::build;

/// How long an authority signs. It is replaced after two thirds of it.
const AUTHORITY_LIFE: Duration = Duration::from_secs(3650 * 86400);
/// How long other certificates are valid. They are renewed after two thirds of it at the latest.
const LIFE: Duration = Duration::from_secs(365 * 86400);
/// How long the trust root vouches for a cluster's CA. Tenants accept a CA that was rotated out until then.
pub(super) const SIGNATURE_LIFE: Duration = Duration::from_secs(90 * 86400);
/// New certificates are valid since an hour, for machines whose clocks are behind.
const CLOCK_ERROR: Duration = Duration::from_secs(3600);
/// New authorities are so for a month: members refuse what one signs before it is valid itself. So a cluster can start at
/// once that was declared while the operator's clock was ahead.
pub(super) const AUTHORITY_CLOCK_ERROR: Duration = Duration::from_secs(30 * 86400);

/// The default domain of Kubernetes clusters; [`in_domain`] adds another one.
const DEFAULT_DOMAIN: &str = "cluster.local";
/// The user that clients are if etcd's users are switched on, and their certificate is all that they show.
const CLIENT: &str = "root";
/// The operator's entry in the members' Secret, and its name in certificates.
pub(crate) const OPERATOR: &str = "operator";

/// The library's default is P-384.
pub(super) fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// Makes an authority for a cluster.
pub(super) fn authority(cluster: &ValidatedCluster, now: Duration) -> Result<Pair, rcgen::Error> {
    let key = new_key()?;
    let mut params = authority_params(cluster);
    set_validity(
        &mut params,
        now.saturating_sub(AUTHORITY_CLOCK_ERROR),
        now + AUTHORITY_LIFE,
    );
    let certificate = params.self_signed(&key)?;
    Ok(pair(&certificate, &key))
}

/// What an authority's certificate says. All authorities of a cluster have the same name; their keys tell them apart.
fn authority_params(cluster: &ValidatedCluster) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = name(cluster, &names::authority_secret(&cluster.name));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// The same for an authority that exists. That of a cluster of an earlier release may be named after another cluster.
fn params_of(cluster: &ValidatedCluster, authority: &Pair) -> CertificateParams {
    let mut params = authority_params(cluster);
    if let Some(own) = authority.chain().first().and_then(super::inspect::common_name) {
        params.distinguished_name = name(cluster, &own);
    }
    params
}

/// `None` for a key that another program has written in another form.
fn key_of(pair: &Pair) -> Option<KeyPair> {
    KeyPair::from_pem(&String::from_utf8_lossy(&pair.key)).ok()
}

/// Makes a trust root. It does not expire: a new one means a restart of every tenant's clients.
pub(super) fn root() -> Result<Pair, rcgen::Error> {
    let key = new_key()?;
    Ok(pair(&root_params().self_signed(&key)?, &key))
}

/// They name no namespace, so a root can be restored into another one.
fn root_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, names::TRUST_ROOT);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

/// Whether [`root`] may have made it.
pub(super) fn is_root(pair: &Pair) -> bool {
    let is_named = |root| super::inspect::common_name(root).as_deref() == Some(names::TRUST_ROOT);
    matches!(&pair.chain()[..], [root] if is_named(root)) && pair.fits() && key_of(pair).is_some()
}

/// The root's certificate for the name and key of a cluster's authority, in PEM; `None` if a key cannot be read. Below it, a certificate
/// is valid for servers only.
pub(super) fn root_signature(
    cluster: &ValidatedCluster,
    authority: &Pair,
    root: &Pair,
    now: Duration,
) -> Result<Option<Vec<u8>>, rcgen::Error> {
    let (Some(key), Some(root_key)) = (key_of(authority), key_of(root)) else {
        return Ok(None);
    };
    let mut params = params_of(cluster, authority);
    params.use_authority_key_identifier_extension = true;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // By default it follows from the key, which the root signs again and again.
    let mut serial = [0; 16];
    SystemRandom::new()
        .fill(&mut serial)
        .map_err(|_| rcgen::Error::RingUnspecified)?;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    set_validity(&mut params, now.saturating_sub(CLOCK_ERROR), now + SIGNATURE_LIFE);
    let signature = params.signed_by(&key, &Issuer::new(root_params(), root_key))?;
    Ok(Some(signature.pem().into_bytes()))
}

/// Makes a certificate that the authority signs; `None` if this authority cannot sign.
pub(super) fn certificate(
    cluster: &ValidatedCluster,
    holder: Holder,
    authority: &Pair,
    now: Duration,
) -> Result<Option<Pair>, rcgen::Error> {
    let usages = match holder {
        // Members call each other, and the operator is one to them. A client's certificate opens no port of members.
        Holder::Member(_) | Holder::Operator => {
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth]
        }
        Holder::Clients => vec![ExtendedKeyUsagePurpose::ClientAuth],
    };
    let subject = name(cluster, &common_name(cluster, holder));
    sign(cluster, subject, hosts(cluster, holder), usages, authority, now)
}

/// The same for the clients of a keyspace. Members read the keyspace from the name (`check_keyspace` in
/// `node/api/src/auth/access.rs`), so it opens no other one, and by `tenant` not the next one of that name.
pub(super) fn keyspace_certificate(
    cluster: &ValidatedCluster,
    keyspace: &str,
    tenant: &str,
    authority: &Pair,
    now: Duration,
) -> Result<Option<Pair>, rcgen::Error> {
    let mut subject = name(cluster, &format!("{CLIENT}@{keyspace}"));
    subject.push(DnType::OrganizationalUnitName, format!("{TENANT_UNIT_PREFIX}{tenant}"));
    let usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    sign(cluster, subject, Vec::new(), usages, authority, now)
}

/// The common name of the CAs that [`revocable_certificate`] makes.
pub(super) fn issuer_name(keyspace: &str) -> String {
    format!("{keyspace} clients")
}

/// A certificate for the clients of a keyspace, and a CA which has signed nothing else. `holder` tells that from the CAs of the
/// keyspace's other holders, whose keys a member would otherwise try one by one.
pub(super) fn revocable_certificate(
    cluster: &ValidatedCluster,
    keyspace: &str,
    holder: &str,
    now: Duration,
) -> Result<(Pair, Pair), rcgen::Error> {
    let (issuer_key, key) = (new_key()?, new_key()?);
    let mut issuer = authority_params(cluster);
    issuer.distinguished_name = name(cluster, &issuer_name(keyspace));
    issuer.distinguished_name.push(DnType::OrganizationalUnitName, holder);
    set_validity(&mut issuer, now.saturating_sub(AUTHORITY_CLOCK_ERROR), now + LIFE);
    let authority = pair(&issuer.self_signed(&issuer_key)?, &issuer_key);
    let mut params = CertificateParams::default();
    params.distinguished_name = name(cluster, &format!("{CLIENT}@{keyspace}"));
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    set_validity(&mut params, now.saturating_sub(CLOCK_ERROR), now + LIFE);
    let certificate = params.signed_by(&key, &Issuer::new(issuer, issuer_key))?;
    Ok((pair(&certificate, &key), authority))
}

fn sign(
    cluster: &ValidatedCluster,
    subject: DistinguishedName,
    hosts: Vec<String>,
    usages: Vec<ExtendedKeyUsagePurpose>,
    authority: &Pair,
    now: Duration,
) -> Result<Option<Pair>, rcgen::Error> {
    let Some(valid) = authority.chain().first().and_then(validity) else {
        return Ok(None);
    };
    let Some(key) = key_of(authority) else {
        return Ok(None);
    };
    let issuer = Issuer::new(params_of(cluster, authority), key);
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = subject;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages;
    set_validity(&mut params, now.saturating_sub(CLOCK_ERROR), valid.ends.min(now + LIFE));
    let key = new_key()?;
    let pair = pair(&params.signed_by(&key, &issuer)?, &key);
    // A person may have put another authority there, which has another name.
    let is_signed = signed(&pair.chain(), &bundle(&authority.certificate)).is_some();
    Ok(is_signed.then_some(pair))
}

/// The cluster with more hosts: the Services of its keyspaces, and its own Service's full name if Kubernetes has a domain of its
/// own. Only for the operator's CA: another issuer may refuse the names, or sign for other clusters of the namespace.
pub(super) fn in_domain(cluster: &ValidatedCluster, domain: Option<&str>) -> ValidatedCluster {
    let service = names::client_host(&cluster.name, crate::cluster::apply::namespace(cluster));
    let keyspaces = names::client_host("*", crate::cluster::apply::namespace(cluster));
    let mut cluster = cluster.clone();
    if let Some(tls) = cluster
        .tls
        .as_mut()
        .filter(|tls| tls.source == althing_crds::CertificateSource::Operator)
    {
        let other = domain.filter(|domain| *domain != DEFAULT_DOMAIN);
        tls.hosts.extend(other.map(|domain| format!("{service}.{domain}")));
        let full = format!("{keyspaces}.{}", domain.unwrap_or(DEFAULT_DOMAIN));
        tls.hosts.extend([keyspaces, full]);
    }
    cluster
}

/// The host names and addresses that a holder's certificate has.
pub(super) fn hosts(cluster: &ValidatedCluster, holder: Holder) -> Vec<String> {
    let namespace = cluster.namespace.as_deref().unwrap_or("default");
    let service = names::client_host(&cluster.name, namespace);
    let member = match holder {
        Holder::Member(ordinal) => {
            let peers = names::client_host(&names::peer_service(&cluster.name), namespace);
            if ordinal == build::SHARED_CERTIFICATE {
                format!("*.{peers}")
            } else {
                format!("{}.{peers}", ordinal.member(&cluster.name))
            }
        }
        // By this name members tell each other from others that the same authority has signed for.
        Holder::Operator => return vec![service],
        Holder::Clients => return Vec::new(),
    };
    let with_domain = [&service, &member].map(|host| format!("{host}.{DEFAULT_DOMAIN}"));
    // Pods of the namespace may leave out the rest, and `kubectl port-forward` leads to this machine.
    let short = [cluster.name.clone(), format!("{}.{namespace}", cluster.name)];
    let here = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let declared = cluster.tls.iter().flat_map(|tls| tls.hosts.iter().cloned());
    let hosts = [service, member]
        .into_iter()
        .chain(with_domain)
        .chain(short)
        .chain(here);
    hosts.chain(declared).collect()
}

fn common_name(cluster: &ValidatedCluster, holder: Holder) -> String {
    match holder {
        Holder::Member(ordinal) => ordinal.member(&cluster.name),
        Holder::Operator => OPERATOR.to_owned(),
        Holder::Clients => CLIENT.to_owned(),
    }
}

fn name(cluster: &ValidatedCluster, common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    if let Some(namespace) = &cluster.namespace {
        name.push(DnType::OrganizationName, namespace.as_str());
    }
    name.push(DnType::CommonName, common_name);
    name
}

pub(super) fn set_validity(params: &mut CertificateParams, begins: Duration, ends: Duration) {
    let epoch = date_time_ymd(1970, 1, 1);
    let whole = |time: Duration| Duration::from_secs(time.as_secs());
    params.not_before = epoch + whole(begins);
    params.not_after = epoch + whole(ends);
}

pub(super) fn pair(certificate: &rcgen::Certificate, key: &KeyPair) -> Pair {
    Pair {
        certificate: certificate.pem().into_bytes(),
        key: key.serialize_pem().into_bytes(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::inspect::{flaw, has_hosts};
    use super::*;
    use crate::cluster::build::fixtures::valid;
    use althing_plan::model::Ordinal;
    use serde_json::json;

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    #[test]
    fn members_are_valid_for_the_full_names_of_their_tenants_services() {
        let spec =
            serde_json::json!({"members": 1, "version": "0.1.0", "storage": {"size": "1Gi"}, "tls": {"mode": "Auto"}});
        for (domain, host) in [
            (None, "*.shop.svc.cluster.local"),
            (Some("example"), "*.shop.svc.example"),
        ] {
            let cluster = in_domain(&valid(spec.clone()), domain);
            assert!(hosts(&cluster, Holder::Member(build::SHARED_CERTIFICATE)).contains(&host.to_owned()));
        }
    }

    #[test]
    fn a_member_is_known_by_its_names_and_a_client_is_no_member() {
        let cluster = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "1Gi"},
            "tls": {"mode": "Auto", "hosts": ["*.example.com", "10.0.0.7"]}
        }));
        let authority = authority(&cluster, NOW).unwrap();
        let authorities = bundle(&authority.certificate);
        let make = |holder| certificate(&cluster, holder, &authority, NOW).unwrap().unwrap();
        let member = make(Holder::Member(Ordinal(1)));
        assert!(member.fits() && member.key != authority.key);
        let chain = member.chain();
        assert_eq!(flaw(&chain, &authorities, NOW), None);
        for (host, expected) in [
            ("orders.shop.svc", true),
            ("orders-1.orders-peers.shop.svc", true),
            ("orders-2.orders-peers.shop.svc", false),
            ("eu.example.com", true),
            ("10.0.0.7", true),
            ("127.0.0.1", true),
            ("10.0.0.8", false),
        ] {
            assert_eq!(has_hosts(&chain[0], &[host.to_owned()]), expected, "{host}");
        }
        assert!(has_hosts(&chain[0], &hosts(&cluster, Holder::Member(Ordinal(1)))));
        let operator = make(Holder::Operator).chain();
        assert_eq!(flaw(&operator, &authorities, NOW), None);
        // Members have `--peer-allowed-hosts` with this name.
        assert!(has_hosts(&operator[0], &["orders.shop.svc".to_owned()]));
        let tenant = keyspace_certificate(&cluster, "blue", "00000000000000aa-2", &authority, NOW)
            .unwrap()
            .unwrap();
        for client in [make(Holder::Clients), tenant] {
            let flaw = flaw(&client.chain(), &authorities, NOW);
            assert!(flaw.is_some_and(|flaw| flaw.contains("for clients and for servers")));
            assert!(!has_hosts(&client.chain()[0], &["orders.shop.svc".to_owned()]));
        }
    }

    #[test]
    fn all_keys_are_of_p_256() {
        let cluster = build::fixtures::cluster();
        let ca = authority(&cluster, NOW).unwrap();
        let member = certificate(&cluster, Holder::Member(Ordinal(0)), &ca, NOW)
            .unwrap()
            .unwrap();
        let (tenant, issuer) = revocable_certificate(&cluster, "blue", "", NOW).unwrap();
        for pair in [root().unwrap(), ca, member, tenant, issuer] {
            assert_eq!(key_of(&pair).unwrap().algorithm(), &PKCS_ECDSA_P256_SHA256);
        }
    }

    #[test]
    fn a_certificate_ends_no_later_than_its_authority() {
        let cluster = build::fixtures::cluster();
        let authority = authority(&cluster, NOW).unwrap();
        let end = |pair: &Pair| validity(&pair.chain()[0]).unwrap().ends;
        assert_eq!(end(&authority), NOW + AUTHORITY_LIFE);
        let at = |now| {
            end(&certificate(&cluster, Holder::Operator, &authority, now)
                .unwrap()
                .unwrap())
        };
        assert_eq!(at(NOW), NOW + LIFE);
        assert_eq!(at(NOW + AUTHORITY_LIFE - LIFE / 2), NOW + AUTHORITY_LIFE);
    }

    #[test]
    fn an_authority_that_another_program_has_made_signs_nothing() {
        let cluster = build::fixtures::cluster();
        let mut other = cluster.clone();
        other.namespace = Some("events".into());
        let mut authority = authority(&other, NOW).unwrap();
        let signs = |authority: &Pair| {
            certificate(&cluster, Holder::Operator, authority, NOW)
                .unwrap()
                .is_some()
        };
        assert!(!signs(&authority));
        authority.key = b"-----BEGIN RSA PRIVATE KEY-----\neA==\n-----END RSA PRIVATE KEY-----".to_vec();
        assert!(!signs(&authority));
    }
}
