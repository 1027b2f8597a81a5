//! What only etcd's flags can ask of a start.

use super::{NodeError, outdated_peer_url};
use crate::config::Config;
use crate::config::listen_address::ListenAddress;
use crate::config::tls::scheme;
use crate::formation::FormationRules;
use crate::service::local_member::LocalMember;
use crate::storage;
use crate::storage::identity::Identity;
use crate::storage::volume::Volume;
use crate::storage::{etcd_guard, forced_recovery};
use crate::transport::Transport;
use althing_raft::entry::{ConfigStep, Payload};
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::replicas::member_info::MemberInfo;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub(crate) struct StartOptions {
    /// In place of `Config::peer_addr`, unless it is empty; each with whether it speaks TLS.
    pub(crate) peer_addrs: Vec<(ListenAddress, bool)>,
    /// Peers are called without TLS, even if a peer port has it.
    pub(crate) calls_in_plain_text: bool,
    /// Ports with TLS that serve plain text too.
    pub(crate) optional_tls_addrs: Vec<ListenAddress>,
    /// The address in the list of members wins over `Config::advertise_peer`.
    pub(crate) keeps_peer_address: bool,
    /// etcd's `--peer-auto-tls`.
    pub(crate) has_public_peer_ca: bool,
    pub(crate) forces_new_cluster: bool,
    /// etcd's `--strict-reconfig-check`.
    pub(crate) checks_reconfiguration: bool,
    /// Started under etcd's name: its certificates, scripts and flags were made for etcd.
    pub(crate) replaces_etcd: bool,
    /// etcd without `--client-cert-auth`: a certificate opens the connection, and passwords decide.
    pub(crate) ignores_certificate_users: bool,
    /// Clients wait until etcd's data is loaded.
    pub(crate) awaits_takeover: bool,
    pub(crate) formation: FormationRules,
}

impl StartOptions {
    pub(super) fn apply_to(&self, member: &mut LocalMember, transport: &Arc<Transport>) {
        member.reconfiguration_check = self.checks_reconfiguration.then(|| Arc::clone(transport));
        if self.calls_in_plain_text {
            member.peer_scheme = scheme(false);
        }
        member.has_etcd_certificates = self.replaces_etcd;
        member.certificates_log_in = !self.ignores_certificate_users;
        member.takeover.set_pending(self.awaits_takeover);
    }

    pub(super) fn open_volume(&self, config: &mut Config) -> Result<(Identity, Volume), NodeError> {
        let dir = &config.data_dir;
        // A member that an earlier release has started beside etcd's data goes on.
        let has_own_data = !matches!(Identity::peek(dir), Ok(None)) && !etcd_guard::has_takeover(dir);
        if !self.awaits_takeover && !has_own_data && etcd_guard::has_etcd_data(dir) {
            return Err(NodeError::Refused(format!(
                "{} holds the data of etcd. To take it over, start this binary under the name `etcd`: docs/migrate/etcd.md",
                dir.display()
            )));
        }
        let (mut identity, mut volume) = storage::open(config)?;
        if !etcd_guard::has_etcd_data(dir) {
            if self.replaces_etcd
                && let Err(error) = etcd_guard::place_stub(dir)
            {
                tracing::warn!(%error, "cannot create `member/snap/db`, which scripts may look for");
            }
            // A full volume still takes the plain file.
            if let Err(error) = etcd_guard::place_file(dir) {
                tracing::warn!(%error, "cannot create `member`, which keeps etcd from starting on this directory");
            }
        }
        let forced = match self.forces_new_cluster {
            // The takeover has obeyed the flag.
            true if self.awaits_takeover => forced_recovery::mark_used(dir).map_err(Into::into),
            true => forced_recovery::force_once(&mut identity, &mut volume),
            false if config.self_managed => forced_recovery::rearm(dir).map_err(Into::into),
            false => Ok(()),
        };
        forced.map_err(|error| NodeError::Refused(format!("--force-new-cluster: {error}")))?;
        if let Some(recorded) = recorded_info(&volume, identity.member()).filter(|_| identity.cluster().is_some()) {
            let given = config.advertise_peer.clone().unwrap_or_default();
            let is_outdated =
                self.replaces_etcd && !self.keeps_peer_address && recorded.peer_address_for(&given) != given;
            if is_outdated {
                let remembered = outdated_peer_url::remember(dir, &given);
                remembered
                    .map_err(|error| NodeError::Refused(format!("cannot write to {}: {error}", dir.display())))?;
                tracing::warn!("{}", outdated_peer_url::warning(&given));
            }
            if is_outdated || self.keeps_peer_address {
                config.advertise_peer = Some(recorded.peer_address);
            }
        }
        Ok((identity, volume))
    }
}

/// A member's newest row with a peer address. After a crash, it may be in the log alone.
fn recorded_info(volume: &Volume, member: MemberId) -> Option<MemberInfo> {
    let meta = volume.groups.get(&GroupId::META)?;
    let unapplied = meta
        .start
        .entries
        .iter()
        .filter(|entry| entry.index > meta.start.applied.position.index);
    let logged = unapplied.filter_map(|entry| match &entry.payload {
        Payload::Config(change) if change.step == ConfigStep::AddLearner(member) => Some(change.context.clone()),
        Payload::Config(_) | Payload::Noop | Payload::Command(_) | Payload::Reads(_) => None,
    });
    let records = meta.store.members().remove(&member).into_iter().chain(logged);
    records
        .map(|context| MemberInfo::decode(&context))
        .rfind(|info| !info.peer_address.is_empty())
}
