//! Real kube-apiservers, each with its state in the store of one tenant.

use std::path::Path;

use althing_harness::apiserver::client::{Answer, Client, List, NAMESPACE};
use althing_harness::apiserver::server::{Files, Server};
use althing_harness::binaries::Binaries;
use althing_harness::error::Result;
use althing_harness::progress::Step;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::runtime::Runtime;

use super::super::apiserver::KUBERNETES;
use super::super::load;
use super::super::plan::VALUE_BYTES;
use super::report::Apiserver;

/// Number of objects that each apiserver writes: some hundred, as a small cluster has.
const OBJECTS: usize = 300;
/// Objects that are written at the same time: a few, because the members and the apiserver share the processors.
const CLIENTS: usize = 8;

/// Makes what so many apiservers need. Each has a folder of its own, and so a log of its own. Builds kube-apiserver if no
/// earlier run has.
pub(super) fn files(count: usize, folder: &Path) -> Result<Vec<Files>> {
    if count == 0 {
        return Ok(Vec::new());
    }
    let program = Binaries::build_family(KUBERNETES)?.path("kube-apiserver");
    let files = (1..=count).map(|number| {
        let folder = folder.join(format!("control-plane-{number}"));
        Files::create(&folder, program.clone())
    });
    files.collect()
}

/// Running kube-apiservers. They end on drop.
pub(super) struct ControlPlanes {
    servers: Vec<Server>,
    /// Runs their clients.
    runtime: Runtime,
}

impl ControlPlanes {
    /// Starts an apiserver for each of `files`, with its state in the store at the same place of `stores`. Each writes its
    /// objects and reads them, and then runs on.
    pub(super) fn start(files: &[Files], stores: &[Vec<String>], step: &Step) -> Result<Self> {
        let runtime = load::runtime()?;
        let mut servers = Vec::new();
        // One after the other: each needs a processor for some seconds.
        for (files, store) in files.iter().zip(stores) {
            step.note(format!("kube-apiserver {}", servers.len() + 1));
            let server = Server::start(files, store, &runtime)?;
            let written = runtime.block_on(write(&server.client));
            written.map_err(|why| server.blame(&why))?;
            servers.push(server);
        }
        Ok(Self { servers, runtime })
    }

    /// Lists the objects of each apiserver, which shows that it still answers, and ends all of them.
    pub(super) fn end(self) -> Result<Vec<Apiserver>> {
        let answers = self.servers.iter().map(|server| {
            let answer = self.runtime.block_on(count(&server.client));
            let written = OBJECTS;
            answer
                .map(|listed| Apiserver { written, listed })
                .map_err(|why| server.blame(&why))
        });
        answers.collect()
    }
}

/// Writes all objects, and reads them.
async fn write(client: &Client) -> Answer<()> {
    client.create_namespace(NAMESPACE).await?;
    let value = "v".repeat(VALUE_BYTES);
    stream::iter(0..OBJECTS)
        .map(|number| client.create(number, &value))
        .buffer_unordered(CLIENTS)
        .try_collect::<()>()
        .await?;
    count(client).await.map(drop)
}

/// Number of objects in a list of all.
async fn count(client: &Client) -> Answer<usize> {
    let list = client.list(0, "").await?;
    Ok(List::parse(&list)?.count())
}
