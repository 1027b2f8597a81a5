//! The CA that all tenants of a namespace trust. It signs each cluster's CA for server use only, and members show that signature
//! behind their certificates. So a tenant's clients accept the members of every cluster, and no member accepts another cluster's.
//!
//! Contract: the Secret has no owner, and the operator never changes it. A ConfigMap of the same name has its certificate, and tells a
//! lost root from the first one: there is a new root only when both are gone. It also keeps a replaced root from coming back with an old backup.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_crds::{ValidatedCluster, names};
use althing_plan::Reason;
use althing_plan::certificates::{AuthorityId, Holder};
use althing_plan::model::{Held, Ordinal};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::Api;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};

use super::inspect::{Bundle, Pair, bundle, is_root_signature, leads_to, root_signature, signed, to_pem, validity};
use super::secrets::{self, OWN};
use super::{Files, contact, issue, now, provided};
use crate::cluster::apply::namespace;
use crate::cluster::build;
use crate::cluster::outcome::Outcome;
use crate::context::{Context, FIELD_MANAGER};
use crate::error::{Error, is_conflict};

/// A signature is renewed when less than this is left of [`issue::SIGNATURE_LIFE`], so the operator may be away for as long.
const LEFT_AT_RENEWAL: Duration = Duration::from_secs(60 * 86400);
/// The most signatures of replaced roots that members show. Each is in every handshake.
const FORMER_SIGNATURES_MAX: usize = 3;

pub(crate) struct TrustRoot {
    pair: Pair,
    /// Its certificate.
    pub(super) anchor: Bundle,
}

impl TrustRoot {
    /// Reads the root of a cluster's namespace, or makes the first one. The inner error says why there is none to use.
    pub(crate) async fn keep(context: &Context, cluster: &ValidatedCluster) -> Result<Result<Self, Held>, Error> {
        let (name, namespace) = (names::TRUST_ROOT, namespace(cluster));
        let records: Api<ConfigMap> = Api::namespaced(context.client.clone(), namespace);
        // Read before the Secret, and written after it: a root that another turn makes meanwhile does not look lost.
        let record = records.get_opt(name).await;
        let record = record.map_err(Error::kube(format!("read ConfigMap {name}")))?;
        let secret = match provided::find(context, cluster, name).await? {
            Some(secret) => secret,
            None if record.is_none() => create(context, cluster).await?,
            None => return Ok(Err(unavailable("is lost", namespace))),
        };
        let Some(root) = secrets::pair(&secret, OWN).filter(issue::is_root).map(Self::of) else {
            return Ok(Err(unavailable("has no root that the operator has made", namespace)));
        };
        let recorded = record
            .as_ref()
            .and_then(|record| record.data.as_ref()?.get(names::ENTRY_AUTHORITIES));
        let recorded = recorded.map(|pem| bundle(pem.as_bytes())).unwrap_or_default();
        if !recorded.is_empty() && recorded != root.anchor {
            return Ok(Err(not_recorded(namespace)));
        }
        let data = Some(BTreeMap::from([(
            names::ENTRY_AUTHORITIES.to_owned(),
            root.certificate(),
        )]));
        if record.is_none_or(|record| record.data != data) {
            let record = ConfigMap {
                metadata: metadata(cluster),
                data,
                ..ConfigMap::default()
            };
            let how = PatchParams::apply(FIELD_MANAGER).force();
            let written = records.patch(name, &how, &Patch::Apply(&record)).await;
            written.map_err(Error::kube(format!("write ConfigMap {name}")))?;
        }
        Ok(Ok(root))
    }

    /// In PEM.
    pub(crate) fn certificate(&self) -> String {
        String::from_utf8_lossy(&self.pair.certificate).into_owned()
    }

    fn of(pair: Pair) -> Self {
        let anchor = bundle(&pair.certificate);
        Self { pair, anchor }
    }

    /// Whether a member's certificate lacks a signature of this root, or has one that is due.
    pub(super) fn must_sign(&self, member: &Pair, now: Duration) -> bool {
        let chain = member.chain();
        let is_fresh =
            root_signature(&chain).is_some_and(|valid| valid.begins <= now && now + LEFT_AT_RENEWAL < valid.ends);
        !is_fresh || !leads_to(&chain[0], &chain[1], &self.anchor)
    }

    /// The signatures of replaced roots behind a member's certificate, unless they have ended.
    fn former_signatures(&self, member: &Pair, now: Duration) -> Bundle {
        let (chain, mut signatures) = (member.chain(), bundle(&member.certificate));
        signatures.retain(|_, signature| {
            let signature = &signature.certificate;
            is_root_signature(signature)
                && validity(signature).is_some_and(|valid| now < valid.ends)
                && chain.first().is_some_and(|own| !leads_to(own, signature, &self.anchor))
        });
        signatures
    }
}

fn unavailable(flaw: &str, namespace: &str) -> Held {
    let name = names::TRUST_ROOT;
    Held {
        reason: Reason::SecretUnavailable,
        message: format!(
            "Secret {name}, the trust root of this namespace's tenants, {flaw}; restore it. For a new root, after which the clients of all \
             tenants must restart, run `kubectl delete secret,configmap {name} --ignore-not-found --namespace {namespace}`"
        ),
        passes: false,
    }
}

fn not_recorded(namespace: &str) -> Held {
    let name = names::TRUST_ROOT;
    Held {
        reason: Reason::SecretUnavailable,
        message: format!(
            "Secret {name} has another trust root than the one in use, perhaps one that was replaced; restore the newest backup of it. \
             If tenants are to trust this one, run `kubectl delete configmap {name} --namespace {namespace}`, and restart their clients"
        ),
        passes: false,
    }
}

/// With the `spec.inheritedMetadata` of the cluster that writes: an admission policy may demand it.
fn metadata(cluster: &ValidatedCluster) -> ObjectMeta {
    let mut metadata = ObjectMeta {
        name: Some(names::TRUST_ROOT.to_owned()),
        namespace: cluster.namespace.clone(),
        labels: Some([("app.kubernetes.io/managed-by".to_owned(), names::MANAGED_BY.to_owned())].into()),
        ..ObjectMeta::default()
    };
    build::inherit(cluster, &mut metadata);
    build::mark_unprunable(&mut metadata);
    metadata
}

/// Returns the Secret of whichever turn was the first to create it.
async fn create(context: &Context, cluster: &ValidatedCluster) -> Result<Secret, Error> {
    let (name, namespace) = (names::TRUST_ROOT, namespace(cluster));
    let root = issue::root().map_err(|error| Error::Certificate(error.to_string()))?;
    let entries = secrets::entries(OWN, &root).map(|(entry, bytes)| (entry, ByteString(bytes)));
    let secret = Secret {
        metadata: metadata(cluster),
        type_: Some(secrets::TLS.to_owned()),
        data: Some(entries.into()),
        ..Secret::default()
    };
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    match secrets.create(&PostParams::default(), &secret).await {
        Err(error) if is_conflict(&error) => secrets.get(name).await,
        created => created.inspect(|_| tracing::info!(namespace, secret = name, "the namespace has a new trust root")),
    }
    .map_err(Error::kube(format!("create Secret {name}")))
}

impl Files<'_> {
    /// Puts the root's signature of `signer` behind a member's new certificate. Those of replaced roots follow until they end, for
    /// clients that have not restarted yet.
    pub(super) fn with_root_signatures(&self, mut member: Pair, signer: &AuthorityId) -> Result<Pair, Error> {
        let (Some(root), now) = (&self.root, now()) else {
            return Ok(member);
        };
        let signature = issue::root_signature(self.cluster, self.key_of(signer)?, &root.pair, now);
        member.certificate.extend(self.made(signature)?);
        let is_of_signer =
            |pair: &&Pair| signed(&pair.chain(), &self.members.trusted).is_some_and(|signed| signed.by == *signer);
        let present = self.member_pairs().filter(is_of_signer);
        // One member's are enough: each has its own signature of every root.
        let former = present
            .map(|pair| root.former_signatures(pair, now))
            .max_by_key(Bundle::len);
        let former: Bundle = former.into_iter().flatten().take(FORMER_SIGNATURES_MAX).collect();
        member.certificate.extend(to_pem(&former));
        Ok(member)
    }

    fn member_pairs(&self) -> impl Iterator<Item = &Pair> {
        let pairs = self.members.pairs.iter();
        pairs.filter_map(|(holder, pair)| matches!(holder, Holder::Member(_)).then_some(pair))
    }

    /// When members stop serving the clients that know only a replaced root; `None` if they serve no such clients.
    pub(super) fn former_root_ends(&self, now: Duration) -> Option<Duration> {
        let root = self.root.as_ref()?;
        let former = self.member_pairs().flat_map(|pair| root.former_signatures(pair, now));
        let valid = former.filter_map(|(_, signature)| validity(&signature.certificate));
        valid.map(|valid| valid.ends).min()
    }

    /// The root, while not every member is known to show its signature.
    pub(super) fn awaited_root(&self) -> Option<&TrustRoot> {
        self.root.as_ref().filter(|root| root.anchor != self.members.shown_root)
    }

    /// Records the root once every member shows its signature. Tenants need no other CA from then on.
    pub(super) async fn confirm_root(&mut self, pods: &BTreeMap<Ordinal, Pod>, outcome: &mut Outcome) {
        let (Some(root), Some(operator)) = (self.awaited_root(), self.members.pairs.get(&Holder::Operator)) else {
            return;
        };
        if self.member_pairs().any(|pair| root.must_sign(pair, now())) {
            return;
        }
        let client = contact::client(self.cluster, operator, &root.anchor);
        if !self.missing_answers(client.as_ref(), pods).await.is_empty() {
            return;
        }
        let anchor = root.anchor.clone();
        let before = std::mem::replace(&mut self.members.shown_root, anchor);
        let written = self.write(self.members.secret(self.cluster)).await;
        if !outcome.enter("RecordTrustRoot", None, written) {
            self.members.shown_root = before;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::inspect::lasts;
    use super::*;
    use althing_tls::{CaBundle, Purpose};
    use rustls::pki_types::UnixTime;

    const NOW: Duration = Duration::from_secs(1_800_000_000);
    const DAY: Duration = Duration::from_secs(86400);

    /// A root, a cluster's CA, and a member's chain.
    fn made() -> (TrustRoot, Bundle, Pair) {
        let (cluster, root) = (build::fixtures::cluster(), TrustRoot::of(issue::root().unwrap()));
        let ca = issue::authority(&cluster, NOW).unwrap();
        let mut member = issue::certificate(&cluster, Holder::Member(Ordinal(0)), &ca, NOW)
            .unwrap()
            .unwrap();
        assert!(root.must_sign(&member, NOW));
        member
            .certificate
            .extend(issue::root_signature(&cluster, &ca, &root.pair, NOW).unwrap().unwrap());
        (root, bundle(&ca.certificate), member)
    }

    #[test]
    fn the_root_vouches_for_servers_only_and_not_for_long() {
        let (root, ca, member) = made();
        let accepts = |trusted: &Bundle, purpose, day: u32| {
            let cas = CaBundle::new(trusted.values().map(|ca| ca.certificate.clone()).collect()).unwrap();
            let (chain, at) = (member.chain(), UnixTime::since_unix_epoch(NOW + DAY * day));
            cas.verify(&chain[0], &chain[1..], purpose, at).is_ok()
        };
        assert!(accepts(&root.anchor, Purpose::Server, 89));
        assert!(!accepts(&root.anchor, Purpose::Server, 91));
        assert!(!accepts(&root.anchor, Purpose::Client, 0));
        // Members need no signature of the root.
        assert!(accepts(&ca, Purpose::Client, 91) && accepts(&ca, Purpose::Server, 91));
        assert_eq!(
            lasts(&member.chain(), &ca).unwrap().ends,
            NOW + DAY * 90,
            "the condition warns of it"
        );
    }

    #[test]
    fn a_signature_is_renewed_after_a_month_and_that_of_a_replaced_root_stays_until_it_ends() {
        let ((root, _, member), (next, _, _)) = (made(), made());
        assert_eq!(
            [29, 31].map(|day| root.must_sign(&member, NOW + DAY * day)),
            [false, true]
        );
        assert!(root.must_sign(&member, NOW - DAY), "the clock was ahead");
        assert!(next.must_sign(&member, NOW) && root.former_signatures(&member, NOW).is_empty());
        assert_eq!(
            [89, 91].map(|day| next.former_signatures(&member, NOW + DAY * day).len()),
            [1, 0]
        );
    }
}
