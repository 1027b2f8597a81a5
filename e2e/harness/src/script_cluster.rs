//! Three members on loopback, for the scripts in JavaScript that use a cluster.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use althing_launcher::Addresses;
use serde_json::{Value, json};

use crate::background::Background;
use crate::error::{Error, Result};
use crate::etcd_flags::Place;
use crate::http::call;
use crate::ports::member_addresses;

/// Names of the members, as in the docs.
const NAMES: [&str; 3] = ["orders-0", "orders-1", "orders-2"];
/// Time limit until the members have formed their cluster, which takes seconds on an idle machine.
const READY_LIMIT: Duration = Duration::from_secs(60);

/// Members of one cluster. They are killed on drop, and when this process's main thread ends.
#[derive(Debug)]
struct Cluster {
    processes: Vec<Background>,
    /// What the script has to know of each: its name, URLs and process id.
    told: Vec<Value>,
}

impl Cluster {
    /// Starts members of this program with their files in a folder, and waits until all of them serve.
    fn start(program: &Path, folder: &Path) -> Result<Self> {
        let folders = NAMES.map(|name| folder.join(name));
        let mut places = Vec::new();
        for (name, folder) in NAMES.into_iter().zip(&folders) {
            fs::create_dir_all(folder).map_err(Error::io("create", folder))?;
            places.push(Place {
                name,
                folder,
                addresses: member_addresses(Ipv4Addr::LOCALHOST)?,
            });
        }
        let listed: Vec<String> = places.iter().map(Place::listed).collect();
        let mut cluster = Self {
            processes: Vec::new(),
            told: Vec::new(),
        };
        for place in &places {
            let mut command = place.command(program, &listed.join(","))?;
            let Addresses { client, admin, .. } = place.addresses;
            // The admin page follows keys at the client port.
            command.arg(format!("--cors=http://{admin}"));
            let process = Background::start(&mut command, &place.folder.join("log"))?;
            cluster.told.push(json!({
                "name": place.name, "client": format!("http://{client}"), "admin": format!("http://{admin}"),
                "pid": process.id(),
            }));
            cluster.processes.push(process);
        }
        for (place, process) in places.iter().zip(&mut cluster.processes) {
            process.wait_until(READY_LIMIT, || call("GET", place.addresses.admin, "/readyz", ""))?;
        }
        Ok(cluster)
    }
}

/// Runs `work` beside a new cluster of this program. It gets a list in JSON: the name, URLs and process id of each member.
pub(crate) fn with_cluster(program: &Path, work: impl FnOnce(&str) -> Result<()>) -> Result<()> {
    let folder = std::env::temp_dir().join(format!("althing-scripts-{}", std::process::id()));
    let used =
        Cluster::start(program, &folder).and_then(|cluster| work(&Value::from(cluster.told.clone()).to_string()));
    used.map_err(|error| {
        let logs = format!("the members' logs are in {}", folder.display());
        Error::refused(error.to_string(), logs)
    })?;
    fs::remove_dir_all(&folder).map_err(Error::io("remove", &folder))
}
