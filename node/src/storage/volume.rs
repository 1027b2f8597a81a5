//! What a volume holds: the log, and the state of every group that this node has a replica of.

use crate::config::Config;
use crate::storage::damage_record::{DamageRecord, RepairStep};
use crate::storage::disk_space::ReserveFile;
use crate::storage::error::VolumeError;
use crate::storage::meta_migration;
use crate::storage::states::{self, OpenStates};
use althing_raft::entry::{Entry, HardState};
use althing_raft::ids::{GroupId, LogPosition, MemberId};
use althing_raft::io::Start;
use althing_routing::replicas::member_info::MemberInfo;
use althing_routing::replicas::{rebuild, recover};
use althing_store::SledStore;
use althing_wal::Wal;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often a volume without room is looked at again.
const ROOM_INTERVAL: Duration = Duration::from_secs(2);

/// A group as a start found it.
pub(crate) type FoundGroup = recover::FoundGroup<SledStore>;

/// An open volume.
pub(crate) struct Volume {
    pub(crate) wal: Wal,
    /// The engine that all groups share.
    pub(crate) engine: SledStore,
    /// Groups with a replica here.
    pub(crate) groups: BTreeMap<GroupId, FoundGroup>,
    /// Terms and votes of groups that have no replica here any more, so that one which comes back never votes twice.
    pub(crate) retired: BTreeMap<GroupId, HardState>,
    /// See [`recover::unused_logs`].
    pub(crate) unused: BTreeSet<GroupId>,
    /// What this start or an earlier process has found.
    pub(crate) damage: Option<DamageRecord>,
}

impl Volume {
    /// Opens it; on a full disk, as soon as there is room: if the process ended, Kubernetes would only restart it again and again.
    ///
    /// # Errors
    /// If log or state cannot be used.
    pub(crate) fn open_with_room(config: &Config) -> Result<Self, VolumeError> {
        loop {
            let error = match Self::open(config) {
                Err(VolumeError::Store(error)) if error.is_no_space() => error.to_string(),
                Err(VolumeError::Wal(error)) if error.is_no_space() => error.to_string(),
                other => return other,
            };
            let reserve_file = ReserveFile::new(&config.data_dir, config.volume_reserve_bytes);
            if reserve_file.give_up().unwrap_or(false) {
                tracing::warn!(error, "the volume is full; what was kept for a start on it is given up");
                continue;
            }
            tracing::error!(error, "the volume is full, and the node starts when there is room");
            std::thread::sleep(ROOM_INTERVAL);
        }
    }

    /// Whether it has shards but nothing that says where they belong.
    #[must_use]
    pub(crate) fn lacks_map(&self) -> bool {
        !self.groups.is_empty() && !self.groups.contains_key(&GroupId::META)
    }

    /// Whether a member has promised or stored anything here.
    #[must_use]
    pub(crate) fn holds_data(&self) -> bool {
        let voted = |state: &HardState| *state != HardState::default();
        self.retired.values().any(voted)
            || self
                .groups
                .values()
                .any(|found| !found.start.is_blank() || voted(&found.start.hard_state))
    }

    /// Whether there is more than what a bootstrap writes before it names the cluster.
    #[must_use]
    pub(crate) fn outlived_birth(&self) -> bool {
        let outlived = |start: &Start| {
            start.log_start != LogPosition::default() || !start.entries.iter().all(Entry::names_founder)
        };
        self.groups.values().any(|found| outlived(&found.start))
    }

    /// The members that the volume knows, by name.
    #[must_use]
    pub(crate) fn members(&self) -> Vec<String> {
        let members = self.groups.get(&GroupId::META).map(|found| found.store.members());
        let named = |(id, context): (&MemberId, &Bytes)| format!("{} ({id})", MemberInfo::decode(context).name);
        members.iter().flat_map(|members| members.iter()).map(named).collect()
    }

    fn open(config: &Config) -> Result<Self, VolumeError> {
        let (mut wal, recovered) = super::log::open(config)?;
        let needs_migration = meta_migration::is_needed(&recovered.groups)?;
        let OpenStates {
            engine,
            mut states,
            mut damage,
        } = states::open(config, &recovered.groups)?;
        if needs_migration {
            // An interrupted migration leaves this state without a log. The migration judges it.
            states.remove(&GroupId::META);
        }
        let mut logs = recovered.groups;
        let after_loss = damage.as_ref().is_some_and(|record| record.next == RepairStep::Rebuild);
        rebuild::prepare_damaged(&engine, &mut states, &mut logs)?;
        let stateless = rebuild::take_stateless(&engine, &mut states, &mut logs, after_loss)?;
        let unused = recover::unused_logs(&logs);
        let mut found = recover::judge_all::<_, VolumeError>(&engine, states, logs)?;
        if let Some(group) = stateless.keys().next().filter(|_| !after_loss) {
            let reason = format!("the state of shard {group} is missing, or older than its log");
            damage = Some(states::record_loss(&config.data_dir, reason)?);
        }
        found.here.extend(stateless);
        if !found.repairs.is_empty() {
            wal.append(&found.repairs)?;
            wal.sync()?;
        }
        Ok(Self {
            wal,
            engine,
            groups: found.here,
            retired: found.retired,
            unused,
            damage,
        })
    }
}
