//! The tenants' objects, their small requests and compactions, and the check for lost writes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use althing_lincheck::rng::Rng;
use althing_proto::etcdserverpb::response_op::Response;
use althing_proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, RangeResponse};
use bytes::Bytes;
use futures::{TryStreamExt, stream};
use tokio::task::spawn_local;
use tokio::time::sleep;
use tonic::transport::Channel;

use super::super::plan::{APISERVERS, FLOODING_TENANT, Options, RESOURCES, Resource, random_value};
use super::super::protocol::Tally;
use super::connection::{Dialer, call, range, root_cause, with_retries};
use super::{Outcome, POLL, SEED};
use crate::kubernetes::{compare_and_put, revision};
use crate::load::latency::Latency;
use crate::load::{Clock, EVERYTHING};

/// Enough for the members to batch their writes.
const CREATES_UNDER_WAY: usize = 128;
/// A fifth of kube-apiserver's, so that short runs have compactions too.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Tenant {
    /// By apiserver.
    channels: Vec<Channel>,
    /// The newest revision that a member has confirmed for each key.
    acknowledged: RefCell<BTreeMap<Bytes, i64>>,
    lost: RefCell<BTreeSet<(Bytes, i64)>>,
    next_compaction: Cell<i64>,
}

impl Tenant {
    fn acknowledged(&self, key: &Bytes) -> i64 {
        self.acknowledged.borrow().get(key).copied().unwrap_or(0)
    }

    /// `expected` was acknowledged before the request began.
    fn observe(&self, key: &Bytes, expected: i64, found: i64) {
        if found < expected {
            self.lost.borrow_mut().insert((key.clone(), expected));
        } else if found > self.acknowledged(key) {
            self.acknowledged.borrow_mut().insert(key.clone(), found);
        }
    }

    async fn get(&self, apiserver: usize, key: &Bytes) -> Outcome<()> {
        let expected = self.acknowledged(key);
        let request = RangeRequest {
            key: key.clone(),
            limit: 1,
            ..RangeRequest::default()
        };
        let found = range(&self.channels[apiserver], request).await?;
        self.observe(key, expected, mod_revision(&found));
        Ok(())
    }

    /// After a conflict it only learns the object's revision.
    async fn update(&self, apiserver: usize, key: &Bytes, value: Bytes) -> Outcome<()> {
        let expected = self.acknowledged(key);
        let request = compare_and_put(
            PutRequest {
                key: key.clone(),
                value,
                ..PutRequest::default()
            },
            expected,
        );
        let done = call(&self.channels[apiserver], async |mut kv| kv.txn(request.clone()).await).await?;
        let first = done.responses.first().and_then(|first| first.response.as_ref());
        let found = if let Some(Response::ResponseRange(found)) = first {
            mod_revision(found)
        } else {
            revision(done.header)
        };
        self.observe(key, expected, found);
        Ok(())
    }

    /// Compacts to the newest revision of the call before.
    async fn compact(&self) -> Outcome<()> {
        let newest = self.acknowledged.borrow().values().copied().max().unwrap_or(0);
        let revision = self.next_compaction.replace(newest);
        if (1..newest).contains(&revision) {
            call(&self.channels[0], async |mut kv| {
                kv.compact(CompactionRequest {
                    revision,
                    physical: false,
                })
                .await
            })
            .await?;
        }
        Ok(())
    }

    async fn lost_writes(&self) -> Outcome<usize> {
        let expected = self.acknowledged.borrow().clone();
        let request = RangeRequest {
            key: EVERYTHING.into(),
            range_end: EVERYTHING.into(),
            keys_only: true,
            ..RangeRequest::default()
        };
        let all = range(&self.channels[0], request).await?;
        let found: BTreeMap<Bytes, i64> = all.kvs.into_iter().map(|kv| (kv.key, kv.mod_revision)).collect();
        for (key, revision) in expected {
            self.observe(&key, revision, found.get(&key).copied().unwrap_or(0));
        }
        Ok(self.lost.borrow().len())
    }
}

fn mod_revision(found: &RangeResponse) -> i64 {
    found.kvs.first().map_or(0, |kv| kv.mod_revision)
}

struct Sample {
    tenant: usize,
    took: Duration,
    error: Option<String>,
}

pub(super) struct Requests {
    options: Options,
    tenants: Vec<Tenant>,
    /// Each request under way holds the window in which it began.
    window: RefCell<Rc<RefCell<Vec<Sample>>>>,
}

impl Requests {
    pub(super) fn new(options: &Options, dialer: &Dialer) -> Outcome<Self> {
        let tenants = (0..options.tenants).map(|tenant| {
            let channels = (0..APISERVERS)
                .map(|number| dialer.channel(tenant, number))
                .collect::<Outcome<_>>()?;
            Ok(Tenant {
                channels,
                ..Tenant::default()
            })
        });
        Ok(Self {
            options: options.clone(),
            tenants: tenants.collect::<Outcome<_>>()?,
            window: RefCell::default(),
        })
    }

    pub(super) async fn start(self: &Rc<Self>) -> Outcome<()> {
        let mut rng = Rng::new(SEED);
        let resources = self
            .tenants
            .iter()
            .flat_map(|tenant| RESOURCES.iter().map(move |resource| (tenant, resource)));
        let objects = resources.flat_map(|(tenant, resource)| {
            (0..resource.objects(self.options.size_percent)).map(move |object| Ok((tenant, resource, object)))
        });
        let created = stream::iter(objects).try_for_each_concurrent(CREATES_UNDER_WAY, |(tenant, resource, object)| {
            let (key, value) = (resource.key(object), random_value(&mut rng, resource.bytes));
            with_retries(async move || tenant.update(object as usize % APISERVERS, &key, value.clone()).await)
        });
        created.await?;
        spawn_local(self.clone().send_forever(rng));
        for tenant in 0..self.tenants.len() {
            spawn_local(self.clone().compact_forever(tenant));
        }
        Ok(())
    }

    /// An open loop: no request waits for another. The gaps are random, so that they follow no timer of the members.
    async fn send_forever(self: Rc<Self>, mut rng: Rng) {
        let (clock, mut due) = (Clock::start(), Duration::ZERO);
        let mean_gap = Duration::from_secs(1) / self.options.requests;
        loop {
            due += Duration::from_nanos(rng.below(2 * mean_gap.as_nanos() as u64));
            let tenant = rng.below(self.tenants.len() as u64) as usize;
            let apiserver = rng.below(APISERVERS as u64) as usize;
            let resource = Resource::draw(&mut rng);
            let key = resource.key(rng.below(resource.objects(self.options.size_percent)));
            let value = (rng.below(2) == 0).then(|| random_value(&mut rng, resource.bytes));
            clock.reach(due).await;
            let (this, window) = (self.clone(), self.window.borrow().clone());
            spawn_local(async move {
                let begun = clock.now();
                let outcome = match value {
                    Some(value) => this.tenants[tenant].update(apiserver, &key, value).await,
                    None => this.tenants[tenant].get(apiserver, &key).await,
                };
                let (took, error) = (clock.now() - begun, outcome.as_ref().err().map(root_cause));
                window.borrow_mut().push(Sample { tenant, took, error });
            });
        }
    }

    async fn compact_forever(self: Rc<Self>, tenant: usize) {
        sleep(COMPACTION_INTERVAL * tenant as u32 / self.tenants.len() as u32).await;
        loop {
            if let Err(status) = self.tenants[tenant].compact().await {
                eprintln!("  compaction of tenant {tenant}: {}", root_cause(&status));
            }
            sleep(COMPACTION_INTERVAL).await;
        }
    }

    pub(super) async fn tally(&self, skip_flooding_tenant: bool) -> Tally {
        let window = self.window.take();
        while Rc::strong_count(&window) > 1 {
            sleep(POLL).await;
        }
        let mut samples = window.take();
        samples.retain(|sample| !skip_flooding_tenant || sample.tenant != FLOODING_TENANT);
        let Latency { p50_ms, p99_ms, .. } = Latency::of(samples.iter().map(|sample| sample.took));
        let mut tally = Tally {
            p50_ms,
            p99_ms,
            ..Tally::default()
        };
        for sample in samples {
            tally.count_request("small request", sample.error.as_deref());
        }
        tally
    }

    pub(super) async fn lost_writes(&self) -> Outcome<usize> {
        let mut lost = 0;
        for tenant in &self.tenants {
            lost += with_retries(async || tenant.lost_writes().await).await?;
        }
        Ok(lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_lost_only_if_a_later_request_misses_it() {
        let (tenant, key) = (Tenant::default(), Bytes::from("key"));
        tenant.observe(&key, 5, 7);
        tenant.observe(&key, 5, 5);
        assert_eq!((tenant.acknowledged(&key), tenant.lost.borrow().len()), (7, 0));
        tenant.observe(&key, 7, 5);
        assert_eq!(tenant.lost.borrow().len(), 1);
    }
}
