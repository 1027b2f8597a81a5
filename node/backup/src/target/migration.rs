//! The client of both ends of a [migration](althing_admin::migration). Each call is repeated for a minute at most.

use super::admin::{AdminTarget, json};
use super::members::describe;
use crate::BackupError;
use althing_admin::migration::{
    self, DepartureAction, MigrationProgress, MigrationState, PreparationAction, SwitchRequest,
};
use althing_admin::staging::{LOAD_PATH, SWAP_PATH, SwapRequest};
use bytes::Bytes;
use http::Method;
use std::time::Duration;

impl AdminTarget {
    async fn ask(&self, method: Method, path: &str, body: Bytes) -> Result<MigrationState, BackupError> {
        match self
            .members
            .call(&method, &self.path(path), &body, Duration::ZERO)
            .await
        {
            Ok(response) => serde_json::from_slice(&response).map_err(|error| self.failed(error)),
            Err(refusal) => Err(self.failed(describe(refusal))),
        }
    }

    /// What the cluster knows of the keyspace's migrations.
    ///
    /// # Errors
    /// If the members refuse, or none leads.
    pub async fn migration(&self) -> Result<MigrationState, BackupError> {
        self.ask(Method::GET, migration::STATE_PATH, Bytes::new()).await
    }

    /// Takes a step at the source.
    ///
    /// # Errors
    /// The same.
    pub async fn depart(&self, action: DepartureAction) -> Result<MigrationState, BackupError> {
        self.ask(Method::POST, migration::DEPARTURE_PATH, json(&action)).await
    }

    /// Takes a step at the target.
    ///
    /// # Errors
    /// The same.
    pub async fn prepare(&self, action: PreparationAction) -> Result<MigrationState, BackupError> {
        self.ask(Method::POST, migration::PREPARATION_PATH, json(&action)).await
    }

    /// Tells the target how far its mover is.
    ///
    /// # Errors
    /// The same.
    pub async fn report(&self, progress: MigrationProgress) -> Result<MigrationState, BackupError> {
        self.ask(Method::PUT, migration::PROGRESS_PATH, json(&progress)).await
    }

    /// Tells the mover to switch.
    ///
    /// # Errors
    /// The same.
    pub async fn request_switch(&self, request: SwitchRequest) -> Result<MigrationState, BackupError> {
        self.ask(Method::PUT, migration::SWITCH_PATH, json(&request)).await
    }

    /// Swaps in a prepared load whose tenant is handed over.
    ///
    /// # Errors
    /// The same.
    pub async fn swap_prepared(&self, id: u32) -> Result<(), BackupError> {
        self.call(
            Method::POST,
            &SWAP_PATH.replace("{id}", &id.to_string()),
            &json(&SwapRequest::default()),
        )
        .await
        .map(drop)
    }

    /// Cancels a load, unless it is prepared or swapped in.
    ///
    /// # Errors
    /// The same.
    pub async fn cancel_load(&self, id: u32) -> Result<(), BackupError> {
        self.call(
            Method::DELETE,
            &LOAD_PATH.replace("{id}", &id.to_string()),
            &Bytes::new(),
        )
        .await
        .map(drop)
    }
}
