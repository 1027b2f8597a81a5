//! The load generator: runs the commands on its standard input, on one thread.

mod caches;
mod connection;
mod requests;

use std::io;
use std::rc::Rc;
use std::time::Duration;

use althing_harness::error::{Error, Result};
use serde::de::DeserializeOwned;
use tokio::task::{LocalSet, spawn_blocking};
use tonic::Status;

use super::protocol::{Command, Spec, Tally, decode, encode};
use crate::beside::clients::Files;
use crate::load::{self, failed};
use caches::Caches;
use connection::{Dialer, within};
use requests::Requests;

/// Bounds every wait and retry of a command. The longest one creates the objects of a thousand tenants.
const COMMAND_LIMIT: Duration = Duration::from_secs(1_800);
const POLL: Duration = Duration::from_millis(5);
/// Every run draws the same requests.
const SEED: u64 = 1;

type Outcome<T> = std::result::Result<T, Status>;

/// Acts as a generator of [`super::measure`] until the standard input ends.
///
/// # Errors
/// The input is malformed, or a command fails.
pub fn generate() -> Result<()> {
    LocalSet::new().block_on(&load::runtime()?, async {
        let Some(Spec {
            options,
            endpoints,
            tls_files,
        }) = receive().await?
        else {
            return Ok(());
        };
        let [certificate, key, authority] = tls_files;
        let dialer = Dialer {
            tls: Files {
                certificate,
                key,
                authority,
            }
            .read()?,
            endpoints,
        };
        let requests = Rc::new(Requests::new(&options, &dialer).map_err(failed("connecting"))?);
        let caches = Rc::new(Caches::new(options, dialer));
        while let Some(command) = receive().await? {
            let tally = within(COMMAND_LIMIT, execute(command, &requests, &caches)).await;
            println!("{}", encode(&tally.map_err(failed("generating load"))?));
        }
        Ok(())
    })
}

async fn receive<T: DeserializeOwned>() -> Result<Option<T>> {
    let line = spawn_blocking(|| io::stdin().lines().next().transpose()).await;
    let line = line
        .expect("invariant: reading does not panic")
        .map_err(Error::io("read", "the standard input"))?;
    line.as_deref().map(decode).transpose()
}

async fn execute(command: Command, requests: &Rc<Requests>, caches: &Rc<Caches>) -> Outcome<Tally> {
    let mut tally = Tally::default();
    match command {
        Command::StartRequests => requests.start().await?,
        Command::TallyRequests { skip_flooding_tenant } => tally = requests.tally(skip_flooding_tenant).await,
        Command::CountLostWrites => tally.lost_writes = requests.lost_writes().await?,
        Command::Watch { connections } => caches.grow_to(connections).await?,
        Command::AwaitWatches => caches.await_watches(0).await,
        Command::Storm => caches.storm().await?,
        Command::FloodLists => caches.flood_lists().await,
        Command::FloodValues => caches.flood_values().await,
        Command::TallyCaches => tally = caches.tally(),
    }
    Ok(tally)
}
