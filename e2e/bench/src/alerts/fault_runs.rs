//! Gives each alert a cluster of its own, causes the fault there, and waits for the alert. All runs go side by side.

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::thread;
use std::time::{Duration, Instant};

use althing_harness::error::{Error, Result};
use althing_harness::host;
use althing_harness::progress::Step;
use althing_harness::prometheus::ActiveAlert;

use super::Programs;
use super::cluster::{CLUSTER, Cluster, NAME};
use super::harm::{BEAT, Harm};
use super::kubelet::Storage;
use super::plan::{self, Fault, INTERVAL, Run};
use super::report::{Faults, Fired, Line};
use super::site::{OPERATOR_NAMESPACE, Site, Waits, with_site};

/// Time limit for an alert: the longest `for` is half an hour, and the next backup is due within five minutes.
const FIRE_LIMIT: Duration = Duration::from_secs(40 * 60);
/// Time after an alert in which others still count as fired with it. Groups of rules are evaluated at different moments.
const AFTERWARDS: Duration = INTERVAL.saturating_mul(2);
/// Time between the starts of two clusters, so that they do not starve each other.
const STAGGER: Duration = Duration::from_secs(2);

/// Carries out these runs.
///
/// # Errors
/// The caller is not root, or the site does not start. What goes wrong in a run is in its line of the report.
pub fn faults(programs: &Programs, runs: &[Run]) -> Result<Faults> {
    host::require_root()?;
    with_site(programs, Storage::Memory, Waits::Cut, |site| {
        let step = Step::begin(format!("{} faults", runs.len()));
        // The other runs need the operator.
        let (last, first): (Vec<Run>, Vec<Run>) = runs.iter().partition(|run| run.fault == Fault::OperatorDown);
        let mut lines: Vec<Line> = thread::scope(|scope| {
            let start = |run: Run| {
                thread::sleep(STAGGER);
                scope.spawn(move || line(site, run))
            };
            let threads: Vec<_> = first.into_iter().map(start).collect();
            let ends = threads.into_iter().map(thread::ScopedJoinHandle::join);
            ends.map(|end| end.unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });
        lines.extend(last.into_iter().map(|run| line(site, run)));
        lines.sort_by_key(|line| runs.iter().position(|run| run.what == line.fault));
        step.done();
        Ok(Faults { runs: lines })
    })
}

fn line(site: &Site<'_>, run: Run) -> Line {
    let rule = site.alerts.iter().find(|alert| alert.name == run.alert);
    let lasting = rule.and_then(|rule| rule.lasting.clone());
    let mut others = BTreeSet::new();
    let outcome = carry_out(site, run, &mut others);
    others.remove(run.alert);
    let line = Line {
        alert: run.alert,
        fault: run.what,
        cut_to: lasting.as_deref().and_then(plan::cut),
        lasting,
        failure: outcome.as_ref().err().map(ToString::to_string),
        fired: outcome.ok(),
        others,
    };
    eprintln!(
        "    {}: {}",
        run.alert,
        line.failure.clone().unwrap_or_else(|| line.outcome())
    );
    line
}

/// Adds all alerts to `seen` that fire for the run's cluster.
fn carry_out(site: &Site<'_>, run: Run, seen: &mut BTreeSet<String>) -> Result<Fired> {
    let cluster = Cluster::new(site, run.namespace())?;
    let mut harm = Harm::prepare(&cluster, run)?;
    let has_cluster = run.fault != Fault::OperatorDown;
    let namespace = if has_cluster {
        &cluster.namespace
    } else {
        OPERATOR_NAMESPACE
    };
    let active = || -> Result<Vec<ActiveAlert>> {
        let mut alerts = site.prometheus.alerts()?;
        alerts.retain(|alert| alert.labels.get("namespace").is_some_and(|its| its == namespace));
        Ok(alerts)
    };
    // Two scrapes give each counter a start.
    let scraped = format!(r#"sum_over_time(up{{namespace="{namespace}"}}[1m]) >= 2"#);
    cluster.wait("all members are scraped, and no alert is pending", || {
        let up = site.prometheus.query(&scraped).map_err(|error| error.to_string())?;
        let active = active().map_err(|error| error.to_string())?;
        let is_calm = up.len() >= usize::from(run.members.max(1)) && active.is_empty();
        is_calm
            .then_some(())
            .ok_or_else(|| format!("{} are; {active:?}", up.len()))
    })?;

    let begun = Instant::now();
    harm.begin()?;
    let mut fired: Option<Fired> = None;
    let mut end = FIRE_LIMIT;
    while begun.elapsed() < end {
        let beat = Instant::now();
        harm.keep_up()?;
        thread::sleep(BEAT.saturating_sub(beat.elapsed()));
        for alert in active()?.into_iter().filter(|alert| alert.firing) {
            if alert.name == run.alert && fired.is_none() {
                fired = Some(Fired::new(begun.elapsed(), &alert.annotations));
                end = begun.elapsed() + AFTERWARDS;
            }
            seen.insert(alert.name);
        }
    }
    if has_cluster {
        site.api.delete(&cluster.path(CLUSTER))?;
        // Otherwise its alerts would never end.
        let told = format!(r#"althing_cluster_condition{{namespace="{namespace}",name="{NAME}"}}"#);
        cluster.wait("the operator has no metrics of the deleted cluster", || {
            let left = site.prometheus.query(&told).map_err(|error| error.to_string())?;
            left.is_empty().then_some(()).ok_or_else(|| format!("{left:?}"))
        })?;
    }
    fired.ok_or_else(|| {
        let what = format!("it has not fired in {} minutes", FIRE_LIMIT.as_secs() / 60);
        Error::refused(what, format!("read the logs in {}", site.folder.display()))
    })
}
