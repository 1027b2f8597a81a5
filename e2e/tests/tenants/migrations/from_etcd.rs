//! A tenant comes in from a real etcd, after mistakes that are corrected in place.

use std::process::Command;

use althing_harness::background::{Background, bound};
use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use serde_json::{Value, json};

use super::{NAME, await_object, await_reason, cluster, remove};
use crate::bed::api::{LAYOUT, MIGRATION, condition, is_ready, manifest, text};
use crate::bed::{PAIR, Site};
use crate::tenant::{Access, Tenant};
use crate::{Plan, eventually};

pub(super) fn story(site: &Site, plan: &Plan) {
    let (binaries, folder) = (Binaries::installed("etcd").unwrap(), tempfile::tempdir().unwrap());
    let url = |port: u16| format!("http://{}:{port}", site.network.gateway());
    let flags = format!(
        "--listen-client-urls={0} --advertise-client-urls={0} --listen-peer-urls={1}",
        url(2379),
        url(2380)
    );
    let mut command = bound();
    command
        .arg(binaries.path("etcd"))
        .args(flags.split(' '))
        .current_dir(&folder);
    let _etcd = Background::start(&mut command, &folder.path().join("log")).unwrap();
    let put = |key: &str| {
        run(Command::new(binaries.path("etcdctl"))
            .env_clear()
            .args(["--endpoints", &url(2379), "put", key, "etcd"]))
        .map_err(|error| error.to_string())
    };
    let mut tenant = Tenant::new("etcd".to_owned(), Value::Null);
    eventually("etcd serves", || put("0/100"));
    tenant.model.put(100);
    put("1/101").unwrap();

    let source = json!({"endpoints": [url(2378)], "prefix": "typo/"});
    site.api.create(&manifest(
        MIGRATION,
        "in",
        json!({"layout": NAME, "fromEtcd": source, "switch": "Automatic"}),
    ));
    site.api.create(&manifest(
        LAYOUT,
        NAME,
        json!({"clusterRef": {"name": PAIR[0]}, "keyspace": NAME, "service": {}}),
    ));
    site.api.create(&cluster(site, plan, PAIR[1]));
    await_reason(site, LAYOUT, NAME, "Loading");
    for (cause, correction) in [
        (":2378", json!({"endpoints": [url(2379)]})),
        ("check the prefix", json!({"prefix": "0/"})),
    ] {
        let migration = await_object(site, MIGRATION, "in", |migration| {
            text(&condition(migration, "Degraded")["message"]).contains(cause)
        });
        println!("{}", condition(&migration, "Degraded")["message"]);
        site.api.patch(&migration, json!({"spec": {"fromEtcd": correction}}));
    }
    await_reason(site, MIGRATION, "in", "AwaitingSwitch");
    let (job, migration) = (
        site.api.get_uncached("Job", "in-migrate").unwrap(),
        site.api.get(MIGRATION, "in").unwrap(),
    );
    site.api
        .patch(&migration, json!({"spec": {"fromEtcd": {"clientsStopped": true}}}));
    await_reason(site, MIGRATION, "in", "Complete");
    let same = site.api.get_uncached("Job", "in-migrate").unwrap();
    assert_eq!(
        same["metadata"]["uid"], job["metadata"]["uid"],
        "the copy does not begin anew"
    );
    await_object(site, LAYOUT, NAME, is_ready);
    tenant.access = Some(eventually("the tenant is published", || Access::published(site, NAME)));
    eventually("the tenant serves", || tenant.read(0));
    put("0/102").unwrap();
    await_reason(site, MIGRATION, "in", "LaterWrites");

    let spec = site.api.get(MIGRATION, "in").unwrap()["spec"].clone();
    remove(site, MIGRATION, "in");
    site.api.create(&manifest(MIGRATION, "in", spec));
    await_reason(site, MIGRATION, "in", "SourceUnwatched");

    site.api.create(&manifest(
        MIGRATION,
        "on",
        json!({"layout": NAME, "toCluster": PAIR[1]}),
    ));
    // The clusters were created apart, and the imported tenant trusts their root.
    await_reason(site, MIGRATION, "on", "AwaitingSwitch");
}
