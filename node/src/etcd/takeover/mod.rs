//! Takes over the data directories of a stopped etcd cluster, or those that `etcdutl snapshot restore` has written.
//!
//! 1. Each member locks and reads etcd's database, and replays the rest of etcd's WAL in memory. It exits if the result is uncertain, or
//!    beyond its limits.
//! 2. The members that etcd has recorded form a new cluster, which serves no client. Each checks the data of all others against its limits.
//!    Up to here etcd can simply be started again.
//! 3. When all have passed, each one sets etcd's files aside, so that they cannot change any more, and offers the position of its last entry.
//! 4. When **all** have offered, the one with the highest term and index loads its data. It would have won an election in etcd, and
//!    committed its whole log, so it has every acknowledged write.
//!
//! A majority of restored members is enough. Other restored members join after the load, and only set their files aside. A member on which
//! etcd has run may have the same id and newer writes than the snapshot, so it refuses to join them.
//!
//! After a crash the same files give the same offers, and loading a row again changes nothing.

mod database;
mod founders;
mod limits;
mod load;
mod membership;
mod replay;
mod report;
mod source;
mod waiting;
mod wal;

pub use report::{TakeoverCheckArgs, check_takeover};

use super::settings::preferred;
use crate::config::{Config, InitialCluster, peer_url};
use crate::node::{Node, StartOptions, outdated_peer_url};
use crate::platform::Scheduler;
use crate::storage::atomic_file;
use crate::storage::etcd_guard::{self, KEPT, LOADING, MEMBER, PLANNED, is_etcds};
use althing_shard::scheduler::Limits;
use limits::TakeoverLimits;
use membership::EtcdMember;
use source::EtcdData;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The remedy for whatever only etcd can settle.
const SETTLE: &str =
    "start etcd on all members again, wait until it is healthy, stop its clients, and stop it with SIGTERM";

const FORMATION_ADVICE: &str = "The takeover of etcd's data needs Althing in place of etcd on these members: see their logs. etcd's \
    files are unchanged, so etcd can be started again, also to remove a member that is lost";

const LEFT_OUT_REMEDY: &str = "etcd's files are unchanged. To drop those writes, move the data directory away, and restore the others' \
    snapshot here too, or remove and add the member. To keep them, stop the other members, and start this one with --force-new-cluster";

/// What `etcdutl snapshot restore` records if it is given no peer URL.
const RESTORED_ADDRESS: &str = "localhost:2380";

fn refuse<T>(why: impl Into<String>) -> io::Result<T> {
    Err(io::Error::other(why.into()))
}

/// How to get etcd running again on a data directory.
pub(super) fn way_back(dir: &Path) -> &'static str {
    if is_etcds(&dir.join(MEMBER)) {
        "etcd's files are unchanged"
    } else {
        "To go back to etcd, stop all members, and on each move `member.etcd` to `member` in an otherwise empty data directory \
         (docs/migrate/etcd.md#roll-back)"
    }
}

/// Adds the next step to an error that says only that a file is damaged.
fn with_remedy(error: io::Error) -> io::Error {
    let damage = if error.kind() == io::ErrorKind::UnexpectedEof {
        "a file is truncated".to_owned()
    } else if error.kind() == io::ErrorKind::InvalidData {
        error.to_string()
    } else {
        return error;
    };
    io::Error::other(format!(
        "{damage}; replace this member in etcd first, or restore a snapshot"
    ))
}

/// The directory of etcd that is still to be taken over.
pub(super) fn find(dir: &Path, has_cluster: bool) -> Result<Option<PathBuf>, String> {
    let (member, kept) = (dir.join(MEMBER), dir.join(KEPT));
    if is_etcds(&member) {
        if is_etcds(&kept) || dir.join(LOADING).exists() || has_cluster && !dir.join(PLANNED).exists() {
            return Err(format!(
                "{} holds the data of etcd in `member`, and that of Althing beside it. To go on with etcd's, move everything else away; to \
                 go on with Althing's, move `member` away",
                dir.display()
            ));
        }
        return Ok(Some(member));
    }
    Ok(etcd_guard::has_takeover(dir).then_some(if has_cluster { kept } else { member }))
}

#[derive(Debug)]
pub(super) struct Takeover {
    dir: PathBuf,
    data: EtcdData,
    limits: TakeoverLimits,
}

impl Takeover {
    /// Reads etcd's files, and has the member form a cluster with etcd's members.
    pub(super) fn prepare(
        found: &Path,
        wal_dir: Option<&Path>,
        has_cluster: bool,
        config: &mut Config,
        options: &mut StartOptions,
    ) -> io::Result<Self> {
        let dir = config.data_dir.clone();
        if !is_etcds(found) {
            return refuse("it is gone, and the takeover has not ended; put it back, or empty the data directory");
        }
        let data = EtcdData::read(found, wal_dir).map_err(with_remedy)?;
        let is_alone = options.forces_new_cluster || data.members.len() == 1;
        let mut limits = TakeoverLimits::of(config, wal_dir);
        if dir.join(LOADING).exists() {
            limits = limits.without_volumes();
        }
        limits.check(&data.needs)?;
        if has_cluster {
            check_plan(&dir, &data)?;
        } else {
            let me = own_row(&data)?;
            let own = config.advertise_peer.clone().unwrap_or_default();
            // A member that goes on alone need not keep an address that nobody has chosen.
            let recorded = match address(me) {
                Ok(recorded) if is_alone && recorded == RESTORED_ADDRESS => own.clone(),
                Err(_) if is_alone => own.clone(),
                recorded => recorded?,
            };
            let own = if options.keeps_peer_address {
                recorded
            } else if options.forces_new_cluster || recorded == own || addresses(me).any(|other| other == own) {
                own
            } else {
                outdated_peer_url::remember(&dir, &own)?;
                recorded
            };
            config.advertise_peer = Some(own.clone());
            let members = if is_alone {
                BTreeMap::from([(me.name.clone(), own)])
            } else {
                founders_of(&data.members)?
            };
            // This one last: alone, it may share its name with a lost member.
            let ids = data
                .members
                .iter()
                .chain([me])
                .map(|member| (member.name.clone(), member.id));
            options.formation.listed_ids = ids.collect();
            options.formation.listed_name = Some(me.name.clone());
            let token = format!("takeover-{:x}", data.cluster);
            config.initial_cluster = Some(InitialCluster { members, token });
            atomic_file::replace(&dir.join(PLANNED), plan_of(&data).as_bytes())?;
        }
        options.formation.allows_majority &= data.is_restored;
        options.formation.remedy_if_left_out = (!data.is_restored).then_some(LEFT_OUT_REMEDY);
        options.formation.advice = Some(FORMATION_ADVICE);
        options.awaits_takeover = true;
        Ok(Self { dir, data, limits })
    }

    /// The rest, once the cluster is formed.
    pub(super) async fn run(&self, node: &Node) -> io::Result<()> {
        let (dir, loading) = (&self.dir, self.dir.join(LOADING));
        let scheduler = Scheduler::new(&node.layer, Limits::PRODUCTION);
        node.member.takeover.set_needs(&self.data.needs);
        if is_etcds(&dir.join(MEMBER)) {
            founders::agree_on_limits(node, &scheduler, &self.limits, dir).await?;
        }
        node.member.takeover.pass();
        for alarm in &self.data.old_alarms {
            tracing::warn!(
                "the snapshot had the alarm {}, which is not carried over",
                alarm.as_str_name()
            );
        }
        tokio::task::block_in_place(|| {
            etcd_guard::set_aside(dir)?;
            if !loading.exists() {
                fs::rename(dir.join(PLANNED), &loading)?;
            }
            File::open(dir)?.sync_all()
        })?;
        let offer = self.data.offer;
        tracing::info!(
            term = offer.position.0,
            index = offer.position.1,
            revision = offer.revision,
            replayed = self.data.replayed,
            "etcd's data is read"
        );
        node.member.takeover.offer(offer);
        load::complete(node, &scheduler, &self.data, dir).await?;
        tokio::task::block_in_place(|| {
            fs::remove_file(loading)?;
            File::open(dir)?.sync_all()
        })?;
        self.data.release();
        node.member.takeover.set_pending(false);
        tracing::info!(kept = %dir.join(KEPT).display(), "etcd's data is taken over");
        tracing::warn!(
            "`member/snap/db` is a stub from now on: a copy of it is no backup, and `etcdctl snapshot save` makes one"
        );
        Ok(())
    }
}

fn own_row(data: &EtcdData) -> io::Result<&EtcdMember> {
    data.members.iter().find(|member| member.id == data.member).map_or_else(
        || {
            refuse(format!(
                "its member {:x} was removed, or has never caught up, or etcdctl 3.4 has restored it; replace the member in etcd, or \
                 restore with etcdutl",
                data.member
            ))
        },
        Ok,
    )
}

/// The members that a takeover is planned for, as [`PLANNED`] has them.
fn plan_of(data: &EtcdData) -> String {
    let line = |member: &EtcdMember| format!("{:x} {:x} {}\n", data.cluster, member.id, member.peer_urls().join(","));
    data.members.iter().map(line).collect()
}

/// etcd may have run since the cluster was formed. A member that it has added could have the newest data.
fn check_plan(dir: &Path, data: &EtcdData) -> io::Result<()> {
    // Earlier releases have left it empty.
    let planned = fs::read_to_string(dir.join(PLANNED)).unwrap_or_default();
    if planned.is_empty() || planned == plan_of(data) {
        return Ok(());
    }
    refuse(
        "its members have changed since an earlier attempt; on all members, delete everything in the data directory but `member` and \
         `fixtures`, and `althing` in a --wal-dir",
    )
}

fn addresses(member: &EtcdMember) -> impl Iterator<Item = String> {
    member
        .peer_urls()
        .iter()
        .filter_map(|url| peer_url::address_of(url).ok())
}

fn address(member: &EtcdMember) -> io::Result<String> {
    preferred(addresses(member)).map_or_else(
        || refuse(format!("member {:x} has no peer URL that can be used", member.id)),
        Ok,
    )
}

fn founders_of(members: &[EtcdMember]) -> io::Result<BTreeMap<String, String>> {
    let mut founders = BTreeMap::new();
    for member in members {
        if member.is_learner || member.name.is_empty() {
            return refuse(format!(
                "member {:x} is a learner, or has not started; start etcd again, and promote or remove it",
                member.id
            ));
        }
        if founders.insert(member.name.clone(), address(member)?).is_some() {
            return refuse(format!(
                "two members are named {:?}; start etcd again, with different names",
                member.name
            ));
        }
    }
    Ok(founders)
}
