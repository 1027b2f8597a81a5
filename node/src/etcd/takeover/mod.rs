//! Takes over the data directories of a stopped etcd cluster, or those that `etcdutl snapshot restore` has written.
//!
//! 1. Each member locks and reads etcd's database, and replays the rest of etcd's WAL in memory. It exits if the result is uncertain.
//! 2. The members that etcd has recorded form a new cluster, which serves no client. Up to here etcd can simply be started again.
//! 3. Each one sets etcd's files aside, so that they cannot change any more, and offers the position of its last entry.
//! 4. When **all** have offered, the one with the highest term and index loads its data. It would have won an election in etcd, and
//!    committed its whole log, so it has every acknowledged write.
//!
//! After a crash the same files give the same offers, and loading a row again changes nothing.

mod database;
mod load;
mod replay;
mod source;
mod wal;

use super::outdated_peer_url;
use super::settings::preferred;
use crate::config::{Config, InitialCluster, peer_url};
use crate::node::{Node, StartOptions};
use crate::storage::etcd_guard::{self, KEPT, LOADING, MEMBER, PLANNED, holds_files};
use database::EtcdMember;
use source::EtcdData;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The remedy for whatever only etcd can settle.
const SETTLE: &str =
    "start etcd on all members again, wait until it is healthy, stop its clients, and stop it with SIGTERM";

/// What `etcdutl snapshot restore` records if it is given no peer URL.
const RESTORED_ADDRESS: &str = "localhost:2380";

fn refuse<T>(why: impl Into<String>) -> io::Result<T> {
    Err(io::Error::other(why.into()))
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
    if holds_files(&member) {
        if kept.is_dir() || dir.join(LOADING).exists() || has_cluster && !dir.join(PLANNED).exists() {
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
        if !holds_files(found) {
            return refuse("it is gone, and the takeover has not ended; put it back, or empty the data directory");
        }
        let data = EtcdData::read(found, wal_dir).map_err(with_remedy)?;
        let is_alone = options.forces_new_cluster || data.members.len() == 1;
        if !has_cluster {
            let Some(me) = data.members.iter().find(|member| member.id == data.member) else {
                return refuse(format!(
                    "its member {:x} was removed, or has never caught up",
                    data.member
                ));
            };
            let own = config.advertise_peer.clone().unwrap_or_default();
            let own = if options.keeps_peer_address && is_alone {
                address(me)
                    .ok()
                    .filter(|recorded| recorded != RESTORED_ADDRESS)
                    .unwrap_or(own)
            } else if options.keeps_peer_address {
                address(me)?
            } else if is_alone || addresses(me).any(|recorded| recorded == own) {
                own
            } else {
                let recorded = address(me)?;
                outdated_peer_url::remember(&dir, &own)?;
                recorded
            };
            config.advertise_peer = Some(own.clone());
            let members = if is_alone {
                BTreeMap::from([(me.name.clone(), own)])
            } else {
                founders(&data.members)?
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
            File::create(dir.join(PLANNED))?;
            File::open(&dir)?.sync_all()?;
        }
        options.formation.allows_majority = false;
        options.awaits_takeover = true;
        Ok(Self { dir, data })
    }

    /// Steps 3 and 4, once the cluster is formed.
    pub(super) async fn run(&self, node: &Node) -> io::Result<()> {
        let (dir, loading) = (&self.dir, self.dir.join(LOADING));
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
        load::complete(node, &self.data).await?;
        tokio::task::block_in_place(|| {
            fs::remove_file(loading)?;
            File::open(dir)?.sync_all()
        })?;
        self.data.release();
        node.member.takeover.set_pending(false);
        tracing::info!(kept = %dir.join(KEPT).display(), "etcd's data is taken over");
        Ok(())
    }
}

fn addresses(member: &EtcdMember) -> impl Iterator<Item = String> {
    member.peer_urls.iter().filter_map(|url| peer_url::address_of(url).ok())
}

fn address(member: &EtcdMember) -> io::Result<String> {
    preferred(addresses(member)).map_or_else(
        || refuse(format!("member {:x} has no peer URL that can be used", member.id)),
        Ok,
    )
}

fn founders(members: &[EtcdMember]) -> io::Result<BTreeMap<String, String>> {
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
