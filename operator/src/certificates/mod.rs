//! Keeps the certificates of clusters with TLS: reads a cluster's Secrets, lets `althing_plan::certificates` decide, and
//! writes. The kubelet carries new files to members, which take them without a restart.
//!
//! Contract: a turn may end between any two steps, and each step is safe to repeat. Secrets are read by name.
//! Private keys are in no log, error or `Debug` output.
//!
//! Not here: what members do with their files (`node/src/net/tls`).

mod cert_manager;
mod certificate_specs;
mod contact;
mod credentials;
mod inspect;
mod issue;
mod keyspaces;
mod provided;
pub(crate) mod readers;
mod secrets;
mod standing;
mod tenant_trust;
mod trust_root;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_crds::{CertificateSource, TlsPolicy, ValidatedCluster, names};
use althing_plan::Reason;
use althing_plan::certificates::{self as plan, AuthorityId, Holder, Leaf, Next, Pause, Step};
use althing_plan::model::{Held, Ordinal};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};

use self::inspect::{Bundle, Pair, bundle, has_hosts, id, signed, validity, while_root_signs};
use self::provided::Provided;
use self::secrets::{Authorities, ClientFiles, MemberFiles};
use crate::cluster::apply::namespace;
use crate::cluster::observe::{Objects, has_tls};
use crate::cluster::outcome::Outcome;
use crate::context::{Context, FIELD_MANAGER};
use crate::error::Error;
use crate::layout::DeclaredLayout;
use crate::ownership::{Owner, is_cluster, owner};

pub(crate) use self::credentials::{
    Grantee, KeyspaceCredentials, authority_digests, keep_credentials, opens, without_issuers,
};
pub(crate) use self::issue::OPERATOR;
pub(crate) use self::keyspaces::client_authorities;
pub(crate) use self::standing::Standing;
pub(crate) use self::tenant_trust::{ClusterTrust, TenantTrust};
pub(crate) use self::trust_root::TrustRoot;

/// The most steps of a turn. A new cluster takes four; a defect must not keep a turn busy.
const MAX_STEPS: usize = 8;
/// The least time for clients to follow. A member's client ports take new files up to two seconds later than its admin
/// port, which the operator asks.
const CLIENTS_FOLLOW_LEAST: Duration = Duration::from_secs(5);

/// The time since 1970.
pub(crate) fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The cluster as its members run: with TLS or without. Those with it and those without cannot talk to each other, so a
/// rolling restart would end the quorum. The API server refuses such a change, unless the field has appeared in the
/// resource by another way, such as a new default.
pub(crate) fn as_members_run(
    cluster: ValidatedCluster,
    pods: &BTreeMap<Ordinal, Pod>,
) -> (ValidatedCluster, Option<Held>) {
    let declared = cluster.tls.is_some();
    // Those of an earlier declaration end in a moment, and say nothing about this one.
    let is_ours = |pod: &&Pod| owner(&pod.metadata, &cluster.name, cluster.uid.as_deref()) != Owner::Earlier;
    let running: BTreeSet<bool> = pods.values().filter(is_ours).map(has_tls).collect();
    if running.is_empty() || running.contains(&declared) {
        return (cluster, None);
    }
    let (now, tls) = if declared {
        ("without TLS", None)
    } else {
        // They go on with an authority of the cluster's own.
        let policy = TlsPolicy {
            source: CertificateSource::Operator,
            hosts: Vec::new(),
            authority_renewed_at: None,
            clients_follow: CLIENTS_FOLLOW_LEAST,
        };
        ("with TLS", Some(policy))
    };
    let held = Held {
        reason: Reason::TlsHeld,
        message: format!(
            "members run {now}, and spec.tls.mode declares otherwise: they could not talk to each other while some have restarted. \
             Stop all members (spec.members: 0). Then start them as declared, or write the mode as it was before you do"
        ),
        passes: false,
    };
    (ValidatedCluster { tls, ..cluster }, Some(held))
}

/// Where new certificates come from now.
enum Source {
    /// The operator signs them.
    Operator(Authorities),
    /// There is one for all members.
    Elsewhere(Provided),
    /// There is none that members could use. They go on with those that they have.
    Nowhere(Held),
}

/// The Secrets of a cluster in one turn.
struct Files<'a> {
    context: &'a Context,
    cluster: &'a ValidatedCluster,
    policy: &'a TlsPolicy,
    source: Source,
    /// Present while the operator signs.
    root: Option<TrustRoot>,
    members: MemberFiles,
    clients: ClientFiles,
    /// The resource version of the members' Secret.
    version: String,
    /// Uid and resource version of the Secrets that exist, by name.
    found: BTreeMap<String, (String, String)>,
    /// Secrets that are to be written as they were read: they belong to an earlier declaration, or something was missing.
    stale: BTreeSet<String>,
}

/// Brings the certificates of a cluster up to date, as far as that goes now, and remembers how they stand. Fails only if the
/// cluster does not exist yet, or the API server does not answer: members go on with what they have.
pub(crate) async fn keep(
    context: &Context,
    cluster: &ValidatedCluster,
    objects: &Objects,
    layouts: &BTreeMap<String, DeclaredLayout>,
    exists: bool,
    outcome: &mut Outcome,
) -> Result<(), Error> {
    let key = format!("{}/{}", namespace(cluster), cluster.name);
    let cluster = &issue::in_domain(cluster, althing_admin::dns::cluster_domain().as_deref());
    let Some(policy) = &cluster.tls else {
        context.standings().remove(&key);
        return Ok(());
    };
    let before = context.standings().get(&key).cloned();
    let standing = match Files::read(context, cluster, policy).await {
        Ok(mut files) => {
            let mut pause = None;
            if !cluster.deleting {
                pause = files.work(objects, outcome).await;
                files.confirm_root(&objects.pods, outcome).await;
                files.keep_keyspaces(layouts, outcome).await;
            }
            files.standing(pause, before)
        }
        Err(error) if exists && !error.no_answer() => Standing::unread(before, unread(&error), now()),
        Err(error) => return Err(error),
    };
    context.standings().insert(key, standing);
    Ok(())
}

/// Why there are no new certificates: a Secret cannot be read, or belongs to others.
fn unread(error: &Error) -> Held {
    Held {
        reason: Reason::SecretUnavailable,
        message: error.to_string(),
        passes: false,
    }
}

/// The members that need certificates: all that are declared or have a pod or volume, and one that may stand in for
/// another.
fn members(cluster: &ValidatedCluster, objects: &Objects) -> BTreeSet<Ordinal> {
    let declared = (0..cluster.members.get()).map(Ordinal);
    let present = objects.pods.keys().chain(objects.claims.keys()).copied();
    let mut members: BTreeSet<Ordinal> = declared.chain(present).collect();
    let free = (cluster.members.get()..)
        .map(Ordinal)
        .find(|ordinal| !members.contains(ordinal));
    members.extend(free);
    let holder =
        |ordinal| crate::cluster::build::certificate_holder(&cluster.name, ordinal, objects.pods.get(&ordinal));
    // The next pod of a member may need another one than its present pod.
    let next = |ordinal: Ordinal| ordinal.min(crate::cluster::build::SHARED_CERTIFICATE);
    members
        .into_iter()
        .flat_map(|ordinal| [holder(ordinal), next(ordinal)])
        .collect()
}

impl<'a> Files<'a> {
    async fn read(context: &'a Context, cluster: &'a ValidatedCluster, policy: &'a TlsPolicy) -> Result<Self, Error> {
        let mut files = Self {
            context,
            cluster,
            policy,
            source: Source::Operator(Authorities::default()),
            root: None,
            members: MemberFiles {
                since: Duration::MAX,
                ..MemberFiles::default()
            },
            clients: ClientFiles::default(),
            version: String::new(),
            found: BTreeMap::new(),
            stale: BTreeSet::new(),
        };
        let name = names::members_secret(&cluster.name);
        if let Some(secret) = files.find(name.clone()).await? {
            files.version = secret.resource_version().unwrap_or_default();
            files.members = MemberFiles::read(&secret, &cluster.name);
            if secrets::entry(&secret, names::ENTRY_READER_CA).is_none() {
                files.stale.insert(name.clone());
            }
        }
        if let Some(readers) = readers::cas(context).await.filter(|cas| *cas != files.members.readers) {
            files.members.readers = readers;
            files.stale.insert(name.clone());
        }
        if policy.source != CertificateSource::Operator && !std::mem::take(&mut files.members.shown_root).is_empty() {
            files.stale.insert(name.clone());
        }
        // Clients have their time again if its beginning is lost.
        let now = now();
        if files.members.since > now {
            files.members.since = now;
            files.stale.insert(name.clone());
        }
        if let Err(error) = files.read_source(now).await {
            if files.members.pairs.is_empty() || error.no_answer() {
                return Err(error);
            }
            files.source = Source::Nowhere(unread(&error));
        }
        // A person has deleted the members' Secret, or a part of it. In the middle of a rotation they need more than one
        // authority.
        if files.members.trusted.is_empty() && !files.clients.trusted.is_empty() {
            files.members.trusted = files.clients.trusted.clone();
            files.stale.insert(name);
        }
        Ok(files)
    }

    /// Reads what clients have, and where new certificates come from.
    async fn read_source(&mut self, now: Duration) -> Result<(), Error> {
        let (context, cluster, policy) = (self.context, self.cluster, self.policy);
        let is_ours = policy.source == CertificateSource::Operator;
        match self.find(names::client_secret(&cluster.name)).await {
            Ok(secret) => self.clients = secret.as_ref().map(ClientFiles::read).unwrap_or_default(),
            // It may belong to others when the operator does not need the name.
            Err(Error::NameTaken { .. }) if !is_ours => {}
            Err(error) => return Err(error),
        }
        self.source = match &policy.source {
            CertificateSource::Operator => {
                let secret = self.find(names::authority_secret(&cluster.name)).await?;
                // Tenants would refuse a certificate without the root's signature.
                match TrustRoot::keep(context, cluster).await? {
                    Ok(root) => {
                        self.root = Some(root);
                        Source::Operator(secret.as_ref().map(Authorities::read).unwrap_or_default())
                    }
                    Err(held) => Source::Nowhere(held),
                }
            }
            CertificateSource::CertManager(issuer) => {
                let found = cert_manager::find(context, cluster, issuer, &self.members, now).await?;
                found.map_or_else(Source::Nowhere, Source::Elsewhere)
            }
            CertificateSource::Secret(name) => {
                let found = provided::by_a_person(context, cluster, name, now).await?;
                found.map_or_else(Source::Nowhere, Source::Elsewhere)
            }
        };
        Ok(())
    }

    /// Reads a Secret of the cluster. One of another owner is an error.
    async fn find(&mut self, name: String) -> Result<Option<Secret>, Error> {
        let cluster = self.cluster;
        let found = provided::find(self.context, cluster, &name).await?;
        if let Some(secret) = &found {
            let owner = owner(&secret.metadata, &cluster.name, cluster.uid.as_deref());
            owner.check(format!("Secret {name}"), &cluster.name)?;
            // Garbage collection deletes it with its former owner, or never.
            let wanted = if secrets::is_retained(cluster, &name) {
                Owner::Unowned
            } else {
                Owner::Cluster
            };
            let is_prunable = name == names::authority_secret(&cluster.name)
                && !crate::cluster::build::has_prune_marks(&secret.metadata);
            if owner != wanted || is_prunable || !crate::cluster::build::has_metadata(cluster, &secret.metadata) {
                self.stale.insert(name.clone());
            }
            self.remember(name, secret);
        }
        Ok(found)
    }

    fn remember(&mut self, name: String, secret: &Secret) {
        let found = secret.uid().zip(secret.resource_version());
        self.found.extend(found.map(|found| (name, found)));
    }

    /// Writes stale Secrets as they were read, with what was missing and with this cluster as their owner. Those without a
    /// certificate have nothing to keep, and the next steps write them anyway.
    async fn restore(&mut self, outcome: &mut Outcome) {
        let (stale, cluster) = (std::mem::take(&mut self.stale), self.cluster);
        let members = (!self.members.pairs.is_empty()).then(|| self.members.secret(cluster));
        let clients = self.clients.pair.is_some().then(|| self.clients.secret(cluster));
        let authorities = match &self.source {
            Source::Operator(authorities) => authorities.current.as_ref().map(|_| authorities.secret(cluster)),
            Source::Elsewhere(_) | Source::Nowhere(_) => None,
        };
        let secrets = [members, clients, authorities].into_iter().flatten();
        for secret in secrets.filter(|secret| stale.contains(&secret.name_any())) {
            let written = self.write(secret).await;
            outcome.enter("RestoreSecret", None, written);
        }
    }

    /// Takes steps until there is none, or one must wait; says for what.
    async fn work(&mut self, objects: &Objects, outcome: &mut Outcome) -> Option<Pause> {
        let members = members(self.cluster, objects);
        // The next write drops the certificates of members that have left.
        self.members.pairs.retain(|holder, _| match holder {
            Holder::Member(ordinal) => members.contains(ordinal),
            Holder::Operator | Holder::Clients => true,
        });
        self.restore(outcome).await;
        let mut answers = BTreeMap::new();
        for _ in 0..MAX_STEPS {
            let mut state = self.observe(&members)?;
            state.answers = answers.clone();
            match plan::next(&state) {
                Next::Take(step) => {
                    let word = word(&step);
                    let taken = self.take(step).await;
                    if taken.is_ok() {
                        tracing::info!(
                            cluster = self.cluster.name,
                            step = word,
                            "the cluster's certificates have changed"
                        );
                    }
                    if !outcome.enter(word, None, taken) {
                        return None;
                    }
                }
                Next::Ask(question) => match self.ask(&question, &objects.pods).await {
                    Ok(missing) => {
                        answers.insert(question, missing);
                    }
                    Err(error) => {
                        outcome.enter("SignCertificates", None, Err(error));
                        return None;
                    }
                },
                Next::Wait(pause) => return Some(pause),
                Next::Done => return None,
            }
        }
        None
    }

    /// What the planner needs to know; `None` if nothing new can be had.
    fn observe(&self, members: &BTreeSet<Ordinal>) -> Option<plan::Certificates> {
        let members = members.iter().copied().map(Holder::Member).chain([Holder::Operator]);
        let (source, clients, clients_follow) = match &self.source {
            Source::Operator(authorities) => {
                let authority = |pair: &Pair| {
                    let certificate = pair.chain().into_iter().next()?;
                    Some(plan::Authority {
                        id: id(&certificate),
                        valid: validity(&certificate)?,
                    })
                };
                let renewed_at = &self.policy.authority_renewed_at;
                let source = plan::Source::Operator {
                    current: authorities.current.as_ref().and_then(authority),
                    next: authorities.next.as_ref().and_then(authority),
                    is_asked: renewed_at.is_some() && *renewed_at != authorities.renewed_at,
                };
                (source, Some(Holder::Clients), self.policy.clients_follow)
            }
            Source::Elsewhere(provided) => {
                let source = plan::Source::Elsewhere {
                    signer: provided.signer.clone(),
                    also: provided.trusted.keys().cloned().collect(),
                };
                (source, None, self.others_follow(provided))
            }
            Source::Nowhere(_) => return None,
        };
        let holders = members.chain(clients);
        Some(plan::Certificates {
            now: now(),
            source,
            trusted: self.members.trusted.keys().cloned().collect(),
            since: self.members.since,
            clients_follow: clients_follow.max(CLIENTS_FOLLOW_LEAST),
            holders: holders.map(|holder| (holder, self.leaf(holder))).collect(),
            answers: BTreeMap::new(),
        })
    }

    /// How long clients may take whose certificates come from elsewhere. They may have new ones already, so members get
    /// theirs soon; and what clients had before stays good for a while.
    fn others_follow(&self, provided: &Provided) -> Duration {
        let is_shown = self.members.pairs.values().all(|pair| *pair == provided.pair);
        if is_shown || self.are_clients_moving() {
            self.policy.clients_follow
        } else {
            Duration::ZERO
        }
    }

    /// Whether members still accept what the operator signed for clients before another source was declared.
    fn are_clients_moving(&self) -> bool {
        let is_known = |pair: &Pair| signed(&pair.chain(), &self.members.trusted).is_some();
        self.policy.source != CertificateSource::Operator && self.clients.pair.as_ref().is_some_and(is_known)
    }

    fn pair(&self, holder: Holder) -> Option<&Pair> {
        match holder {
            Holder::Member(_) | Holder::Operator => self.members.pairs.get(&holder),
            Holder::Clients => self.clients.pair.as_ref(),
        }
    }

    /// The present certificate of a holder; `None` if there is none that can be used.
    fn leaf(&self, holder: Holder) -> Option<Leaf> {
        let pair = self.pair(holder)?;
        let chain = pair.chain();
        let certificate = chain.first()?;
        let own = validity(certificate)?;
        let signed = signed(&chain, &self.members.trusted);
        let valid = while_root_signs(&chain, signed.as_ref().map_or(own, |signed| signed.valid));
        let signer = signed.map(|signed| signed.by);
        let (signer, is_outdated) = match &self.source {
            Source::Elsewhere(provided) if provided.pair == *pair => (Some(provided.signer.clone()), false),
            Source::Elsewhere(_) => (signer, true),
            Source::Operator(_) | Source::Nowhere(_) => {
                let is_outdated = match holder {
                    Holder::Member(_) => {
                        self.members.hosts != self.policy.hosts.join(",")
                            || self.root.as_ref().is_some_and(|root| root.must_sign(pair, now()))
                    }
                    Holder::Clients => self.clients.trusted != self.members.trusted,
                    // Earlier ones have no name.
                    Holder::Operator => !has_hosts(certificate, &issue::hosts(self.cluster, holder)),
                };
                (signer, is_outdated)
            }
        };
        Some(Leaf {
            signer,
            valid,
            is_outdated,
        })
    }

    async fn take(&mut self, step: Step) -> Result<(), Error> {
        match step {
            Step::CreateAuthority => {
                let authorities = Authorities {
                    current: Some(self.new_authority()?),
                    next: None,
                    renewed_at: self.policy.authority_renewed_at.clone(),
                };
                self.write_authorities(authorities).await
            }
            Step::PrepareAuthority => {
                let authorities = Authorities {
                    current: self.authorities()?.current.clone(),
                    next: Some(self.new_authority()?),
                    renewed_at: self.policy.authority_renewed_at.clone(),
                };
                self.write_authorities(authorities).await
            }
            Step::SwitchAuthority => {
                let before = self.authorities()?;
                let authorities = Authorities {
                    current: before.next.clone(),
                    next: None,
                    renewed_at: before.renewed_at.clone(),
                };
                self.write_authorities(authorities).await
            }
            Step::Trust(wanted) => {
                let mut known = self.members.trusted.clone();
                known.extend(self.offered());
                // A person has restored an old Secret of the members: their clients refuse them already, and know what comes.
                let are_cut_off = self.clients.pair.is_some() && !self.clients.knows_any(&self.members.trusted);
                self.members.since = if are_cut_off { Duration::ZERO } else { now() };
                self.trust(known, &wanted).await
            }
            Step::Forget(wanted) => self.trust(self.members.trusted.clone(), &wanted).await,
            Step::Sign {
                signer,
                holders,
                is_news,
            } => self.sign(&signer, &holders, is_news).await,
        }
    }

    fn new_authority(&self) -> Result<Pair, Error> {
        issue::authority(self.cluster, now()).map_err(|error| Error::Certificate(error.to_string()))
    }

    /// The cluster's own authorities.
    fn authorities(&self) -> Result<&Authorities, Error> {
        match &self.source {
            Source::Operator(authorities) => Ok(authorities),
            Source::Elsewhere(_) | Source::Nowhere(_) => {
                Err(Error::Stale("the operator does not sign for this cluster".to_owned()))
            }
        }
    }

    async fn write_authorities(&mut self, authorities: Authorities) -> Result<(), Error> {
        self.write(authorities.secret(self.cluster)).await?;
        self.source = Source::Operator(authorities);
        Ok(())
    }

    /// The authorities that new certificates come from.
    fn offered(&self) -> Bundle {
        match &self.source {
            Source::Operator(authorities) => {
                let pairs = authorities.current.iter().chain(&authorities.next);
                pairs.flat_map(|pair| bundle(&pair.certificate)).collect()
            }
            Source::Elsewhere(provided) => provided.trusted.clone(),
            Source::Nowhere(_) => Bundle::new(),
        }
    }

    /// Puts the wanted ones of these authorities into all bundles.
    async fn trust(&mut self, mut known: Bundle, wanted: &BTreeSet<AuthorityId>) -> Result<(), Error> {
        known.retain(|id, _| wanted.contains(id));
        // First the clients: they have the most time to lose.
        if self.clients.pair.is_some() {
            self.clients.trusted.clone_from(&known);
            self.write(self.clients.secret(self.cluster)).await?;
        }
        self.members.trusted = known;
        self.write(self.members.secret(self.cluster)).await
    }

    async fn sign(&mut self, signer: &AuthorityId, holders: &BTreeSet<Holder>, is_news: bool) -> Result<(), Error> {
        for holder in holders {
            let pair = self.sign_one(signer, *holder)?;
            match holder {
                Holder::Member(_) | Holder::Operator => {
                    self.members.pairs.insert(*holder, pair);
                }
                Holder::Clients => {
                    self.clients = ClientFiles {
                        trusted: self.members.trusted.clone(),
                        pair: Some(pair),
                    };
                    self.write(self.clients.secret(self.cluster)).await?;
                }
            }
        }
        if is_news {
            self.members.since = now();
        }
        let is_for_members = holders.iter().any(|holder| *holder != Holder::Clients);
        if is_for_members {
            self.members.hosts = self.policy.hosts.join(",");
        }
        if is_news || is_for_members {
            self.write(self.members.secret(self.cluster)).await?;
        }
        Ok(())
    }

    /// Makes a certificate that this authority signs, or takes the provided one.
    fn sign_one(&self, signer: &AuthorityId, holder: Holder) -> Result<Pair, Error> {
        if let Source::Elsewhere(provided) = &self.source {
            return Ok(provided.pair.clone());
        }
        let pair = self.made(issue::certificate(self.cluster, holder, self.key_of(signer)?, now()))?;
        match holder {
            Holder::Member(_) => self.with_root_signatures(pair, signer),
            Holder::Operator | Holder::Clients => Ok(pair),
        }
    }

    /// One of the cluster's own authorities, with its key.
    fn key_of(&self, authority: &AuthorityId) -> Result<&Pair, Error> {
        let authorities = self.authorities()?;
        let mut pairs = authorities.current.iter().chain(&authorities.next);
        let found = pairs.find(|pair| bundle(&pair.certificate).contains_key(authority));
        found.ok_or_else(|| Error::Stale("the key of an authority is gone".to_owned()))
    }

    fn made<T>(&self, made: Result<Option<T>, rcgen::Error>) -> Result<T, Error> {
        let made = made.map_err(|error| Error::Certificate(error.to_string()))?;
        made.ok_or_else(|| {
            let name = names::authority_secret(&self.cluster.name);
            Error::Certificate(format!(
                "the authority in Secret {name} is not one that the operator has made; delete this Secret, and it makes another one"
            ))
        })
    }

    /// Writes a Secret. One that has changed since it was read stays as it is: another replica of the operator may lead by
    /// now.
    async fn write(&mut self, mut secret: Secret) -> Result<(), Error> {
        let name = secret.name_any();
        let (uid, version) = self.found.get(&name).cloned().unzip();
        // As in `apply`: what another client has created meanwhile is a conflict.
        let how = PatchParams {
            force: uid.is_some(),
            ..PatchParams::apply(FIELD_MANAGER)
        };
        (secret.metadata.uid, secret.metadata.resource_version) = (uid, version);
        let secrets: Api<Secret> = Api::namespaced(self.context.client.clone(), namespace(self.cluster));
        let mut written = secrets.patch(&name, &how, &Patch::Apply(&secret)).await;
        // Applying leaves a reference that another field manager has written too, such as a tool for restores.
        if let Ok(applied) = &written
            && secrets::is_retained(self.cluster, &name)
        {
            let owners = applied.owner_references().iter();
            let (ours, others): (Vec<_>, Vec<_>) = owners.partition(|owner| is_cluster(owner, &self.cluster.name));
            if !ours.is_empty() {
                let patch = serde_json::json!({"metadata": {"resourceVersion": applied.resource_version(), "ownerReferences": others}});
                written = secrets
                    .patch(&name, &PatchParams::default(), &Patch::Merge(&patch))
                    .await;
            }
        }
        let written = written.map_err(Error::kube(format!("write Secret {name}")))?;
        if name == names::members_secret(&self.cluster.name) {
            self.version = written.resource_version().unwrap_or_default();
        }
        self.remember(name, &written);
        Ok(())
    }
}

/// One word for conditions, Events and metrics.
fn word(step: &Step) -> &'static str {
    match step {
        Step::CreateAuthority => "CreateAuthority",
        Step::PrepareAuthority => "PrepareAuthority",
        Step::Trust(_) => "TrustAuthority",
        Step::Sign { .. } => "SignCertificates",
        Step::SwitchAuthority => "SwitchAuthority",
        Step::Forget(_) => "ForgetAuthority",
    }
}
