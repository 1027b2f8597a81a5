//! The etcd v3 gRPC interface over a [`keyspace::Keyspace`].
//!
//! [`parse`] turns requests into operations, with etcd's checks in etcd's order. The keyspace executes them. [`render`]
//! and [`errors`] turn its results and errors into etcd's messages and error texts. [`server::server`] serves all
//! services on one HTTP port. `gateway` translates between them and clients that speak JSON.
//!
//! This crate has no consensus and no storage. It does not retry and keeps no state between requests; a stream of
//! watches knows their ids and options, and `logins` which tokens were used lately. It has a clock to measure requests, to
//! end the streams of clients that require a leader or leave a snapshot unread, and for tokens. `admission` keeps the limits of a keyspace, and `access`
//! checks what each client may do. A snapshot may need a temporary file, which the keyspace gives.

mod access;
mod admission;
mod arrival;
pub mod audit;
mod authority;
mod client_certificate;
mod clients;
pub mod errors;
#[doc(hidden)]
pub mod fuzz;
mod gateway;
pub mod health;
mod hpack;
mod in_place;
pub mod jwt;
pub mod keyspace;
mod keyspace_names;
mod lease_checks;
mod logins;
mod observation;
mod observe;
mod one_look;
mod open_connections;
mod origins;
mod overlap;
pub mod parse;
mod read_turns;
pub mod render;
mod request_body;
mod request_room;
mod response_place;
mod root_user;
mod scheduling;
pub mod server;
mod services;
mod spare_places;
mod spared;
mod stream_backlog;
mod unary;
mod unsent;
mod virtual_hosts;
mod write_coalescer;

pub use althing_exposition::MetricsFormat;
/// The wire types and services.
pub use althing_proto as pb;
pub use client_certificate::{CertificateKind, ClientCertificate, ClusterCredential, CommonName, user_and_keyspace};
pub use clients::{ClientId, ClientUse, Clients};
pub use gateway::PATHS as GATEWAY_PATHS;
pub use in_place::pin_in_place;
pub use keyspace_names::{KeyspaceNames, NameStatus};
pub use logins::{HASH_COSTS, LoginSettings, PASSWORD_BYTES_MAX, TOKEN_TTL, Tokens};
pub use observe::{Observer, is_stream};
pub use one_look::OneLook;
pub use open_connections::OpenConnections;
pub use origins::{NoOrigin, Origins};
pub use root_user::RootUser;
pub use scheduling::{ConnectionKeyspace, ConnectionScheduler};
pub use server::{ClientServer, Limits, ServerSettings, serve, server};
pub use services::restored_users;
pub use virtual_hosts::{PortGuard, PortService, VirtualHosts};
