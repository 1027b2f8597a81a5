//! Finds out which members serve the wanted keys. Pure.

use althing_crds::{RaftCluster, ShardLayout};
use kube::ResourceExt;

use crate::args::{Credentials, Kv};
use crate::connect::layout_of;
use crate::error::Error;
use crate::show::{ON_THIS_MACHINE, not_found, only_cluster};

/// Some members, or an etcd, and one of their keyspaces.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Server {
    /// Their addresses, `HOST:PORT` or a URL. The first healthy one is used.
    pub(crate) addresses: Vec<String>,
    /// The host name in requests, which chooses the keyspace. Without it, the address chooses.
    pub(super) host: Option<String>,
    /// What the client shows to them.
    pub(super) credentials: Credentials,
}

impl Server {
    /// What these addresses serve.
    pub(crate) fn at(addresses: Vec<String>) -> Server {
        Server {
            addresses,
            host: None,
            credentials: Credentials::default(),
        }
    }

    /// The same for a client that shows this.
    pub(crate) fn with(self, credentials: Credentials) -> Server {
        Server { credentials, ..self }
    }

    /// The keyspace that the flags of `kv` choose among the clusters and layouts of a namespace on this machine.
    pub(crate) fn of(
        kv: &Kv,
        namespace: &str,
        clusters: &[RaftCluster],
        layouts: &[ShardLayout],
    ) -> Result<Server, Error> {
        Server::choose(
            kv.cluster.as_deref(),
            kv.keyspace.as_deref(),
            namespace,
            clusters,
            layouts,
        )
    }

    /// The same for other commands.
    pub(crate) fn choose(
        cluster: Option<&str>,
        keyspace: Option<&str>,
        namespace: &str,
        clusters: &[RaftCluster],
        layouts: &[ShardLayout],
    ) -> Result<Server, Error> {
        let cluster = match cluster {
            Some(name) => {
                let found = clusters.iter().find(|cluster| cluster.name_any() == name);
                found.ok_or_else(|| not_found("RaftCluster", namespace, name, ON_THIS_MACHINE))?
            }
            None => only_cluster(clusters, namespace, ON_THIS_MACHINE)?,
        };
        let name = cluster.name_any();
        // Members take an unknown name for one of their own, and would answer from the default keyspace.
        let layout = layout_of(cluster, layouts, keyspace)?;
        let host = layout.map(|layout| layout.spec.keyspace.clone());
        let status = cluster.status.as_ref();
        let mut members: Vec<_> = status.into_iter().flat_map(|status| &status.members).collect();
        members.sort_by_key(|member| !member.ready);
        let addresses: Vec<String> = members.iter().filter_map(|member| member.node.clone()).collect();
        if addresses.is_empty() {
            return Err(Error::NoMember(name));
        }
        Ok(Server {
            host,
            ..Server::at(addresses)
        })
    }
}

#[cfg(test)]
mod tests {
    use althing_crds::ShardLayoutStatus;
    use althing_crds::{MemberStatus, RaftClusterStatus};

    use super::*;
    use crate::args::KeyOutput;
    use crate::manifest;

    fn flags(cluster: Option<&str>, keyspace: Option<&str>) -> Kv {
        Kv {
            cluster: cluster.map(str::to_owned),
            keyspace: keyspace.map(str::to_owned),
            endpoint: Vec::new(),
            credentials: Credentials::default(),
            output: KeyOutput::Text,
            action: crate::args::KeyAction::Put {
                key: "k".to_owned(),
                value: "v".to_owned(),
            },
        }
    }

    /// The cluster `k8s` with the keyspaces `default` and `events`, of which the second one may not exist yet.
    fn objects(events: bool) -> (Vec<RaftCluster>, Vec<ShardLayout>) {
        let text = include_str!("../../../../manifests/samples/keyspaces.yaml");
        let (mut clusters, mut layouts) = manifest::fixtures::objects(text);
        let member = |ordinal: i32, ready| MemberStatus {
            name: format!("k8s-{ordinal}"),
            ordinal,
            ready,
            node: Some(format!("127.0.0.1:{}", 2379 + 10 * ordinal)),
            ..MemberStatus::default()
        };
        clusters[0].status = Some(RaftClusterStatus {
            members: vec![member(0, false), member(1, true), member(2, true)],
            ..RaftClusterStatus::default()
        });
        layouts[1].status = Some(ShardLayoutStatus {
            revisions: events.then(|| "Dense".to_owned()),
            endpoint: events.then(|| "127.0.0.1:2479".to_owned()),
            ..ShardLayoutStatus::default()
        });
        (clusters, layouts)
    }

    fn find(kv: &Kv, clusters: &[RaftCluster], layouts: &[ShardLayout]) -> Result<Server, String> {
        Server::of(kv, "default", clusters, layouts).map_err(|error| error.to_string())
    }

    #[test]
    fn members_that_serve_are_asked_first_and_the_host_name_chooses_the_keyspace() {
        let (clusters, layouts) = objects(true);
        let found = |kv: &Kv| find(kv, &clusters, &layouts).unwrap();
        let default = found(&flags(None, None));
        assert_eq!(
            default.addresses,
            ["127.0.0.1:2389", "127.0.0.1:2399", "127.0.0.1:2379"]
        );
        assert_eq!(default.host, None);
        assert_eq!(found(&flags(Some("k8s"), Some("default"))), default);
        assert_eq!(found(&flags(None, Some("events"))).host.as_deref(), Some("events"));
    }

    #[test]
    fn a_choice_that_is_missing_or_wrong_is_refused_with_what_there_is() {
        let (clusters, layouts) = objects(false);
        let refused = |kv: &Kv, clusters: &[RaftCluster], expected: &str| {
            let error = find(kv, clusters, &layouts).unwrap_err();
            assert!(error.contains(expected), "{error}");
        };
        refused(&flags(None, None), &[], "there is no RaftCluster default/*");
        refused(
            &flags(Some("orders"), None),
            &clusters,
            "there is no RaftCluster default/orders",
        );
        refused(&flags(None, Some("events")), &clusters, "no keyspace events");
        let mut two = [clusters[0].clone(), clusters[0].clone()];
        two[1].metadata.name = Some("orders".to_owned());
        refused(&flags(None, None), &two, "k8s, orders");
        two[0].status = None;
        refused(&flags(Some("k8s"), None), &two, "no member of k8s");
    }
}
