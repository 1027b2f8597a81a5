//! A load never lowers the protection of its keys, or of the keyspace that it replaces. Every load ends here, whoever drives it.

use super::{refused, router};
use crate::admin::Context;
use crate::admin::error::{ApiError, refuse};
use althing_admin::ProblemReason;
use althing_admin::load::{OPEN_KEYSPACE, UsersAnswer};
use althing_shard::map::KeyspaceId;
use althing_shard::meta::tenants::TenantMap;

/// Which clients a keyspace serves, or a staged one after its swap.
pub(super) async fn of_keyspace(
    context: &Context,
    map: TenantMap<'_>,
    id: KeyspaceId,
) -> Result<UsersAnswer, ApiError> {
    let users = router(context, id).users().await.map_err(|error| refused(&error))?;
    Ok(UsersAnswer {
        users: users.users().len() as u64,
        enabled: users.enabled(),
        is_protected: users.enabled() || map.needs_own_certificate(id),
    })
}

/// Whether a load gets the users of the keyspace that it replaces, by whether each has authentication on.
fn keeps_users(is_rollback: bool, present: bool, loaded: bool) -> bool {
    if present == loaded { is_rollback } else { present }
}

/// Gives a load its final users, and checks it. The keyspace that it replaces is frozen, so those of that one stay as they are.
pub(in crate::admin) async fn settle(context: &Context, map: TenantMap<'_>, id: KeyspaceId) -> Result<(), ApiError> {
    let load = map.load(id)?;
    if let Some(replaced) = load.replaces {
        let (staged, replaced) = (router(context, id), router(context, replaced));
        let users = tokio::try_join!(replaced.users(), staged.users());
        let (present, loaded) = users.map_err(|error| refused(&error))?;
        if keeps_users(load.order.is_some(), present.enabled(), loaded.enabled()) {
            staged.copy_users(&replaced).await.map_err(|error| refused(&error))?;
        }
    }
    if load.needs_login && !of_keyspace(context, map, id).await?.is_protected {
        return Err(refuse(ProblemReason::Invalid, OPEN_KEYSPACE));
    }
    Ok(())
}
