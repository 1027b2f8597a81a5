//! The volume: the log and the state machines that a start finds on it, the member that owns it, and its free space.

pub(crate) mod atomic_file;
mod checked_json;
pub(crate) mod crash_guard;
pub(crate) mod damage_record;
pub(crate) mod damage_status;
mod digest_points;
pub(crate) mod disk_space;
pub mod error;
pub(crate) mod etcd_guard;
pub(crate) mod fence;
pub(crate) mod file_sizes;
pub(crate) mod forced_recovery;
pub mod formats;
pub(crate) mod groups;
pub mod identity;
pub mod inspect;
mod log;
pub(crate) mod lost_entries;
mod meta_migration;
mod open;
pub mod recovery;
mod salvage;
pub(crate) mod shard_recovery;
pub(crate) mod states;
pub(crate) mod suspensions;
pub(crate) mod volume;
pub(crate) mod volume_status;

pub(crate) use open::open;
