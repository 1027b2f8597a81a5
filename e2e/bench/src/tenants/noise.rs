//! Some tenants that keep within their limits, and one that does not.

use std::ops::Range;
use std::panic::resume_unwind;
use std::pin::pin;
use std::thread;
use std::time::Duration;

use althing_harness::error::{Error, Result};
use futures::StreamExt;
use futures::future::try_join_all;
use rustix::process::nice;
use serde_json::json;
use tonic::{Code, Status};

use super::super::cluster::{Cluster, MEMBERS, Programs};
use super::super::load::latency::Latency;
use super::super::load::{self, Clock, Connections, Put, Puts, failed};
use super::super::plan::VALUE_BYTES;
use super::report::{Noise, Sample};
use super::{Options, key, keyspace};

/// Number of tenants that keep within their limits.
pub(super) const QUIET: usize = 3;
/// Time before a measurement. The noisy tenant spends what it has not used for a second, and its requests begin to wait.
const WARM_UP: Duration = Duration::from_secs(2);
/// Puts of a quiet tenant under way at once: many more than a small load needs, so that a slow answer delays no put.
const QUIET_UNDER_WAY: usize = 256;
/// What makes a thread the last one to get a processor.
const LOWEST_PRIORITY: i32 = 19;

/// The tenants' addresses.
pub(super) struct Tenants {
    quiet: Vec<Vec<String>>,
    noisy: Vec<String>,
}

impl Tenants {
    /// Makes their keyspaces. All have the same limits.
    pub(super) fn create(cluster: &Cluster, programs: &Programs, limit: u32) -> Result<Self> {
        let limits = json!({"requestsPerSecond": limit});
        let tenant = |name: &str| keyspace(cluster, programs, name, &limits);
        Ok(Self {
            quiet: (0..QUIET)
                .map(|number| tenant(&format!("quiet-{number}")))
                .collect::<Result<_>>()?,
            noisy: tenant("noisy")?,
        })
    }

    /// Measures the quiet tenants while the noisy one asks for so many times its limits.
    pub(super) fn measure(&self, options: &Options, times: u32) -> Result<Sample> {
        let clock = Clock::start();
        let window = WARM_UP..WARM_UP + Duration::from_secs_f64(options.seconds);
        // Each member keeps the limits for itself.
        let asked = times * options.limit * MEMBERS as u32;
        thread::scope(|scope| {
            // A thread of its own, because waiting for this one would count as latency of the quiet tenants.
            let noisy = scope.spawn(|| make_noise(&self.noisy, clock, asked, &window));
            let quiet = put_quietly(&self.quiet, clock, options.rate, &window)?;
            Ok(Sample {
                times,
                seconds: options.seconds,
                quiet,
                noise: noisy.join().unwrap_or_else(|panic| resume_unwind(panic))?,
            })
        })
    }
}

/// The latency of all quiet tenants' puts that began within the window.
fn put_quietly(tenants: &[Vec<String>], clock: Clock, rate: u32, window: &Range<Duration>) -> Result<Latency> {
    let puts = Puts {
        key: &key,
        value_bytes: VALUE_BYTES,
        most: usize::MAX,
        under_way: QUIET_UNDER_WAY,
        rate: Some(f64::from(rate)),
    };
    let all = tenants
        .iter()
        .map(|addresses| put_until(addresses, clock, &puts, window.end));
    let answered = load::runtime()?.block_on(try_join_all(all));
    let answered = answered.map_err(failed("puts of a tenant within its limits"))?;
    let measured = answered.iter().flatten().filter(|put| window.contains(&put.at));
    Ok(Latency::of_puts(measured))
}

async fn put_until(
    addresses: &[String],
    clock: Clock,
    puts: &Puts<'_>,
    end: Duration,
) -> std::result::Result<Vec<Put>, Status> {
    let connections = Connections::open(addresses).await?;
    load::put(&connections, clock, puts, clock.reach(end)).await
}

/// Puts at this rate, whatever the answers are, and counts those of puts that began within the window.
fn make_noise(addresses: &[String], clock: Clock, rate: u32, window: &Range<Duration>) -> Result<Noise> {
    let mut noise = Noise::default();
    if rate == 0 {
        return Ok(noise);
    }
    // The noisy tenant's clients would have another machine. Here they get what the members and the others leave.
    nice(LOWEST_PRIORITY).map_err(|errno| Error::io("lower", "the priority of a thread")(errno.into()))?;
    let puts = Puts {
        key: &key,
        value_bytes: VALUE_BYTES,
        most: usize::MAX,
        // A request waits for a second at most, so there is always place for the next one.
        under_way: rate as usize * 2,
        rate: Some(f64::from(rate)),
    };
    load::runtime()?.block_on(async {
        let connections = Connections::open(addresses).await.map_err(failed("connecting"))?;
        let mut answers = pin!(load::send(&connections, clock, &puts, clock.reach(window.end)));
        while let Some((put, answer)) = answers.next().await {
            let refused = match answer {
                Ok(()) => false,
                Err(status) if status.code() == Code::ResourceExhausted => true,
                Err(status) => return Err(failed("puts of the noisy tenant")(status)),
            };
            if window.contains(&put.at) {
                noise.count(put.took, refused);
            }
        }
        Ok(noise)
    })
}
