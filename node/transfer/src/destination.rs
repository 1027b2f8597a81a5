//! Where a restore or an import puts its keys: into a stage, which an interrupted command finds again.

use std::rc::Rc;
use std::time::Duration;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::load::OPEN_KEYSPACE;
use althing_admin::staging::{LoadPhase, StageRequest};
use althing_admin::tenants::TenantList;
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::stage::Stage;
use althing_backup::work::Clients;
use althing_backup::{LoginNeed, Revision};
use serde::de::DeserializeOwned;
use tracing::warn;

use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::say_if_slow;
use crate::resume_file::{ResumeFile, ResumedStage};
use crate::stages::{KEEP_USERS, StageGuard, new_key, open_stage, swap_unsaved};

pub(crate) const LIST_PAUSE: Duration = Duration::from_millis(250);

pub(crate) async fn list_tenants(target: &AdminTarget) -> Result<TenantList, TransferError> {
    Ok(say_if_slow(target.tenants(), "waits for the members' admin ports; check --admin").await?)
}

/// The tenants, for a load of one keyspace. It refuses `default` if the client ports lead to another.
pub(crate) async fn tenants_for_one(endpoints: &Endpoints) -> Result<TenantList, TransferError> {
    let is_default = endpoints.keyspace == DEFAULT_KEYSPACE;
    let list = list_tenants(&endpoints.target()?).await?;
    if is_default
        && list.tenants.len() > 1
        && let Some(id) = endpoints.answering_keyspace().await
        && let Some(other) = list
            .tenants
            .iter()
            .find(|other| other.keyspace_id == id && other.name != DEFAULT_KEYSPACE)
    {
        return Err(TransferError::refusal(format!(
            "--endpoint leads to the keyspace {0}, and this would load default; nothing was changed\n  add --keyspace {0}",
            other.name
        )));
    }
    if is_default {
        check_default_replaceable(&list)?;
    } else if list.named(&endpoints.keyspace).is_none() {
        warn!(
            "there is no keyspace {} yet; a load that succeeds creates it",
            endpoints.keyspace
        );
    }
    Ok(list)
}

/// Refuses a load of `default` below the level at which members can replace it.
pub(crate) fn check_default_replaceable(list: &TenantList) -> Result<(), TransferError> {
    if list.is_closed_by_default() {
        return Ok(());
    }
    Err(TransferError::refusal(
        "the keyspace default is loaded only once all members run 0.2.0 or later, and a load that 0.1.1 has begun has ended or \
         been idle for 10 minutes; nothing was changed\n  finish the upgrade. If that is done, wait, or finish that load with the CLI of 0.1.1",
    ))
}

pub(crate) fn stage_request(
    list: &TenantList,
    keyspace: &str,
    uid: Option<String>,
) -> Result<StageRequest, TransferError> {
    let request = StageRequest {
        keyspace: keyspace.to_owned(),
        key: new_key()?,
        uid,
        replaces: list.named(keyspace).map(|tenant| tenant.keyspace_id),
        ..StageRequest::default()
    };
    Ok(request)
}

/// Refuses a load at once whose end the members would refuse, or could not guard. Returns whether they are to guard it.
pub(crate) async fn check_login(
    target: &AdminTarget,
    need: LoginNeed,
    no_login_needed: bool,
) -> Result<bool, TransferError> {
    let needs_login = need != LoginNeed::Open && !no_login_needed;
    if !needs_login || need == LoginNeed::WithUsers {
        return Ok(needs_login);
    }
    let why = if !target.tenants().await?.is_closed_by_default() {
        "the keys needed a login, their users do not come along, and members before 0.2.0 may serve them to everybody\n  \
         finish the upgrade. If the keys need no login here, or the keyspace asks for one already, add --no-login-needed, \
         or the field noLoginNeeded"
    } else if !target.is_protected().await? {
        OPEN_KEYSPACE
    } else {
        return Ok(true);
    };
    Err(TransferError::refusal(format!(
        "{} is not loaded: {why}",
        target.keyspace
    )))
}

/// What is loaded.
pub(crate) struct Origin {
    /// Tells these keys from others.
    pub(crate) description: String,
    /// The tenant that they bring back.
    pub(crate) uid: Option<String>,
    pub(crate) is_resumable: bool,
    /// From [`check_login`].
    pub(crate) needs_login: bool,
}

/// An open stage, and the note by which its load is resumed.
pub(crate) struct Destination {
    pub(crate) stage: Rc<Stage>,
    pub(crate) notes: ResumeFile,
    request: StageRequest,
}

impl Destination {
    /// Also returns how far an interrupted load of the same keys into it is.
    pub(crate) async fn open<P: DeserializeOwned>(
        endpoints: &Endpoints,
        list: &TenantList,
        stages: &StageGuard<'_>,
        origin: Origin,
    ) -> Result<(Self, Option<P>), TransferError> {
        let (mut notes, place) =
            ResumeFile::find(stages.frontend, &list.cluster, &endpoints.keyspace, origin.description);
        let stage = stages.add(endpoints, origin.is_resumable)?;
        let mut request = stage_request(list, &endpoints.keyspace, origin.uid)?;
        request.needs_login = origin.needs_login;
        if let Some(noted) = &notes.stage {
            let mut resumed = request.clone();
            resumed.key.clone_from(&noted.key);
            let load = stage.open(&resumed).await.inspect_err(|_| {
                if stage.is_refused() {
                    drop(notes.end());
                }
            })?;
            if load.id == noted.id && load.phase == LoadPhase::Filling {
                return Ok((
                    Self {
                        stage,
                        notes,
                        request: resumed,
                    },
                    place,
                ));
            }
            notes.end()?;
            stage.cancel().await?;
        }
        let stage = stages.add(endpoints, origin.is_resumable)?;
        let id = open_stage(&stage, &request).await?.id;
        notes.stage = Some(ResumedStage {
            key: request.key.clone(),
            id,
        });
        notes.fingerprint = Default::default();
        Ok((Self { stage, notes, request }, None))
    }

    /// Fails if the keyspace has got a key since the stage was opened, so that the swap would be refused.
    pub(crate) async fn check_unused(&self) -> Result<(), TransferError> {
        Ok(self.stage.check_unused(&self.request).await?)
    }

    /// Lets the finished load serve. Returns the revision that it goes on from, and whom it serves with the users that it has kept.
    pub(crate) async fn serve(&self, keyspace: &str, clients: Clients) -> Result<(Revision, Clients), TransferError> {
        self.notes.end()?;
        let revision = swap_unsaved(&self.stage, KEEP_USERS, keyspace).await?;
        Ok((
            revision,
            if self.stage.has_logins() {
                Clients::Users
            } else {
                clients
            },
        ))
    }
}
