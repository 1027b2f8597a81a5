//! kubeadm's static pod of etcd with nothing but the image changed. The test does with the manifest what the kubelet does, and another control
//! plane joins by the calls of `kubeadm join`.

use super::pki::{Authority, Client, Identity};
use crate::support::{etcd_command, eventually, http1, logs, loopback};
use althing_api::pb::etcdserverpb::cluster_client::ClusterClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, PutRequest, RangeRequest,
};
use althing_launcher::Process;
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;
use tonic::transport::Channel;

/// What kubeadm 1.36 writes for the first control plane, from its own test of this file.
const MANIFEST: &str = include_str!("etcd.yaml");
/// What the manifest has of the node.
const ADDRESS: &str = "10.0.0.1";
const NAME: &str = "cp1";

/// The pod on a node of its own.
struct Pod {
    address: String,
    /// The node's 127.0.0.1: the ports are fixed, and other tests use them at the same time.
    localhost: String,
    /// The node's file system.
    root: tempfile::TempDir,
    container: Value,
    process: Process,
}

impl Drop for Pod {
    fn drop(&mut self) {
        let _ = self.process.kill();
        logs::print_after_failure(&self.address, &self.root.path().join("log"));
    }
}

impl Pod {
    /// Starts the pod of a node. `joins` has the members of the cluster that is there, with this one, as `NAME=URL`.
    fn start(name: &str, address: String, authority: &Authority, joins: Option<&str>) -> Self {
        let (localhost, root) = (loopback(), tempfile::tempdir().unwrap());
        let node = |path: &str| format!("{}{path}", root.path().display());
        let mut manifest = MANIFEST.replace(NAME, name);
        if let Some(members) = joins {
            let alone = format!("--initial-cluster={name}=https://{ADDRESS}:2380");
            assert!(manifest.contains(&alone));
            // A list is sorted by the names of the flags.
            let joins = format!("--initial-cluster={members}\n    - --initial-cluster-state=existing");
            manifest = manifest.replace(&alone, &joins);
        }
        // kubeadm mounts each folder where it is on the node. So the process finds it there without a mount.
        for folder in ["/var/lib/etcd", "/etc/kubernetes/pki/etcd"] {
            manifest = manifest.replace(folder, &node(folder));
        }
        let manifest = manifest.replace(ADDRESS, &address).replace("127.0.0.1", &localhost);
        let pod: Value = serde_saphyr::from_str(&manifest).unwrap();
        for volume in pod["spec"]["volumes"].as_array().unwrap() {
            fs::create_dir_all(volume["hostPath"]["path"].as_str().unwrap()).unwrap();
        }
        let own = authority.node(name, &[address.as_str(), localhost.as_str()]);
        let certificates = root.path().join("etc/kubernetes/pki/etcd");
        for (file, text) in [
            ("ca.crt", authority.pem()),
            ("server.crt", own.certificate_pem.clone()),
            ("server.key", own.key_pem()),
            ("peer.crt", own.certificate_pem.clone()),
            ("peer.key", own.key_pem()),
        ] {
            fs::write(certificates.join(file), text).unwrap();
        }
        let container = pod["spec"]["containers"][0].clone();
        let process = run(&container, &root.path().join("log"));
        Self {
            address,
            localhost,
            root,
            container,
            process,
        }
    }

    /// Asks as the kubelet does.
    async fn probe(&self, name: &str) -> Result<(), String> {
        let probe = &self.container[name];
        let asks = &probe["httpGet"];
        let mut ports = self.container["ports"].as_array().unwrap().iter();
        let port = ports.find(|port| port["name"] == asks["port"]).unwrap();
        let port = u16::try_from(port["containerPort"].as_u64().unwrap()).unwrap();
        let (host, path) = (asks["host"].as_str().unwrap(), asks["path"].as_str().unwrap());
        let patience = Duration::from_secs(probe["timeoutSeconds"].as_u64().unwrap());
        let answer = timeout(patience, http1::get((host, port), path)).await;
        let answer = answer.map_err(|_| "no answer in time".to_owned())?;
        let answer = answer.map_err(|error| error.to_string())?;
        if answer.starts_with("HTTP/1.1 200") {
            Ok(())
        } else {
            Err(answer)
        }
    }

    /// Waits until the kubelet would call the pod ready.
    async fn is_ready(&self) {
        for name in ["startupProbe", "livenessProbe", "readinessProbe"] {
            eventually(&format!("{name} of {}", self.address), || self.probe(name)).await;
        }
    }
}

/// Starts the process of a container.
fn run(container: &Value, log: &Path) -> Process {
    let words = container["command"].as_array().unwrap();
    let words: Vec<&str> = words.iter().map(|word| word.as_str().unwrap()).collect();
    let mut command = etcd_command(words[0]);
    command
        .args(&words[1..])
        // The kubelet adds the services of the namespace; one for the metrics of etcd is often among them.
        .env("ETCD_SERVICE_HOST", "10.96.0.9")
        .env("ETCD_PORT", "tcp://10.96.0.9:2381");
    Process::start(&mut command, log).unwrap()
}

async fn members(cluster: &ClusterClient<Channel>) -> Vec<Member> {
    let request = MemberListRequest { linearizable: true };
    let listed = cluster.clone().member_list(request).await;
    listed.unwrap().into_inner().members
}

#[tokio::test(flavor = "multi_thread")]
async fn kubeadms_manifest_starts_a_member_and_another_control_plane_joins() {
    let authority = Authority::new("etcd-ca");
    let client = |own: &Identity| Client::new(&[&authority], Some(own));
    let apiserver = client(&authority.client_named("kube-apiserver-etcd-client"));
    let kubeadm = client(&authority.client_named("kube-etcd-healthcheck-client"));
    let first = Pod::start(NAME, loopback(), &authority, None);
    first.is_ready().await;
    let health = http1::get((first.localhost.as_str(), 2381), "/health").await.unwrap();
    assert!(health.contains(r#"{"health":"true","reason":""}"#), "{health}");
    let metrics = http1::get((first.localhost.as_str(), 2381), "/metrics").await.unwrap();
    assert!(metrics.contains("\netcd_server_has_leader 1\n"), "{metrics}");
    // The API server's manifest has this address, and kubeadm uses the other one.
    let mut kv = KvClient::new(apiserver.channel(&first.localhost).await.unwrap());
    let request = PutRequest {
        key: "/registry/a".into(),
        value: "b".into(),
        ..PutRequest::default()
    };
    kv.put(request).await.unwrap();

    let cluster = ClusterClient::new(kubeadm.channel(&first.address).await.unwrap());
    let address = loopback();
    let peer_url = format!("https://{address}:2380");
    let request = MemberAddRequest {
        peer_ur_ls: vec![peer_url.clone()],
        is_learner: true,
    };
    let added = cluster.clone().member_add(request).await.unwrap().into_inner();
    let listed: Vec<String> = added
        .members
        .iter()
        .map(|member| {
            let url = &member.peer_ur_ls[0];
            // The new one has no name yet.
            let name = if *url == peer_url { "cp2" } else { &member.name };
            format!("{name}={url}")
        })
        .collect();
    // kubeadm writes the manifest and looks up the member's id, which is before the kubelet has started it.
    let is_new = |member: &&Member| member.peer_ur_ls[0] == peer_url;
    let learner = members(&cluster).await.iter().find(is_new).unwrap().id;
    let second = Pod::start("cp2", address, &authority, Some(&listed.join(",")));
    eventually("the learner has started", || async {
        let members = members(&cluster).await;
        let found = members.iter().find(|member| member.id == learner);
        if found.is_some_and(|member| member.is_learner && !member.name.is_empty()) {
            Ok(())
        } else {
            Err(format!("{learner}: {members:?}"))
        }
    })
    .await;
    let promote = || async {
        let promoted = cluster
            .clone()
            .member_promote(MemberPromoteRequest { id: learner })
            .await;
        promoted.map(drop).map_err(|status| status.message().to_owned())
    };
    // If the response is lost, kubeadm finds the voter in the list, under the same id.
    eventually("the learner is promoted", || async {
        let listed = members(&cluster).await;
        if listed.iter().any(|member| member.id == learner && !member.is_learner) {
            return Ok(());
        }
        promote().await
    })
    .await;
    assert_eq!(
        promote().await.unwrap_err(),
        "etcdserver: can only promote a learner member"
    );
    second.is_ready().await;
    let voters = members(&cluster)
        .await
        .iter()
        .filter(|member| !member.is_learner)
        .count();
    assert_eq!(voters, 2);
    let mut kv = KvClient::new(apiserver.channel(&second.localhost).await.unwrap());
    let request = RangeRequest {
        key: "/registry/a".into(),
        ..RangeRequest::default()
    };
    let found = kv.range(request).await.unwrap().into_inner();
    assert_eq!(found.kvs[0].value.to_vec(), b"b");
}
