//! Who may open what: one table, tried with every credential that the operator issues, at each turn of a tenant's life.

mod caller;
mod matrix;
mod table;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use self::caller::{Address, Caller, KeyPair};
use self::matrix::Matrix;
use self::table::Keyspace::{Blue, Default, Green, NextBlue, Shared};
use self::table::{AUTHORITY_SUFFIXES, Credential, Keyspace, TRUST_ROOT};
use crate::bed::api::{BACKUP, CLUSTER, LAYOUT, MIGRATION, RESTORE, condition, is_ready, manifest, name, secret_entry};
use crate::bed::{BACKUP_CLAIM, PAIR, Site};
use crate::migrations::{await_object, cluster, in_site, remove};
use crate::tenant::service_of;
use crate::{Plan, eventually, run_with};

const READERS_SECRET: &str = "althing-operator-reader";
const RECIPIENTS: [&str; 3] = ["stays", "goes", "newcomer"];

struct AccessStory<'a> {
    site: &'a Site,
    /// A credential stays here after its Secret has changed or gone, as a copy would.
    callers: BTreeMap<Credential, Caller>,
    /// For each of [`PAIR`]: a member's, the operator's and its clients'.
    of_cluster: Vec<[Caller; 3]>,
    /// The Secrets whose keys are tried.
    tried: BTreeSet<String>,
    /// For each of [`PAIR`].
    serving: [Vec<Keyspace>; 2],
}

impl AccessStory<'_> {
    /// All callers accept the members of both clusters, so each refusal is a member's.
    fn authority(&self) -> String {
        secret_entry(&await_object(self.site, "Secret", TRUST_ROOT, |_| true), "tls.crt").unwrap()
    }

    fn copy(&mut self, credential: Credential, secret: &str, entry: &str) {
        let caller = self.caller(secret, entry);
        self.callers.insert(credential, caller);
    }

    fn caller(&mut self, secret: &str, entry: &str) -> Caller {
        let pair: KeyPair = eventually(&format!("{secret} has {entry}.crt"), || {
            let found = self.site.api.get_uncached("Secret", secret).unwrap_or_default();
            let [certificate, key] = ["crt", "key"].map(|end| secret_entry(&found, &format!("{entry}.{end}")));
            certificate.zip(key).ok_or_else(String::new)
        });
        self.tried.insert(secret.to_owned());
        Caller::with_tls(&self.authority(), Some(&pair))
    }

    fn recipients(&self, names: &[&str]) -> Value {
        let namespace = &self.site.api.namespace;
        names
            .iter()
            .map(|name| json!({"namespace": namespace, "secretName": name}))
            .collect()
    }

    fn layout(&self, keyspace: Keyspace, side: usize, mut spec: Value) -> Value {
        spec["clusterRef"] = json!({"name": PAIR[side]});
        (spec["keyspace"], spec["port"]) = (keyspace.name().into(), keyspace.port().into());
        manifest(LAYOUT, keyspace.name(), spec)
    }

    /// Waits until the layout is as last declared, and copies its certificate.
    fn await_layout(&mut self, keyspace: Keyspace) {
        let declared = self.site.api.get_uncached(LAYOUT, keyspace.name()).unwrap();
        await_object(self.site, LAYOUT, keyspace.name(), |layout| {
            is_ready(layout)
                && layout["metadata"]["uid"] == declared["metadata"]["uid"]
                && layout["status"]["observedGeneration"] == declared["metadata"]["generation"]
        });
        self.copy(Credential::OwnOf(keyspace), &service_of(keyspace.name()), "tls");
    }

    fn write_owner(&mut self, keyspace: Keyspace, side: usize) {
        let host = &self.site.host(PAIR[side]);
        let to = Address {
            member: self.site.network.address(self.site.hosts_of(side)[0]),
            port: keyspace.port(),
            host,
            server_name: host,
        };
        let own = self.callers.get(&Credential::OwnOf(keyspace));
        let [.., clients] = &self.of_cluster[side];
        let (caller, owner) = (own.unwrap_or(clients), format!("{keyspace:?}"));
        eventually(&format!("{owner} takes a write"), || {
            let is_written = self.site.api.runtime.block_on(caller.write_owner(&to, &owner));
            is_written.then_some(()).ok_or_else(String::new)
        });
        self.serving[side].push(keyspace);
    }

    fn declare(&mut self, keyspace: Keyspace, side: usize, spec: Value) {
        self.site.api.create(&self.layout(keyspace, side, spec));
        self.await_layout(keyspace);
        self.write_owner(keyspace, side);
    }

    fn edit_blue(&self, spec: Value) {
        let layout = self.site.api.get(LAYOUT, Blue.name()).unwrap();
        self.site.api.patch(&layout, json!({"spec": spec}));
    }

    #[track_caller]
    fn check(&self, moment: &str, sides: &[usize]) {
        let matrix = |side: &usize| Matrix {
            site: self.site,
            side: *side,
            serving: &self.serving[*side],
            callers: (self.callers.iter().map(|(credential, caller)| (*credential, caller)))
                .chain(
                    [Credential::Member, Credential::Operator, Credential::ClusterClient]
                        .into_iter()
                        .zip(&self.of_cluster[*side]),
                )
                .chain(
                    self.of_cluster[1 - *side]
                        .iter()
                        .map(|caller| (Credential::OfOtherCluster, caller)),
                )
                .collect(),
        };
        let differences = Vec::from_iter(sides.iter().flat_map(|side| matrix(side).differences()));
        assert!(differences.is_empty(), "{moment}:\n{}", differences.join("\n"));
    }

    fn assert_no_credential_is_untried(&self) {
        for secret in self.site.api.list("Secret") {
            let has_key = secret["data"]
                .as_object()
                .into_iter()
                .flatten()
                .any(|(entry, _)| entry.ends_with(".key"));
            let is_authority = AUTHORITY_SUFFIXES.iter().any(|end| name(&secret).ends_with(end));
            // The second cluster's are of the same kinds.
            let as_first = name(&secret).replacen(PAIR[1], PAIR[0], 1);
            assert!(
                !has_key || is_authority || self.tried.contains(&as_first),
                "{} has no row",
                name(&secret)
            );
        }
    }

    fn begin(&mut self, plan: &Plan) {
        let site = self.site;
        site.api.create(&cluster(site, plan, PAIR[1]));
        for recipient in RECIPIENTS {
            let mut secret = manifest("Secret", recipient, Value::Null);
            let consent = format!("{}/{}", site.api.namespace, Blue.name());
            secret["metadata"]["annotations"] = json!({"althing.dev/accept-from": consent});
            site.api.create(&secret);
        }
        self.callers.insert(Credential::PlainText, Caller::plain());
        self.callers
            .insert(Credential::NoCertificate, Caller::with_tls(&self.authority(), None));
        self.copy(Credential::AdminReader, READERS_SECRET, "tls");
        for (side, name) in PAIR.into_iter().enumerate() {
            await_object(site, CLUSTER, name, is_ready);
            let member = format!("{name}-0");
            let entries = [("members", member.as_str()), ("members", "operator"), ("client", "tls")];
            let callers = entries.map(|(secret, entry)| self.caller(&format!("{name}-{secret}"), entry));
            self.of_cluster.push(callers);
            self.write_owner(Default, side);
        }
        self.declare(
            Blue,
            0,
            json!({"service": {}, "deliverTo": self.recipients(&RECIPIENTS[..2])}),
        );
        self.declare(Green, 0, json!({}));
        self.declare(Shared, 0, json!({"admitClusterClients": true}));
        self.copy(Credential::Recipient, RECIPIENTS[0], "tls");
    }

    fn remove_recipient(&mut self) {
        self.copy(Credential::FormerRecipient, RECIPIENTS[1], "tls");
        self.edit_blue(json!({"deliverTo": self.recipients(&RECIPIENTS[..1])}));
        self.await_layout(Blue);
        self.copy(Credential::Recipient, RECIPIENTS[0], "tls");
    }

    fn run(&self, kind: &str, name: &str, mut spec: Value) {
        spec["clusterRef"] = json!({"name": PAIR[0]});
        spec["storage"] = json!({"volume": {"claimName": BACKUP_CLAIM}});
        self.site.api.create(&manifest(kind, name, spec));
        await_object(self.site, kind, name, |run| run["status"]["phase"] == "Complete");
    }

    /// To a backup from before the recipient's removal.
    fn roll_back(&mut self) {
        let replace = json!({"confirmKeyspace": Blue.name(), "saveAs": "replaced"});
        self.run(
            RESTORE,
            "rollback",
            json!({"keyspace": Blue.name(), "replace": replace}),
        );
        self.await_layout(Blue);
    }

    fn move_blue(&mut self) {
        let spec = json!({"layout": Blue.name(), "toCluster": PAIR[1], "switch": "Automatic"});
        self.site.api.create(&manifest(MIGRATION, "move", spec));
        await_object(self.site, MIGRATION, "move", is_ready);
        self.serving[0].retain(|keyspace| *keyspace != Blue);
        self.write_owner(Blue, 1);
        remove(self.site, MIGRATION, "move");
    }

    /// The next customer of the name declares it while the retained tenant still has it.
    fn claim_retained_name(&mut self) {
        let mut former = self.site.api.get_uncached(LAYOUT, Blue.name()).unwrap();
        remove(self.site, LAYOUT, Blue.name());
        let spec = json!({"service": {}, "deliverTo": self.recipients(&RECIPIENTS[2..])});
        self.site.api.create(&self.layout(NextBlue, 1, spec));
        await_object(self.site, LAYOUT, Blue.name(), |layout| {
            assert!(!is_ready(layout), "another customer has got the tenant");
            condition(layout, "Ready")["message"]
                .as_str()
                .is_some_and(|message| message.contains("tenantUID"))
        });
        let delivered = self.site.api.get_uncached("Secret", RECIPIENTS[2]).unwrap();
        assert_eq!(secret_entry(&delivered, "tls.key"), None);
        remove(self.site, LAYOUT, Blue.name());
        self.site.api.create(&self.layout(Blue, 1, former["spec"].take()));
        self.await_layout(Blue);
    }

    fn delete_blue(&mut self) {
        self.edit_blue(json!({"deletionPolicy": "Delete", "deletionGraceSeconds": 0}));
        self.await_layout(Blue);
        remove(self.site, LAYOUT, Blue.name());
        self.serving[1].retain(|keyspace| *keyspace != Blue);
    }
}

fn story(site: &Site, plan: &Plan) {
    let mut story = AccessStory {
        site,
        callers: BTreeMap::new(),
        of_cluster: Vec::new(),
        tried: RECIPIENTS.map(str::to_owned).into(),
        serving: [Vec::new(), Vec::new()],
    };
    story.begin(plan);
    story.check("as declared", &[0]);
    story.assert_no_credential_is_untried();
    story.run(BACKUP, "backup", json!({"allKeyspaces": true}));
    story.remove_recipient();
    story.check("after a recipient's removal", &[0]);
    story.roll_back();
    story.check("after a rollback", &[0]);
    story.move_blue();
    story.check("after a move", &[0, 1]);
    story.claim_retained_name();
    story.check("after another customer's layout", &[1]);
    story.delete_blue();
    story.check("after the deletion", &[1]);
    story.declare(
        NextBlue,
        1,
        json!({"service": {}, "deliverTo": story.recipients(&RECIPIENTS[2..])}),
    );
    story.check("after the name's reuse", &[1]);
    story.assert_no_credential_is_untried();
}

#[test]
#[ignore = "needs root, etcd and kube-apiserver: cargo xtask setup"]
fn each_credential_opens_only_what_the_table_says_through_a_tenants_life() {
    run_with(&[Plan::directed("access", &[])], 1, |platform, plan, _| {
        in_site(platform, plan, |site| story(site, plan))
    });
}
