//! Where a restore or an import puts its keys: into a stage, or into the keyspace itself where there can be none.

use std::rc::Rc;
use std::time::Duration;

use althing_admin::load::OPEN_KEYSPACE;
use althing_admin::staging::{FreezeRequest, LoadPhase, StageRequest};
use althing_admin::tenants::{TenantList, TenantPhase};
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::stage::Stage;
use althing_backup::work::Clients;
use althing_backup::{LoginNeed, Revision, Target};
use althing_crds::names::DEFAULT_KEYSPACE;
use serde::de::DeserializeOwned;

use super::failure::Failure;
use super::notes::{NotedStage, Notes};
use super::reach::Reach;
use super::stages::{Stages, new_key, open_stage, swap_unsaved};
use crate::error::Error;

pub(super) const LIST_PAUSE: Duration = Duration::from_millis(250);

/// The tenants, for a load of one keyspace. It refuses `default` if the client ports lead to another.
pub(super) async fn tenants_for_one(reach: &Reach) -> Result<TenantList, Failure> {
    let is_default = reach.keyspace == DEFAULT_KEYSPACE;
    let list = reach.target()?.tenants().await?;
    if is_default
        && list.tenants.len() > 1
        && let Some(id) = reach.answering_keyspace().await
        && let Some(other) = list
            .tenants
            .iter()
            .find(|other| other.keyspace_id == id && other.name != DEFAULT_KEYSPACE)
    {
        return Err(Failure::refusal(format!(
            "--endpoint leads to the keyspace {0}, and this would load default; nothing was changed\n  add --keyspace {0}",
            other.name
        )));
    }
    if list.named(&reach.keyspace).is_none() {
        eprintln!(
            "warning: there is no keyspace {} yet, so this creates one",
            reach.keyspace
        );
    }
    Ok(list)
}

/// A load in place that was interrupted before an upgrade ends in place.
pub(super) fn is_staged(list: &TenantList, keyspace: &str) -> bool {
    let is_closed = list
        .named(keyspace)
        .is_some_and(|tenant| tenant.phase == TenantPhase::Loading);
    keyspace != DEFAULT_KEYSPACE && !(is_closed && Notes::exist(&list.cluster, keyspace))
}

pub(super) fn stage_request(list: &TenantList, keyspace: &str, uid: Option<String>) -> Result<StageRequest, Error> {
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
pub(super) async fn check_login(target: &AdminTarget, need: LoginNeed, no_login_needed: bool) -> Result<bool, Failure> {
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
    Err(Failure::refusal(format!("{} is not loaded: {why}", target.keyspace)))
}

/// What is loaded.
pub(super) struct Origin {
    /// Tells these keys from others.
    pub(super) description: String,
    /// The tenant that they bring back.
    pub(super) uid: Option<String>,
    pub(super) is_resumable: bool,
    /// From [`check_login`].
    pub(super) needs_login: bool,
}

pub(super) enum Destination {
    Staged(Rc<Stage>),
    InPlace(Box<AdminTarget>),
}

impl Destination {
    /// Also returns how far an interrupted load of the same keys into it is.
    pub(super) async fn open<P: DeserializeOwned>(
        reach: &Reach,
        list: &TenantList,
        stages: &Stages,
        origin: Origin,
    ) -> Result<(Self, Notes, Option<P>), Error> {
        if !is_staged(list, &reach.keyspace) {
            let mut target = reach.target()?;
            target.needs_login = origin.needs_login;
            let (notes, place) = Notes::find(&mut target, origin.description).await?;
            return Ok((Self::InPlace(Box::new(target)), notes, place));
        }
        let (mut notes, place) = Notes::find_staged(&list.cluster, &reach.keyspace, origin.description);
        let stage = stages.add(reach, origin.is_resumable)?;
        let mut request = stage_request(list, &reach.keyspace, origin.uid)?;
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
                return Ok((Self::Staged(stage), notes, place));
            }
            notes.end()?;
            stage.cancel().await?;
        }
        let stage = stages.add(reach, origin.is_resumable)?;
        let id = open_stage(&stage, &request).await?.id;
        notes.stage = Some(NotedStage { key: request.key, id });
        notes.witness = Default::default();
        Ok((Self::Staged(stage), notes, None))
    }

    pub(super) fn target(&self) -> &dyn Target {
        match self {
            Self::Staged(stage) => &**stage,
            Self::InPlace(target) => &**target,
        }
    }

    /// Lets the finished load serve. A swap may raise its revision, and keeps the users that the keyspace has.
    pub(super) async fn serve(
        &self,
        keyspace: &str,
        revision: Revision,
        clients: Clients,
    ) -> Result<(Revision, Clients), Failure> {
        let Self::Staged(stage) = self else {
            return Ok((revision, clients));
        };
        let freeze = FreezeRequest {
            keep_users: true,
            ..FreezeRequest::default()
        };
        let revision = swap_unsaved(stage, freeze, keyspace).await?;
        Ok((revision, if stage.has_logins() { Clients::Users } else { clients }))
    }
}
