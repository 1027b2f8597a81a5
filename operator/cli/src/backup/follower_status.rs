//! How far a continuous backup is, served over HTTP. The operator writes it into the status: a follower has no last words.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use althing_backup::manifest::Mark;
use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::error::Error;

/// By the ids of keyspaces.
#[derive(Default)]
pub(super) struct FollowerState {
    /// The newest saved point of each that is being followed.
    pub(super) saved: BTreeMap<u32, Mark>,
    /// Why one keeps failing.
    pub(super) failures: BTreeMap<u32, String>,
    /// Another cluster writes to the location too.
    pub(super) conflict: Option<String>,
}

/// Clones share it.
#[derive(Clone, Default)]
pub(super) struct FollowerStatus(Arc<Mutex<FollowerState>>);

impl FollowerStatus {
    pub(super) fn state(&self) -> MutexGuard<'_, FollowerState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the fields of a finished backup's report.
    fn report(&self, all_keyspaces: bool) -> Value {
        let state = self.state();
        let ids: Vec<&u32> = state.saved.keys().collect();
        let failure = state.failures.values().next();
        let newest = state
            .saved
            .values()
            .max_by_key(|mark| mark.time)
            .filter(|_| failure.is_none());
        json!({
            "keyspaceIds": ids, "failure": failure, "conflict": state.conflict, "until": newest.map(|mark| mark.time),
            "revision": newest.filter(|_| !all_keyspaces).map(|mark| mark.revision),
        })
    }

    /// Serves it until the process ends, if there is a port.
    pub(super) async fn start(port: Option<u16>, all_keyspaces: bool) -> Result<Self, Error> {
        let status = Self::default();
        let Some(port) = port else { return Ok(status) };
        // The first takes both families, unless the kernel has no IPv6.
        let any: [SocketAddr; 2] = [
            (Ipv6Addr::UNSPECIFIED, port).into(),
            (Ipv4Addr::UNSPECIFIED, port).into(),
        ];
        let listener = TcpListener::bind(&any[..]).await;
        let listener =
            listener.map_err(|error| Error::Data(format!("cannot serve on --status-port {port}: {error}")))?;
        let served = status.clone();
        let routes = Router::new().route("/", get(move || async move { Json(served.report(all_keyspaces)) }));
        tokio::spawn(axum::serve(listener, routes).into_future());
        Ok(status)
    }
}
