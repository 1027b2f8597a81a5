//! The etcd v3 gRPC interface over a [`keyspace::Keyspace`].
//!
//! [`parse`] turns requests into operations, with etcd's checks in etcd's order. The keyspace executes them. [`render`]
//! and [`errors`] turn its results and errors into etcd's messages and error texts. [`server::server`] serves all
//! services on one HTTP port. `gateway` translates between them and clients that speak JSON.
//!
//! This crate has no consensus and no storage. It does not retry and keeps no state between requests; a stream of
//! watches knows their ids and options, and `logins` which tokens were used lately. It has a clock to measure requests, to
//! end the streams of clients that require a leader or leave a snapshot unread, and for tokens. `limits` keeps those of a keyspace, and `auth`
//! checks what each client may do. A snapshot may need a temporary file, which the keyspace gives.

pub mod auth;
mod clients;
mod connection;
pub mod errors;
#[doc(hidden)]
pub mod fuzz;
mod gateway;
pub mod health;
mod in_place;
pub mod keyspace;
mod limits;
mod observation;
mod observe;
mod overlap;
pub mod parse;
pub mod render;
pub mod server;
mod services;
mod unary;

pub use althing_exposition::MetricsFormat;
/// The wire types and services.
pub use althing_proto as pb;
pub use auth::client_certificate::{
    CertificateKind, ClientCertificate, ClusterCredential, CommonName, user_and_keyspace,
};
pub use auth::logins::{HASH_COSTS, LoginSettings, PASSWORD_BYTES_MAX, TOKEN_TTL, Tokens};
pub use auth::root_user::RootUser;
pub use clients::{ClientId, ClientUse, Clients};
pub use connection::keyspace_names::{KeyspaceNames, NameStatus};
pub use connection::open_connections::OpenConnections;
pub use connection::origins::{NoOrigin, Origins};
pub use connection::scheduling::{ConnectionKeyspace, ConnectionScheduler};
pub use connection::serve::serve;
pub use connection::virtual_hosts::{PortGuard, PortService, VirtualHosts};
pub use gateway::PATHS as GATEWAY_PATHS;
pub use in_place::pin_in_place;
pub use limits::probe_sharing::OneLook;
pub use observe::{Observer, is_stream};
pub use server::{ClientServer, Limits, ServerSettings, server};
pub use services::restored_users;
