//! `althing-node check-takeover`: the checks of a takeover, on a copy of etcd's data.

use super::limits::{self, TakeoverLimits};
use super::source::{EtcdData, EtcdRows};
use super::{founders_of, own_row, with_remedy};
use crate::config::RunArgs;
use crate::storage::etcd_guard::{self, MEMBER};
use clap::Args;
use std::error::Error;
use std::path::{Path, PathBuf};

/// Flags of `althing-node check-takeover`.
#[derive(Args, Debug)]
pub struct TakeoverCheckArgs {
    /// A file of `etcdctl snapshot save`, or the data directory of a stopped etcd, or a copy of that
    #[arg(value_name = "PATH")]
    path: PathBuf,
    /// etcd's --wal-dir, for a data directory
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Bytes of memory that a member will have [default: those of this container or machine]
    #[arg(long, env = "ALTHING_MEMORY_LIMIT_BYTES", value_name = "BYTES")]
    memory_limit_bytes: Option<String>,
    /// Free bytes on a member's volume [default: those of the volume with PATH]
    #[arg(long, value_name = "BYTES")]
    free_bytes: Option<u64>,
    /// As for `run`
    #[arg(long, env = "ALTHING_VOLUME_RESERVE_BYTES", value_name = "BYTES")]
    volume_reserve_bytes: Option<String>,
    /// As for `run`
    #[arg(long, env = "ALTHING_WAL_SEGMENT_BYTES", value_name = "BYTES")]
    wal_segment_bytes: Option<String>,
}

/// Says what a takeover of this data needs. Changes no file.
///
/// # Errors
/// Why a member would refuse it, with the remedy.
pub fn check_takeover(args: &TakeoverCheckArgs) -> Result<String, Box<dyn Error>> {
    let (path, wal_dir) = (args.path.as_path(), args.wal_dir.as_deref());
    let (needs, scope) = if path.is_dir() {
        etcd_guard::check_directory(path, false)?;
        if !etcd_guard::is_etcds(&path.join(MEMBER)) {
            return Err("it has no files of etcd in `member`".into());
        }
        let data = EtcdData::read(&path.join(MEMBER), wal_dir).map_err(with_remedy)?;
        own_row(&data)?;
        founders_of(&data.members)?;
        let names: Vec<&str> = data.members.iter().map(|member| member.name.as_str()).collect();
        let scope = format!("Its members are {}", names.join(", "));
        (data.needs, scope)
    } else {
        let needs = EtcdRows::of_snapshot(path).and_then(|rows| limits::measure(&rows, 0));
        let scope = "Members, alarms and the WAL are checked only in a data directory";
        (needs.map_err(with_remedy)?, scope.to_owned())
    };
    let mut limits = limits_of(args, path)?;
    limits.room = args.free_bytes.unwrap_or(limits.room);
    limits.check(&needs)?;
    Ok(format!(
        "{} can be taken over: it has {} keys in {} MiB, history included.\n\
         Each member needs a memory limit of {} MiB, and {} MiB free on its volume.\n{scope}.\n",
        path.display(),
        needs.keys,
        needs.row_bytes.div_ceil(1 << 20),
        limits.memory_for(&needs) >> 20,
        limits.room_for(&needs).div_ceil(1 << 20),
    ))
}

fn limits_of(args: &TakeoverCheckArgs, path: &Path) -> Result<TakeoverLimits, Box<dyn Error>> {
    // The settings are checked with such an address. It is not opened.
    let stand_in = || Some("127.0.0.1:0".to_owned());
    let settings = RunArgs {
        name: Some("default".to_owned()),
        data_dir: Some(path.to_string_lossy().into_owned()),
        client_addr: stand_in(),
        peer_addr: stand_in(),
        admin_addr: stand_in(),
        memory_limit_bytes: args.memory_limit_bytes.clone(),
        volume_reserve_bytes: args.volume_reserve_bytes.clone(),
        wal_segment_bytes: args.wal_segment_bytes.clone(),
        ..RunArgs::default()
    };
    let config = settings.resolve(None)?;
    let limits = TakeoverLimits::of(&config, args.wal_dir.as_deref());
    // The member's machine may have more memory than this one.
    Ok(match config.memory_limit_bytes {
        Some(bytes) => limits.with_memory(bytes),
        None => limits,
    })
}
