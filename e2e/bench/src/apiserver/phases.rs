//! What the clients of a kube-apiserver do in each phase, and what the members use for it.

use std::time::Duration;

use althing_harness::apiserver::client::{Answer, Client, Events, List, NAMESPACE};
use althing_harness::apiserver::server::Server;
use althing_harness::error::Result;
use althing_harness::progress::Step;
use futures::future::{try_join, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::runtime::Runtime;

use super::super::cluster::Cluster;
use super::super::load::Clock;
use super::super::load::latency::Latency;
use super::super::report::System;
use super::Options;
use super::report::{Phase, Sample, Work};

/// How often all objects are listed, at once and in pages: enough for a median.
pub(super) const LISTS: usize = 10;
/// Objects in a page: what Kubernetes' own clients ask for.
pub(super) const PAGE: usize = 500;
/// Number of watches that get the whole history, one after another.
pub(super) const WATCHES: usize = 10;

/// One run: an apiserver, its store, and their clients.
pub(super) struct Turn<'a> {
    pub(super) options: &'a Options,
    pub(super) system: System,
    pub(super) cluster: &'a Cluster,
    pub(super) server: &'a Server,
    /// Runs all clients.
    pub(super) runtime: &'a Runtime,
    pub(super) clock: Clock,
}

impl Turn<'_> {
    /// Runs all phases, one after another.
    pub(super) fn run(&self, step: &Step) -> Result<Vec<Sample>> {
        step.note("opening connections");
        let since = self.runtime.block_on(self.warm_up());
        let since = since.map_err(|why| self.server.blame(&why))?;
        let measure = |phase: Phase| -> Result<Sample> {
            step.note(phase.name());
            let before = (self.cluster.cpu()?, self.server.cpu()?);
            let work = self.runtime.block_on(self.work(phase, &since));
            let work = work.map_err(|why| self.server.blame(&format!("{}: {why}", phase.name())))?;
            Ok(Sample {
                phase,
                system: self.system,
                work,
                store_cpu: self.cluster.cpu()? - before.0,
                apiserver_cpu: self.server.cpu()? - before.1,
            })
        };
        Phase::ALL.into_iter().map(measure).collect()
    }

    fn client(&self) -> &Client {
        &self.server.client
    }

    /// Makes the namespace, and opens the connections of all clients. Returns the resource version after that.
    async fn warm_up(&self) -> Answer<String> {
        self.client().create_namespace(NAMESPACE).await?;
        let clients = (0..self.options.clients).map(|number| async move {
            self.client().create(number, "").await?;
            self.client().delete(number).await
        });
        try_join_all(clients).await?;
        self.version().await
    }

    /// The present resource version.
    async fn version(&self) -> Answer<String> {
        let list = self.client().list(1, "").await?;
        Ok(List::parse(&list)?.metadata.version)
    }

    /// Runs a phase. `since` is the resource version before the first object.
    async fn work(&self, phase: Phase, since: &str) -> Answer<Work> {
        match phase {
            Phase::Create => {
                let value = "v".repeat(self.options.bytes);
                let create = |number| self.client().create(number, &value);
                self.change(create, "ADDED", since).await
            }
            Phase::List => self.list(0).await,
            Phase::Pages => self.list(PAGE).await,
            Phase::Watch => self.watch(since).await,
            Phase::Delete => {
                let delete = |number| self.client().delete(number);
                self.change(delete, "DELETED", &self.version().await?).await
            }
        }
    }

    /// Changes each object once, while a watch must get an event of this kind for each.
    async fn change<F>(&self, change: impl Fn(usize) -> F, kind: &str, since: &str) -> Answer<Work>
    where
        F: Future<Output = Answer<()>>,
    {
        let clock = self.clock;
        let mut events = self.client().watch(since).await?;
        let begun = clock.now();
        let changes = stream::iter(0..self.options.objects)
            .map(|number| {
                let change = change(number);
                async move {
                    let at = clock.now();
                    change.await?;
                    Ok::<_, String>((number, at, clock.now() - at))
                }
            })
            .buffer_unordered(self.options.clients)
            .try_collect::<Vec<(usize, Duration, Duration)>>();
        let changes = async { Ok::<_, String>((changes.await?, clock.now() - begun)) };
        let ((changes, took), seen) = try_join(changes, self.see(&mut events, kind)).await?;
        let delays = changes.iter().map(|&(number, at, _)| seen[number].saturating_sub(at));
        Ok(Work {
            objects: changes.len(),
            seconds: took.as_secs_f64(),
            requests: Latency::of(changes.iter().map(|&(_, _, took)| took)),
            events: Some(Latency::of(delays)),
        })
    }

    /// Waits for an event of this kind for each object. Returns the times when they came, in the order of the objects.
    async fn see(&self, events: &mut Events, kind: &str) -> Answer<Vec<Duration>> {
        let objects = self.options.objects;
        let mut seen = vec![None; objects];
        for count in 0..objects {
            let event = events.next().await;
            let event = event.map_err(|why| format!("the watch gave {count} of {objects} events: {why}"))?;
            let place = event.number().and_then(|number| seen.get_mut(number));
            let first = place.is_some_and(|at| at.replace(self.clock.now()).is_none());
            if event.kind != kind || !first {
                let event = event.describe();
                return Err(format!("the watch gave `{event}`, and not one {kind} for each object"));
            }
        }
        // So many events for different objects: there is one for each.
        Ok(seen.into_iter().flatten().collect())
    }

    /// Lists all objects several times, in pages of `limit` objects; 0: at once.
    async fn list(&self, limit: usize) -> Answer<Work> {
        let objects = self.options.objects;
        let mut took = Vec::new();
        for _ in 0..LISTS {
            let (mut found, mut next) = (0, String::new());
            while found < objects {
                let at = self.clock.now();
                let answer = self.client().list(limit, &next).await?;
                took.push(self.clock.now() - at);
                let list = List::parse(&answer)?;
                found += list.count();
                next = list.metadata.next;
                if next.is_empty() {
                    break;
                }
            }
            if found != objects || !next.is_empty() {
                return Err(format!("a list has {found} of {objects} objects, and then {next:?}"));
            }
        }
        Ok(Work::one_by_one(LISTS * objects, &took))
    }

    /// Watches from before the first object, as a client does that was away: each watch must get all objects.
    async fn watch(&self, since: &str) -> Answer<Work> {
        let mut took = Vec::new();
        for _ in 0..WATCHES {
            let at = self.clock.now();
            let mut events = self.client().watch(since).await?;
            self.see(&mut events, "ADDED").await?;
            took.push(self.clock.now() - at);
        }
        Ok(Work::one_by_one(WATCHES * self.options.objects, &took))
    }
}
