//! Certificates from elsewhere: a Secret that a person writes, or cert-manager (`cert_manager.rs`). Its certificate is for all
//! members. It is checked before any member sees it, because one that others refuse would cut the members off from each
//! other.

use std::time::Duration;

use althing_crds::{ValidatedCluster, names};
use althing_plan::Reason;
use althing_plan::certificates::AuthorityId;
use althing_plan::model::Held;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;

use super::inspect::{Bundle, Pair, flaw, has_hosts, overlooked, signed};
use super::secrets::{OWN, entry, pair, trusted};
use crate::cluster::apply::namespace;
use crate::context::Context;
use crate::error::Error;

/// A certificate for all members that is fit for use.
#[derive(Clone)]
pub(super) struct Provided {
    pub(super) pair: Pair,
    /// The authority that has signed it.
    pub(super) signer: AuthorityId,
    /// All authorities of its Secret.
    pub(super) trusted: Bundle,
}

/// What can be had now; the inner error says why there is nothing that members can use.
pub(super) type Found = Result<Result<Provided, Held>, Error>;

/// Reads the Secret that a person provides.
pub(super) async fn by_a_person(context: &Context, cluster: &ValidatedCluster, name: &str, now: Duration) -> Found {
    let secret = find(context, cluster, name).await?;
    let judged = match secret {
        Some(secret) => judge(&secret, name, cluster, now),
        None => Err(format!(
            "spec.tls.secretName names {name}, and there is no such Secret; create it with tls.crt, tls.key and ca.crt"
        )),
    };
    Ok(judged.map_err(refused))
}

/// What members do not get, and why.
pub(super) fn refused(message: String) -> Held {
    Held {
        reason: Reason::CertificateRefused,
        message,
        passes: false,
    }
}

/// Reads a Secret, whatever its owner is.
pub(super) async fn find(context: &Context, cluster: &ValidatedCluster, name: &str) -> Result<Option<Secret>, Error> {
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace(cluster));
    let doing = format!("read Secret {name}");
    secrets.get_opt(name).await.map_err(Error::kube(doing))
}

/// Checks what a Secret holds. The error is for people. Pure.
pub(super) fn judge(
    secret: &Secret,
    name: &str,
    cluster: &ValidatedCluster,
    now: Duration,
) -> Result<Provided, String> {
    let Some(pair) = pair(secret, OWN) else {
        return Err(format!(
            "Secret {name} must have a certificate in tls.crt and its key in tls.key"
        ));
    };
    // Members get the first two as they are. The authorities are written anew.
    let [certificate, key] = OWN;
    for (file, is_rewritten) in [(certificate, false), (key, false), (names::ENTRY_AUTHORITIES, true)] {
        let pem = entry(secret, file).unwrap_or_default();
        if let Some(reason) = overlooked(&pem, is_rewritten) {
            return Err(format!("{file} in Secret {name} has a part that {reason}"));
        }
    }
    let trusted = trusted(secret);
    if trusted.is_empty() {
        return Err(format!(
            "Secret {name} must have the authorities of members and clients in ca.crt, in PEM"
        ));
    }
    let chain = pair.chain();
    if let Some(flaw) = flaw(&chain, &trusted, now) {
        return Err(format!("the certificate in Secret {name} {flaw}"));
    }
    if !pair.fits() {
        return Err(format!(
            "the certificate and the key in Secret {name} do not belong together"
        ));
    }
    let host = names::client_host(&cluster.name, namespace(cluster));
    let has_host = chain
        .first()
        .is_some_and(|certificate| has_hosts(certificate, std::slice::from_ref(&host)));
    if !has_host {
        return Err(format!(
            "the certificate in Secret {name} must have the host name {host}, by which clients and the operator know the members"
        ));
    }
    let signed = signed(&chain, &trusted);
    let signed = signed.ok_or_else(|| format!("no authority in Secret {name} has signed its certificate"))?;
    Ok(Provided {
        pair,
        signer: signed.by,
        trusted,
    })
}

#[cfg(test)]
mod tests {
    use super::super::issue;
    use super::*;
    use crate::cluster::build::fixtures::cluster;
    use althing_plan::certificates::Holder;
    use althing_plan::model::Ordinal;
    use expect_test::expect;
    use serde_json::json;

    const NOW: Duration = Duration::from_secs(1_800_000_000);
    const YEARS: Duration = Duration::from_secs(5 * 365 * 86400);

    #[test]
    fn a_secret_is_refused_before_a_member_sees_it_and_the_message_says_what_is_wrong() {
        let cluster = cluster();
        let [authority, foreign] = [0, 1].map(|_| issue::authority(&cluster, NOW).unwrap());
        let make = |holder| issue::certificate(&cluster, holder, &authority, NOW).unwrap().unwrap();
        let (member, client) = (make(Holder::Member(Ordinal(0))), make(Holder::Clients));
        let judged_for = |cluster: &ValidatedCluster, pair: &Pair, authorities: &Pair, now: Duration| {
            let data = json!({
                "tls.crt": k8s_openapi::ByteString(pair.certificate.clone()),
                "tls.key": k8s_openapi::ByteString(pair.key.clone()),
                "ca.crt": k8s_openapi::ByteString(authorities.certificate.clone()),
            });
            let secret = serde_json::from_value(json!({"metadata": {}, "data": data})).unwrap();
            judge(&secret, "orders-tls", cluster, now).map_or_else(|message| message, |_| "fine".to_owned())
        };
        let judged = |pair: &Pair, authorities: &Pair, now| judged_for(&cluster, pair, authorities, now);
        let mut other = cluster.clone();
        other.name = "events".into();
        let swapped = Pair {
            key: client.key.clone(),
            ..member.clone()
        };
        // `cat member.crt ca.crt`, and the first one has no newline at its end.
        let joined = Pair {
            certificate: [member.certificate.trim_ascii_end(), &authority.certificate].concat(),
            ..member.clone()
        };
        let told = [
            judged(&member, &authority, NOW),
            judged(&member, &foreign, NOW),
            judged(&member, &authority, NOW + YEARS),
            judged(&client, &authority, NOW),
            judged_for(&other, &member, &authority, NOW),
            judged(&swapped, &authority, NOW),
            judged(&joined, &authority, NOW),
        ];
        expect![[r#"
            fine
            the certificate in Secret orders-tls is malformed, or not signed by an authority of ca.crt
            the certificate in Secret orders-tls has ended
            the certificate in Secret orders-tls must be meant for clients and for servers (extended key usage), because members are both
            the certificate in Secret orders-tls must have the host name events.shop.svc, by which clients and the operator know the members
            the certificate and the key in Secret orders-tls do not belong together
            tls.crt in Secret orders-tls has a part that does not begin on a line of its own; is there no newline before it?
        "#]]
        .assert_eq(&(told.join("\n") + "\n"));
        let empty = judge(&Secret::default(), "orders-tls", &cluster, NOW).err();
        assert!(empty.is_some_and(|message| message.contains("tls.crt")));
    }
}
