//! The CPU of a member that is scraped, or that exports, beyond that of an idle one of its build. All run at the same time.

use std::path::Path;
use std::time::Duration;

use althing_harness::{Error, Result, usage};

use super::sink::{Protocol, Sink};
use super::{Figures, ROUNDS, start};
use crate::cluster::{Cluster, READY_LIMIT};
use crate::load::{Clock, runtime};

/// Their series fit one request.
const TENANTS: usize = 100;
/// Short, so that pages outweigh what idle members differ by.
const INTERVAL: Duration = Duration::from_millis(250);
const SCRAPES_PER_ROUND: u32 = 80;

fn failed(error: impl ToString) -> Error {
    Error::refused(error.to_string(), "run it again")
}

/// A member whose tenants have each had a request, and so have all their series.
fn member(node: &Path, wrapper: Vec<String>, folder: &Path) -> Result<Cluster> {
    let cluster = start(node, wrapper, 1, folder)?;
    let (runtime, http) = (runtime()?, althing_admin::http::direct().build().map_err(failed)?);
    let names = || (0..TENANTS).map(|number| format!("tenant-{number}"));
    for path in names().map(|name| format!("/v1/keyspaces/{name}")) {
        cluster.put(&path, &serde_json::json!({"shards": 1}))?;
    }
    cluster.wait_until_settled(READY_LIMIT)?;
    for name in names() {
        let put = http
            .post(format!("http://{}/v3/kv/put", cluster.endpoints()[0]))
            .header("host", name)
            .body(r#"{"key": "aw=="}"#);
        runtime
            .block_on(async { put.timeout(READY_LIMIT).send().await?.error_for_status() })
            .map_err(failed)?;
    }
    Ok(cluster)
}

pub(super) fn measure([before, now]: [&Path; 2], folder: &Path) -> Result<Figures> {
    let sinks = [Sink::start(Protocol::Grpc)?, Sink::start(Protocol::Http)?];
    // Two idle ones, two that are scraped, and two that export.
    let setups = [before, now, before, now]
        .map(|node| (node, Vec::new()))
        .into_iter()
        .chain(sinks.iter().map(|sink| (now, sink.wrapper(INTERVAL))));
    let members = setups
        .enumerate()
        .map(|(at, (node, wrapper))| member(node, wrapper, &folder.join(at.to_string())));
    let members = members.collect::<Result<Vec<_>>>()?;
    let threads = || {
        members
            .iter()
            .map(|member| usage::threads(member.pids()[0]))
            .collect::<Result<Vec<_>>>()
    };
    let (runtime, http) = (runtime()?, althing_admin::http::direct().build().map_err(failed)?);
    let scrape_for_a_round = async || {
        let clock = Clock::start();
        for scrape in 1..=SCRAPES_PER_ROUND {
            for member in &members[2..4] {
                // As Prometheus asks, on a connection that it keeps.
                let page = http
                    .get(format!("{}/metrics", member.admin_urls()[0]))
                    .header("accept", "application/openmetrics-text");
                async {
                    page.timeout(READY_LIMIT)
                        .send()
                        .await?
                        .error_for_status()?
                        .bytes()
                        .await
                }
                .await
                .map_err(failed)?;
            }
            clock.reach(INTERVAL * scrape).await;
        }
        Ok::<_, Error>(sinks.each_ref().map(Sink::take_requests))
    };
    // Meanwhile the last member's shards come to rest.
    runtime.block_on(scrape_for_a_round())?;
    let mut figures = Figures::default();
    for _ in 0..ROUNDS {
        let (first, exports, last) = (threads()?, runtime.block_on(scrape_for_a_round())?, threads()?);
        let micros = |at: usize| {
            usage::spent(&first[at..=at], &last[at..=at])
                .values()
                .map(|thread| 1e6 * thread.cpu)
                .sum::<f64>()
        };
        for (at, sink) in sinks.iter().enumerate() {
            for (idle, build) in ["the earlier build", "this build"].into_iter().enumerate() {
                let what = format!("{} against a scrape of {build}: CPU, µs", sink.protocol.name());
                figures.add(
                    what.clone(),
                    0,
                    (micros(2 + idle) - micros(idle)) / f64::from(SCRAPES_PER_ROUND),
                );
                figures.add(what, 1, (micros(4 + at) - micros(1)) / f64::from(exports[at]));
            }
        }
    }
    Ok(figures)
}
