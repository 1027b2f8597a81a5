//! Runs a real Prometheus that scrapes the targets of the chart's ServiceMonitors and evaluates the chart's rules.
//!
//! Finding the targets on a test bed is in [`crate::discovery`], judging the answers in [`crate::observability`].

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::{Value, json};

use crate::background::{Background, bound};
use crate::binaries::Binaries;
use crate::chart::Monitor;
use crate::command::{run, wait_until};
use crate::discovery::{Watch, scrapes, write_secrets};
use crate::error::{Error, Result};
use crate::http::call;
use crate::machine::check_alive;
use crate::prebuilt::PROMETHEUS;
use crate::process::ProcessId;
use crate::testbed::Testbed;

/// Interval of scrapes and evaluations: short, so that a test need not wait long for two samples of a counter.
const INTERVAL: &str = "2s";
/// Time limit of the start. Prometheus opens an empty database in about a second.
const READY_LIMIT: Duration = Duration::from_secs(60);
/// The folder of the database, in that of a run.
const DATA: &str = "data";
/// Where it listens. All of 127.0.0.0/8 is loopback, and clients' connections take ports at 127.0.0.1.
const HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// A running Prometheus, which is killed on drop.
#[derive(Debug)]
pub struct Prometheus {
    address: SocketAddr,
    process: ProcessId,
    log: PathBuf,
    /// The folder of its database.
    data: PathBuf,
    /// The same process; `None` if it runs on a machine of a test bed.
    _child: Option<Background>,
    /// Updates the targets until it is dropped; `None` if the targets are fixed.
    _watch: Option<Watch>,
}

/// A sample in the answer to an instant query.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample {
    /// The series' labels.
    pub labels: BTreeMap<String, String>,
    /// Its value.
    pub value: f64,
}

/// Points in time, in seconds since 1970.
#[derive(Debug, Clone, Copy)]
pub struct Period {
    /// The first.
    pub from: u64,
    /// The last.
    pub to: u64,
    /// Seconds between two.
    pub step: u64,
}

/// An alert that is pending or firing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveAlert {
    /// The rule's name.
    pub name: String,
    /// Whether its expression has been true for as long as the rule requires.
    pub firing: bool,
    /// The alert's labels, including those of the rule.
    pub labels: BTreeMap<String, String>,
    /// Its texts and links, with the values of its labels in them.
    pub annotations: BTreeMap<String, String>,
}

impl Prometheus {
    /// Starts Prometheus on the bed's control machine, which reaches pods and the apiserver. The caller must run in
    /// that machine's network.
    ///
    /// # Errors
    /// Prometheus does not start, or refuses the configuration.
    pub fn on_testbed(testbed: &Testbed, monitors: &[Monitor], rules: &Value) -> Result<Self> {
        let (folder, log) = (
            testbed.folder().join("prometheus"),
            testbed.folder().join("log/prometheus.log"),
        );
        let targets = folder.join("targets.json");
        let scrapes: Vec<Value> = monitors.iter().flat_map(|monitor| scrapes(monitor, &targets)).collect();
        let (address, args) = prepare(&folder, &scrapes, rules)?;
        write_secrets(monitors, &targets, |namespace, entry| {
            let template = format!("-o=go-template={{{{index .data \"{}\" | base64decode}}}}", entry.key);
            wait_until("the operator has created the monitor's Secret", READY_LIMIT, || {
                let read = testbed.kubectl_in(namespace, &["get", "secret", &entry.name, &template]);
                read.map(String::into_bytes).map_err(|error| error.to_string())
            })
        })?;
        let watch = Watch::start(testbed, &targets)?;
        let process = testbed.control()?.clone().start(
            "prometheus",
            &log,
            testbed.search_path(),
            &PROMETHEUS.path("prometheus")?,
            &args,
        )?;
        Self {
            address,
            process,
            log,
            data: folder.join(DATA),
            _child: None,
            _watch: Some(watch),
        }
        .ready()
    }

    /// Starts Prometheus as a child of this process, with `scrapes` as its `scrape_configs`.
    ///
    /// # Errors
    /// Prometheus does not start, or refuses the configuration.
    pub fn on_host(folder: &Path, scrapes: &[Value], rules: &Value) -> Result<Self> {
        let (address, args) = prepare(folder, scrapes, rules)?;
        Self::start_child(&PROMETHEUS.path("prometheus")?, folder, address, &args)
    }

    /// Starts Prometheus 3 as a child of this process. It receives OTLP, and scrapes nothing.
    ///
    /// # Errors
    /// It is not set up, does not start, or refuses the rules.
    pub fn receiving(folder: &Path, rules: &Value) -> Result<Self> {
        let (address, mut args) = prepare(folder, &[], rules)?;
        args.push("--web.enable-otlp-receiver".to_owned());
        Self::start_child(
            &Binaries::installed("prometheus")?.path("prometheus"),
            folder,
            address,
            &args,
        )
    }

    /// Starts Prometheus as a child of this process, with only these samples: `OpenMetrics` text with timestamps.
    ///
    /// # Errors
    /// The samples are invalid, or Prometheus does not start.
    pub fn with_history(folder: &Path, samples: &str) -> Result<Self> {
        let (address, args) = prepare(folder, &[], &json!({"groups": []}))?;
        let file = folder.join("history.txt");
        fs::write(&file, samples).map_err(Error::io("write", &file))?;
        run(Command::new(PROMETHEUS.path("promtool")?)
            .args(["tsdb", "create-blocks-from", "openmetrics"])
            .args([file, folder.join(DATA)]))?;
        Self::start_child(&PROMETHEUS.path("prometheus")?, folder, address, &args)
    }

    /// Where it serves its API.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    fn start_child(program: &Path, folder: &Path, address: SocketAddr, args: &[String]) -> Result<Self> {
        let log = folder.join("prometheus.log");
        let mut command = bound();
        command.arg(program).args(args);
        let child = Background::start(&mut command, &log)?;
        let process = ProcessId::of(child.id())
            .ok_or_else(|| Error::refused("prometheus ended at once", format!("look at {}", log.display())))?;
        Self {
            address,
            process,
            log,
            data: folder.join(DATA),
            _child: Some(child),
            _watch: None,
        }
        .ready()
    }

    fn ready(self) -> Result<Self> {
        wait_until("Prometheus is ready", READY_LIMIT, || {
            if let Err(error) = check_alive("prometheus", self.process, &self.log) {
                return Ok(Err(error));
            }
            get(self.address, "/-/ready")
                .map(|_| Ok(()))
                .map_err(|error| error.to_string())
        })??;
        Ok(self)
    }

    /// The samples of an instant query. NaN values are left out, as in a graph.
    ///
    /// # Errors
    /// Prometheus does not answer or refuses the query.
    pub fn query(&self, expr: &str) -> Result<Vec<Sample>> {
        let data = self.api(&format!("query?query={}", encode(expr)))?;
        let samples = match data["resultType"].as_str() {
            Some("scalar") => vec![Sample {
                labels: BTreeMap::new(),
                value: number(&data["result"]),
            }],
            Some("vector") => {
                let series = data["result"].as_array().into_iter().flatten();
                series
                    .map(|series| Sample {
                        labels: labels(&series["metric"]),
                        value: number(&series["value"]),
                    })
                    .collect()
            }
            other => {
                return Err(Error::refused(
                    format!("`{expr}` gives a {other:?}"),
                    "ask for a vector or a scalar",
                ));
            }
        };
        Ok(samples.into_iter().filter(|sample| !sample.value.is_nan()).collect())
    }

    /// The series of a query over time, as Prometheus writes them: each with its labels as `metric`, and pairs of time and
    /// value as `values`.
    ///
    /// # Errors
    /// Prometheus does not answer or refuses the query.
    pub fn range(&self, expr: &str, period: Period) -> Result<Value> {
        let Period { from, to, step } = period;
        let query = encode(expr);
        let mut data = self.api(&format!("query_range?query={query}&start={from}&end={to}&step={step}"))?;
        Ok(data["result"].take())
    }

    /// Ends Prometheus, and copies its database to a new folder.
    ///
    /// # Errors
    /// The files cannot be copied.
    pub fn keep(self, into: &Path) -> Result<()> {
        let data = self.data.clone();
        drop(self);
        run(Command::new("cp").arg("--recursive").arg(data).arg(into)).map(drop)
    }

    /// The names of all series that Prometheus has stored.
    ///
    /// # Errors
    /// If Prometheus does not answer.
    pub fn metric_names(&self) -> Result<Vec<String>> {
        let data = self.api("label/__name__/values")?;
        Ok(data
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|name| name.as_str().map(str::to_owned))
            .collect())
    }

    /// Name, health and last error of each alerting rule.
    ///
    /// # Errors
    /// If Prometheus does not answer.
    pub fn rules(&self) -> Result<Vec<(String, String, String)>> {
        let data = self.api("rules?type=alert")?;
        let groups = data["groups"].as_array().into_iter().flatten();
        let rules = groups.flat_map(|group| group["rules"].as_array().into_iter().flatten());
        let text = |rule: &Value, field: &str| rule[field].as_str().unwrap_or_default().to_owned();
        Ok(rules
            .map(|rule| (text(rule, "name"), text(rule, "health"), text(rule, "lastError")))
            .collect())
    }

    /// The alerts that are pending or firing.
    ///
    /// # Errors
    /// If Prometheus does not answer.
    pub fn alerts(&self) -> Result<Vec<ActiveAlert>> {
        let data = self.api("alerts")?;
        let alerts = data["alerts"].as_array().into_iter().flatten();
        Ok(alerts
            .map(|alert| ActiveAlert {
                name: alert["labels"]["alertname"].as_str().unwrap_or_default().to_owned(),
                firing: alert["state"] == "firing",
                labels: labels(&alert["labels"]),
                annotations: labels(&alert["annotations"]),
            })
            .collect())
    }

    /// The labels of each scraped target, and its last error; empty if there was none.
    ///
    /// # Errors
    /// If Prometheus does not answer.
    pub fn targets(&self) -> Result<Vec<(BTreeMap<String, String>, String)>> {
        let data = self.api("targets?state=active")?;
        let targets = data["activeTargets"].as_array().into_iter().flatten();
        Ok(targets
            .map(|target| {
                (
                    labels(&target["labels"]),
                    target["lastError"].as_str().unwrap_or_default().to_owned(),
                )
            })
            .collect())
    }

    fn api(&self, path: &str) -> Result<Value> {
        let body = get(self.address, &format!("/api/v1/{path}"))?;
        let mut answer: Value = serde_json::from_str(&body).map_err(|source| Error::Json {
            what: format!("Prometheus' answer to {path}"),
            source,
        })?;
        Ok(answer["data"].take())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // Best effort: it ends with the bed or with this thread at the latest.
        drop(self.process.kill());
    }
}

/// Writes the configuration into `folder`, replaces the data of an earlier run, and returns the address and the
/// arguments.
fn prepare(folder: &Path, scrapes: &[Value], rules: &Value) -> Result<(SocketAddr, Vec<String>)> {
    let data = folder.join(DATA);
    if data.exists() {
        fs::remove_dir_all(&data).map_err(Error::io("remove", &data))?;
    }
    fs::create_dir_all(&data).map_err(Error::io("create", &data))?;
    let (config_path, rules_path) = (folder.join("prometheus.json"), folder.join("rules.json"));
    // JSON is valid YAML.
    let write = |path: &Path, value: &Value| fs::write(path, format!("{value:#}\n")).map_err(Error::io("write", path));
    write(&config_path, &config(scrapes, &rules_path))?;
    write(&rules_path, rules)?;
    // Another program may take the port before Prometheus does. Then Prometheus ends, and the caller gets an error.
    let listener = TcpListener::bind((HOST, 0)).map_err(Error::io("bind a port on", HOST.to_string()))?;
    let address = listener
        .local_addr()
        .map_err(Error::io("bind a port on", HOST.to_string()))?;
    let args = vec![
        format!("--config.file={}", config_path.display()),
        format!("--storage.tsdb.path={}", data.display()),
        format!("--web.listen-address={address}"),
    ];
    Ok((address, args))
}

/// Prometheus' configuration file.
fn config(scrapes: &[Value], rules: &Path) -> Value {
    json!({
        "global": {"scrape_interval": INTERVAL, "scrape_timeout": INTERVAL, "evaluation_interval": INTERVAL},
        "rule_files": [rules],
        "scrape_configs": scrapes,
    })
}

/// Sends a GET, and returns the body of a successful answer.
fn get(address: SocketAddr, path: &str) -> Result<String> {
    call("GET", address, path, "")
        .map_err(|why| Error::refused(format!("Prometheus refuses: {why}"), "look at the expression"))
}

/// An expression as a part of a URL.
fn encode(expr: &str) -> PercentEncode<'_> {
    utf8_percent_encode(expr, NON_ALPHANUMERIC)
}

fn labels(value: &Value) -> BTreeMap<String, String> {
    let pairs = value.as_object().into_iter().flatten();
    pairs
        .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
        .collect()
}

/// The value of a pair `[time, "value"]`.
fn number(pair: &Value) -> f64 {
    pair[1].as_str().and_then(|text| text.parse().ok()).unwrap_or(f64::NAN)
}
