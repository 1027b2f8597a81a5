//! This member's replicas: from their recovery or creation, through commands and reads, to their close.

pub mod apply;
pub mod effects;
pub(crate) mod encoding;
pub mod group_status;
pub mod lifecycle;
pub mod local;
pub mod member_info;
pub mod rebuild;
pub mod recover;
pub mod snapshot_imports;
pub mod stored_append;
