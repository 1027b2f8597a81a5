//! Makes the servers of keyspaces, and keeps that of `default`, which serves before there is a shard map.

use crate::service::keyspace::DefaultKeyspace;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::{KeyspaceObserver, RequestObserver};
use althing_api::health::HealthSwitch;
use althing_api::keyspace::Keyspace;
use althing_api::{ClientServer, ServerSettings};
use althing_shard::map::KeyspaceId;
use std::sync::Arc;
use tokio::sync::watch;

/// Gives a keyspace by its name and its id.
type KeyspaceSource = dyn Fn(&str, KeyspaceId) -> Arc<dyn Keyspace> + Send + Sync;

/// What the servers of all keyspaces have in common.
pub(crate) struct ServerFactory {
    pub(crate) keyspace: Box<KeyspaceSource>,
    /// Those of `default`; the others only differ in their tokens.
    pub(crate) settings: ServerSettings,
    /// Counts and traces all requests.
    pub(crate) observer: Arc<RequestObserver>,
    /// Has the series of each keyspace.
    pub(crate) metrics: Arc<Metrics>,
}

impl ServerFactory {
    pub(super) fn serve(&self, name: &str, id: KeyspaceId, health: &HealthSwitch) -> (Arc<dyn Keyspace>, ClientServer) {
        let (keyspace, mut settings) = ((self.keyspace)(name, id), self.settings.clone());
        let observer = KeyspaceObserver::new(Arc::clone(&self.observer), Arc::clone(&self.metrics), name);
        if name == KeyspaceId::DEFAULT_NAME {
            observer.series();
        } else {
            // All keyspaces share the keys of JWT, and the user root of one keyspace has no rights in the next.
            settings.logins.keyspace = Some(name.to_owned());
        }
        let server = althing_api::server(Arc::clone(&keyspace), settings, Arc::new(observer), health);
        (keyspace, server)
    }
}

/// How `default` is served. A load gives it another keyspace and server.
pub(crate) struct DefaultEndpoint {
    id: KeyspaceId,
    keyspace: watch::Sender<Arc<dyn Keyspace>>,
    pub(super) server: ClientServer,
    /// It outlasts a server, and so do its clients' watches of it.
    pub(super) health: HealthSwitch,
}

impl DefaultEndpoint {
    pub(crate) async fn new(servers: &ServerFactory, id: KeyspaceId) -> Self {
        let health = HealthSwitch::new().await;
        let (keyspace, server) = servers.serve(KeyspaceId::DEFAULT_NAME, id, &health);
        Self {
            id,
            keyspace: watch::Sender::new(keyspace),
            server,
            health,
        }
    }

    pub(crate) fn keyspace(&self) -> DefaultKeyspace {
        self.keyspace.subscribe()
    }

    /// Returns the server of this keyspace, which has the name from now on.
    pub(super) fn follow(&mut self, servers: &ServerFactory, id: KeyspaceId) -> ClientServer {
        if id != self.id {
            let (keyspace, server) = servers.serve(KeyspaceId::DEFAULT_NAME, id, &self.health);
            (self.id, self.server) = (id, server);
            self.keyspace.send_replace(keyspace);
        }
        self.server.clone()
    }
}
