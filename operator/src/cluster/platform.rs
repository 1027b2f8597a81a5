//! Asks what the platform decides about pods.

use std::time::Duration;

use kube::Client;

use crate::error::is_forbidden;
use crate::settings::MemberUser;

/// The API group of OpenShift's security policies, which give each namespace its users.
const OPENSHIFT: &str = "security.openshift.io";
/// The pause between two questions while the API server does not answer.
const PAUSE: Duration = Duration::from_secs(2);

/// The user of the members' processes. Asks until there is an answer, because after a wrong guess OpenShift would
/// refuse every new pod.
pub(crate) async fn member_user(client: &Client, declared: MemberUser) -> MemberUser {
    match declared {
        MemberUser::Fixed | MemberUser::Assigned => return declared,
        MemberUser::Auto => {}
    }
    loop {
        match client.list_api_groups().await {
            Ok(found) if found.groups.iter().any(|group| group.name == OPENSHIFT) => {
                tracing::info!("the platform assigns users: members' pods name none");
                return MemberUser::Assigned;
            }
            Ok(_) => return MemberUser::Fixed,
            Err(error) if is_forbidden(&error) => {
                tracing::warn!(%error, "the operator may not ask whether the platform assigns users; set ALTHING_MEMBER_USER=assigned if it does");
                return MemberUser::Fixed;
            }
            Err(error) => {
                tracing::warn!(%error, "the API server does not answer whether the platform assigns users; asking again")
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
