//! Runs the steps of one sequence, and checks all tenants after each.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::Value;

use crate::bed::api::{self, LAYOUT, Object, condition, is_ready, text};
use crate::bed::platform::Platform;
use crate::bed::{Bed, Site};
use crate::nemesis::Nemesis;
use crate::step::{Action, NAMES, Step};
use crate::tenant::{Access, Life, Tenant, service_of};
use crate::{Counts, Plan, eventually};

/// Between two rounds of the client, while a step waits.
const CLIENT_PAUSE: Duration = Duration::from_millis(150);

pub(crate) struct Sequence<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) folder: PathBuf,
    pub(crate) bed: Bed,
    /// Is asked nothing that depends on timing, so a seed always has the same steps.
    pub(crate) random: StdRng,
    /// The last tenant of each name.
    pub(crate) tenants: BTreeMap<&'static str, Tenant>,
    pub(crate) predecessors: Vec<Tenant>,
    pub(crate) backups: crate::actions::Backups,
    pub(crate) is_upgraded: bool,
    pub(crate) step: Step,
    pub(crate) number: usize,
    nemesis: Option<Nemesis>,
    rounds: usize,
    journal: Vec<String>,
    has_failed: bool,
    counts: &'a Counts,
}

impl<'a> Sequence<'a> {
    /// The error has all that is needed to look into it.
    pub(crate) fn run(platform: &Arc<Platform>, plan: &'a Plan, counts: &'a Counts) -> Result<(), String> {
        let folder = platform.folder.join(&plan.name);
        let mut sequence = Self {
            plan,
            bed: Bed::start(platform, &folder, format!("{}-0", plan.name), plan.members),
            folder: folder.clone(),
            random: StdRng::seed_from_u64(plan.seed),
            tenants: BTreeMap::new(),
            predecessors: Vec::new(),
            backups: Default::default(),
            is_upgraded: !plan.upgrades(),
            step: Step::new(Action::Create, NAMES[0]),
            number: 0,

            nemesis: None,
            rounds: 0,
            journal: Vec::new(),
            has_failed: false,
            counts,
        };
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| sequence.take_steps())) {
            sequence.collect_violations();
            sequence.violate(
                panic
                    .downcast_ref::<String>()
                    .map_or("see the panic above", String::as_str),
            );
        }
        if sequence.has_failed {
            sequence.site().dump();
            return Err(format!(
                "{} (seed {}, {} members, TLS {}) has failed; its logs are in {}\n{}",
                plan.name,
                plan.seed,
                plan.members,
                plan.has_tls,
                folder.display(),
                sequence.journal.join("\n")
            ));
        }
        drop(sequence);
        std::fs::remove_dir_all(folder).map_err(|error| error.to_string())
    }

    fn take_steps(&mut self) {
        self.declare_cluster(Value::Null);
        self.await_cluster();
        for index in 0..self.plan.length {
            let given = self.plan.first_steps.get(index).copied();
            self.step = given.unwrap_or_else(|| Step::draw(&mut self.random, &self.tenants));
            self.number = index + 1;
            let Step { action, name, fault } = self.step;
            let fault = fault
                .map(|(fault, moment)| format!(", {fault:?} after {moment:?}"))
                .unwrap_or_default();
            self.journal
                .push(format!("{:4} {} {action:?} {name}{fault}", self.number, time_of_day()));
            self.act();
            self.settle();
            self.count(format!("{action:?}"));
            self.collect_violations();
        }
    }

    pub(crate) fn site(&self) -> &Arc<Site> {
        &self.bed.site
    }

    /// The one that the step is about.
    pub(crate) fn tenant(&mut self) -> &mut Tenant {
        self.named(self.step.name)
    }

    pub(crate) fn named(&mut self, name: &str) -> &mut Tenant {
        self.tenants.get_mut(name).unwrap()
    }

    pub(crate) fn count(&self, what: impl Into<String>) {
        *self.counts.lock().entry(what.into()).or_default() += 1;
    }

    pub(crate) fn note(&mut self, what: &str) {
        self.count(what);
        self.journal.push(format!("       {what}"));
    }

    pub(crate) fn violate(&mut self, what: &str) {
        self.has_failed = true;
        self.journal.push(format!("       VIOLATION: {what}"));
    }

    fn collect_violations(&mut self) {
        let all = self.tenants.values_mut().chain(&mut self.predecessors);
        let found: BTreeSet<String> = all.flat_map(|tenant| tenant.violations.drain(..)).collect();
        found.iter().for_each(|what| self.violate(what));
    }

    pub(crate) fn order_name(&self) -> String {
        format!("order-{}", self.number)
    }

    pub(crate) fn arm_fault(&mut self) {
        self.nemesis = Nemesis::start(&self.bed.site, self.step, self.order_name(), &mut self.random);
    }

    /// Waits, while the step's tenant writes and reads at one member after another, also at those that are cut off.
    pub(crate) fn until<T>(&mut self, what: &str, mut probe: impl FnMut(&mut Self) -> Result<T, String>) -> T {
        let mut due = Instant::now();
        eventually(what, || {
            self.bed.check();
            probe(self).inspect_err(|_| {
                let tenant = self.tenants.get_mut(self.step.name).filter(|tenant| tenant.is_live());
                if let Some(tenant) = tenant
                    && due <= Instant::now()
                {
                    self.rounds += 1;
                    drop(tenant.put(self.rounds % self.plan.members));
                    drop(tenant.read((self.rounds + 1) % self.plan.members));
                    due = Instant::now() + CLIENT_PAUSE;
                }
            })
        })
    }

    pub(crate) fn await_object(
        &mut self,
        kind: &str,
        name: &str,
        what: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> Object {
        self.until(&format!("{kind} {name} {what}"), |this| {
            let object = this.site().api.get(kind, name).ok_or("it is absent")?;
            if holds(&object) {
                Ok(object)
            } else {
                Err(summary(&object))
            }
        })
    }

    pub(crate) fn apply(&mut self, object: &Value) {
        let api = &self.site().api;
        api.create(object);
        eventually("the cache has a new object", || {
            api.get(text(&object["kind"]), api::name(object))
                .ok_or_else(|| object.to_string())
        });
    }

    pub(crate) fn remove(&mut self, kind: &str, name: &str) {
        if let Some(object) = self.site().api.get(kind, name) {
            self.site().api.delete(&object);
        }
        self.until(&format!("{kind} {name} is gone"), |this| {
            this.site()
                .api
                .get(kind, name)
                .map_or(Ok(()), |object| Err(summary(&object)))
        });
    }

    /// Writes and reads through the tenant's Service.
    pub(crate) fn serves(&mut self, name: &str) -> Result<(), String> {
        let endpoints = self.site().endpoints(&service_of(name));
        let member = *endpoints
            .get(self.rounds % endpoints.len().max(1))
            .ok_or("its Service has no endpoint")?;
        self.named(name).put(member)?;
        self.named(name).read(member)
    }

    pub(crate) fn has_reason_and_alert(&self, name: &str) -> Result<(), String> {
        let layout = self.site().api.get(LAYOUT, name).unwrap();
        let ready = condition(&layout, "Ready");
        if ready["status"] != "False" || text(&ready["message"]).is_empty() {
            return Err(format!("no reason: {}", summary(&layout)));
        }
        self.site()
            .alerts(name)
            .then_some(())
            .ok_or_else(|| format!("no alert: {}", summary(&layout)))
    }

    /// Ends the fault. Then each live tenant must serve again without help, at all members, and no other at any.
    pub(crate) fn settle(&mut self) {
        for event in self.nemesis.take().map(Nemesis::end).unwrap_or_default() {
            self.count(event);
        }
        for name in NAMES {
            if self
                .tenants
                .get(name)
                .is_some_and(|tenant| tenant.life == Life::Declared)
            {
                self.check_layout(name);
            }
            if self
                .tenants
                .get(name)
                .is_some_and(|tenant| tenant.is_live() && tenant.access.is_some())
            {
                self.check_access(name);
                self.until(&format!("{name} serves"), |this| this.serves(name));
                for member in 0..self.plan.members {
                    self.until(&format!("{name} serves at all members"), |this| {
                        this.named(name).read(member)
                    });
                }
            }
        }
        let member = self.number % self.plan.members;
        for tenant in self.tenants.values_mut().chain(&mut self.predecessors) {
            // Without TLS, nothing keeps the former clients from a port that is given out again.
            if tenant.life == Life::Deleted || (tenant.life == Life::Gone && self.plan.has_tls) {
                drop(tenant.read(member));
            }
        }
    }

    fn check_layout(&mut self, name: &str) {
        let layout = self.await_object(LAYOUT, name, "is ready", is_ready);
        let uid = &layout["status"]["tenantUID"];
        let known = std::mem::replace(&mut self.named(name).uid, uid.clone());
        if !known.is_null() && known != *uid {
            self.violate(&format!("the UID of {name} changes from {known} to {uid}"));
        }
        if !uid.is_null() && self.predecessors.iter().any(|other| other.uid == *uid) {
            self.violate(&format!("{name} has the UID of an earlier tenant"));
        }
        if self.named(name).access.is_none() {
            self.named(name).access = Some(self.published(name));
        }
    }

    pub(crate) fn published(&mut self, name: &str) -> Access {
        self.until("a tenant has its Service and Secret", |this| {
            Access::published(this.site(), name)
        })
    }

    fn check_access(&mut self, name: &str) {
        let now = self.published(name);
        let known = self.named(name).access.as_ref().unwrap();
        assert_eq!(
            (&now.address, now.port),
            (&known.address, known.port),
            "the address of {name} has changed"
        );
        assert!(
            now.certificate == known.certificate,
            "the certificate of {name} has changed"
        );
    }
}

pub(crate) fn summary(object: &Value) -> String {
    let conditions = api::items(&object["status"]["conditions"]).iter();
    let words = |one: &Value| {
        ["type", "status", "reason", "message"]
            .map(|field| text(&one[field]))
            .join(" ")
    };
    conditions.map(words).collect::<Vec<_>>().join("; ")
}

/// In UTC, as the logs have it.
fn time_of_day() -> String {
    let seconds = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    format!(
        "{:02}:{:02}:{:02}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60
    )
}
