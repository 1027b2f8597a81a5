//! etcd's messages, with clients and servers for its calls. `cargo xtask codegen` generates the files in `generated/`
//! from the `.proto` files beside `Cargo.toml`. Do not edit them by hand.
//!
//! A client, such as the command line, is built with this crate and without `althing-api`, which needs the state store.

pub mod connect;

/// All messages and services as a `FileDescriptorSet`: the JSON gateway reads its fields from it.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

/// Metadata that Althing's clients add to etcd's calls. An etcd ignores it.
pub mod metadata {
    /// The keyspace that the client means, by name.
    pub const KEYSPACE: &str = "althing-keyspace";
    /// In the answer to `Maintenance.Status`: the id of the keyspace, a decimal number. An etcd sends none.
    pub const KEYSPACE_ID: &str = "althing-keyspace-id";
    /// Beside [`KEYSPACE_ID`]: the UID of the tenant.
    pub const TENANT: &str = "althing-tenant";
    /// Beside [`KEYSPACE_ID`], if a move has made the keyspace: the revision at which the tenant has arrived.
    pub const MOVED_IN: &str = "althing-moved-in";
    /// A token from the admin API, which exempts a call from its keyspace's limits.
    pub const PLATFORM_TOKEN: &str = "althing-platform-token";
    /// In an error: the key whose value is lost.
    pub const LOST_KEY: &str = "althing-lost-key-bin";
    /// The part of a snapshot that the client asks for. The answer names it if it has that part alone; an etcd sends
    /// everything.
    pub const PART: &str = "althing-part";
    /// The [`PART`] with the users and roles.
    pub const USERS: &str = "users";
    /// Beside [`USERS`] and a [`PLATFORM_TOKEN`]: also what keeps the keyspace's tokens valid. Only for a move; never to be stored.
    pub const WITH_LOGINS: &str = "althing-with-logins";
    /// Which history a range or a watch may read.
    pub const HISTORY: &str = "althing-history";
    /// The [`HISTORY`] that also has what clients have compacted and the keyspace retains.
    pub const RETAINED: &str = "retained";
}

/// Package `authpb`: permissions of users.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::wildcard_enum_match_arm
)]
pub mod authpb {
    include!("generated/authpb.rs");
}

/// Package `mvccpb`: a key with its value and revisions.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::wildcard_enum_match_arm
)]
pub mod mvccpb {
    include!("generated/mvccpb.rs");
}

/// Package `etcdserverpb`: requests, answers and services.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::wildcard_enum_match_arm
)]
pub mod etcdserverpb {
    include!("generated/etcdserverpb.rs");
}

/// Package `v3lockpb`: locks.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::wildcard_enum_match_arm
)]
pub mod v3lockpb {
    include!("generated/v3lockpb.rs");
}

/// Package `v3electionpb`: elections.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::wildcard_enum_match_arm
)]
pub mod v3electionpb {
    include!("generated/v3electionpb.rs");
}
