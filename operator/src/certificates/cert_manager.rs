//! Certificates from cert-manager: one for all members, and one for clients.
//!
//! cert-manager renews each of them when its own time is over, and does not look at the authority that has signed it. So
//! they could be of different authorities for weeks after the issuer has got another one, or of one that has ended, and
//! members and clients would refuse each other. cert-manager is asked for them anew then.

use std::collections::BTreeSet;
use std::time::Duration;

use althing_crds::{IssuerRef, ValidatedCluster, names};
use althing_plan::Reason;
use althing_plan::certificates::Validity;
use althing_plan::model::Held;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::certificate_specs::{OPTIONAL_FIELDS, keep_named_members, wanted};
use super::inspect::{Bundle, Pair, lasts, signed, validity};
use super::provided::{self, Found, Provided, judge, refused};
use super::secrets::{MemberFiles, OWN, pair, trusted};
use crate::cluster::apply::namespace;
use crate::cluster::build;
use crate::context::{Context, FIELD_MANAGER};
use crate::error::{Error, is_not_found};
use crate::ownership::{Owner, owner};

/// cert-manager is not asked for a certificate anew earlier than this after it has issued it: some issuers have several
/// authorities, and the next certificate would be no better.
const PAUSE: Duration = Duration::from_secs(3600);
/// The annotation of Secrets that cert-manager writes, with the name of their Certificate.
const CERTIFICATE_NAME: &str = "cert-manager.io/certificate-name";
/// The condition of a Certificate by which it is issued anew. `cmctl renew` sets it too.
const ISSUING: &str = "Issuing";

/// A certificate as cert-manager has issued it.
struct Issued {
    /// That of the Certificate and of its Secret.
    name: String,
    pair: Pair,
    /// The authorities beside it.
    trusted: Bundle,
    /// When it is valid by itself.
    valid: Validity,
    /// When members and clients accept it.
    lasts: Validity,
}

impl Issued {
    /// `None` if it cannot be read.
    fn read(name: String, secret: &Secret) -> Option<Self> {
        let (pair, trusted) = (pair(secret, OWN)?, trusted(secret));
        let chain = pair.chain();
        Some(Self {
            name,
            valid: validity(chain.first()?)?,
            lasts: lasts(&chain, &trusted)?,
            pair,
            trusted,
        })
    }
}

/// Asks cert-manager for certificates, and reads the members' one. `present` is what members have now.
pub(super) async fn find(
    context: &Context,
    cluster: &ValidatedCluster,
    issuer: &IssuerRef,
    present: &MemberFiles,
    now: Duration,
) -> Found {
    // Members go on with what they have, whatever happens to cert-manager.
    if let Err(error) = ask(context, cluster, issuer).await {
        return Ok(Err(pending(error.to_string())));
    }
    let name = names::issued_secret(&cluster.name);
    let Some(secret) = provided::find(context, cluster, &name).await? else {
        return Ok(Err(pending(format!(
            "cert-manager has not signed the members' certificate yet; `kubectl describe certificate {name}` says why"
        ))));
    };
    let for_clients = names::issued_client_secret(&cluster.name);
    let clients = provided::find(context, cluster, &for_clients).await?;
    let clients = clients.and_then(|secret| Issued::read(for_clients, &secret));
    if let Some(members) = Issued::read(name.clone(), &secret) {
        for name in overdue(&members, clients.as_ref(), now) {
            if let Err(error) = renew(context, cluster, name).await {
                tracing::warn!(cluster = cluster.name, %error, "cert-manager cannot be asked for a certificate anew");
            }
        }
    }
    let provided = judge(&secret, &name, cluster, now).map_err(refused);
    Ok(provided.and_then(|provided| beside(provided, clients.as_ref(), present, now)))
}

fn pending(message: String) -> Held {
    Held {
        reason: Reason::CertificatePending,
        message,
        passes: true,
    }
}

/// The names of certificates that should be issued anew, although cert-manager sees no reason. Pure.
fn overdue<'a>(members: &'a Issued, clients: Option<&'a Issued>, now: Duration) -> BTreeSet<&'a str> {
    let all = [Some(members), clients].into_iter().flatten();
    let outlives_authority = all.filter(|one| one.lasts.is_due(now));
    // Clients know the authority of their own certificate alone. The older one of the two is of the older authority. Some
    // issuers name none, and may refuse to sign often.
    let strangers = clients.filter(|clients| {
        let is_known = signed(&members.pair.chain(), &clients.trusted).is_some();
        !is_known && !clients.trusted.is_empty()
    });
    let older = strangers.map(|clients| {
        if clients.valid.begins < members.valid.begins {
            clients
        } else {
            members
        }
    });
    let overdue = outlives_authority.chain(older);
    let overdue = overdue.filter(|one| !one.valid.is_due(now) && one.valid.begins + PAUSE <= now);
    overdue.map(|one| one.name.as_str()).collect()
}

/// Compares the members' new certificate with what clients have. The error says why members do not get it yet. Pure.
fn beside(
    mut provided: Provided,
    clients: Option<&Issued>,
    present: &MemberFiles,
    now: Duration,
) -> Result<Provided, Held> {
    let Some(clients) = clients else {
        return Ok(provided);
    };
    let accept = |pair: &Pair| {
        let signed = signed(&pair.chain(), &clients.trusted);
        signed.is_some_and(|signed| now < signed.valid.ends)
    };
    if !accept(&provided.pair) && present.pairs.values().any(accept) {
        let name = &clients.name;
        return Err(pending(format!(
            "clients would refuse the members' new certificate, because Secret {name} has another authority; cert-manager is \
             asked to issue what that Secret has anew, as `cmctl renew {name}` does"
        )));
    }
    // Members accept what clients have until there is something newer for them.
    provided.trusted.extend(clients.trusted.clone());
    Ok(provided)
}

fn certificates(context: &Context, cluster: &ValidatedCluster) -> Api<DynamicObject> {
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate"));
    Api::namespaced_with(context.client.clone(), namespace(cluster), &kind)
}

/// Asks cert-manager to issue a certificate anew.
async fn renew(context: &Context, cluster: &ValidatedCluster, name: &str) -> Result<(), Error> {
    let certificates = certificates(context, cluster);
    let doing = format!("ask for Certificate {name} anew");
    let found = certificates.get(name).await.map_err(Error::kube(doing.clone()))?;
    let status = &found.data["status"];
    let mut conditions = status["conditions"].as_array().cloned().unwrap_or_default();
    let is_issuing = |condition: &Value| condition["type"] == ISSUING && condition["status"] == "True";
    // After a failure it tries again in its own time.
    if conditions.iter().any(is_issuing) || !status["lastFailureTime"].is_null() {
        return Ok(());
    }
    conditions.retain(|condition| condition["type"] != ISSUING);
    conditions.push(json!({
        "type": ISSUING,
        "status": "True",
        "reason": "ManuallyTriggered",
        "message": "the issuer has another authority by now",
        "lastTransitionTime": Time(Timestamp::now()),
        "observedGeneration": found.metadata.generation,
    }));
    let version = found.resource_version();
    let patch = json!({"metadata": {"resourceVersion": version}, "status": {"conditions": conditions}});
    let how = PatchParams::default();
    let asked = certificates.patch_status(name, &how, &Patch::Merge(&patch)).await;
    asked.map_err(Error::kube(doing))?;
    tracing::info!(
        cluster = cluster.name,
        certificate = name,
        "cert-manager is asked for it anew"
    );
    Ok(())
}

/// Fails if cert-manager would write over a Secret that it has not made. Pure.
fn check_secret(found: Option<&Secret>, name: &str, cluster: &ValidatedCluster) -> Result<(), Error> {
    let certificate = |secret: &Secret| secret.annotations().get(CERTIFICATE_NAME).cloned();
    match found {
        Some(secret) if certificate(secret).as_deref() != Some(name) => Err(Error::NameTaken {
            object: format!("Secret {name}"),
            owner: "something else than cert-manager".to_owned(),
            cluster: cluster.name.clone(),
        }),
        Some(_) | None => Ok(()),
    }
}

/// Asks cert-manager for the members' certificate, and for one for clients.
async fn ask(context: &Context, cluster: &ValidatedCluster, issuer: &IssuerRef) -> Result<(), Error> {
    for (name, mut spec) in wanted(cluster, issuer) {
        let certificates = certificates(context, cluster);
        let found = certificates.get_opt(&name).await;
        let found = found.map_err(Error::kube(format!("read Certificate {name}")))?;
        match &found {
            Some(found) => {
                let owner = owner(&found.metadata, &cluster.name, cluster.uid.as_deref());
                owner.check(format!("Certificate {name}"), &cluster.name)?;
                // Garbage collection deletes one of an earlier declaration, and never one without an owner.
                let present = &found.data["spec"];
                keep_named_members(cluster, &mut spec, present);
                let has_no_more = OPTIONAL_FIELDS.iter().all(|field| present[field] == spec[field]);
                if owner == Owner::Cluster
                    && includes(present, &spec)
                    && has_no_more
                    && build::has_metadata(cluster, &found.metadata)
                {
                    continue;
                }
            }
            None => check_secret(provided::find(context, cluster, &name).await?.as_ref(), &name, cluster)?,
        }
        let mut metadata = build::metadata(cluster, name.clone());
        metadata.uid = found.as_ref().and_then(ResourceExt::uid);
        let body =
            json!({"apiVersion": "cert-manager.io/v1", "kind": "Certificate", "metadata": metadata, "spec": spec});
        let how = PatchParams {
            force: found.is_some(),
            ..PatchParams::apply(FIELD_MANAGER)
        };
        certificates
            .patch(&name, &how, &Patch::Apply(&body))
            .await
            .map_err(|error| {
                let hint = if is_not_found(&error) {
                    "; is cert-manager installed?"
                } else {
                    ""
                };
                Error::kube(format!("apply Certificate {name}{hint}"))(error)
            })?;
    }
    Ok(())
}

/// Whether an object has all wanted fields. cert-manager may add others.
fn includes(found: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Object(fields) => fields.iter().all(|(name, value)| includes(&found[name], value)),
        Value::Array(_) | Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => found == wanted,
    }
}

#[cfg(test)]
mod tests {
    use super::super::issue;
    use super::*;
    use crate::cluster::build::fixtures::cluster;
    use althing_plan::certificates::{AuthorityId, Holder};
    use althing_plan::model::Ordinal;
    use expect_test::expect;
    use k8s_openapi::ByteString;

    const NOW: Duration = Duration::from_secs(1_800_000_000);
    const DAY: Duration = Duration::from_secs(86400);

    /// As cert-manager has issued it at this time.
    fn issued(name: &str, authority: &Pair, at: Duration) -> Issued {
        let made = issue::certificate(&cluster(), Holder::Member(Ordinal(0)), authority, at);
        let made = made.unwrap().unwrap();
        let data = json!({
            "tls.crt": ByteString(made.certificate),
            "tls.key": ByteString(made.key),
            "ca.crt": ByteString(authority.certificate.clone()),
        });
        let secret = serde_json::from_value(json!({"metadata": {}, "data": data})).unwrap();
        Issued::read(name.to_owned(), &secret).unwrap()
    }

    #[test]
    fn cert_manager_is_asked_anew_when_members_and_clients_would_refuse_each_other() {
        let [old, new] = [0, 1].map(|_| issue::authority(&cluster(), NOW).unwrap());
        let asked = |members: &Issued, clients: &Issued, days: u32| {
            let names = overdue(members, Some(clients), NOW + DAY * days);
            names.into_iter().map(str::to_owned).collect::<Vec<_>>()
        };
        let none = Vec::<String>::new();
        let (members, clients) = (issued("members", &old, NOW), issued("clients", &old, NOW));
        assert_eq!(asked(&members, &clients, 60), none);
        let renewed = |name| issued(name, &new, NOW + DAY * 60);
        assert_eq!(asked(&renewed("members"), &clients, 61), ["clients"]);
        assert_eq!(asked(&members, &renewed("clients"), 61), ["members"]);
        assert_eq!(asked(&renewed("members"), &renewed("clients"), 61), none);
        let mut unnamed = issued("clients", &old, NOW);
        unnamed.trusted.clear();
        assert_eq!(asked(&renewed("members"), &unnamed, 61), none);
        // cert-manager renews the older one now.
        assert_eq!(asked(&members, &renewed("clients"), 300), none);
        let mut ends_early = members;
        ends_early.lasts.ends = NOW + DAY * 90;
        assert_eq!(asked(&ends_early, &clients, 50), none);
        assert_eq!(asked(&ends_early, &clients, 61), ["members"]);
    }

    #[test]
    fn members_keep_a_certificate_that_clients_accept_until_clients_know_the_next_authority() {
        let [old, new, own] = [0, 1, 2].map(|_| issue::authority(&cluster(), NOW).unwrap());
        let issued = |authority| issued("x", authority, NOW);
        let next = issued(&new);
        let judged = |clients: &Issued, present: &Pair, now: Duration| {
            let provided = Provided {
                pair: next.pair.clone(),
                signer: AuthorityId("new".into()),
                trusted: next.trusted.clone(),
            };
            let present = MemberFiles {
                pairs: [(Holder::Operator, present.clone())].into(),
                ..MemberFiles::default()
            };
            let judged = beside(provided, Some(clients), &present, now);
            judged
                .map(|provided| provided.trusted.len())
                .map_err(|held| held.reason)
        };
        let before = issued(&old);
        assert_eq!(judged(&before, &before.pair, NOW), Err(Reason::CertificatePending));
        // It has ended, so clients refuse it anyway. What they show stays good.
        assert_eq!(judged(&before, &before.pair, NOW + DAY * 400), Ok(2));
        assert_eq!(judged(&next, &before.pair, NOW), Ok(1));
        // Clients of the operator's own authority do not use this Secret yet.
        assert_eq!(judged(&before, &issued(&own).pair, NOW), Ok(2));
    }

    #[test]
    fn a_secret_that_cert_manager_has_not_made_is_not_written_over() {
        let check = |metadata: Value| {
            let secret: Secret = serde_json::from_value(json!({"metadata": metadata})).unwrap();
            check_secret(Some(&secret), "orders-issued", &cluster())
        };
        assert!(check_secret(None, "orders-issued", &cluster()).is_ok());
        assert!(check(json!({"annotations": {CERTIFICATE_NAME: "orders-issued"}})).is_ok());
        let refused = check(json!({})).unwrap_err().to_string();
        assert!(refused.contains("Secret orders-issued exists already"), "{refused}");
    }

    #[test]
    fn cert_manager_is_asked_for_a_certificate_with_the_members_names_and_for_a_clients() {
        let issuer = IssuerRef {
            name: "company".into(),
            kind: "ClusterIssuer".into(),
            group: "cert-manager.io".into(),
        };
        let [members, clients] = wanted(&cluster(), &issuer);
        expect![[r#"
            commonName: orders.shop.svc
            dnsNames:
            - orders
            - orders.shop
            - orders.shop.svc
            - orders.shop.svc.cluster.local
            - "*.orders-peers.shop.svc"
            - localhost
            ipAddresses:
            - "127.0.0.1"
            issuerRef:
              group: cert-manager.io
              kind: ClusterIssuer
              name: company
            privateKey:
              algorithm: ECDSA
              rotationPolicy: Always
              size: 256
            secretName: orders-issued
            secretTemplate:
              annotations:
                argocd.argoproj.io/compare-options: IgnoreExtraneous
                argocd.argoproj.io/sync-options: Prune=false,Delete=false
                kustomize.toolkit.fluxcd.io/prune: disabled
              labels:
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/managed-by: althing-operator
                app.kubernetes.io/name: althing
            usages:
            - digital signature
            - server auth
            - client auth
        "#]]
        .assert_eq(&build::fixtures::yaml(&members.1));
        assert_eq!(
            (clients.0.as_str(), &clients.1["commonName"]),
            ("orders-issued-client", &json!("root"))
        );
        let mut found = members.1.clone();
        found["renewBefore"] = json!("720h");
        assert!(includes(&found, &members.1) && !includes(&found, &clients.1));
    }
}
