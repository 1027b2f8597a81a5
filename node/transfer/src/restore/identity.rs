//! Backups of one tenant go to another of its name only if a person names their UID.
//!
//! A recovery needs none: its keyspace never had a key, and nothing tells it from the saved tenant.

use althing_admin::tenants::{TenantInfo, TenantList};
use althing_admin::{DEFAULT_KEYSPACE, KeyspaceStatus};
use althing_backup::BackupError;
use althing_backup::lineage::{Lineage, SavedTenant};
use althing_backup::owners::{Folder, name_of};

use super::folders::owner;
use super::{RestoreRequest, RestoreScope};

/// The keyspace that is loaded.
#[derive(Clone, Copy)]
pub(super) struct LoadTarget<'a> {
    pub(super) list: &'a TenantList,
    pub(super) keyspace: &'a str,
    /// Who is given its credentials, if that is recorded.
    pub(super) recipients: Option<&'a [String]>,
}

pub(crate) fn recipients(keyspace: Option<&KeyspaceStatus>) -> Option<&[String]> {
    keyspace?.access.as_ref()?.recipients.as_deref()
}

/// Whether a keyspace's credentials go to a Secret that has not had the saved tenant's.
pub(crate) fn has_other_recipients(saved: Option<&[String]>, recipients: Option<&[String]>) -> bool {
    let both = recipients.zip(saved);
    both.is_some_and(|(own, saved)| own.iter().any(|recipient| !saved.contains(recipient)))
}

/// Refuses the backups that `cluster` has written into a folder, if they are not of the tenant that the request means.
pub(super) async fn check(
    request: &RestoreRequest,
    lineage: &mut Lineage<'_>,
    target: LoadTarget<'_>,
    folder: &Folder,
    cluster: &str,
) -> Result<(), BackupError> {
    let LoadTarget { list, keyspace, .. } = target;
    let is_saved = |tenant: &TenantInfo| folder.is_of(cluster, owner(list, tenant));
    let uid = folder.uid(cluster).filter(|_| request.tenant.is_none());
    let Some(uid) = uid.filter(|_| !list.tenants.iter().any(is_saved)) else {
        return Ok(());
    };
    let replaces = matches!(request.scope, RestoreScope::Rollback(_));
    // A cluster has one `default`, which no restore gives its UID.
    let is_default = folder.tenant_name(cluster).unwrap_or(name_of(folder.name())) == DEFAULT_KEYSPACE;
    if is_default && !(replaces && keyspace == DEFAULT_KEYSPACE && request.history.is_none()) {
        return Ok(());
    }
    let mut saved = lineage.tenant(folder, cluster, &uid).await?;
    // The cluster knows more than its backups.
    if let Some(purged) = list.purged.iter().find(|purged| purged.uid == uid) {
        (saved.name, saved.has_left) = (purged.name.clone(), true);
    }
    saved.has_left |= list.departures.iter().any(|departure| departure.uid == uid)
        || folder.uid(&list.cluster).as_ref() == Some(&uid);
    // Else the request names a rollback's saved copy, for a keyspace of a third name.
    let is_meant = saved.name == keyspace || saved.name == name_of(folder.name());
    match objection(&saved, target, replaces).filter(|_| is_meant) {
        None => Ok(()),
        Some(why) => Err(BackupError::NoBackup {
            what: format!(
                "these backups are of tenant {uid}, {why}; its keys are not loaded\n  if they are not another customer's, restore with \
                 --keyspace {keyspace} --tenant {uid}. In Kubernetes, that is spec.tenantUID of a layout, and savedTenant of a rollback"
            ),
        }),
    }
}

/// Why a tenant that is not in the cluster is not the one that its name means. Pure.
fn objection(saved: &SavedTenant, target: LoadTarget<'_>, replaces: bool) -> Option<String> {
    let name = &saved.name;
    let present = target.list.named(name).map(|tenant| &tenant.uid);
    let is_target = present.is_some() && name == target.keyspace;
    let why = if saved.successor.is_some() || saved.has_left && present.is_some() {
        "which is purged, is deleted or has moved"
    } else if is_target && replaces {
        "which is not the one to roll back"
    } else if is_target && has_other_recipients(saved.recipients.as_deref(), target.recipients) {
        "which was given to other Secrets"
    } else {
        return None;
    };
    Some(format!(
        "{why}, and {name} is now tenant {}",
        present.or(saved.successor.as_ref())?
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recovery_and_a_copy_need_no_uid() {
        let secrets = |names: &[&str]| Vec::from_iter(names.iter().map(|name| (*name).to_owned()));
        let lost = SavedTenant {
            name: "blue".to_owned(),
            recipients: Some(secrets(&["first/etcd", "blue-keyspace"])),
            ..SavedTenant::default()
        };
        let purged = SavedTenant {
            has_left: true,
            ..lost.clone()
        };
        let succeeded = SavedTenant {
            successor: Some("a-3".to_owned()),
            ..lost.clone()
        };
        // Whether the cluster has a `blue`, the keyspace to load, its recipient, and whether it is rolled back.
        for (saved, has_blue, keyspace, recipient, replaces, refusal) in [
            (&lost, true, "blue", "first/etcd", false, None),
            (&lost, true, "copy", "second/etcd", true, None),
            (&purged, false, "blue", "", false, None),
            (&lost, true, "blue", "second/etcd", false, Some("other Secrets")),
            (&lost, true, "blue", "first/etcd", true, Some("roll back")),
            (&purged, true, "blue", "first/etcd", false, Some("now tenant b-2")),
            (&purged, true, "copy", "first/etcd", false, Some("purged")),
            (&succeeded, false, "blue", "", false, Some("now tenant a-3")),
        ] {
            let blue = TenantInfo {
                name: "blue".to_owned(),
                uid: "b-2".to_owned(),
                ..TenantInfo::default()
            };
            let list = TenantList {
                tenants: has_blue.then_some(blue).into_iter().collect(),
                ..TenantList::default()
            };
            let target = LoadTarget {
                list: &list,
                keyspace,
                recipients: Some(&secrets(&[recipient])),
            };
            let said = objection(saved, target, replaces);
            assert_eq!(said.is_some(), refusal.is_some(), "{saved:?} into {keyspace}: {said:?}");
            assert!(said.unwrap_or_default().contains(refusal.unwrap_or_default()));
        }
    }
}
