//! A keyspace of this member, as etcd's API uses it. `althing_routing::keyspace` routes the requests for keys.

mod maintenance;
mod membership;
mod platform_admission;
mod streams;

use crate::platform::RequestLayer;
use crate::platform::member::Member;
use crate::service::local_member::LocalMember;
use crate::service::scratch_permits::ScratchPermits;
use crate::service::upgrade::awaits_upgrade;
use crate::telemetry::etcd_names::{self, MemberFacts};
use crate::telemetry::metrics::CONTENT_TYPE;
use crate::telemetry::own_series;
use althing_api::keyspace::{
    Admission, Alarm, Auth, AuthCommand, AuthError, AuthState, Cluster, Consistency, HashQuery, Header, HistoryHash,
    Identity, Keyspace, KeyspaceError, Kv, Maintenance, MemberChange, MemberEntry, MemberMove, MemberRefusal,
    MemoryHold, MetricsPage, ResponseMemory, Scratch, Status,
};
use althing_api::pin_in_place;
use althing_api::render::ETCD_API_VERSION;
use althing_api::{ClusterCredential, user_and_keyspace};
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::keyspace::KeyspaceRouter;
use althing_routing::limits::tenants::Tenant;
use althing_routing::platform::{Env as _, Replicas as _};
use althing_routing::replicas::local::failed;
use althing_shard::map::{KeyspaceId, RouteTable};
use althing_shard::meta::tenants::{TenantMap, TenantRecord};
use althing_shard::route::ReadConsistency;
use althing_store::AccessError;
use althing_store::ops::{Command, OpResult, Range, RangeResult, Revision, Txn};
use async_trait::async_trait;
use futures::future::BoxFuture;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A new member listens for an earlier cluster for up to 2.5 s.
const FORMATION_WAIT: Duration = Duration::from_secs(4);
const FORMATION_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The keyspace that has the name `default` now.
pub(crate) type DefaultKeyspace = tokio::sync::watch::Receiver<Arc<dyn Keyspace>>;

/// One keyspace.
pub(crate) struct RoutedKeyspace {
    id: KeyspaceId,
    /// Whether it had the name `default` when its server was made.
    is_default: bool,
    member: Arc<LocalMember>,
    layer: Arc<RequestLayer>,
    router: KeyspaceRouter<Member>,
    scratch_permits: ScratchPermits,
    memory: Arc<dyn ResponseMemory>,
}

impl RoutedKeyspace {
    fn new(name: &str, id: KeyspaceId, member: Arc<LocalMember>, layer: Arc<RequestLayer>) -> Self {
        Self {
            id,
            is_default: name == KeyspaceId::DEFAULT_NAME,
            scratch_permits: member.scratch_permits.for_another(),
            router: KeyspaceRouter::new(id, &layer).with_logged_terms(&member.logged_terms),
            member,
            memory: layer.platform.response_memory(id),
            layer,
        }
    }

    /// Gives this member's keyspaces by their names and ids.
    pub(crate) fn source(
        member: Arc<LocalMember>,
        layer: Arc<RequestLayer>,
    ) -> impl Fn(&str, KeyspaceId) -> Arc<dyn Keyspace> {
        move |name, id| Arc::new(Self::new(name, id, Arc::clone(&member), Arc::clone(&layer)))
    }

    fn table(&self) -> Result<Arc<RouteTable>, KeyspaceError> {
        self.router.table()
    }

    /// Whether what needs space is refused: for want of it on the volume or in memory, or because the keyspace holds as much as it may.
    fn short_of_space(&self) -> bool {
        let member = &self.member;
        match self.table() {
            Ok(_) => self.router.is_full(),
            Err(_) => member.volume.short_of_space() || member.memory_limit.is_reached(),
        }
    }

    /// Whether clients have to wait until the keyspace has the user that the settings ask for.
    fn awaits_root(&self) -> bool {
        self.is_default && self.member.awaits_root.load(Ordering::Acquire)
    }

    /// etcd opens its client port only when it serves, so set-up scripts do not wait for a new member, and have no other one to ask.
    async fn await_formation(&self) {
        let formed = async {
            while self.member.node.cluster().is_none() {
                tokio::time::sleep(FORMATION_POLL_INTERVAL).await;
            }
        };
        // After that the request is refused.
        let _ = tokio::time::timeout(FORMATION_WAIT, formed).await;
    }

    /// Whether `admin@kubernetes` is a user here, as in etcd. Not once there has been a tenant: its certificates outlive its keyspace.
    fn has_only_plain_names(&self) -> bool {
        self.member.has_etcd_certificates && !self.layer.shard_maps.current().state.has_had_tenants()
    }

    /// A removed member serves nothing while its process lasts.
    fn check_member(&self) -> Result<(), KeyspaceError> {
        if self.member.membership.has_left() {
            return Err(KeyspaceError::Stopped);
        }
        Ok(())
    }

    /// The group that stands for the keyspace where etcd has only one. The first keyspace has it before the first shard map.
    fn first(&self) -> Option<GroupId> {
        let first = self.table().ok().map(|table| table.shards()[0].group);
        first.or((self.id == KeyspaceId::FIRST).then_some(GroupId::FIRST_SHARD))
    }

    /// Whether `holds` is true of the meta group, which has the keyspace's routes and users, or of one of its own groups.
    fn any_group(&self, holds: impl Fn(GroupId) -> bool) -> bool {
        let shard_map = self.layer.shard_maps.current();
        let mut shards = shard_map.state.shards.iter();
        holds(GroupId::META) || shards.any(|(group, shard)| shard.keyspace == self.id && holds(*group))
    }

    /// Why the alarm CORRUPT is raised, unless the damage is in other keyspaces alone.
    fn corruption(&self) -> Option<String> {
        let is_own = |damaged| self.any_group(|group| group == damaged);
        self.state_corruption()
            .or_else(|| self.member.stores.damage.value_alarm(is_own))
    }

    /// The same for more than single values.
    fn state_corruption(&self) -> Option<String> {
        let damage = &self.member.stores.damage;
        let is_concerned = |_: &String| self.withholds_data() || self.any_group(|group| damage.is_disputed(group));
        let is_alone = self.layer.platform.tenants().shares().are_one();
        damage.state_alarm().filter(|text| is_alone || is_concerned(text))
    }

    /// Refuses to change the members for clients of another keyspace than the default one. All keyspaces share the members,
    /// and a client without a user in one of them may be root in the next.
    fn check_administers(&self) -> Result<(), KeyspaceError> {
        if !self.is_default {
            return Err(AccessError::Denied.into());
        }
        // A keyspace that a load has replaced has lost its users, and its server is about to go.
        match self.layer.shard_maps.latest() {
            Ok(map) if map.state.default_keyspace() == self.id => Ok(()),
            Ok(_) | Err(_) => Err(KeyspaceError::NoLeader),
        }
    }

    /// The header of an answer, whose request has looked at the shard map.
    fn header_at(&self, revision: Revision) -> Header {
        Header {
            cluster_id: self.member.node.cluster().unwrap_or_default(),
            member_id: self.member.listed_id(),
            revision,
            raft_term: self.router.term(|group| self.member.status.term(group)),
        }
    }
}

/// The user that a certificate's common name means in a keyspace, if it means one there. A name without a keyspace is that of a
/// user of the default one, because etcd's clients know no other.
fn user_in<'n>(keyspace: &str, common_name: &'n str) -> Option<&'n str> {
    let plain = (common_name, KeyspaceId::DEFAULT_NAME);
    let (user, named) = user_and_keyspace(common_name).unwrap_or(plain);
    (named == keyspace).then_some(user)
}

fn read_consistency(consistency: Consistency) -> ReadConsistency {
    match consistency {
        Consistency::Linearizable => ReadConsistency::Linearizable,
        Consistency::Serializable => ReadConsistency::Serializable,
    }
}

#[async_trait]
impl Kv for RoutedKeyspace {
    fn range<'s: 'f, 'f>(
        &'s self,
        range: Range,
        consistency: Consistency,
    ) -> BoxFuture<'f, Result<(Header, RangeResult), KeyspaceError>> {
        pin_in_place(|| async move {
            // Probes read without asking for users.
            self.check_member()?;
            let mut asked = self.member.activity.range(self.id, &range.keys);
            let work = pin!(self.router.range(range, read_consistency(consistency)));
            let found = asked.follow(work).await;
            asked.end(&found, |(_, found)| {
                found.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum()
            });
            let (revision, found) = found?;
            Ok((self.header_at(revision), found))
        })
    }

    async fn read_txn(&self, txn: Txn, consistency: Consistency) -> Result<(Header, OpResult), KeyspaceError> {
        let mut asked = self.member.activity.read_txn(self.id, &txn);
        let work = pin!(self.router.read_txn(txn, read_consistency(consistency)));
        let found = asked.follow(work).await;
        asked.end(&found, |(_, result)| result.bytes());
        let (revision, result) = found?;
        Ok((self.header_at(revision), result))
    }

    fn execute<'s: 'f, 'f>(&'s self, command: Command) -> BoxFuture<'f, Result<(Header, OpResult), KeyspaceError>> {
        pin_in_place(|| async move {
            // No learner has been ready, and that is cheaper to ask.
            if !self.member.health.has_been_ready() && self.member.awaits_promotion() {
                return Err(KeyspaceError::Learner);
            }
            let mut asked = self.member.activity.command(self.id, &command);
            let work = pin!(self.router.execute(command));
            let done = asked.follow(work).await;
            asked.end(&done, |(_, result)| result.bytes());
            let (revision, result) = done?;
            Ok((self.header_at(revision), result))
        })
    }
}

#[async_trait]
impl Cluster for RoutedKeyspace {
    async fn members(&self, consistency: Consistency) -> Result<(Header, Vec<MemberEntry>), KeyspaceError> {
        self.list_members(consistency).await
    }

    async fn move_member(&self, member: u64, peer_url: String) -> Result<MemberMove, KeyspaceError> {
        self.check_administers()?;
        self.write_down_address(MemberId(member), &peer_url).await
    }

    async fn change_members(&self, change: MemberChange) -> Result<Result<u64, MemberRefusal>, KeyspaceError> {
        self.check_administers()?;
        self.change_members_here(change).await
    }
}

#[async_trait]
impl Maintenance for RoutedKeyspace {
    async fn status(&self) -> Result<(Header, Status), KeyspaceError> {
        self.router.refresh_revision().await;
        self.status_here().await
    }

    async fn move_leader(&self, target: u64) -> Result<Header, KeyspaceError> {
        let meant = membership::meant(&self.layer.local.store(GroupId::META)?.members(), target);
        let (replicas, target) = (
            &self.member.replicas,
            meant.map_or(MemberId(target), |(member, _)| member),
        );
        let group = self.first().filter(|group| self.member.status.soft(*group).is_some());
        let group = group.ok_or(KeyspaceError::NotLeader)?;
        let transferred = replicas.transfer(group, Some(target), replicas.deadline());
        if transferred.await.map_err(failed)? == target {
            Ok(self.header())
        } else {
            Err(KeyspaceError::LeaderChanged)
        }
    }

    async fn defragment(&self) -> Result<Header, KeyspaceError> {
        // All keyspaces share the state store, and members give its unused space back by themselves. So the nightly call of
        // one tenant succeeds, and copies nothing of the others.
        if self.is_default {
            self.check_administers()?;
            self.defragment_engine().await
        } else {
            Ok(self.header())
        }
    }

    async fn hash(&self, query: HashQuery) -> Result<(Header, HistoryHash), KeyspaceError> {
        let hash = self.router.hash(query).await?;
        self.router.refresh_revision().await;
        Ok((self.header(), hash))
    }

    async fn scratch(&self) -> Result<Scratch, KeyspaceError> {
        self.scratch_here().await
    }

    async fn metrics(&self) -> Option<MetricsPage> {
        let (scraper, shard_map) = (&self.member.scraper, self.layer.shard_maps.current());
        let is_closed = !awaits_upgrade(&shard_map);
        if is_closed && !self.is_default {
            return None;
        }
        let page = scraper.text(Arc::clone(&shard_map)).await?;
        let on_disk = u64::try_from(scraper.metrics.store_bytes.get()).unwrap_or_default();
        let facts = MemberFacts {
            version: ETCD_API_VERSION,
            quota_bytes: self.quota_bytes(on_disk),
            listed_id: self.member.listed_id(),
            is_learner: self.member.is_learner(),
            first_shard: self.first().unwrap_or(GroupId::META),
        };
        let mut text = etcd_names::beside(&page, &facts);
        // Under the name etcd, scrapers have no other port.
        if is_closed && shard_map.state.has_had_tenants() && !self.member.self_managed {
            let keyspace_of = |group| shard_map.state.shards.get(&group).map(|shard| shard.keyspace);
            text = own_series::of_default(&text, |group| {
                group == GroupId::META || keyspace_of(group) == Some(self.id)
            });
        }
        Some(MetricsPage {
            content_type: CONTENT_TYPE,
            text,
        })
    }

    fn alarms(&self) -> Vec<Alarm> {
        let corrupt = self.corruption().map(|_| Alarm::Corrupt);
        corrupt
            .into_iter()
            .chain(self.short_of_space().then_some(Alarm::NoSpace))
            .collect()
    }

    fn health_alarms(&self) -> Vec<Alarm> {
        let mut alarms = self.alarms();
        alarms.retain(|alarm| *alarm != Alarm::Corrupt || self.state_corruption().is_some());
        alarms
    }
}

#[async_trait]
impl Auth for RoutedKeyspace {
    fn guard(&self) -> Result<Option<Arc<AuthState>>, KeyspaceError> {
        self.check_member()?;
        let users = self.router.guard()?;
        if users.is_none() && self.awaits_root() {
            // Clients take it for an election, and try again.
            return Err(KeyspaceError::NoLeader);
        }
        Ok(users)
    }

    fn knows_users(&self) -> bool {
        self.router.knows_users()
    }

    fn can_confirm_users(&self) -> bool {
        self.member.status.all_led([GroupId::META])
    }

    async fn users(&self, consistency: Consistency) -> Result<Arc<AuthState>, KeyspaceError> {
        if self.member.founds_alone && self.member.node.cluster().is_none() {
            Box::pin(self.await_formation()).await;
        }
        match consistency {
            Consistency::Linearizable => self.router.users().await,
            Consistency::Serializable => self.router.known_users().await,
        }
    }

    async fn change_users(
        &self,
        by: Option<&Identity>,
        command: AuthCommand,
    ) -> Result<Result<(), AuthError>, KeyspaceError> {
        self.router.change_users(by, &command).await
    }

    /// The clients of all keyspaces may have certificates of the same authority, so a certificate can name its keyspace:
    /// `app@orders` is the user `app` of `orders`.
    fn user_of<'n>(&self, common_name: &'n str) -> Option<&'n str> {
        // A member serves it before it has the first shard map.
        if self.is_default {
            let user = user_in(KeyspaceId::DEFAULT_NAME, common_name);
            return user.or_else(|| self.has_only_plain_names().then_some(common_name));
        }
        let shard_map = self.layer.shard_maps.current();
        let record = shard_map.state.keyspaces.get(&self.id)?;
        user_in(&record.name, common_name)
    }

    fn has_tenant(&self, uid: &str) -> bool {
        // A keyspace of an older leader has no row, and no UID that would last.
        let map = self.layer.shard_maps.current();
        map.tenants.get(self.id).is_none_or(|tenant| tenant.has_had(uid))
    }

    fn admits(&self, credential: ClusterCredential) -> bool {
        if self.is_default {
            return !self.member.closes_default;
        }
        let map = self.layer.shard_maps.current();
        // The cluster's id is only part of UIDs.
        let tenants = TenantMap::new(&map.state, &map.tenants, 0);
        match credential {
            ClusterCredential::Absent => !tenants.needs_own_certificate(self.id),
            ClusterCredential::Plain => tenants.admits_cluster_clients(self.id),
            ClusterCredential::Named => tenants.admits_named_clients(self.id),
        }
    }

    fn certificates_log_in(&self) -> bool {
        self.member.certificates_log_in
    }
}

/// Counts a connection to the shared port.
fn connect(member: &LocalMember, tenant: &Arc<Tenant>) -> Option<MemoryHold> {
    // This connection has its slot already.
    let admits = tenant.admits_connection(member.client_slots.free() + 1);
    admits.then(|| Box::new(tenant.connect_by_name()) as MemoryHold)
}

impl Admission for RoutedKeyspace {
    fn admit(&self) -> Result<Duration, KeyspaceError> {
        self.router.admit()
    }

    fn admit_vital(&self) -> Duration {
        self.router.admit_vital()
    }

    fn admit_health(&self) -> Result<(), KeyspaceError> {
        self.router.admit_health()
    }

    fn admit_heartbeat(&self) -> Option<Duration> {
        self.router.tenant().admit_heartbeat(self.layer.platform.now())
    }

    fn admit_update(&self) -> Option<Duration> {
        self.router.tenant().admit_update(self.layer.platform.now())
    }

    fn is_limited(&self) -> bool {
        self.router.is_limited()
    }

    fn transfer(&self, bytes: usize, more: bool) -> Duration {
        self.router.transfer(bytes, more)
    }

    fn connect(&self) -> Option<MemoryHold> {
        connect(&self.member, self.router.tenant())
    }

    fn for_platform(&self, token: &[u8]) -> Option<Arc<dyn Admission>> {
        platform_admission::of(self, token)
    }

    fn open_stream(&self) -> Option<MemoryHold> {
        Some(Box::new(self.router.tenant().open_stream()?))
    }

    fn memory(&self) -> Option<&Arc<dyn ResponseMemory>> {
        Some(&self.memory)
    }
}

impl RoutedKeyspace {
    fn tenant_record(&self) -> Option<TenantRecord> {
        let map = self.layer.shard_maps.latest().ok()?;
        map.state.keyspaces.get(&self.id)?;
        Some(TenantMap::new(&map.state, &map.tenants, self.member.node.cluster()?).tenant(self.id))
    }
}

impl Keyspace for RoutedKeyspace {
    fn header(&self) -> Header {
        self.header_at(self.router.present_revision())
    }

    fn serving(&self) -> bool {
        self.member.health.serves(self.id) && self.table().is_ok()
    }

    fn withholds_data(&self) -> bool {
        if self.awaits_takeover() {
            return true;
        }
        let stores = &self.member.stores;
        if !stores.damage.withholds() {
            return false;
        }
        // A lost shard of one tenant does not cost the others their data.
        !stores.damage.is_rebuilding() || self.any_group(|group| stores.lacks_state(group))
    }

    fn awaits_takeover(&self) -> bool {
        self.member.takeover.is_pending()
    }

    fn has_leader(&self) -> bool {
        self.table().is_ok_and(|table| {
            let mut shards = table.shards().iter();
            shards.any(|route| self.member.is_led(route.group)) && self.member.membership.superseded_by().is_none()
        })
    }

    fn has_all_leaders(&self) -> bool {
        let store = self.first().and_then(|group| self.member.stores.get(group));
        self.router.is_watched_here() && self.has_leader() && store.is_some_and(|store| !store.is_closed())
    }

    fn tenant_uid(&self) -> Option<String> {
        Some(self.tenant_record()?.uid)
    }

    fn moved_in(&self) -> Option<i64> {
        self.tenant_record()?.moved_in()
    }

    fn is_learner(&self) -> bool {
        self.member.is_learner()
    }

    fn id(&self) -> Option<u32> {
        Some(self.id.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_common_name_is_a_user_of_the_keyspace_that_it_names_and_a_plain_one_of_the_default_keyspace() {
        for (common_name, in_default, in_orders) in [
            ("root", Some("root"), None),
            ("app@orders", None, Some("app")),
            ("app@default", Some("app"), None),
            ("app@events", None, None),
            ("app@my-orders", None, None),
            ("ann@example.com", Some("ann@example.com"), None),
        ] {
            let found = ["default", "orders"].map(|keyspace| user_in(keyspace, common_name));
            assert_eq!(found, [in_default, in_orders], "{common_name}");
        }
    }
}
