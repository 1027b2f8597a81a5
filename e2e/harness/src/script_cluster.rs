//! Three members on loopback, for the scripts in JavaScript that use a cluster.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use althing_launcher::{Addresses, Cluster, Member};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::etcd_flags::Place;
use crate::ports::member_addresses;

/// Names of the members, as in the docs.
const NAMES: [&str; 3] = ["orders-0", "orders-1", "orders-2"];
/// Time limit until the members have formed their cluster, which takes seconds on an idle machine.
const READY_LIMIT: Duration = Duration::from_secs(60);

/// Starts members of this program with their files in a folder, and waits until all of them serve.
fn start(program: &Path, folder: &Path) -> Result<Cluster> {
    let folders = NAMES.map(|name| folder.join(name));
    let mut places = Vec::new();
    for (name, folder) in NAMES.into_iter().zip(&folders) {
        fs::create_dir_all(folder).map_err(Error::io("create", folder))?;
        let addresses = member_addresses(Ipv4Addr::LOCALHOST)?;
        places.push(Place {
            name,
            folder,
            addresses,
        });
    }
    let (listed, mut cluster) = (Vec::from_iter(places.iter().map(Place::listed)), Cluster::default());
    for (number, place) in places.iter().enumerate() {
        let mut command = place.command(program, &listed.join(","))?;
        // The admin page follows keys at the client port.
        command.arg(format!("--cors=http://{}", place.addresses.admin));
        let member = Member::start(place.addresses, command, &place.folder.join("log"));
        cluster.put(number, member.map_err(Error::io("start", program))?);
    }
    for (number, place) in places.iter().enumerate() {
        let ready = cluster[number]
            .process
            .wait_until_ready(place.addresses.admin, READY_LIMIT);
        ready.map_err(Error::io("start", program))?;
    }
    Ok(cluster)
}

fn describe(cluster: &Cluster) -> Value {
    let members = NAMES.iter().zip(cluster.members());
    Value::from_iter(members.map(|(name, member)| {
        let Addresses { client, admin, .. } = member.addresses;
        json!({"name": name, "client": format!("http://{client}"), "admin": format!("http://{admin}"), "pid": member.process.id()})
    }))
}

/// Runs `work` beside a new cluster of this program. It gets a list in JSON: the name, URLs and process id of each member.
pub(crate) fn with_cluster(program: &Path, work: impl FnOnce(&str) -> Result<()>) -> Result<()> {
    let folder = std::env::temp_dir().join(format!("althing-scripts-{}", std::process::id()));
    let used = start(program, &folder).and_then(|cluster| work(&describe(&cluster).to_string()));
    used.map_err(|error| {
        let logs = format!("the members' logs are in {}", folder.display());
        Error::refused(error.to_string(), logs)
    })?;
    fs::remove_dir_all(&folder).map_err(Error::io("remove", &folder))
}
