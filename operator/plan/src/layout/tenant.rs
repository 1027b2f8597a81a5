//! Binds a layout to a tenant. [`super::plan`] knows only the keyspace's name, which a deleted or another tenant may have.

use althing_admin::migration::DeparturePhase;
use althing_admin::tenants::{TenantInfo, TenantPhase, parse_state_id, state_id};
use althing_crds::names::DEFAULT_KEYSPACE;
use althing_crds::{DeletionPolicy, ShardLayout, ShardLayoutStatus};
use k8s_openapi::jiff::Timestamp;

use super::{LayoutObserved, LayoutPlan, LayoutStep, ObservedMap, Obstacle, access, ownership};
use crate::Reason;
use crate::backup::homes::NameVerdict;
use crate::cluster::space::within_hours;

/// Long enough for a mistake to be noticed after a weekend or a short holiday.
const DELETION_GRACE_SECONDS: u32 = 7 * 86_400;

/// A request about a tenant, by its UID. Each is safe to repeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TenantStep {
    /// The tenant.
    pub uid: String,
    /// What to do with it.
    pub action: TenantAction,
}

/// What a [`TenantStep`] does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TenantAction {
    /// Deletes it with a grace period of so many seconds.
    Delete(u64),
    /// Brings it back.
    Undelete,
    /// Frees the name that it had when it moved away.
    Forget {
        /// That name.
        keyspace: String,
        /// Of its departure.
        operation: u64,
    },
}

impl TenantStep {
    /// One word for programs.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self.action {
            TenantAction::Undelete => "UndeleteTenant",
            TenantAction::Delete(_) | TenantAction::Forget { .. } => LayoutStep::Drop.word(),
        }
    }

    /// The step as a clause.
    #[must_use]
    pub fn describe(&self, keyspace: &str) -> String {
        let uid = &self.uid;
        match self.action {
            TenantAction::Undelete => format!("bring back keyspace {keyspace} (tenant {uid})"),
            TenantAction::Delete(0) => format!("delete keyspace {keyspace} (tenant {uid})"),
            TenantAction::Delete(seconds) => {
                format!("delete keyspace {keyspace} (for {seconds} s, spec.tenantUID: {uid} brings it back)")
            }
            TenantAction::Forget { .. } => {
                format!("free the name {keyspace}, whose tenant {uid} has moved and is purged")
            }
        }
    }
}

/// A layout, and the tenant that has the name of its keyspace.
#[derive(Clone, Copy, Debug)]
pub struct Binding<'a> {
    layout: &'a ShardLayout,
    observed: &'a LayoutObserved,
    named: Option<&'a TenantInfo>,
}

impl<'a> Binding<'a> {
    /// The binding as it was observed.
    #[must_use]
    pub fn new(layout: &'a ShardLayout, observed: &'a LayoutObserved) -> Self {
        Self {
            layout,
            observed,
            named: observed.tenant.named.as_ref(),
        }
    }

    fn keyspace(&self) -> Option<&'a althing_admin::KeyspaceStatus> {
        let ObservedMap::Layout(map) = &self.observed.layout else {
            return None;
        };
        map.keyspaces.iter().find(|one| one.name == self.layout.spec.keyspace)
    }

    /// Whether the tenant was created, replaced or brought back between the two reads. Nothing may be planned then.
    #[must_use]
    pub fn is_torn(&self) -> bool {
        let id = self.keyspace().map(|keyspace| keyspace.id);
        self.named
            .is_some_and(|named| named.phase == TenantPhase::Live && Some(named.keyspace_id) != id)
    }

    /// The UID of [`Self::tenant`].
    #[must_use]
    pub fn uid(&self) -> Option<&'a str> {
        self.tenant().map(|tenant| tenant.uid.as_str())
    }

    /// The UID that the layout means, if the named tenant has another. One that is being loaded gets its UID with its keys.
    fn other_uid(&self) -> Option<&'a str> {
        let named = self.named.filter(|named| named.phase != TenantPhase::Loading)?;
        let is_foreign =
            |id: &str| parse_state_id(id).is_some_and(|(cluster, _)| cluster != self.observed.tenant.cluster);
        // The layout has outlived its cluster, whose backup may have an earlier tenant of this name.
        let status = self.layout.status.as_ref();
        let survivor =
            status.filter(|status| status.state.as_deref().is_some_and(is_foreign) && is_foreign(&named.uid));
        let meant = self
            .layout
            .spec
            .tenant_uid
            .as_deref()
            .or_else(|| survivor?.tenant_uid.as_deref());
        meant.filter(|meant| *meant != named.uid)
    }

    fn taken(&self) -> Option<Obstacle> {
        ownership::taken(
            self.layout.metadata.name.as_deref().unwrap_or_default(),
            &self.observed.claims,
        )
    }

    /// Whether the named tenant was another layout's, which may only be absent for a moment.
    fn is_refused(&self) -> bool {
        let refused = self
            .layout
            .status
            .as_ref()
            .and_then(|status| status.refused_tenant.as_ref());
        self.layout.spec.tenant_uid.is_none() && self.named.is_some_and(|named| Some(&named.uid) == refused)
    }

    /// To whom the named tenant was given, if this layout is new and has other recipients.
    fn other_recipients(&self) -> Option<String> {
        let keyspace = self.keyspace().filter(|_| self.observed.tenant.is_closed_by_default)?;
        access::other_recipients(self.layout, keyspace, self.observed.has_former_secrets)
    }

    fn own(&self) -> Option<&'a TenantInfo> {
        let is_anothers = self.other_uid().is_some() || self.taken().is_some() || self.is_refused();
        self.named.filter(|_| !is_anothers && self.other_recipients().is_none())
    }

    /// The layout's tenant, unless that is deleted or does not exist yet.
    #[must_use]
    pub fn tenant(&self) -> Option<&'a TenantInfo> {
        let stays = [TenantPhase::Creating, TenantPhase::Loading, TenantPhase::Live];
        self.own().filter(|named| stays.contains(&named.phase))
    }

    /// Restricts a plan to the layout's own tenant.
    pub(super) fn plan(
        &self,
        planned: LayoutPlan,
        verdict: Option<&NameVerdict>,
        now: Timestamp,
    ) -> (LayoutPlan, Option<TenantStep>) {
        if self.layout.metadata.deletion_timestamp.is_some() {
            return self.deletion(planned, verdict.is_some_and(NameVerdict::is_standby));
        }
        let is_finalizer = |step: &LayoutStep| matches!(step, LayoutStep::AddFinalizer | LayoutStep::RemoveFinalizer);
        if planned.obstacle.is_some() {
            return (planned, None);
        }
        let (mut bound, step) = self
            .release_of_name(verdict)
            .or_else(|| self.declaration(&planned, now))
            .unwrap_or_else(|| (planned.clone(), None));
        if planned.steps.iter().any(|(step, _)| is_finalizer(step)) {
            bound.steps = planned.steps;
            return (bound, None);
        }
        (bound, step)
    }

    /// Frees the name for a new claim, whose owner cannot do that, if the tenant that has moved away is purged at its last home.
    fn release_of_name(&self, verdict: Option<&NameVerdict>) -> Option<(LayoutPlan, Option<TenantStep>)> {
        let (spec, left) = (&self.layout.spec, self.observed.tenant.departure.as_ref()?);
        let has_had_tenant = self
            .layout
            .status
            .as_ref()
            .is_some_and(|status| status.tenant_uid.is_some());
        let is_new_claim = spec.claim_ref.is_some() && spec.tenant_uid.is_none() && !has_had_tenant;
        (is_new_claim && left.phase == DeparturePhase::Moved && verdict?.is_free()).then(|| {
            let step = TenantStep {
                uid: left.uid.clone(),
                action: TenantAction::Forget {
                    keyspace: left.keyspace.clone(),
                    operation: left.operation,
                },
            };
            let message = format!("tenant {}, which had its name, is being forgotten", left.uid);
            (LayoutPlan::obstacle(Reason::Dropping, message, false), Some(step))
        })
    }

    /// `None` if the plan stands.
    fn declaration(&self, planned: &LayoutPlan, now: Timestamp) -> Option<(LayoutPlan, Option<TenantStep>)> {
        let spec = &self.layout.spec;
        let (name, cluster) = (&spec.keyspace, &spec.cluster_ref.name);
        let stuck = |reason, message| Some((LayoutPlan::obstacle(reason, message, true), None));
        if let Some(left) = &self.observed.tenant.departure {
            let (uid, to) = (&left.uid, &left.to_name);
            let message = if left.phase == DeparturePhase::Moved {
                format!(
                    "tenant {uid} has moved to cluster {to}; delete this layout, and declare it there with spec.tenantUID: {uid}"
                )
            } else {
                format!(
                    "tenant {uid} is switching to cluster {to}, and may not serve; if its migration has stopped, and no other cluster serves it from a backup, run that again"
                )
            };
            return stuck(Reason::Moved, message);
        }
        let Some(named) = self.named else {
            let opens = |(step, _): &(LayoutStep, String)| matches!(step, LayoutStep::Put(request) if !request.loading);
            let uid = spec.tenant_uid.as_ref().filter(|_| planned.steps.iter().any(opens))?;
            let message = format!(
                "RaftCluster {cluster} has no tenant {uid} named {name}; name its backup in spec.restoreFrom, or remove spec.tenantUID for a new, empty tenant"
            );
            return stuck(Reason::TenantNotFound, message);
        };
        let uid = &named.uid;
        if let Some(meant) = self.other_uid() {
            let message = format!(
                "keyspace {name} is tenant {uid}, and this layout is for tenant {meant}; only if its clients may have that tenant's keys, set spec.tenantUID: {uid}"
            );
            return stuck(Reason::TenantDiffers, message);
        }
        let purge_at = named
            .purge_at
            .and_then(|at| Timestamp::from_second(i64::try_from(at).ok()?).ok());
        let waits = |reason, message| LayoutPlan::obstacle(reason, message, false);
        match purge_at.filter(|at| named.phase == TenantPhase::Deleted && *at > now) {
            Some(_) if spec.tenant_uid.is_some() => {
                let step = TenantStep {
                    uid: uid.clone(),
                    action: TenantAction::Undelete,
                };
                Some((
                    waits(Reason::TenantDeleted, format!("tenant {uid} is being brought back")),
                    Some(step),
                ))
            }
            Some(at) => {
                let namespace = self.layout.metadata.namespace.as_deref().unwrap_or("default");
                let message = format!(
                    "the deleted tenant {uid} keeps the name {name} until {at}; to bring it back, set spec.tenantUID: {uid}; to destroy its keys and start empty, run `althing purge {cluster} {uid} --namespace {namespace}`"
                );
                stuck(Reason::TenantDeleted, message)
            }
            None if matches!(named.phase, TenantPhase::Deleted | TenantPhase::Dropping) => Some((
                waits(
                    Reason::Dropping,
                    format!("tenant {uid}, which has the name {name}, is being purged"),
                ),
                None,
            )),
            None if self.is_refused() => stuck(
                Reason::KeyspaceTaken,
                format!(
                    "keyspace {name} is tenant {uid} of another layout, which is gone now; only if this layout's clients may have that tenant's keys, set spec.tenantUID: {uid}"
                ),
            ),
            None => {
                let others = self.other_recipients()?;
                let message = format!(
                    "keyspace {name} is tenant {uid}, which was given to {others}; only if this layout's clients may have that tenant's keys, set spec.tenantUID: {uid}; for a new tenant, choose another spec.keyspace"
                );
                stuck(Reason::TenantDiffers, message)
            }
        }
    }

    /// The tenant that this layout has deleted. Holders that are cut off serve it until a deletion succeeds.
    fn closing(&self) -> Option<&'a TenantInfo> {
        let own = self.layout.status.as_ref()?.tenant_uid.as_ref()?;
        let deletes = self.layout.spec.deletion_policy == DeletionPolicy::Delete && !self.observed.cluster?.deleting;
        self.own()
            .filter(|named| deletes && named.phase == TenantPhase::Deleted && named.uid == *own)
    }

    fn deletion(&self, planned: LayoutPlan, is_standby: bool) -> (LayoutPlan, Option<TenantStep>) {
        let spec = &self.layout.spec;
        let grace = spec
            .deletion_grace_seconds
            .map_or(DELETION_GRACE_SECONDS, i32::unsigned_abs);
        let release = |why| LayoutPlan::step(LayoutStep::RemoveFinalizer, why);
        let delete = |tenant: &TenantInfo| {
            let is_copy = is_standby && tenant.phase == TenantPhase::Loading && tenant.closure.is_none();
            let step = TenantStep {
                uid: tenant.uid.clone(),
                action: TenantAction::Delete(if is_copy { 0 } else { grace.into() }),
            };
            (release("the tenant is deleted, and its shards are closed"), Some(step))
        };
        if let Some(tenant) = self.closing().filter(|_| !planned.steps.is_empty()) {
            return delete(tenant);
        }
        if !planned.steps.iter().any(|(step, _)| *step == LayoutStep::Drop) {
            return (planned, None);
        }
        self.tenant()
            .map_or_else(|| (release("the keyspace is not its tenant's"), None), delete)
    }

    /// Writes the tenant's identity and forecast. The last identity stays while the layout has no tenant that serves.
    pub fn describe(&self, status: &mut ShardLayoutStatus) {
        let tenant = self.tenant().filter(|tenant| tenant.phase != TenantPhase::Loading);
        let forecast = tenant.and_then(|_| within_hours(self.keyspace()?.full_in_seconds?, self.observed.told_hours));
        status.full_within_hours = forecast.map(u64::cast_signed);
        if self.taken().is_some_and(|taken| taken.reason == Reason::KeyspaceTaken)
            && let Some(named) = self.named.filter(|named| named.name != DEFAULT_KEYSPACE)
        {
            status.refused_tenant = Some(named.uid.clone());
        }
        if let Some(tenant) = tenant {
            status.refused_tenant = None;
            status.tenant_uid = Some(tenant.uid.clone());
            status.state = Some(state_id(&self.observed.tenant.cluster, tenant.keyspace_id));
        }
    }
}
