//! Selects and prints the answers of the commands that only look.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use althing_crds::{RaftCluster, ShardLayout};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use crate::args::{Kind, Output};
use crate::error::Error;
use crate::view::members::Host;
use crate::view::paint::Paint;
use crate::view::{hosts, members, objects, shards};

/// The place of clusters that a supervisor runs, in messages.
pub(crate) const ON_THIS_MACHINE: &str = "on this machine";
/// What a name may mean that leads to a cluster.
const EITHER: &str = "RaftCluster or ShardLayout";
/// Before the name of a layout that a cluster may have too.
const LAYOUT_PREFIX: &str = "shardlayout/";
/// How often `--watch` looks.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Clears a terminal, and goes to its first line (ECMA-48: ED, CUP).
const CLEAR: &str = "\u{1b}[2J\u{1b}[H";

pub(crate) fn paint() -> Paint {
    let no_color = std::env::var_os("NO_COLOR").map(|value| value.to_string_lossy().into_owned());
    Paint::decide(std::io::stdout().is_terminal(), no_color.as_deref())
}

pub(crate) fn print(text: &str) -> Result<(), Error> {
    write(text.as_bytes())
}

pub(crate) fn write(bytes: &[u8]) -> Result<(), Error> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)?;
    Ok(out.flush()?)
}

pub(crate) fn print_lines(lines: &[String]) -> Result<(), Error> {
    print(&lines.iter().map(|line| format!("{line}\n")).collect::<String>())
}

/// The output of a command that may have `--watch`.
#[derive(Default)]
pub(crate) struct Screen {
    shown: String,
}

impl Screen {
    /// Prints a text if it is new. With `watch`, waits and returns true: then the caller looks again.
    pub(crate) async fn show(&mut self, text: String, watch: bool) -> Result<bool, Error> {
        if text != self.shown {
            let clear = watch && std::io::stdout().is_terminal();
            print(&format!("{}{text}", if clear { CLEAR } else { "" }))?;
            self.shown = text;
        }
        if watch {
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
        Ok(watch)
    }
}

/// Selects the objects that `get` asks for.
pub(crate) struct Wanted {
    pub(crate) kind: Kind,
    pub(crate) name: Option<String>,
    pub(crate) namespace: Option<String>,
}

impl Wanted {
    pub(crate) fn of(
        &self,
        clusters: Vec<RaftCluster>,
        mut layouts: Vec<ShardLayout>,
    ) -> (Vec<RaftCluster>, Vec<ShardLayout>) {
        let meant = |name: String, namespace: Option<String>| {
            self.name.as_ref().is_none_or(|wanted| *wanted == name)
                && self
                    .namespace
                    .as_ref()
                    .is_none_or(|wanted| namespace.as_ref() == Some(wanted))
        };
        let (with_clusters, with_layouts, parts) = match self.kind {
            Kind::All => (true, true, false),
            Kind::Clusters => (true, false, false),
            Kind::Layouts => (false, true, false),
            Kind::Keyspaces | Kind::Shards | Kind::Operations => (false, true, true),
        };
        if parts {
            layouts.extend(clusters.iter().flat_map(shards::undeclared));
        }
        let clusters = clusters
            .into_iter()
            .filter(|one| with_clusters && meant(one.name_any(), one.namespace()))
            .collect();
        let layouts = layouts
            .into_iter()
            .filter(|one| {
                // Keyspaces, shards and operations match the name of their layout, cluster or keyspace.
                let names = [one.name_any(), one.cluster_name().to_owned(), one.spec.keyspace.clone()];
                let names = if parts { &names[..] } else { &names[..1] };
                with_layouts && names.iter().any(|name| meant(name.clone(), one.namespace()))
            })
            .collect();
        (clusters, layouts)
    }
}

pub(crate) fn show(
    wanted: &Wanted,
    output: Output,
    all: (Vec<RaftCluster>, Vec<ShardLayout>),
    place: &str,
) -> Result<(), Error> {
    let (clusters, layouts) = wanted.of(all.0, all.1);
    if clusters.is_empty() && layouts.is_empty() {
        if let Some(name) = &wanted.name {
            let kind = match wanted.kind {
                Kind::Layouts | Kind::Keyspaces | Kind::Shards | Kind::Operations => "ShardLayout",
                Kind::Clusters => "RaftCluster",
                Kind::All => EITHER,
            };
            return Err(not_found(kind, wanted.namespace.as_deref().unwrap_or("*"), name, place));
        }
        if matches!(output, Output::Table | Output::Wide) {
            match &wanted.namespace {
                Some(namespace) => {
                    eprintln!("nothing found {place} in namespace {namespace} (-A looks in all)")
                }
                None => eprintln!("nothing found {place}"),
            }
            return Ok(());
        }
    }
    let everywhere = wanted.namespace.is_none();
    match wanted.kind {
        Kind::All | Kind::Clusters | Kind::Layouts => {}
        Kind::Keyspaces | Kind::Shards | Kind::Operations => {
            let text = shards::get(paint(), wanted.kind, output, &layouts, everywhere).map_err(Error::Supervisor)?;
            return match text {
                Some(text) => print(&text),
                None => {
                    eprintln!("nothing of this kind {place}");
                    Ok(())
                }
            };
        }
    }
    let text = objects::get(
        paint(),
        output,
        &clusters,
        &layouts,
        everywhere,
        wanted.name.is_some(),
        Timestamp::now(),
    );
    print(&text.map_err(Error::Supervisor)?)
}

fn of_cluster(layouts: Vec<ShardLayout>, cluster: &RaftCluster) -> Vec<ShardLayout> {
    layouts
        .into_iter()
        .filter(|layout| layout.namespace() == cluster.namespace() && layout.cluster_name() == cluster.name_any())
        .collect()
}

/// The cluster of this name, or the cluster whose ShardLayout has it, with all its layouts.
pub(crate) fn cluster_of(
    name: &str,
    clusters: &[RaftCluster],
    layouts: Vec<ShardLayout>,
    namespace: &str,
    place: &str,
) -> Result<(RaftCluster, Vec<ShardLayout>), Error> {
    let named = |name: &str| clusters.iter().find(|cluster| cluster.name_any() == name);
    let cluster = match (named(name), layouts.iter().find(|layout| layout.name_any() == name)) {
        (Some(cluster), _) => cluster,
        (None, Some(layout)) => named(layout.cluster_name()).ok_or_else(|| Error::LayoutWithoutCluster {
            namespace: namespace.to_owned(),
            layout: name.to_owned(),
            cluster: layout.cluster_name().to_owned(),
            place: place.to_owned(),
        })?,
        (None, None) => return Err(not_found(EITHER, namespace, name, place)),
    };
    Ok((cluster.clone(), of_cluster(layouts, cluster)))
}

/// What `why` explains: a cluster with its layouts, or one of these.
pub(crate) fn explained(
    name: &str,
    (clusters, layouts): (Vec<RaftCluster>, Vec<ShardLayout>),
    namespace: &str,
    place: &str,
) -> Result<(RaftCluster, Vec<ShardLayout>, Option<ShardLayout>), Error> {
    let name = name.strip_prefix("raftcluster/").unwrap_or(name);
    let is_cluster = clusters.iter().any(|cluster| cluster.name_any() == name);
    let name = name.strip_prefix(LAYOUT_PREFIX).unwrap_or(name);
    let tenant = layouts
        .iter()
        .find(|layout| !is_cluster && layout.name_any() == name)
        .cloned();
    let is_home = |cluster: &RaftCluster| {
        tenant
            .as_ref()
            .is_none_or(|tenant| tenant.cluster_name() == cluster.name_any())
    };
    let clusters = Vec::from_iter(clusters.into_iter().filter(is_home));
    let (cluster, layouts) = cluster_of(name, &clusters, layouts, namespace, place)?;
    Ok((cluster, layouts, tenant))
}

/// The only cluster of a namespace, for commands that name none.
pub(crate) fn only_cluster<'a>(
    clusters: &'a [RaftCluster],
    namespace: &str,
    place: &str,
) -> Result<&'a RaftCluster, Error> {
    match clusters {
        [] => Err(not_found("RaftCluster", namespace, "*", place)),
        [only] => Ok(only),
        several => Err(Error::WhichCluster {
            namespace: namespace.to_owned(),
            clusters: several.iter().map(ResourceExt::name_any).collect(),
        }),
    }
}

/// Shows a cluster and its layouts; with `watch`, again whenever they have changed.
pub(crate) async fn show_status(
    find: impl AsyncFn() -> Result<(RaftCluster, Vec<ShardLayout>), Error>,
    host: Host,
    output: Output,
    watch: bool,
) -> Result<(), Error> {
    let mut screen = Screen::default();
    loop {
        let (cluster, layouts) = find().await?;
        let text = status_text(&cluster, &layouts, host, output)?;
        if !screen.show(text, watch).await? {
            return Ok(());
        }
    }
}

/// The text of `status`.
fn status_text(cluster: &RaftCluster, layouts: &[ShardLayout], host: Host, output: Output) -> Result<String, Error> {
    let known = std::fs::read_to_string(hosts::HOSTS).unwrap_or_default();
    let endpoints = layouts
        .iter()
        .filter_map(|layout| layout.status.as_ref()?.endpoint.as_deref());
    let hint = hosts::hint(endpoints, &known).map_or_else(String::new, |hint| format!("\n{hint}\n"));
    let layouts = &[layouts, &shards::undeclared(cluster)].concat();
    let text = |wide| members::status(paint(), cluster, host, wide) + &shards::section(paint(), layouts, wide) + &hint;
    match output {
        Output::Table => Ok(text(false)),
        Output::Wide => Ok(text(true)),
        Output::Json | Output::Yaml => {
            let value = serde_json::to_value(cluster).map_err(|error| Error::Supervisor(error.to_string()))?;
            objects::rendered(output, &value).map_err(Error::Supervisor)
        }
    }
}

/// `name` is that of the cluster, or of one of its layouts.
pub(crate) fn show_why(name: &str, lines: &[String]) -> Result<(), Error> {
    if lines.is_empty() {
        return print(&format!("{name} is as declared: nothing is being done or waited for\n"));
    }
    print_lines(lines)
}

pub(crate) fn not_found(kind: &'static str, namespace: &str, name: &str, place: &str) -> Error {
    Error::NotFound {
        kind,
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        place: place.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest;

    #[test]
    fn a_keyspace_without_a_layout_is_shown() {
        let (mut clusters, _) = manifest::fixtures::objects(include_str!("../../../manifests/samples/keyspaces.yaml"));
        let status =
            serde_json::json!({"undeclaredKeyspaces": [{"name": "blue", "currentShards": 2, "shards": [{"id": 7}]}]});
        clusters[0].status = serde_json::from_value(status).unwrap();
        let text = status_text(&clusters[0], &[], Host::Node, Output::Table).unwrap();
        assert!(
            text.contains("has no ShardLayout") && text.contains("1 more shards of keyspace blue"),
            "{text}"
        );
        for (kind, rows) in [(Kind::Keyspaces, 1), (Kind::Shards, 1), (Kind::Layouts, 0)] {
            let wanted = Wanted {
                kind,
                name: None,
                namespace: None,
            };
            assert_eq!(wanted.of(clusters.clone(), Vec::new()).1.len(), rows);
        }
    }

    #[test]
    fn a_layouts_name_leads_to_its_cluster() {
        let text = include_str!("../../../manifests/samples/keyspaces.yaml");
        let (clusters, layouts) = manifest::fixtures::objects(text);
        let found = |name| {
            let found = cluster_of(name, &clusters, layouts.clone(), "shop", "here").ok();
            found.map(|(cluster, layouts)| (cluster.name_any(), layouts.len()))
        };
        assert_eq!(found("k8s"), Some(("k8s".to_owned(), 2)));
        assert_eq!(found("k8s-events"), found("k8s"));
        assert_eq!(found("nothing"), None);
        let tenant = |name| {
            let (.., tenant) = explained(name, (clusters.clone(), layouts.clone()), "shop", "here").unwrap();
            tenant.is_some_and(|layout| layout.spec.keyspace == "events")
        };
        assert_eq!(
            ["k8s", "k8s-events", "shardlayout/k8s-events"].map(tenant),
            [false, true, true]
        );
        let error = cluster_of("k8s-events", &[], layouts, "shop", "here")
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("ShardLayout shop/k8s-events exists here, but its RaftCluster k8s does not"),
            "{error}"
        );
    }
}
