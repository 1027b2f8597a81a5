//! Connects to the members of a keyspace, or to an etcd.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use althing_admin::DEFAULT_KEYSPACE;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::members::Members as Admins;
use althing_backup::tls::Tls;
use althing_proto::connect::{cause, configure, endpoint, healthiest};
use parking_lot::Mutex;
use tonic::transport::Channel;
use tracing::warn;

use crate::error::TransferError;

/// For what a command can do without.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Between two looks of a follower at its certificates.
const CERTIFICATE_POLL: Duration = Duration::from_secs(2);

/// What a client shows and trusts.
#[derive(Clone, Default)]
pub struct Credentials {
    /// The file of the CAs that verify the servers.
    pub cacert: Option<PathBuf>,
    /// The file of the client certificate.
    pub cert: Option<PathBuf>,
    /// The file of its private key.
    pub key: Option<PathBuf>,
    /// The host name in the servers' certificates, if it is not that of their addresses.
    pub server_name: Option<String>,
    /// `NAME:PASSWORD`.
    pub user: Option<String>,
}

/// A keyspace, and how to reach it.
#[derive(Clone)]
pub struct Endpoints {
    /// Whether the admin API is asked for a login before `user` is tried.
    as_admin: bool,
    /// Client ports, `HOST:PORT` or URLs.
    clients: Vec<String>,
    /// URLs of admin ports.
    admins: Vec<String>,
    pub(crate) keyspace: String,
    /// Whether members refuse to serve any other. Otherwise `keyspace` only stands for what the address leads to.
    pub(crate) is_named: bool,
    /// The host name that chooses the keyspace; without it, the address chooses.
    host: Option<String>,
    certificates: Certificates,
    /// The connections to the admin ports, which all keyspaces of a command share, and the certificates that they were made with.
    admin_pool: Arc<Mutex<Option<(Tls, Admins)>>>,
    /// `NAME:PASSWORD`.
    pub(crate) user: Option<String>,
}

impl Credentials {
    /// Reads the files.
    pub fn tls(&self) -> Result<Tls, TransferError> {
        let read = |file: &PathBuf| std::fs::read(file).map_err(TransferError::file("read", file));
        Ok(Tls {
            authorities: self.cacert.as_ref().map(read).transpose()?.unwrap_or_default(),
            identity: match (&self.cert, &self.key) {
                (Some(cert), Some(key)) => Some((read(cert)?, read(key)?)),
                (None, None) => None,
                (Some(_), None) | (None, Some(_)) => {
                    return Err(TransferError::new(
                        "a certificate needs its private key: name both files",
                    ));
                }
            },
            host: self.server_name.clone(),
        })
    }
}

fn is_same(one: &Tls, other: &Tls) -> bool {
    one.authorities == other.authorities && one.identity == other.identity
}

/// Certificates whose files may be renewed while a command runs.
#[derive(Clone)]
struct Certificates {
    files: Credentials,
    first: Tls,
}

impl Certificates {
    /// `None` if the files are half written, or pipes, which cannot be read twice.
    fn reread(&self) -> Option<Tls> {
        let is_whole = |file: &PathBuf| file.metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
        let Credentials { cacert, cert, key, .. } = &self.files;
        if ![cacert, cert, key].into_iter().flatten().all(is_whole) {
            return None;
        }
        let tls = self.files.tls().ok()?;
        tls.connector(OPTIONAL_TIMEOUT).is_ok().then_some(tls)
    }

    fn current(&self) -> Tls {
        self.reread().unwrap_or_else(|| self.first.clone())
    }
}

impl Endpoints {
    /// `clients` are `HOST:PORT` or URLs, and `admins` are URLs. Without a keyspace, it is the one that `clients` lead to.
    pub fn new(
        clients: Vec<String>,
        admins: Vec<String>,
        keyspace: Option<String>,
        credentials: &Credentials,
    ) -> Result<Self, TransferError> {
        Ok(Self {
            clients,
            admins,
            admin_pool: Arc::default(),
            as_admin: false,
            is_named: keyspace.is_some(),
            host: keyspace.clone().filter(|keyspace| keyspace != DEFAULT_KEYSPACE),
            keyspace: keyspace.unwrap_or_else(|| DEFAULT_KEYSPACE.to_owned()),
            certificates: Certificates {
                first: credentials.tls()?,
                files: credentials.clone(),
            },
            user: credentials.user.clone(),
        })
    }

    pub(crate) fn has_authorities(&self) -> bool {
        self.certificates.files.cacert.is_some()
    }

    pub(crate) fn has_admins(&self) -> bool {
        !self.admins.is_empty()
    }

    /// Refuses a load at once that lacks the way in.
    pub(crate) fn check_loadable(&self) -> Result<(), TransferError> {
        let why = "keys are loaded by the admin ports of members\n  name them too: --admin http://HOST:2381";
        self.has_admins().then_some(()).ok_or_else(|| TransferError::new(why))
    }

    /// Another keyspace of the same members, in a command about all keyspaces.
    pub(crate) fn of_keyspace(&self, name: &str) -> Endpoints {
        Endpoints {
            as_admin: true,
            keyspace: name.to_owned(),
            is_named: true,
            host: (name != DEFAULT_KEYSPACE).then(|| name.to_owned()),
            ..self.clone()
        }
    }

    /// The names of the cluster's keyspaces; none if no admin port tells them at once.
    pub(crate) async fn keyspaces(&self) -> Vec<String> {
        let Some(target) = self.target().ok().filter(|_| self.has_admins()) else {
            return Vec::new();
        };
        let listed = tokio::time::timeout(OPTIONAL_TIMEOUT, target.tenants()).await;
        let tenants = listed.into_iter().flatten().flat_map(|list| list.tenants);
        tenants
            .filter(crate::backup::needs_backup)
            .map(|tenant| tenant.name)
            .collect()
    }

    /// The id of the keyspace at the client ports, if it tells that at once.
    pub(crate) async fn answering_keyspace(&self) -> Option<u32> {
        let unnamed = Endpoints {
            is_named: false,
            ..self.clone()
        };
        let asked = async { unnamed.source().await.ok()?.answering_keyspace().await };
        tokio::time::timeout(OPTIONAL_TIMEOUT, asked).await.ok()?
    }

    /// Ends when the files have other certificates than at this call. A connection keeps those that it was made with.
    pub(crate) fn renewal(&self) -> impl Future<Output = ()> {
        let used = self.certificates.current();
        async move {
            while self.certificates.reread().is_none_or(|tls| is_same(&tls, &used)) {
                tokio::time::sleep(CERTIFICATE_POLL).await;
            }
        }
    }

    /// Whether its keys can be read too, or only loaded.
    pub(crate) fn has_clients(&self) -> bool {
        !self.clients.is_empty()
    }

    /// Connects to a member, and logs in. The source goes on with another one when that fails.
    pub async fn source(&self) -> Result<EtcdSource, TransferError> {
        let (address, channel) = healthiest(&self.clients, |address| self.connect(address)).await?;
        let others = self.clients.iter().filter(|other| *other != address);
        let others = others.filter_map(|other| Some((other.clone(), self.connect_lazily(other)?)));
        let mut source = EtcdSource::new(channel, address.to_owned()).with_other_members(others.collect());
        if !self.has_admins() {
            // It may be an etcd, whose health says nothing of its quorum.
            source.choose_member().await;
        }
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
                    warn!("no login by the admin API: {error}")
                }
                Err(_) => {}
            }
        }
        let Some(user) = &self.user else { return Ok(source) };
        let Some((name, password)) = user.split_once(':') else {
            return Err(TransferError::new("a user is written NAME:PASSWORD".to_owned()));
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

    /// `None` if the address is none.
    fn connect_lazily(&self, address: &str) -> Option<Channel> {
        let server = endpoint(address).ok()?.uri().clone();
        let (endpoint, connector) = self.certificates.current().grpc(server.clone()).ok()?;
        Some(configure(endpoint, &server, self.host.as_deref()).connect_with_connector_lazy(connector))
    }

    fn admin_ports(&self) -> Result<Admins, TransferError> {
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
    pub(crate) fn target(&self) -> Result<AdminTarget, TransferError> {
        Ok(AdminTarget {
            members: self.admin_ports()?,
            keyspace: self.keyspace.clone(),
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
            let credentials = Credentials {
                cacert: Some(file.path().to_owned()),
                ..Credentials::default()
            };
            let endpoints = Endpoints::new(Vec::new(), Vec::new(), None, &credentials).unwrap();
            let renewal = endpoints.renewal();
            std::fs::write(&file, next).unwrap();
            assert_eq!(renewal.now_or_never().is_some(), is_renewed, "{next}");
            assert_eq!(
                endpoints.certificates.current().authorities != AUTHORITY.as_bytes(),
                is_renewed
            );
        }
    }
}
