//! The keyspace that `althing connect` has chosen for a shell. A command that reads or writes keys follows it, or refuses.
//!
//! Only etcdctl's variable says which one it is, so that both programs always mean the same keys.

use std::collections::BTreeSet;

use althing_crds::names::DEFAULT_KEYSPACE;
use althing_crds::{RaftCluster, ShardLayout};
use kube::ResourceExt;

use crate::args::{Kv, Place};
use crate::connect;
use crate::error::Error;
use crate::run;

/// What `ETCDCTL_ENDPOINTS` leads to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Connection {
    endpoints: Vec<String>,
    /// The cluster and the keyspace, if they are on this machine.
    local: Option<(String, String)>,
    /// Whether flags choose a folder, a context or a namespace, which the endpoints may not belong to.
    names_place: bool,
}

/// The addresses in the shell's `ETCDCTL_ENDPOINTS`; none if it is not connected.
pub(crate) fn endpoints() -> Vec<String> {
    let list = std::env::var_os("ETCDCTL_ENDPOINTS").unwrap_or_default();
    let list = list.to_string_lossy();
    let endpoints = list.split(',').map(str::trim).filter(|endpoint| !endpoint.is_empty());
    endpoints.map(str::to_owned).collect()
}

/// The cluster and the keyspace that `connect` prints these endpoints for, or did before members came or went.
fn find(endpoints: &[String], clusters: &[RaftCluster], layouts: &[ShardLayout]) -> Option<(String, String)> {
    let is_listed = |address: &&str| {
        let mut endpoints = endpoints.iter();
        endpoints.any(|endpoint| endpoint.strip_prefix("http://").unwrap_or(endpoint) == *address)
    };
    let mut found = BTreeSet::new();
    for cluster in clusters {
        let own = layouts.iter().filter(|one| one.cluster_name() == cluster.name_any());
        for layout in own.map(Some).chain([None]) {
            if connect::local_addresses(cluster, layout).iter().any(is_listed) {
                let keyspace = layout.map_or(DEFAULT_KEYSPACE, |layout| layout.spec.keyspace.as_str());
                found.insert((cluster.name_any(), keyspace.to_owned()));
            }
        }
    }
    found.pop_first().filter(|_| found.is_empty())
}

impl Connection {
    /// `None` if the shell is not connected.
    pub(crate) async fn of_shell(place: &Place, plugin: bool) -> Option<Self> {
        let endpoints = Some(endpoints()).filter(|endpoints| !endpoints.is_empty())?;
        let declared = run::on_this_machine(place, plugin).await.ok();
        Some(Self {
            local: declared.and_then(|(_, clusters, layouts)| find(&endpoints, &clusters, &layouts)),
            endpoints,
            names_place: place.local || place.dir.is_some() || place.context.is_some() || place.namespace.is_some(),
        })
    }

    /// The keyspace's name, if it is on this machine.
    #[cfg(feature = "backup")]
    pub(crate) fn local_keyspace(self) -> Option<String> {
        self.local.map(|(_, keyspace)| keyspace)
    }

    /// Fills in what `--cluster` and `--keyspace` leave out. Returns the endpoints to use instead, if they lead elsewhere and no flag chooses.
    pub(crate) fn complete(
        &self,
        cluster: &mut Option<String>,
        keyspace: &mut Option<String>,
    ) -> Result<Vec<String>, Error> {
        let is_meant = |(name, _): &&(String, String)| cluster.as_ref().is_none_or(|cluster| cluster == name);
        if let Some((name, chosen)) = self.local.as_ref().filter(is_meant) {
            *cluster = Some(name.clone());
            if keyspace.is_none() && chosen != DEFAULT_KEYSPACE {
                *keyspace = Some(chosen.clone());
            }
            return Ok(Vec::new());
        }
        match (cluster.is_some() || self.names_place, keyspace.is_some()) {
            (false, false) => Ok(self.endpoints.clone()),
            (true, true) => Ok(Vec::new()),
            (true, false) | (false, true) => Err(Error::Connected(
                "leave out the flags that choose a cluster or keyspace, or name both --cluster and --keyspace",
            )),
        }
    }
}

/// Directs `kv` to the shell's keyspace, unless it names endpoints.
pub(crate) async fn follow(kv: &mut Kv, place: &Place, plugin: bool) -> Result<(), Error> {
    if kv.endpoint.is_empty()
        && let Some(connection) = Connection::of_shell(place, plugin).await
    {
        kv.endpoint = connection.complete(&mut kv.cluster, &mut kv.keyspace)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// What the flags mean in a shell with these endpoints. The cluster `c` has the keyspaces `blue`, by a port, and `red`.
    fn meant(endpoints: &str, flags: [Option<&str>; 2], names_place: bool) -> String {
        let cluster = |name: &str, address: &str| -> RaftCluster {
            let mut cluster: RaftCluster = from_value(json!({
                "apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": name},
                "spec": {"version": "0.1.0", "storage": {"size": "1Gi"}}
            }))
            .unwrap();
            let member = althing_crds::MemberStatus {
                node: Some(address.to_owned()),
                ..Default::default()
            };
            cluster.status.get_or_insert_default().members.push(member);
            cluster
        };
        let layout = |keyspace: &str, endpoint: &str| -> ShardLayout {
            from_value(json!({
                "apiVersion": "althing.dev/v1alpha1", "kind": "ShardLayout", "metadata": {"name": keyspace},
                "spec": {"clusterRef": {"name": "c"}, "keyspace": keyspace}, "status": {"endpoint": endpoint}
            }))
            .unwrap()
        };
        let clusters = [cluster("c", "127.0.0.1:2379"), cluster("d", "127.0.0.1:2389")];
        let layouts = [
            layout("default", "127.0.0.1:2379"),
            layout("blue", "127.0.0.1:2479"),
            layout("red", "red.localhost:2379"),
        ];
        let endpoints: Vec<String> = endpoints.split(',').map(str::to_owned).collect();
        let connection = Connection {
            local: find(&endpoints, &clusters, &layouts),
            endpoints,
            names_place,
        };
        let [mut cluster, mut keyspace] = flags.map(|flag| flag.map(str::to_owned));
        match connection.complete(&mut cluster, &mut keyspace) {
            Ok(endpoints) if endpoints.is_empty() => {
                let [cluster, keyspace] = [cluster, keyspace].map(Option::unwrap_or_default);
                format!("{cluster}/{keyspace}")
            }
            Ok(_) => "the endpoints".to_owned(),
            Err(_) => "refused".to_owned(),
        }
    }

    #[test]
    fn flags_that_are_left_out_mean_what_the_shell_is_connected_to_or_are_refused() {
        let (blue, elsewhere) = ("http://127.0.0.1:2479", "https://orders.shop.svc:2379");
        for (endpoints, flags, names_place, expected) in [
            (blue, [None, None], false, "c/blue"),
            (blue, [Some("c"), None], true, "c/blue"),
            (blue, [None, Some("default")], false, "c/default"),
            (blue, [Some("d"), None], false, "refused"),
            (blue, [Some("d"), Some("default")], false, "d/default"),
            (
                "http://red.localhost:2379,http://red.localhost:2399",
                [None, None],
                false,
                "c/red",
            ),
            ("127.0.0.1:2379", [None, None], false, "c/"),
            ("http://127.0.0.1:2389", [None, Some("red")], false, "d/red"),
            ("127.0.0.1:2379,127.0.0.1:2389", [None, None], false, "the endpoints"),
            ("unix:///althing-connect-failed", [None, None], false, "the endpoints"),
            (elsewhere, [None, None], false, "the endpoints"),
            (elsewhere, [None, None], true, "refused"),
            (elsewhere, [None, Some("blue")], false, "refused"),
            (elsewhere, [Some("c"), None], false, "refused"),
            (elsewhere, [None, Some("blue")], true, "/blue"),
        ] {
            assert_eq!(meant(endpoints, flags, names_place), expected, "{endpoints} {flags:?}");
        }
    }
}
