//! TLS for every port of a node, and for the members that it calls.
//!
//! Contract: [`Tls::load`] reads certificates, keys, authorities and revocation lists, and a node does not start with files that do not fit.
//! [`Tls::follow`] reads them again for as long as the node runs. A handshake takes what is newest, and open connections go on. So
//! certificates and authorities are replaced without a restart. A certificate that others would refuse does not replace one that they accept.
//!
//! What it is not: it knows no requests. `trust.rs` says which certificates count; `admin/access.rs` says what a caller with such a
//! certificate may do, and authentication what a client may.

mod admin_caller;
mod common_name;
mod files;
mod follow;
mod handshakes;
mod keyspace_clients;
pub(crate) mod socket;
#[cfg(test)]
pub(crate) mod testing;
mod trust;

pub(crate) use admin_caller::AdminCaller;
pub(crate) use keyspace_clients::{KeyspaceClients, check_authorities};

use crate::config::tls::{AllowedNames, CertificateFiles, ClientTls, PeerTls, TlsSettings, TrustFiles};
use crate::net::port_log::PortLog;
use crate::net::socket::Socket;
use althing_api::ClientCertificate;
use follow::{FileGroup, Latest, follow};
use handshakes::{ForClients, ForMembers, for_clients, for_members};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection as Session, ServerConnection};
use socket::TlsSocket;
use std::fmt::{self, Debug, Formatter};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Between two looks at the files, which are few and small. What has not changed since the last one is taken.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// What a port with TLS shows, and asks for.
#[derive(Clone)]
pub(crate) enum PortTls {
    /// A port for clients. A member's certificate opens every keyspace there.
    Clients(Arc<Latest<ForClients>>, Option<Arc<Latest<ForMembers>>>),
    /// The port of one keyspace, which may have authorities of its own for its clients.
    Keyspace(
        Arc<Latest<ForClients>>,
        Option<Arc<Latest<ForMembers>>>,
        Arc<KeyspaceClients>,
    ),
    /// A port with metrics and checks of health alone.
    Metrics(Arc<Latest<ForClients>>),
    /// The peer port.
    Peers(Arc<Latest<ForMembers>>),
    /// The admin port. It also takes readers, and callers without a certificate.
    Admin(Arc<Latest<ForMembers>>),
}

impl PortTls {
    /// The only keyspace that the port serves.
    pub(super) fn keyspace(&self) -> Option<Arc<str>> {
        match self {
            Self::Keyspace(_, _, clients) => Some(Arc::clone(&clients.keyspace)),
            Self::Clients(..) | Self::Metrics(_) | Self::Peers(_) | Self::Admin(_) => None,
        }
    }

    /// The same for the port of one keyspace, if this is a port for clients.
    pub(crate) fn for_keyspace(&self, clients: Arc<KeyspaceClients>) -> Self {
        match self {
            Self::Clients(latest, members) | Self::Keyspace(latest, members, _) => {
                Self::Keyspace(Arc::clone(latest), members.clone(), clients)
            }
            Self::Metrics(_) | Self::Peers(_) | Self::Admin(_) => self.clone(),
        }
    }

    /// Puts TLS on a connection that a port has accepted.
    ///
    /// # Errors
    /// If rustls refuses its settings.
    pub(super) fn accept(&self, socket: Socket, port: Arc<PortLog>) -> io::Result<TlsSocket> {
        let mut certificate = ClientCertificate::default();
        let members = match self {
            Self::Clients(_, members) | Self::Keyspace(_, members, _) => members.as_ref(),
            Self::Admin(members) => Some(members),
            Self::Metrics(_) | Self::Peers(_) => None,
        };
        let admin_caller = members.map(|members| AdminCaller::new(Arc::clone(&members.get().trust)));
        let settings = match self {
            Self::Clients(latest, _) => Arc::clone(&latest.get().port),
            Self::Keyspace(latest, _, clients) => {
                let (settings, of_keyspace) = clients.settings(&latest.get()).map_err(io::Error::other)?;
                certificate = of_keyspace;
                settings
            }
            Self::Metrics(latest) => Arc::clone(&latest.get().metrics),
            Self::Peers(latest) => Arc::clone(&latest.get().port),
            Self::Admin(latest) => Arc::clone(&latest.get().admin),
        };
        let session = ServerConnection::new(settings).map_err(io::Error::other)?;
        let socket = TlsSocket::new(socket, Session::Server(session), Some(port));
        Ok(socket.with_certificate(certificate).with_admin_caller(admin_caller))
    }
}

/// What this member shows to the members that it calls, and asks of them.
#[derive(Clone)]
pub(crate) struct CallTls(Arc<Latest<ForMembers>>);

impl CallTls {
    /// Puts TLS on a connection to a peer. The name is a hint for a proxy on the way, and is not checked.
    ///
    /// # Errors
    /// If rustls refuses its settings.
    pub(super) fn connect(&self, socket: Socket, name: ServerName<'static>) -> io::Result<TlsSocket> {
        let settings = Arc::clone(&self.0.get().calls);
        let session = ClientConnection::new(settings, name).map_err(io::Error::other)?;
        Ok(TlsSocket::new(socket, Session::Client(session), None))
    }
}

impl Debug for CallTls {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str("CallTls")
    }
}

/// The certificates of a node, and whose it accepts. What is `None` speaks plain text.
pub(crate) struct Tls {
    clients: Option<Arc<Latest<ForClients>>>,
    members: Option<Arc<Latest<ForMembers>>>,
    groups: Vec<FileGroup>,
}

impl Tls {
    /// Reads the files that the settings name. Waits for the disk.
    ///
    /// # Errors
    /// Names the file that cannot be used.
    pub(crate) fn load(settings: &TlsSettings) -> Result<Self, String> {
        for caution in cautions(settings) {
            tracing::warn!("{caution}");
        }
        if shares_a_ca(settings) {
            tracing::warn!(
                "clients and members share a CA, so a client's certificate that is also valid for servers opens the peer port and the admin \
                 API: name the members with --peer-allowed-hosts, or etcd's --peer-cert-allowed-hostname"
            );
        }
        let clients = settings.clients.clone().map(|clients| {
            let (settings, paths) = (settings.clone(), client_paths(&clients));
            follow("clients", paths, move |read| for_clients(&settings, &clients, read))
        });
        let members = settings.peers.clone().map(|peers| {
            let (settings, mut paths) = (settings.clone(), peer_paths(&peers));
            paths.extend(settings.readers.clone());
            follow("members", paths, move |read| for_members(&settings, &peers, read))
        });
        let (clients, client_files) = clients.transpose()?.unzip();
        let (members, member_files) = members.transpose()?.unzip();
        Ok(Self {
            clients,
            members,
            groups: client_files.into_iter().chain(member_files).collect(),
        })
    }

    /// For a port of clients.
    pub(crate) fn client_port(&self) -> Option<PortTls> {
        Some(PortTls::Clients(self.clients.clone()?, self.members.clone()))
    }

    /// For a port of metrics.
    pub(crate) fn metrics_port(&self) -> Option<PortTls> {
        self.clients.clone().map(PortTls::Metrics)
    }

    /// For the peer port.
    pub(crate) fn peer_port(&self) -> Option<PortTls> {
        self.members.clone().map(PortTls::Peers)
    }

    /// For the admin port.
    pub(crate) fn admin_port(&self) -> Option<PortTls> {
        self.members.clone().map(PortTls::Admin)
    }

    /// For connections to peers.
    pub(crate) fn calls(&self) -> Option<CallTls> {
        self.members.clone().map(CallTls)
    }

    /// Takes files that change, until the task is aborted. Ends at once if there are none.
    pub(crate) async fn follow(mut self) {
        while !self.groups.is_empty() {
            tokio::time::sleep(LOOK_INTERVAL).await;
            tokio::task::block_in_place(|| self.groups.iter_mut().for_each(FileGroup::look));
        }
    }
}

/// Warnings about settings that are less safe than they look.
fn cautions(settings: &TlsSettings) -> Vec<&'static str> {
    let mut cautions = Vec::new();
    if settings.clients.is_some() && settings.peers.is_none() {
        cautions.push(
            "clients speak TLS, and members do not: a client that reaches the peer port or the admin API can change and remove everything \
             (docs/operate/tls.md)",
        );
    }
    let are_all_alike = |peers: &PeerTls| peers.calls_with.is_some() && peers.trusted.names == AllowedNames::default();
    if settings.peers.as_ref().is_some_and(are_all_alike) {
        cautions.push(
            "members call with certificates for clients alone, so every client's certificate of the members' authorities opens the peer port \
             and may change the cluster: tell them apart with --peer-cert-allowed-cn or --peer-cert-allowed-hostname",
        );
    }
    cautions
}

/// Whether a CA of the clients also vouches for members, whatever their names.
fn shares_a_ca(settings: &TlsSettings) -> bool {
    let clients = settings.clients.as_ref().and_then(|clients| clients.trusted.as_ref());
    let peers = settings.peers.as_ref().map(|peers| &peers.trusted);
    let Some((clients, peers)) = clients.zip(peers.filter(|peers| peers.names == AllowedNames::default())) else {
        return false;
    };
    let paths = [&clients.authorities, &peers.authorities];
    let contents = files::Contents::read(paths);
    let [clients, peers] = paths.map(|path| contents.authorities(path).unwrap_or_default());
    clients.iter().any(|ca| peers.contains(ca))
}

fn client_paths(clients: &ClientTls) -> Vec<PathBuf> {
    let trusted = clients.trusted.iter().flat_map(trust_paths);
    certificate_paths(&clients.own).chain(trusted).cloned().collect()
}

fn peer_paths(peers: &PeerTls) -> Vec<PathBuf> {
    let calls_with = peers.calls_with.iter().flat_map(certificate_paths);
    let own = certificate_paths(&peers.own).chain(calls_with);
    own.chain(trust_paths(&peers.trusted)).cloned().collect()
}

fn certificate_paths(files: &CertificateFiles) -> impl Iterator<Item = &PathBuf> {
    [&files.certificate, &files.key].into_iter()
}

fn trust_paths(files: &TrustFiles) -> impl Iterator<Item = &PathBuf> {
    [&files.authorities].into_iter().chain(&files.revoked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_protect_less_than_they_seem_to_are_told() {
        let own = CertificateFiles {
            certificate: "certificate".into(),
            key: "key".into(),
        };
        let clients = ClientTls {
            own: own.clone(),
            trusted: None,
        };
        let peers = |calls_with: Option<&CertificateFiles>, common_names: &[&str]| PeerTls {
            own: own.clone(),
            calls_with: calls_with.cloned(),
            trusted: TrustFiles {
                authorities: "authorities".into(),
                revoked: None,
                names: AllowedNames {
                    common_names: common_names.iter().map(|name| (*name).to_owned()).collect(),
                    hosts: Vec::new(),
                },
            },
        };
        for (clients, peers, expected) in [
            (None, None, None),
            (Some(&clients), None, Some("clients speak TLS, and members do not")),
            (Some(&clients), Some(peers(None, &[])), None),
            (None, Some(peers(Some(&own), &[])), Some("every client's certificate")),
            (None, Some(peers(Some(&own), &["member"])), None),
        ] {
            let settings = TlsSettings {
                clients: clients.cloned(),
                peers,
                ..TlsSettings::default()
            };
            let told = cautions(&settings).concat();
            assert!(told.contains(expected.unwrap_or_default()), "{told}");
            assert_eq!(told.is_empty(), expected.is_none(), "{told}");
        }
    }
}
