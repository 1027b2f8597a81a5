//! State that the workers of a supervisor share: declarations, output, ports, and the way to start members.

use std::path::Path;
use std::sync::Arc;

use althing_crds::ValidatedCluster;
use althing_plan::model::Ordinal;
use parking_lot::Mutex;

use super::ask::Asker;
use super::files;
use super::holder;
use super::hub::Hub;
use super::layout::{ClusterKey, MemberKey};
use super::node_args::{Program, node_args, node_variables, workload_hash};
use super::ports::{PortBook, Ports};
use super::runner::Commands;
use crate::error::Error;
use crate::ui::Ui;
use crate::view::paint::Tone;

#[derive(Debug)]
pub(crate) struct Shared {
    /// Declarations and observations.
    pub(crate) hub: Arc<Hub>,
    /// The output of `up`.
    pub(crate) ui: Arc<Ui>,
    pub(crate) program: Program,
    /// The ports of each member.
    pub(crate) ports: Mutex<PortBook>,
    /// Client of the members' admin API.
    pub(crate) asker: Asker,
}

impl Shared {
    /// A member's ports, if it has any.
    pub(super) fn ports(&self, member: &MemberKey) -> Option<Ports> {
        self.ports.lock().get(member)
    }

    /// Whether a port belongs to a member of this folder.
    pub(super) fn is_allotted(&self, port: u16) -> bool {
        self.ports.lock().has(port)
    }

    /// A member's ports. It gets some if it has none.
    fn allot(&self, member: &MemberKey) -> Result<Ports, Error> {
        let mut book = self.ports.lock();
        let known = book.get(member).is_some();
        let first = book.first();
        let in_the_way = book.in_the_way(is_free);
        let ports = book.allot(member, is_free).ok_or_else(|| Error::NoPorts {
            member: member.node_name(),
            first,
        })?;
        if !known {
            files::write_json(&self.hub.layout().ports(), &*book)?;
        }
        if let Some(port) = in_the_way {
            let moved = format!("{port} is in use; {} uses {}", member.cluster.name, ports.client);
            self.ui.line(Tone::Warn, &moved);
        }
        Ok(ports)
    }

    /// Releases the ports of members that are gone.
    pub(super) fn release(&self, members: &[MemberKey]) -> Result<(), Error> {
        let mut book = self.ports.lock();
        for member in members {
            book.release(member);
        }
        files::write_json(&self.hub.layout().ports(), &*book)
    }
}

/// Whether no process listens on a port of the loopback address.
pub(super) fn is_free(port: u16) -> bool {
    std::net::TcpListener::bind(("127.0.0.1", port)).is_ok()
}

/// How to start the members of one cluster.
pub(super) struct NodeCommands<'a> {
    pub(super) shared: &'a Shared,
    pub(super) key: &'a ClusterKey,
    pub(super) cluster: &'a ValidatedCluster,
}

impl Commands for NodeCommands<'_> {
    fn program(&self) -> &Path {
        &self.shared.program.path
    }

    fn args(&self, ordinal: Ordinal) -> Result<Vec<String>, Error> {
        let member = MemberKey {
            cluster: self.key.clone(),
            ordinal,
        };
        let ports = self.shared.allot(&member)?;
        let peers = self.shared.ports.lock().peers_of(&member);
        Ok(node_args(
            self.cluster,
            &member,
            ports,
            &peers,
            &self.shared.hub.layout().volume(&member),
        ))
    }

    fn variables(&self) -> Vec<(&'static str, &'static str)> {
        node_variables(self.cluster)
    }

    fn workload_hash(&self) -> String {
        workload_hash(self.cluster, &self.shared.program)
    }

    fn obstacle(&self, ordinal: Ordinal) -> Option<String> {
        let ports = self.shared.ports(&MemberKey {
            cluster: self.key.clone(),
            ordinal,
        })?;
        let taken = ports.all().into_iter().find(|port| !is_free(*port))?;
        let by = holder::of(taken).map_or_else(|| "another process".to_owned(), |holder| holder.to_string());
        Some(format!(
            "port {taken} is held by {by}; stop it, or stop this supervisor and `{} up --first-port N` moves the clusters of this folder",
            self.shared.ui.own_name()
        ))
    }
}
