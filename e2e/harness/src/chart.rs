//! The Helm charts after `helm template`, and the operator's as a user's monitoring sees it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;
use serde_json::Value;

use crate::command::run;
use crate::error::{Error, Result};
use crate::paths::checkout;

/// Values that enable all of the chart's monitoring.
pub const MONITORING: [&str; 2] = [
    "monitoring.serviceMonitor.enabled=true",
    "monitoring.prometheusRule.enabled=true",
];

/// The folder of the operator's chart.
pub fn folder() -> PathBuf {
    checkout().join("charts/althing")
}

/// Whether only `helm test` makes an object.
pub fn is_test(object: &Value) -> bool {
    object["metadata"]["annotations"]["helm.sh/hook"] == "test"
}

/// Runs `helm template` for the operator's chart, and returns what an installation has. `values` are arguments of `--set`.
///
/// # Errors
/// As of [`render_all`].
pub fn render(helm: Command, release: &str, namespace: &str, values: &[&str]) -> Result<Vec<Value>> {
    let mut objects = render_all(&folder(), helm, release, namespace, values)?;
    objects.retain(|object| !is_test(object));
    Ok(objects)
}

/// The same for the chart in a folder, also with what only `helm test` makes.
///
/// # Errors
/// Helm refuses the values or the templates, or its output is not valid YAML.
pub fn render_all(
    chart: &Path,
    mut helm: Command,
    release: &str,
    namespace: &str,
    values: &[&str],
) -> Result<Vec<Value>> {
    helm.args(["template", release])
        .arg(chart)
        .args(["--namespace", namespace]);
    for value in values {
        helm.args(["--set", value]);
    }
    let text = run(&mut helm)?;
    serde_saphyr::from_multiple(&text).map_err(|error| {
        Error::refused(
            format!("the output of Helm is not valid YAML: {error}"),
            format!("look at `helm template {}`", chart.display()),
        )
    })
}

/// The chart's objects for Prometheus and Grafana.
#[derive(Debug, Clone)]
pub struct Monitoring {
    /// The `ServiceMonitor`s.
    pub monitors: Vec<Monitor>,
    /// The content of the `PrometheusRule`, in the format of a rule file.
    pub rules: Value,
    /// All alerts in the rules.
    pub alerts: Vec<Alert>,
    /// All dashboards.
    pub dashboards: Vec<Dashboard>,
}

/// A `ServiceMonitor`. Fields that are missing in these types are refused, so that no setting of the chart is ignored.
#[derive(Debug, Clone)]
pub struct Monitor {
    /// Name of the object.
    pub name: String,
    /// Its own namespace, which it also selects by default.
    pub namespace: String,
    /// The object's `spec`.
    pub spec: MonitorSpec,
}

/// See `ServiceMonitorSpec` in the API reference of the Prometheus operator.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MonitorSpec {
    /// The service's label whose value becomes the label `job`.
    pub job_label: String,
    /// Selects namespaces.
    #[serde(default)]
    pub namespace_selector: NamespaceSelector,
    /// Selects services.
    pub selector: Selector,
    /// The services' ports to scrape.
    pub endpoints: Vec<Endpoint>,
}

/// Selects namespaces. If no field is set, it selects the monitor's own.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NamespaceSelector {
    /// Selects all namespaces.
    #[serde(default)]
    pub any: bool,
    /// Selects these namespaces.
    #[serde(default)]
    pub match_names: Vec<String>,
}

/// Labels that a service must have.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Selector {
    /// Labels with their exact values.
    pub match_labels: BTreeMap<String, String>,
}

/// A port to scrape.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Endpoint {
    /// Name of the service's port.
    pub port: String,
    /// Path of the metrics; default `/metrics`.
    pub path: Option<String>,
    /// Time between two scrapes, as Prometheus writes durations.
    pub interval: Option<String>,
    /// Whether a metric's own labels take precedence over the target's.
    #[serde(default)]
    pub honor_labels: bool,
    /// How to check certificates, where the target speaks TLS.
    pub tls_config: Option<TlsConfig>,
    /// Additional labels.
    #[serde(default)]
    pub relabelings: Vec<Relabeling>,
}

/// How Prometheus checks the certificates of its targets.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TlsConfig {
    /// Whether it accepts all of them.
    pub insecure_skip_verify: bool,
    /// The certificate that it shows.
    pub cert: Option<CertificateSource>,
    /// The key of that certificate.
    pub key_secret: Option<SecretKey>,
}

/// Where a certificate is.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CertificateSource {
    /// In a Secret.
    pub secret: SecretKey,
}

/// An entry of a Secret in the monitor's namespace.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SecretKey {
    /// Name of the Secret.
    pub name: String,
    /// Name of the entry.
    pub key: String,
}

/// Copies a label of discovery to the target, or selects targets by it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Relabeling {
    /// Labels to copy from.
    pub source_labels: Vec<String>,
    /// Copies only values that this expression matches; with one group around them.
    pub regex: Option<String>,
    /// Label to copy to.
    pub target_label: Option<String>,
    /// Such as `keep` or `drop`; default `replace`.
    pub action: Option<String>,
}

/// An alert of the rules.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Alert {
    /// Its name.
    #[serde(rename = "alert")]
    pub name: String,
    /// The `PromQL` expression; it is true while it returns samples.
    pub expr: String,
    /// How long the expression must be true before the alert fires.
    #[serde(rename = "for")]
    pub lasting: Option<String>,
    /// Labels of the alert, such as `severity`.
    pub labels: BTreeMap<String, String>,
    /// Texts for people.
    pub annotations: BTreeMap<String, String>,
}

/// A Grafana dashboard.
#[derive(Debug, Clone)]
pub struct Dashboard {
    /// File name in the chart.
    pub file: String,
    /// The dashboard in Grafana's JSON format.
    pub json: Value,
}

/// A panel that shows data; rows are left out.
#[derive(Debug, Clone)]
pub struct Panel<'a> {
    /// Its title.
    pub title: &'a str,
    /// The panel in Grafana's JSON format.
    pub json: &'a Value,
    /// Its queries.
    pub targets: Vec<Target<'a>>,
}

/// One query of a panel.
#[derive(Debug, Clone, Copy)]
pub struct Target<'a> {
    /// `PromQL` with dashboard variables.
    pub expr: &'a str,
    /// Format of the legend, with `{{label}}` for values of labels; may be empty.
    pub legend: &'a str,
}

impl Monitoring {
    /// Collects the monitoring objects out of all rendered objects.
    ///
    /// # Errors
    /// An object does not have the form that the Prometheus operator or Grafana expects.
    pub fn of(objects: &[Value]) -> Result<Self> {
        let of_kind = |kind: &'static str| objects.iter().filter(move |object| object["kind"] == kind);
        let monitors = of_kind("ServiceMonitor").map(Monitor::parse).collect::<Result<_>>()?;
        let groups: Vec<Value> = of_kind("PrometheusRule")
            .flat_map(|rule| rule["spec"]["groups"].as_array().cloned().unwrap_or_default())
            .collect();
        let rules = groups
            .iter()
            .flat_map(|group| group["rules"].as_array().cloned().unwrap_or_default())
            .filter(|rule| rule.get("record").is_none());
        let alerts = rules.map(|rule| parse("an alert", rule)).collect::<Result<_>>()?;
        let mut dashboards = Vec::new();
        for (file, text) in of_kind("ConfigMap").filter_map(|map| map["data"].as_object()).flatten() {
            let json = serde_json::from_str(text.as_str().unwrap_or_default()).map_err(|source| Error::Json {
                what: format!("dashboard {file}"),
                source,
            })?;
            dashboards.push(Dashboard {
                file: file.clone(),
                json,
            });
        }
        Ok(Self {
            monitors,
            rules: serde_json::json!({ "groups": groups }),
            alerts,
            dashboards,
        })
    }
}

impl Monitor {
    fn parse(object: &Value) -> Result<Self> {
        let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default().to_owned();
        Ok(Self {
            name: text("name"),
            namespace: text("namespace"),
            spec: parse("a ServiceMonitor", object["spec"].clone())?,
        })
    }
}

impl Dashboard {
    /// All panels, including those in collapsed rows.
    pub fn panels(&self) -> Vec<Panel<'_>> {
        let top = self.json["panels"].as_array().into_iter().flatten();
        let nested = top
            .clone()
            .flat_map(|panel| panel["panels"].as_array().into_iter().flatten());
        top.chain(nested)
            .filter(|panel| panel["type"] != "row")
            .map(Panel::of)
            .collect()
    }

    /// The names of the dashboard's variables.
    pub fn variables(&self) -> Vec<&str> {
        let list = self.json["templating"]["list"].as_array().into_iter().flatten();
        list.filter_map(|variable| variable["name"].as_str()).collect()
    }

    /// For each variable that asks Prometheus for its values: the series, and the label that has the values.
    pub fn choices(&self) -> Vec<(&str, &str)> {
        let list = self.json["templating"]["list"].as_array().into_iter().flatten();
        list.filter_map(|variable| {
            let query = variable["query"]["query"].as_str()?;
            if let Some(arguments) = query.strip_prefix("label_values(") {
                return arguments.strip_suffix(')')?.rsplit_once(", ");
            }
            let counted = query.strip_prefix("query_result(count by (")?.strip_suffix("))")?;
            counted.split_once(") (").map(|(label, series)| (series, label))
        })
        .collect()
    }

    /// The queries of the events that are marked in all panels.
    pub fn marks(&self) -> Vec<&str> {
        let list = self.json["annotations"]["list"].as_array().into_iter().flatten();
        list.filter_map(|mark| mark["expr"].as_str()).collect()
    }
}

impl<'a> Panel<'a> {
    fn of(json: &'a Value) -> Self {
        let targets = json["targets"].as_array().into_iter().flatten();
        Self {
            title: json["title"].as_str().unwrap_or_default(),
            json,
            targets: targets
                .map(|target| Target {
                    expr: target["expr"].as_str().unwrap_or_default(),
                    legend: target["legendFormat"].as_str().unwrap_or_default(),
                })
                .collect(),
        }
    }
}

fn parse<T: serde::de::DeserializeOwned>(what: &str, value: Value) -> Result<T> {
    serde_json::from_value(value).map_err(|source| Error::Json {
        what: what.to_owned(),
        source,
    })
}
