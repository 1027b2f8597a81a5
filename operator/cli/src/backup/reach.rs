//! Finds the members that a command means, and connects to them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use althing_admin::KeyspaceRequest;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::members::Members as Admins;
use althing_backup::tls::Tls;
use althing_crds::names::DEFAULT_KEYSPACE;
use parking_lot::Mutex;
use tonic::transport::Channel;

use super::args::{Members, SourceLogin};
use crate::args::Place;
use crate::error::Error;
use crate::kv::{Server, cause, configure, endpoint, healthiest};
use crate::local::ports::admin_beside;
use crate::run;

/// For what a command can do without.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Between two looks of a follower at its certificates.
const CERTIFICATE_POLL: Duration = Duration::from_secs(2);

/// What was said about the place of clusters.
#[derive(Clone, Copy)]
pub(super) struct Here<'a> {
    pub(super) place: &'a Place,
    pub(super) plugin: bool,
}

/// What a command does with a keyspace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It must exist.
    Read,
    /// It may be a new one.
    Load,
}

/// A keyspace, and how to reach it.
#[derive(Clone)]
pub(super) struct Reach {
    /// Whether the admin API is asked for a login before `user` is tried.
    as_admin: bool,
    /// Client ports, `HOST:PORT` or URLs.
    clients: Vec<String>,
    /// URLs of admin ports.
    admins: Vec<String>,
    pub(super) keyspace: String,
    /// Whether members refuse to serve any other. Otherwise `keyspace` only stands for what the address leads to.
    pub(super) is_named: bool,
    /// The host name that chooses the keyspace; without it, the address chooses.
    host: Option<String>,
    certificates: Certificates,
    /// The connections to the admin ports, which all keyspaces of a command share, and the certificates that they were made with.
    admin_pool: Arc<Mutex<Option<(Tls, Admins)>>>,
    /// `NAME:PASSWORD`.
    pub(super) user: Option<String>,
}

/// Reads the files of a certificate.
pub(crate) fn tls(
    cacert: Option<&Path>,
    cert: Option<&Path>,
    key: Option<&Path>,
    host: Option<String>,
) -> Result<Tls, Error> {
    let read = |file: &Path| std::fs::read(file).map_err(Error::file("read", file));
    Ok(Tls {
        authorities: cacert.map(read).transpose()?.unwrap_or_default(),
        identity: match (cert, key) {
            (Some(cert), Some(key)) => Some((read(cert)?, read(key)?)),
            (None, None) => None,
            (Some(_), None) | (None, Some(_)) => {
                return Err(Error::Data(
                    "a certificate needs its private key: name both files".to_owned(),
                ));
            }
        },
        host,
    })
}

fn is_same(one: &Tls, other: &Tls) -> bool {
    one.authorities == other.authorities && one.identity == other.identity
}

/// Certificates whose files may be renewed while a command runs.
#[derive(Clone)]
struct Certificates {
    /// Of the CAs, the certificate and its key.
    files: [Option<PathBuf>; 3],
    first: Tls,
}

impl Certificates {
    fn read(files: [&Option<PathBuf>; 3], host: Option<String>) -> Result<Self, Error> {
        let [cacert, cert, key] = files.map(Option::as_deref);
        Ok(Self {
            first: tls(cacert, cert, key, host)?,
            files: files.map(Clone::clone),
        })
    }

    /// `None` if the files are half written, or pipes, which cannot be read twice.
    fn reread(&self) -> Option<Tls> {
        let is_whole = |file: &PathBuf| file.metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
        if !self.files.iter().flatten().all(is_whole) {
            return None;
        }
        let tls = Self::read(self.files.each_ref(), self.first.host.clone()).ok()?.first;
        tls.connector(OPTIONAL_TIMEOUT).is_ok().then_some(tls)
    }

    fn current(&self) -> Tls {
        self.reread().unwrap_or_else(|| self.first.clone())
    }
}

impl Reach {
    /// The members that the flags mean, or those of a cluster on this machine.
    pub(super) async fn of(members: &Members, here: Here<'_>, purpose: Purpose) -> Result<Reach, Error> {
        let keyspace = members.keyspace.clone().unwrap_or_else(|| DEFAULT_KEYSPACE.to_owned());
        let (mut clients, mut admins) = (members.endpoint.clone(), members.admin.clone());
        if clients.is_empty() && admins.is_empty() {
            let (namespace, clusters, layouts) = run::on_this_machine(here.place, here.plugin).await?;
            // A keyspace may lack a layout, and members refuse a name that they do not know.
            let server = Server::choose(members.cluster.as_deref(), None, &namespace, &clusters, &layouts)?;
            admins = server
                .addresses
                .iter()
                .filter_map(|address| admin_beside(address))
                .collect();
            clients = server.addresses;
        }
        if purpose == Purpose::Load && admins.is_empty() {
            return Err(Error::Data(
                "keys are loaded by the admin ports of members\n  name them too: --admin http://HOST:2381".to_owned(),
            ));
        }
        Ok(Reach {
            clients,
            admins,
            admin_pool: Arc::default(),
            as_admin: false,
            is_named: members.keyspace.is_some(),
            host: Some(keyspace.clone()).filter(|keyspace| keyspace != DEFAULT_KEYSPACE),
            keyspace,
            certificates: Certificates::read(
                [&members.cacert, &members.cert, &members.key],
                members.server_name.clone(),
            )?,
            user: members.user.clone(),
        })
    }

    /// The etcd that an import reads.
    pub(super) fn etcd(clients: Vec<String>, login: &SourceLogin, server_name: Option<String>) -> Result<Reach, Error> {
        Ok(Reach {
            clients,
            admins: Vec::new(),
            admin_pool: Arc::default(),
            as_admin: false,
            keyspace: DEFAULT_KEYSPACE.to_owned(),
            is_named: false,
            host: None,
            certificates: Certificates::read([&login.from_cacert, &login.from_cert, &login.from_key], server_name)?,
            user: login.from_user.clone(),
        })
    }

    /// Another keyspace of the same members, in a command about all keyspaces.
    pub(super) fn of_keyspace(&self, name: &str) -> Reach {
        Reach {
            as_admin: true,
            keyspace: name.to_owned(),
            is_named: true,
            host: (name != DEFAULT_KEYSPACE).then(|| name.to_owned()),
            ..self.clone()
        }
    }

    /// The names of the cluster's keyspaces; none if no admin port tells them at once.
    pub(super) async fn keyspaces(&self) -> Vec<String> {
        let Some(target) = self.target().ok().filter(|_| !self.admins.is_empty()) else {
            return Vec::new();
        };
        let listed = tokio::time::timeout(OPTIONAL_TIMEOUT, target.tenants()).await;
        let tenants = listed.into_iter().flatten().flat_map(|list| list.tenants);
        tenants
            .filter(super::save_all::needs_backup)
            .map(|tenant| tenant.name)
            .collect()
    }

    /// The id of the keyspace at the client ports, if it tells that at once.
    pub(super) async fn answering_keyspace(&self) -> Option<u32> {
        let unnamed = Reach {
            is_named: false,
            ..self.clone()
        };
        let asked = async { unnamed.source().await.ok()?.answering_keyspace().await };
        tokio::time::timeout(OPTIONAL_TIMEOUT, asked).await.ok()?
    }

    /// Ends when the files have other certificates than at this call. A connection keeps those that it was made with.
    pub(super) fn renewal(&self) -> impl Future<Output = ()> {
        let used = self.certificates.current();
        async move {
            while self.certificates.reread().is_none_or(|tls| is_same(&tls, &used)) {
                tokio::time::sleep(CERTIFICATE_POLL).await;
            }
        }
    }

    /// Whether its keys can be read too, or only loaded.
    pub(super) fn has_clients(&self) -> bool {
        !self.clients.is_empty()
    }

    /// Connects to a member, and logs in.
    pub(super) async fn source(&self) -> Result<EtcdSource, Error> {
        let (address, channel) = healthiest(&self.clients, |address| self.connect(address)).await?;
        let mut source = EtcdSource::new(channel, address.to_owned());
        let members = self.admin_ports()?;
        let _ = tokio::time::timeout(OPTIONAL_TIMEOUT, source.exempt(&members)).await;
        if self.is_named {
            source = source.of_keyspace(&self.keyspace)?;
        }
        if self.as_admin {
            match source.clone().with_admin(members, self.keyspace.clone()).await {
                Ok(source) => return Ok(source),
                // A keyspace without users needs none.
                Err(error) if self.user.is_none() => {
                    eprintln!("warning: no login by the admin API: {error}")
                }
                Err(_) => {}
            }
        }
        let Some(user) = &self.user else { return Ok(source) };
        let Some((name, password)) = user.split_once(':') else {
            return Err(Error::Data("a user is written NAME:PASSWORD".to_owned()));
        };
        Ok(source.with_user(name.to_owned(), password.to_owned()).await?)
    }

    async fn connect(&self, address: &str) -> Result<Channel, String> {
        let server = endpoint(address)?.uri().clone();
        let (endpoint, connector) = self
            .certificates
            .current()
            .grpc(server.clone())
            .map_err(|error| error.to_string())?;
        configure(endpoint, &server, self.host.as_deref())
            .connect_with_connector(connector)
            .await
            .map_err(|error| cause(&error))
    }

    fn admin_ports(&self) -> Result<Admins, Error> {
        let current = self.certificates.current();
        let mut pool = self.admin_pool.lock();
        if let Some((_, members)) = pool.as_ref().filter(|(used, _)| is_same(used, &current)) {
            return Ok(members.clone());
        }
        let certificates = self.certificates.clone();
        let members = Admins::new(self.admins.clone(), &current)?.reloading(move || certificates.reread());
        *pool = Some((current, members.clone()));
        Ok(members)
    }

    /// The keyspace to load.
    pub(super) fn target(&self) -> Result<AdminTarget, Error> {
        Ok(AdminTarget {
            members: self.admin_ports()?,
            keyspace: self.keyspace.clone(),
            request: KeyspaceRequest {
                shards: 1,
                ..KeyspaceRequest::default()
            },
            goes_on: false,
            needs_login: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const AUTHORITY: &str = "-----BEGIN CERTIFICATE-----
MIIBLjCB4aADAgECAhQOjkcnpOdNd3Jhz/PdSKAaOqM0AzAFBgMrZXAwDDEKMAgG
A1UEAwwBYTAgFw0yNzAxMDEyMzI4NTJaGA8yMTI2MTIwODIzMjg1MlowDDEKMAgG
A1UEAwwBYTAqMAUGAytlcAMhAMsYVKHZNYAJ/SQHX1F1Vec2+7XDYKGgjAwAWQOM
lB1so1MwUTAdBgNVHQ4EFgQUrVzye+aucYBPXKhKaU/CD3orsuYwHwYDVR0jBBgw
FoAUrVzye+aucYBPXKhKaU/CD3orsuYwDwYDVR0TAQH/BAUwAwEB/zAFBgMrZXAD
QQClzaJAGn/ZaoEAIhhqmHcePsrwX47knmp/p3pDV8NL+kkqj15WA2uMQ7CTdRqd
5tE7AGBpfLMknMVJMCK4Yc0E
-----END CERTIFICATE-----
";

    #[tokio::test]
    async fn a_follower_notices_renewed_certificates_once_they_are_written_whole() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (next, is_renewed) in [
            (AUTHORITY, false),
            ("", false),
            (&AUTHORITY[..80], false),
            (&AUTHORITY.repeat(2), true),
        ] {
            std::fs::write(&file, AUTHORITY).unwrap();
            let reach = Reach {
                as_admin: false,
                clients: Vec::new(),
                admins: Vec::new(),
                admin_pool: Arc::default(),
                keyspace: String::new(),
                is_named: false,
                host: None,
                user: None,
                certificates: Certificates::read([&Some(file.path().to_owned()), &None, &None], None).unwrap(),
            };
            let renewal = reach.renewal();
            std::fs::write(&file, next).unwrap();
            assert_eq!(renewal.now_or_never().is_some(), is_renewed, "{next}");
            assert_eq!(
                reach.certificates.current().authorities != AUTHORITY.as_bytes(),
                is_renewed
            );
        }
    }
}
