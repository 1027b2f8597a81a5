//! Connects to a member, as `althing kv` does, and logs a user in.

use super::{Cluster, Member};
use crate::error::{Error, cause, read_file};
use althing_backup::tls::Tls;
use althing_proto::etcdserverpb::AuthenticateRequest;
use althing_proto::etcdserverpb::auth_client::AuthClient;
use clap::Args;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint, Uri};

/// The keyspace of clients that name none.
const DEFAULT_KEYSPACE: &str = "default";
/// Time limit for connecting: short, because there are other members to ask.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A member that is gone without closing its connection is noticed after these two. An etcd ends connections that ask more
/// often than every 5 s.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes that a member may send ahead of what a partition has taken: a quarter of a chunk.
const STREAM_WINDOW: u32 = 256 << 10;
/// The same for a connection: the most that HTTP/2 allows. With less, the streams that a join does not read yet would use it up,
/// and stop the stream that the join waits for.
const CONNECTION_WINDOW: u32 = i32::MAX as u32;

/// The members to ask, and what they are shown. Flags and variables are those of `althing kv` and of etcdctl.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "The cluster")]
pub(crate) struct Members {
    /// Client endpoints of members, or of an etcd. Name all of them: followers are preferred to leaders
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        env = "ETCDCTL_ENDPOINTS",
        default_value = "127.0.0.1:2379"
    )]
    pub(crate) endpoint: Vec<String>,
    /// One of their keyspaces, by its name [default: what the address means]
    #[arg(long, value_name = "NAME")]
    pub(crate) keyspace: Option<String>,
    /// Admin ports of members, which know the shards and the revisions of times. They also need --keyspace, unless it is `default`
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    pub(crate) admin: Vec<String>,
    /// A reader's certificate, for admin ports with TLS
    #[arg(long, value_name = "FILE", requires = "admin_key")]
    admin_cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "admin_cert")]
    admin_key: Option<PathBuf>,
    /// CA bundle that verifies the members, for addresses with https://
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CACERT")]
    cacert: Option<PathBuf>,
    /// Client certificate
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CERT", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", env = "ETCDCTL_KEY", requires = "cert")]
    key: Option<PathBuf>,
    /// The host name in their certificates, if it is not that of their addresses
    #[arg(long, value_name = "HOST")]
    server_name: Option<String>,
    /// The user, if authentication is enabled. With --listen it is used for all clients; without it, each logs in by
    /// itself
    #[arg(long, value_name = "NAME:PASSWORD", env = "ETCDCTL_USER", hide_env_values = true)]
    pub(crate) user: Option<Login>,
}

/// A user, and what the store has given for the password.
pub(crate) struct Login {
    name: String,
    password: String,
    token: Mutex<Option<AsciiMetadataValue>>,
}

impl Login {
    pub(crate) fn new(name: String, password: String) -> Self {
        Self {
            name,
            password,
            token: Mutex::default(),
        }
    }

    pub(super) fn token(&self) -> Option<AsciiMetadataValue> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl std::str::FromStr for Login {
    type Err = &'static str;

    fn from_str(user: &str) -> Result<Self, Self::Err> {
        let (name, password) = user.split_once(':').ok_or("a user is written NAME:PASSWORD")?;
        Ok(Self::new(name.to_owned(), password.to_owned()))
    }
}

impl Clone for Login {
    /// The same user, before the login.
    fn clone(&self) -> Self {
        Self::new(self.name.clone(), self.password.clone())
    }
}

impl fmt::Debug for Login {
    /// Shows neither the password nor the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Login").field(&self.name).finish()
    }
}

/// The URL of an address, which is `HOST:PORT` or a URL.
pub(super) fn url(address: &str) -> String {
    if address.contains("://") {
        address.to_owned()
    } else {
        format!("http://{address}")
    }
}

impl Members {
    /// The name of the keyspace.
    pub(crate) fn keyspace(&self) -> &str {
        self.keyspace.as_deref().unwrap_or(DEFAULT_KEYSPACE)
    }

    pub(super) fn connect(&self) -> Result<Vec<Member>, Error> {
        let tls = self.tls()?;
        let member = |address: &String| match self.reach(address, &tls) {
            Ok(channel) => Ok(Member {
                address: address.clone(),
                channel,
            }),
            Err(error) => Err(Error::Unreachable(vec![format!("{address}: {error}")])),
        };
        self.endpoint.iter().map(member).collect()
    }

    pub(super) fn tls(&self) -> Result<Tls, Error> {
        let read = |file: &Option<PathBuf>| file.as_deref().map(read_file).transpose();
        Ok(Tls {
            authorities: read(&self.cacert)?.unwrap_or_default(),
            identity: read(&self.cert)?.zip(read(&self.key)?),
            host: self.server_name.clone(),
        })
    }

    /// The same for admin ports, which refuse the certificate of a client.
    pub(super) fn admin_tls(&self) -> Result<Tls, Error> {
        let read = |file: &Option<PathBuf>| file.as_deref().map(read_file).transpose();
        Ok(Tls {
            identity: read(&self.admin_cert)?.zip(read(&self.admin_key)?),
            ..self.tls()?
        })
    }

    /// A channel that connects at its first call.
    fn reach(&self, address: &str, tls: &Tls) -> Result<Channel, String> {
        let plain = Endpoint::from_shared(url(address)).map_err(|error| cause(&error))?;
        let scheme = plain.uri().scheme_str().unwrap_or("http").to_owned();
        if scheme != "https" {
            return Ok(self.configure(plain, &scheme).connect_lazy());
        }
        let (endpoint, connector) = tls.grpc(plain.uri().clone()).map_err(|error| error.to_string())?;
        Ok(self.configure(endpoint, &scheme).connect_with_connector_lazy(connector))
    }

    fn configure(&self, endpoint: Endpoint, scheme: &str) -> Endpoint {
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
        // The host name in requests chooses the keyspace.
        let origin = self.keyspace.as_ref();
        match origin.and_then(|name| format!("{scheme}://{name}").parse::<Uri>().ok()) {
            Some(origin) => endpoint.origin(origin),
            None => endpoint,
        }
    }
}

impl Cluster {
    /// Logs the user in, if there is one. The old token stays until there is a new one: a request of another partition that had none
    /// would have the rights of this program's certificate.
    pub(super) async fn log_in(&self, member: usize) -> Result<(), Error> {
        let Some(login) = &self.login else { return Ok(()) };
        let request = self.anonymous(AuthenticateRequest {
            name: login.name.clone(),
            password: login.password.clone(),
        });
        let mut client = AuthClient::new(self.members[member].channel.clone());
        let answer = match client.authenticate(request).await {
            // It needs no token, as with etcdctl.
            Err(status) if status.message().contains("authentication is not enabled") => return Ok(()),
            answer => answer.map_err(|status| self.failed(member, &status))?,
        };
        let token = answer.into_inner().token.parse().map_err(|_| Error::NoUser)?;
        *login.token.lock().unwrap_or_else(PoisonError::into_inner) = Some(token);
        Ok(())
    }
}
