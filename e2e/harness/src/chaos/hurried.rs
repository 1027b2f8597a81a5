//! A cluster of one member whose clock runs many times too fast, so that its hours pass in seconds.

use std::path::Path;
use std::time::Duration;

use super::clock::SkewedClock;
use super::cluster::addresses;
use super::member::{Common, Member};
use super::volume::Volumes;
use crate::error::Result;

/// The longest times that a member takes. It has no peers, and shorter ticks would only use up the processor.
const TIMES: [&str; 2] = ["--heartbeat-interval=5s", "--election-timeout=50s"];

/// A running member that is not bootstrapped yet.
#[derive(Debug)]
pub struct Hurried {
    pub member: Member,
    /// Has the volume, which goes when the member has gone.
    _common: Common,
}

impl Hurried {
    /// Starts it on a volume of its own. A second of the machine is `second` for it.
    pub fn start(program: &Path, folder: &Path, volume_bytes: u64, second: Duration) -> Result<Self> {
        let (host, proxies) = addresses(1)?[0];
        let mut member = Member::new("hurried".to_owned(), host, proxies, folder.to_owned())?;
        let too_fast = second.saturating_sub(Duration::from_secs(1));
        member.ppm = i32::try_from(too_fast.as_micros()).unwrap_or(i32::MAX);
        let common = Common {
            program: program.to_owned(),
            volumes: Some(Volumes::mount(&[member.volume()], volume_bytes)?),
            clock: Some(SkewedClock::compile(folder)?),
            hanging: None,
            few_files: false,
            flags: TIMES.map(str::to_owned).to_vec(),
        };
        member.start(&common)?;
        Ok(Self {
            member,
            _common: common,
        })
    }
}
