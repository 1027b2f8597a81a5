//! The members by which etcd itself goes.
//!
//! From 3.6 on, those are the rows of the bucket `members`. etcd 3.5 writes these too, but misses removals and updates there, and never
//! reads them. It goes by its v2 store: the newest snapshot file, and the entries of the WAL after that.

use super::wal::{EtcdEntry, WalTail};
use prost::Message;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// Kinds of [`ConfChange`].
const ADD_VOTER: i32 = 0;
const REMOVE: i32 = 1;
const UPDATE: i32 = 2;
const ADD_LEARNER: i32 = 3;
/// A member's attributes are a name and some URLs.
const PUBLICATION_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct EtcdMember {
    pub(super) id: u64,
    pub(super) name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    pub(super) is_learner: bool,
    /// Only in a change.
    is_promote: bool,
}

impl EtcdMember {
    pub(super) fn peer_urls(&self) -> &[String] {
        self.peer_urls.as_deref().unwrap_or_default()
    }
}

/// A request by which etcd 3.5 puts a member's attributes or the cluster's version into its v2 store, as after each start.
#[derive(Clone, PartialEq, Message)]
pub(super) struct V2Publication {
    #[prost(string, tag = "2")]
    pub(super) method: String,
    #[prost(string, tag = "3")]
    pub(super) path: String,
    #[prost(string, tag = "4")]
    pub(super) value: String,
}

impl V2Publication {
    pub(super) fn of(entry: &EtcdEntry) -> Option<Self> {
        if entry.kind != 0 || entry.data.len() > PUBLICATION_BYTES_MAX {
            return None;
        }
        let request = Self::decode(&entry.data[..]).ok()?;
        (request.method == "PUT" && request.path.starts_with("/0/")).then_some(request)
    }
}

#[derive(Clone, PartialEq, Message)]
struct ConfChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member: u64,
    #[prost(bytes = "vec", tag = "4")]
    context: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotFile {
    #[prost(uint32, tag = "1")]
    crc: u32,
    #[prost(bytes = "vec", tag = "2")]
    snapshot: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RaftSnapshot {
    #[prost(bytes = "vec", tag = "1")]
    v2_store: Vec<u8>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct V2Store {
    root: V2Root,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct V2Root {
    children: V2Namespaces,
}

/// Without `1`, where clients may have nested their keys to any depth.
#[derive(Deserialize)]
struct V2Namespaces {
    #[serde(rename = "0")]
    cluster: V2Node,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct V2Node {
    value: String,
    children: Option<BTreeMap<String, V2Node>>,
}

impl V2Node {
    fn child(&self, name: &str) -> Option<&Self> {
        self.children.as_ref()?.get(name)
    }

    /// The children of a child, which are named by member ids.
    fn by_id(&self, name: &str) -> impl Iterator<Item = (u64, &Self)> {
        let children = self
            .child(name)
            .into_iter()
            .flat_map(|dir| dir.children.iter().flatten());
        children.filter_map(|(id, node)| Some((u64::from_str_radix(id, 16).ok()?, node)))
    }

    fn attributes(&self, name: &str) -> Option<EtcdMember> {
        serde_json::from_str(&self.child(name)?.value).ok()
    }
}

#[derive(Default)]
struct V2Membership {
    members: BTreeMap<u64, EtcdMember>,
    removed: BTreeSet<u64>,
}

impl V2Membership {
    /// `None` if the file is missing or damaged, which has etcd go on to an older one.
    fn read(path: &Path) -> Option<Self> {
        let file = SnapshotFile::decode(&fs::read(path).ok()?[..]).ok()?;
        let bytes = Some(&file.snapshot[..]).filter(|bytes| crc32c::crc32c(bytes) == file.crc)?;
        let store: V2Store = serde_json::from_slice(&RaftSnapshot::decode(bytes).ok()?.v2_store).ok()?;
        let cluster = store.root.children.cluster;
        let members = cluster.by_id("members").filter_map(|(id, node)| {
            let (name, member) = (
                node.attributes("attributes").unwrap_or_default().name,
                node.attributes("raftAttributes")?,
            );
            Some((id, EtcdMember { id, name, ..member }))
        });
        Some(Self {
            members: members.collect(),
            removed: cluster.by_id("removed_members").map(|(id, _)| id).collect(),
        })
    }

    fn publish(&mut self, request: &V2Publication) -> Option<()> {
        let id = request.path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
        let member = self.members.get_mut(&u64::from_str_radix(id, 16).ok()?)?;
        member.name = serde_json::from_str::<EtcdMember>(&request.value).ok()?.name;
        Some(())
    }

    /// `None` for a change that etcd refuses, which is in its log all the same.
    fn change(&mut self, change: &ConfChange, rows: &[EtcdMember]) -> Option<()> {
        let id = Some(change.member).filter(|id| !self.removed.contains(id))?;
        if change.kind == REMOVE {
            self.members.remove(&id)?;
            self.removed.insert(id);
            return Some(());
        }
        let given: EtcdMember = serde_json::from_slice(&change.context).ok()?;
        let others = || self.members.values().filter(|other| other.id != id);
        if others()
            .flat_map(EtcdMember::peer_urls)
            .any(|url| given.peer_urls().contains(url))
        {
            return None;
        }
        // How many learners are allowed is a setting. Only one that was accepted has a row.
        let is_surplus =
            given.is_learner && others().any(|other| other.is_learner) && rows.iter().all(|row| row.id != id);
        match change.kind {
            UPDATE => self.members.get_mut(&id)?.peer_urls = given.peer_urls,
            ADD_VOTER | ADD_LEARNER if given.is_promote => self.members.get_mut(&id)?.is_learner = false,
            ADD_VOTER | ADD_LEARNER if !is_surplus => drop(self.members.entry(id).or_insert(given)),
            _ => return None,
        }
        Some(())
    }

    fn apply(&mut self, entry: &EtcdEntry, rows: &[EtcdMember]) -> Option<()> {
        match V2Publication::of(entry) {
            Some(request) => self.publish(&request),
            None => self.change(&ConfChange::decode(&entry.data[..]).ok()?, rows),
        }
    }
}

/// The members of a directory that etcd 3.6 has not converted. Without a v2 store, a later etcd has written it, and `rows` hold.
pub(super) fn of_etcd_3_5(snapshot_dir: &Path, log: &WalTail, rows: Vec<EtcdMember>) -> Vec<EtcdMember> {
    let usable = log.snapshots.iter().rev().filter(|mark| mark.index <= log.position().1);
    let mut stores = usable.filter_map(|mark| {
        let file = snapshot_dir.join(format!("{:016x}-{:016x}.snap", mark.term, mark.index));
        let store = if mark.index == 0 {
            V2Membership::default()
        } else {
            V2Membership::read(&file)?
        };
        Some((mark.index, store))
    });
    let Some((index, mut store)) = stores.next() else {
        return rows;
    };
    for entry in log.member_entries.iter().filter(|entry| entry.index > index) {
        store.apply(entry, &rows);
    }
    if store.members.is_empty() {
        return rows;
    }
    // Later releases publish a name to the row alone.
    for row in rows {
        if let Some(member) = store.members.get_mut(&row.id).filter(|member| member.name.is_empty()) {
            member.name = row.name;
        }
    }
    store.members.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::super::wal::SnapshotMark;
    use super::*;

    #[test]
    fn the_log_decides_and_changes_that_etcd_refuses_do_not_count() {
        let change = |kind, member: u64, host: &str, more: &str| {
            let context = format!(r#"{{"id":{member},"peerURLs":["{host}"]{more}}}"#).into_bytes();
            (1, ConfChange { kind, member, context }.encode_to_vec())
        };
        let (learner, promotion) = (r#","isLearner":true"#, r#","isPromote":true"#);
        let publication = V2Publication {
            method: "PUT".to_owned(),
            path: "/0/members/c/attributes".to_owned(),
            value: r#"{"name":"late"}"#.to_owned(),
        };
        let entries = [
            change(ADD_VOTER, 10, "a", r#","name":"first""#),
            change(ADD_VOTER, 11, "b", ""),
            change(ADD_LEARNER, 12, "c", learner),
            change(ADD_LEARNER, 13, "d", learner),
            change(ADD_VOTER, 14, "a", ""),
            change(REMOVE, 11, "", ""),
            change(ADD_VOTER, 11, "b", ""),
            change(ADD_VOTER, 12, "", promotion),
            change(UPDATE, 10, "moved", ""),
            change(UPDATE, 10, "c", ""),
            (0, publication.encode_to_vec()),
        ];
        let mut log = WalTail::default();
        log.snapshots.push(SnapshotMark::default());
        let entry = |(index, (kind, data))| EtcdEntry {
            kind,
            term: 1,
            index,
            data,
        };
        log.member_entries = (1..).zip(entries).map(entry).collect();
        let row = |id| EtcdMember {
            id,
            ..EtcdMember::default()
        };
        let members = of_etcd_3_5(Path::new("unread"), &log, [10, 11, 12].map(row).into());
        let found: Vec<_> = members
            .iter()
            .map(|member| {
                (
                    member.id,
                    &member.name[..],
                    &member.peer_urls()[0][..],
                    member.is_learner,
                )
            })
            .collect();
        assert_eq!(found, [(10, "first", "moved", false), (12, "late", "c", false)]);
    }
}
