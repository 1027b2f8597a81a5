//! Which client may ask, and as which user.
//!
//! If the keyspace has users, each client gives a name and a password, and the members check them. With `--user`, or a certificate
//! that names a user, all clients ask as that user and give no password.

use super::{Connection, Server, catalog, told};
use crate::error::Error;
use crate::session::Session;
use crate::store::{Login, Store};
use async_trait::async_trait;
use datafusion_postgres::pgwire::api::auth::{
    DefaultServerParameterProvider, StartupHandler, finish_authentication, protocol_negotiation,
    save_startup_parameters_to_metadata,
};
use datafusion_postgres::pgwire::api::{ClientInfo, METADATA_USER, PgWireConnectionState, PidSecretKeyGenerator};
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::startup::Authentication;
use datafusion_postgres::pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use futures::{Sink, SinkExt};
use std::fmt::Debug;
use std::sync::Arc;

impl Server {
    /// The store as a client's own user sees it, or else as the command line says.
    pub(super) async fn store(&self, login: Option<Login>) -> Result<Store, Error> {
        Store::open(&self.cli, login.or_else(|| self.cli.members.user.clone()), &self.budget).await
    }

    /// The store for a client that has given no password; `None`: it has to give one.
    async fn without_password(&self, has_tls: bool) -> Result<Option<Store>, Error> {
        if self.cli.port.has_tls() && !has_tls {
            return Err(Error::Login("this port needs TLS\n  connect with sslmode=verify-full"));
        }
        if self.is_exposed {
            return Ok(None);
        }
        let store = self.store(None).await?;
        Ok((!store.wants_login().await?).then_some(store))
    }

    async fn with_password(&self, login: Login) -> Result<Store, Error> {
        let store = self.store(Some(login)).await?;
        if store.is_logged_in() {
            return Ok(store);
        }
        Err(Error::Login(
            "the keyspace has no users, so no password is right\n  run `etcdctl auth enable`, or start althing-sql with --client-ca",
        ))
    }
}

impl Connection {
    fn begin(&self, store: Store) -> Result<(), Error> {
        let server = &self.server;
        let place = Arc::clone(&server.places).try_acquire_owned();
        let place = place.map_err(|_| Error::TooManyClients(super::CLIENTS_MAX))?;
        let session = Session::open(store, &server.cli.registry(), &server.budget)?;
        catalog::add(&session.context)?;
        let begun = self.session.set((session, place));
        begun.map_err(|_| Error::Login("the client is logged in already"))
    }

    /// Whether the client may ask for the values of Secrets. A client with a user of its own may: the members check that it can
    /// read them.
    pub(super) fn may_show_secrets(&self, session: &Session) -> bool {
        let cli = &self.server.cli;
        cli.show_secrets || (cli.members.user.is_none() && session.store.is_logged_in())
    }
}

#[async_trait]
impl StartupHandler for Connection {
    async fn on_startup<C>(&self, client: &mut C, message: PgWireFrontendMessage) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let fatal = |error: Error| told("FATAL", &error);
        let store = if let PgWireFrontendMessage::Startup(startup) = &message {
            protocol_negotiation(client, startup).await?;
            save_startup_parameters_to_metadata(client, startup);
            let Some(store) = self.server.without_password(client.is_secure()).await.map_err(fatal)? else {
                client.set_state(PgWireConnectionState::AuthenticationInProgress);
                // The members have bcrypt hashes, so they need the password itself.
                let question = PgWireBackendMessage::Authentication(Authentication::CleartextPassword);
                return Ok(client.send(question).await?);
            };
            store
        } else if let PgWireFrontendMessage::PasswordMessageFamily(message) = message {
            let name = client.metadata().get(METADATA_USER).cloned().unwrap_or_default();
            let login = Login::new(name, message.into_password()?.password);
            self.server.with_password(login).await.map_err(fatal)?
        } else {
            return Err(fatal(Error::Login("the client has not logged in")));
        };
        self.begin(store).map_err(fatal)?;
        let (pid, secret) = self.server.cancel_keys.generate(client);
        client.set_pid_and_secret_key(pid, secret.clone());
        let (connection, guard) = self.server.connections.register(pid, secret);
        client.session_extensions().insert(connection);
        client.session_extensions().insert(guard);
        let mut parameters = DefaultServerParameterProvider::default();
        parameters.server_version = catalog::VERSION.to_owned();
        parameters.is_superuser = false;
        finish_authentication(client, &parameters).await
    }
}
