//! Gives the clients of a layout with `spec.service` their way in: a certificate, users, a Service, and copies of the Secret.

use std::time::Duration;

use althing_admin::KeyspaceState;
use althing_crds::names::digest;
use althing_crds::{CertificateSource, KeyspaceAuth, names};
use althing_plan::Reason;
use althing_plan::layout::Obstacle;

use super::cache::{Checked, LayoutRecord};
use super::users::{self, KeyspaceUsers};
use super::{LayoutTurn, delivery, endpoint};
use crate::certificates::{self, Grantee, KeyspaceCredentials};
use crate::cluster::apply::namespace_of;
use crate::error::Error;
use crate::runtime::health::RARELY;

/// No watch reports what root does to the users.
const USERS_MAX_AGE: Duration = Duration::from_secs(60);

fn obstacle(reason: Reason, outcome: Result<Result<(), String>, Error>) -> Option<Obstacle> {
    let (message, stuck) = match outcome {
        Ok(Ok(())) => return None,
        Ok(Err(message)) => (message, true),
        Err(error) => (
            error.to_string(),
            error.is_refusal() || matches!(error, Error::NameTaken { .. }),
        ),
    };
    Some(Obstacle { reason, message, stuck })
}

impl LayoutTurn<'_> {
    /// Keeps the tenant's Secret, once it exists. It comes before the plan, which gives members the CA of its certificate.
    pub(super) async fn keep_credentials(
        &self,
        record: &mut LayoutRecord,
    ) -> Result<Option<KeyspaceCredentials>, Error> {
        let Some(keyspace) = self.own_keyspace() else {
            return Ok(None);
        };
        let grantee = Grantee {
            layout: self.claim(),
            mark: self.mark(),
            keyspace,
            revoked_at: self.raw.spec.tls.as_ref().and_then(|tls| tls.revoked_at.as_ref()),
            recipients: &self.raw.spec.deliver_to,
            is_closed_by_default: self.observed.tenant.is_closed_by_default,
        };
        let pending = || Error::Stale("the cluster has no valid spec or no certificates yet".to_owned());
        let cluster = self.snapshot.valid.as_ref().ok_or_else(pending)?;
        let trust = match &cluster.tls {
            Some(_) => {
                let standings = self.context.standings();
                let standing = standings.get(&format!("{}/{}", namespace_of(&self.raw), cluster.name));
                let trust = standing.map(|standing| standing.trust.clone());
                Some(
                    trust
                        .filter(|trust| !trust.ca_digests().is_empty())
                        .ok_or_else(pending)?,
                )
            }
            None => None,
        };
        let scheme = if trust.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", endpoint(&self.raw, keyspace).unwrap_or_default());
        let inputs = digest(&format!(
            "{:?} {url} {trust:?} {:?} {:?}",
            (
                &self.raw.metadata.uid,
                &cluster.uid,
                &grantee.mark,
                grantee.recipients,
                grantee.is_closed_by_default
            ),
            self.raw.spec.tls,
            cluster.inherited_metadata
        ));
        if let Some(known) = record.credentials.as_ref().and_then(|known| known.get(&inputs, RARELY)) {
            return Ok(Some(known.clone()));
        }
        record.credentials = None;
        let kept = certificates::keep_credentials(self.context, cluster, &grantee, url, trust.as_ref()).await?;
        record.credentials = kept.clone().map(|kept| Checked::new(inputs, kept));
        Ok(kept)
    }

    fn serving_id(&self) -> Option<u32> {
        let keyspace = self
            .keyspace()
            .filter(|keyspace| keyspace.state == KeyspaceState::Active && !keyspace.loading);
        keyspace.map(|keyspace| keyspace.id)
    }

    /// Gives a keyspace that serves the users of `spec.auth`. Returns why it lacks them.
    pub(super) async fn declare_users(&mut self, record: &mut LayoutRecord) -> Option<Obstacle> {
        let (id, auth) = (self.serving_id()?, self.raw.spec.auth.clone()?);
        obstacle(Reason::UsersRefused, self.keep_users(record, &auth, id).await)
    }

    /// Returns what is missing for the clients.
    pub(super) async fn publish(
        &mut self,
        record: &mut LayoutRecord,
        credentials: &KeyspaceCredentials,
    ) -> Option<Obstacle> {
        self.serving_id()?;
        let users = self.declare_users(record).await;
        // A new Service waits for the users, and a present one follows its members in any case.
        let service = match self.keep_service(users.is_none()).await {
            Ok(true) => None,
            Ok(false) => Some(Obstacle {
                reason: Reason::ServicePending,
                message: format!(
                    "Service {} waits for the keyspace's members",
                    names::keyspace_service(&self.layout.name)
                ),
                stuck: false,
            }),
            Err(error @ Error::NameTaken { .. }) => obstacle(Reason::NameTaken, Err(error)),
            Err(error) => obstacle(Reason::StepFailed, Err(error)),
        };
        // A new certificate is delivered when the members accept it.
        let delivery = if self.has_authorities() {
            self.deliver(record, credentials).await
        } else {
            None
        };
        users.or(service).or(delivery)
    }

    /// Without a Service and among members of 0.1, the cluster's turn signs the certificate, once the status has the tenant's UID.
    /// The layout becomes ready only then.
    pub(super) fn awaited_secret(&self) -> Option<Obstacle> {
        let tls = self.snapshot.valid.as_ref()?.tls.as_ref()?;
        if self.observed.tenant.is_closed_by_default {
            return None;
        }
        if self.raw.spec.service.is_none() && self.raw.spec.tls.as_ref().is_some_and(|tls| tls.revoked_at.is_some()) {
            return Some(Obstacle {
                reason: Reason::UpgradePending,
                message: format!(
                    "without a Service, spec.tls.revokedAt takes effect when all members run 0.2; raise spec.version of RaftCluster {}",
                    self.layout.cluster
                ),
                stuck: true,
            });
        }
        let gets_one = tls.source == CertificateSource::Operator
            && self.raw.spec.service.is_none()
            && self.layout.port.is_some()
            && self.layout.keyspace != names::DEFAULT_KEYSPACE;
        let mut conditions = self.status.conditions.iter();
        if !gets_one || conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True") {
            return None;
        }
        let name = names::keyspace_secret(&self.layout.name);
        let marks = self.context.secrets.of(&namespace_of(&self.raw), &self.layout.cluster);
        marks.is_none_or(|marks| marks.get(&name) != Some(&self.mark())).then(|| Obstacle {
            reason: Reason::CertificatePending,
            message: format!(
                "Secret {name} has no certificate for this tenant yet; if that lasts, see the conditions of RaftCluster {}",
                self.layout.cluster
            ),
            stuck: false,
        })
    }

    /// Deletes the users of a `spec.auth` that was removed. Authentication stays on, or they would need no password.
    pub(super) async fn retire_users(&mut self, record: &mut LayoutRecord) -> Option<Obstacle> {
        if self.raw.spec.auth.is_some() || self.status.users.is_empty() || self.own_keyspace()?.loading {
            return None;
        }
        record.users = None;
        let users = KeyspaceUsers {
            admin: &self.snapshot.admin,
            member: self.snapshot.listeners.entrance.as_ref()?,
            keyspace: &self.layout.keyspace,
        };
        let deleted = users.delete(&self.status.users).await;
        if deleted.is_ok() {
            self.status.users.clear();
            self.status.passwords_version = None;
        }
        obstacle(Reason::UsersRefused, deleted.map(Ok))
    }

    async fn keep_users(
        &mut self,
        record: &mut LayoutRecord,
        auth: &KeyspaceAuth,
        id: u32,
    ) -> Result<Result<(), String>, Error> {
        let snapshot = &self.snapshot;
        let (Some(cluster), Some(member)) = (&snapshot.valid, &snapshot.listeners.entrance) else {
            return Err(Error::Stale("there is no leader to ask".into()));
        };
        if cluster.tls.is_none() {
            return Ok(Err(format!(
                "spec.auth needs TLS, and spec.tls.mode of RaftCluster {} is Disabled",
                cluster.name
            )));
        }
        // A restored keyspace has another id, and the passwords of its backup.
        let keyspace = format!("{:?} {id}", cluster.uid);
        let inputs = digest(&format!("{keyspace} {auth:?}"));
        if let Some(version) = record
            .users
            .as_ref()
            .and_then(|known| known.get(&inputs, USERS_MAX_AGE))
        {
            self.status.passwords_version = Some(version.clone());
            self.status.users = auth.users.iter().map(|user| user.name.clone()).collect();
            return Ok(Ok(()));
        }
        let passwords = match users::passwords(self.context, &namespace_of(&self.raw), auth).await? {
            Ok(passwords) => passwords,
            Err(message) => return Ok(Err(message)),
        };
        let version = digest(&format!("{keyspace} {}", passwords.versions));
        // Also if only some of the requests succeed.
        let declared: Vec<String> = auth.users.iter().map(|user| user.name.clone()).collect();
        self.status.users.retain(|name| !declared.contains(name));
        self.status.users.extend(declared.iter().cloned());
        let users = KeyspaceUsers {
            admin: &snapshot.admin,
            member,
            keyspace: &self.layout.keyspace,
        };
        users
            .keep(
                auth,
                &passwords,
                self.status.passwords_version.as_ref() != Some(&version),
            )
            .await?;
        self.status.users = declared;
        record.users = Some(Checked::new(inputs, version.clone()));
        self.status.passwords_version = Some(version);
        Ok(Ok(()))
    }

    /// One Secret that is refused does not keep the others from theirs.
    async fn deliver(&self, record: &mut LayoutRecord, credentials: &KeyspaceCredentials) -> Option<Obstacle> {
        let (targets, claim) = (&self.raw.spec.deliver_to, self.raw.spec.claim_ref.as_ref());
        let inputs = format!(
            "{} {targets:?} {:?}",
            credentials.version,
            claim.map(|claim| &claim.uid)
        );
        if record
            .delivered
            .as_ref()
            .is_some_and(|known| known.get(&inputs, RARELY).is_some())
        {
            return None;
        }
        let (from, mut first) = (format!("{}/{}", namespace_of(&self.raw), self.layout.name), None);
        for target in targets {
            // A Secret may be listed once for each platform.
            let listings = targets
                .iter()
                .filter(|other| (&other.namespace, &other.secret_name) == (&target.namespace, &target.secret_name));
            let entries: Option<Vec<_>> = listings.map(|one| credentials.entries_for(one)).collect();
            let outcome = match entries {
                Some(entries) => {
                    let entries = entries.into_iter().flatten().collect();
                    delivery::deliver(self.context, (&from, claim), self.binding().uid(), target, &entries).await
                }
                None => Ok(Err(format!(
                    "a platform in spec.deliverTo needs TLS, and spec.tls.mode of RaftCluster {} is Disabled",
                    self.layout.cluster
                ))),
            };
            first = first.or(obstacle(Reason::DeliveryRefused, outcome));
        }
        record.delivered = first.is_none().then(|| Checked::new(inputs, ()));
        first
    }
}
