//! `object_store`'s reqwest client, with whole bodies. reqwest follows no redirect with a streamed request, and `object_store`
//! neither bounds a listing nor repeats one that breaks off.

use crate::storage::READ_BYTES_MAX;
use althing_admin::http::HostResolver;
use async_trait::async_trait;
use http_body_util::{BodyExt, Limited};
use object_store::ClientOptions;
use object_store::client::{
    DnsFuture, DnsResolver, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpService, ReqwestConnector,
};
use std::sync::Arc;

/// Makes the clients for objects and for credentials.
#[derive(Debug)]
pub(super) struct BufferingConnector;

impl HttpConnector for BufferingConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        althing_admin::http::install_crypto_provider();
        let options = options.clone().with_dns_resolver(Arc::new(BucketResolver));
        let client = ReqwestConnector::default().connect(&options)?;
        Ok(HttpClient::new(BufferingClient(client)))
    }
}

#[derive(Debug)]
struct BucketResolver;

impl DnsResolver for BucketResolver {
    fn resolve(&self, host: &str) -> DnsFuture {
        let found = HostResolver::lookup(host);
        Box::pin(async move { Ok(found.await?.map(|address| address.ip()).collect()) })
    }
}

#[derive(Debug)]
struct BufferingClient(HttpClient);

#[async_trait]
impl HttpService for BufferingClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        // The client would panic. A file of credentials can name a URL too.
        reqwest::Url::parse(&head.uri.to_string()).map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        let request = HttpRequest::from_parts(head, body.collect().await?.to_bytes().into());
        let (head, body) = self.0.execute(request).await.map_err(repeatable)?.into_parts();
        let body = Limited::new(body, READ_BYTES_MAX as usize).collect().await;
        let body = body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?;
        Ok(HttpResponse::from_parts(head, body.to_bytes().into()))
    }
}

/// Every request of a backup may be repeated, also one that the server may have got.
fn repeatable(error: HttpError) -> HttpError {
    if matches!(error.kind(), HttpErrorKind::Interrupted | HttpErrorKind::Unknown) {
        return HttpError::new(HttpErrorKind::Request, error);
    }
    error
}
