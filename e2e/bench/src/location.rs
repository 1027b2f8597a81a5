//! A backup location on a real S3 server, and the programs that the operator runs for a cluster which has one.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use althing_admin::homes::{HomeReport, PromotionOrder};
use althing_harness::background::{Background, bound};
use althing_harness::command::run;
use althing_harness::error::{Error, Result};
use althing_harness::prebuilt::MINIO;
use serde_json::json;

use crate::cluster::{Cluster, READY_LIMIT, free_port};

pub(crate) const BUCKET: &str = "backups";
pub(crate) const FOLDER: &str = "production";
/// Both the key id and the secret. The server listens on loopback.
pub(crate) const KEY: &str = "dummy-credentials";
/// Time limit for the first backup, or a load, of a thousand tenants.
pub(crate) const LOAD_LIMIT: Duration = Duration::from_secs(3_600);

fn get(url: &str) -> std::result::Result<String, String> {
    run(Command::new("curl").args(["-fsS", "--noproxy", "*", url])).map_err(|error| error.to_string())
}

pub(crate) struct Location {
    pub(crate) endpoint: String,
    cli: PathBuf,
    /// For the logs.
    folder: PathBuf,
    _server: Background,
}

pub(crate) struct Agent {
    port: u16,
    process: Background,
}

impl Location {
    pub(crate) fn start(cli: &Path, folder: &Path) -> Result<Self> {
        let (data, address) = (folder.join("s3"), SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?)));
        fs::create_dir_all(data.join(BUCKET)).map_err(Error::io("create", &data))?;
        let mut command = bound();
        command.arg(MINIO.path("minio")?).arg("server").arg(data);
        command.arg(format!("--address={address}")).env("HOME", folder).envs([
            ("MINIO_ROOT_USER", KEY),
            ("MINIO_ROOT_PASSWORD", KEY),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
        ]);
        let mut server = Background::start(&mut command, &folder.join("s3.log"))?;
        let endpoint = format!("http://{address}");
        server.wait_until(READY_LIMIT, || get(&format!("{endpoint}/minio/health/cluster")))?;
        Ok(Self {
            endpoint,
            cli: cli.to_owned(),
            folder: folder.to_owned(),
            _server: server,
        })
    }

    fn run(&self, verb: &str, cluster: &Cluster, flags: &[String]) -> Result<Background> {
        let mut command = bound();
        command.arg(&self.cli).args([verb, &format!("s3://{BUCKET}/{FOLDER}")]);
        command.args(cluster.cli_flags()).args(flags).envs([
            ("AWS_ENDPOINT_URL", self.endpoint.as_str()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", KEY),
            ("AWS_SECRET_ACCESS_KEY", KEY),
        ]);
        Background::start(&mut command, &self.folder.join(format!("{verb}-{}.log", cluster.id)))
    }

    /// Each cluster is a site of its own, and has this name there.
    pub(crate) fn agent(&self, cluster: &Cluster, name: &str, order: Option<&PromotionOrder>) -> Result<Agent> {
        let (id, port) = (cluster.id, free_port()?);
        let mut flags = vec![
            format!("--cluster-id={id}"),
            format!("--cluster-name={name}"),
            format!("--cluster-namespace=site-{id}"),
            format!("--object={id}"),
            format!("--status-port={port}"),
        ];
        flags.extend(order.map(|order| format!("--promotion={}", json!(order))));
        let process = self.run("agent", cluster, &flags)?;
        Ok(Agent { port, process })
    }

    /// Makes a cluster the home of its tenants, and saves them continuously.
    pub(crate) fn save(&self, cluster: &Cluster, name: &str) -> Result<(Agent, Background)> {
        let mut agent = self.agent(cluster, name, None)?;
        agent.wait_for(|report| report.creates_names)?;
        Ok((agent, self.run("backup", cluster, &["--follow".to_owned()])?))
    }
}

impl Agent {
    pub(crate) fn wait_for(&mut self, is_reached: impl Fn(&HomeReport) -> bool) -> Result<HomeReport> {
        let url = format!("http://127.0.0.1:{}/", self.port);
        self.process.wait_until(LOAD_LIMIT, || {
            let text = get(&url)?;
            serde_json::from_str(&text).ok().filter(&is_reached).ok_or(text)
        })
    }
}
