//! What `kv` shows to members: a certificate, and the token of a user.

use althing_proto::etcdserverpb::AuthenticateRequest;
use althing_proto::etcdserverpb::auth_client::AuthClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::refused;
use crate::args::Credentials;
use crate::error::Error;

/// Adds the token of a user to requests, if there is one.
#[derive(Clone, Default)]
pub(super) struct Token(Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

fn unusable(message: &str) -> Error {
    Error::Refused {
        message: message.to_owned(),
        hint: "",
    }
}

impl Credentials {
    /// Reads the certificates.
    #[cfg(feature = "backup")]
    pub(super) fn tls(&self) -> Result<althing_backup::tls::Tls, Error> {
        let files = althing_transfer::Credentials {
            cacert: self.cacert.clone(),
            cert: self.cert.clone(),
            key: self.private_key.clone(),
            ..Default::default()
        };
        Ok(files.tls()?)
    }

    /// Logs the user in. Members without users need no token, as with etcdctl.
    pub(super) async fn log_in(&self, channel: &Channel) -> Result<Token, Error> {
        let Some(user) = &self.user else {
            return Ok(Token::default());
        };
        let (name, password) = user
            .split_once(':')
            .ok_or_else(|| unusable("a user is written NAME:PASSWORD"))?;
        let request = AuthenticateRequest {
            name: name.to_owned(),
            password: password.to_owned(),
        };
        let answer = match AuthClient::new(channel.clone()).authenticate(request).await {
            Err(status) if status.message().contains("authentication is not enabled") => return Ok(Token::default()),
            answer => answer.map_err(refused)?.into_inner(),
        };
        let token = answer.token.parse::<AsciiMetadataValue>();
        Ok(Token(Some(token.map_err(|_| unusable("the user's token is no text"))?)))
    }
}
