//! Sample users and roles.

use althing_proto::authpb::{Permission, permission};
use althing_proto::etcdserverpb as pb;
use althing_proto::etcdserverpb::auth_client::AuthClient;
use tonic::Code;
use tonic::transport::Channel;

use crate::keyspace::KeyspaceClient;

/// Each user has a role of the same name, and its name as its password.
pub(crate) const ROOT: &str = "root";
/// May use only keys that begin with `a`.
const APP: &str = "app";

impl KeyspaceClient {
    fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }

    pub(crate) async fn write_users(&self) {
        let mut auth = self.auth();
        for name in [ROOT, APP] {
            let user = pb::AuthUserAddRequest {
                name: name.into(),
                password: name.into(),
                ..Default::default()
            };
            auth.user_add(user).await.unwrap();
            auth.role_add(pb::AuthRoleAddRequest { name: name.into() })
                .await
                .unwrap();
            let grant = pb::AuthUserGrantRoleRequest {
                user: name.into(),
                role: name.into(),
            };
            auth.user_grant_role(grant).await.unwrap();
        }
        let perm = Some(Permission {
            perm_type: permission::Type::Readwrite.into(),
            key: "a".into(),
            range_end: "b".into(),
        });
        let grant = pb::AuthRoleGrantPermissionRequest { name: APP.into(), perm };
        auth.role_grant_permission(grant).await.unwrap();
    }

    /// This stores the key that signs tokens, so the volume must not be recorded afterwards.
    pub(crate) async fn enable_auth(&self) {
        self.auth().auth_enable(pb::AuthEnableRequest {}).await.unwrap();
    }

    pub(crate) async fn login(&self, name: &str) -> Self {
        let login = pb::AuthenticateRequest {
            name: name.into(),
            password: name.into(),
        };
        let token = self.auth().authenticate(login).await.unwrap().into_inner().token;
        Self {
            channel: self.channel.clone(),
            token: Some(token),
        }
    }

    pub(crate) async fn users(&self) -> Vec<String> {
        let (mut auth, mut lines) = (self.auth(), Vec::new());
        let users = auth.user_list(self.request(pb::AuthUserListRequest {})).await.unwrap();
        for name in users.into_inner().users {
            let request = self.request(pb::AuthUserGetRequest { name: name.clone() });
            let roles = auth.user_get(request).await.unwrap().into_inner().roles;
            lines.push(format!("user {name}: {}", roles.join(" ")));
        }
        let roles = auth.role_list(self.request(pb::AuthRoleListRequest {})).await.unwrap();
        for role in roles.into_inner().roles {
            lines.push(format!("role {role}"));
            let request = self.request(pb::AuthRoleGetRequest { role: role.clone() });
            for perm in auth.role_get(request).await.unwrap().into_inner().perm {
                let (start, end) = (perm.key.escape_ascii(), perm.range_end.escape_ascii());
                lines.push(format!("role {role}: {} on {start}..{end}", perm.perm_type));
            }
        }
        lines
    }

    pub(crate) async fn assert_permissions_hold(&self) {
        let app = self.login(APP).await;
        app.put("a/allowed", "").await.unwrap();
        assert_eq!(
            app.put("x/denied", "").await.unwrap_err().code(),
            Code::PermissionDenied
        );
    }
}
