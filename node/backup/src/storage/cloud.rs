//! S3 and servers that speak its protocol, Google Cloud Storage, and Azure Blob Storage.

mod addressing;
mod retry;
mod transport;
mod variables;

pub use addressing::virtual_hosted_style;
pub(super) use retry::{RetryPolicy, causes};
pub(super) use variables::Variables;

use super::Storage;
use crate::BackupError;
use addressing::VIRTUAL_HOSTED;
use althing_admin::address::without_passwords;
use althing_admin::http::{system_cas, with_causes};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::sync::Arc;
use std::time::Duration;
use transport::BucketConnector;

/// Names a file of CAs to trust instead of the system's, as it does for `aws`.
pub(super) const CA_BUNDLE: &str = "AWS_CA_BUNDLE";
/// `when_required` switches checksums off, as it does for `aws`.
pub(super) const CHECKSUMS: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";
/// A request with its response. An object of eight megabytes passes a line of one megabit a second in 70 seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// The longest name of an object, in all three services.
const NAME_BYTES_MAX: usize = 1024;

/// Makes the client for a bucket.
pub(super) type StoreFactory = fn(&str, &Variables, RetryPolicy) -> Result<Arc<dyn ObjectStore>, String>;

/// Opens `SCHEME://BUCKET/FOLDER`. It sends no request.
pub(super) fn open(
    url: &str,
    factory: StoreFactory,
    variables: &Variables,
    policy: RetryPolicy,
) -> Result<Storage, BackupError> {
    let refused = |why: String| BackupError::Storage {
        object: url.to_owned(),
        why,
    };
    let (scheme, place) = url.split_once("://").unwrap_or_default();
    let (bucket, folder) = place.split_once('/').unwrap_or((place, ""));
    // Ceph has `TENANT:BUCKET`.
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte);
    if bucket.contains('@') {
        return Err(BackupError::Storage {
            object: without_passwords(url).into_owned(),
            why: "credentials belong in the environment, not in the URL".to_owned(),
        });
    }
    if bucket.trim_matches('.').is_empty() || !bucket.bytes().all(is_allowed) {
        return Err(refused(format!(
            "{bucket:?} is not the name of a bucket; use {scheme}://BUCKET/FOLDER"
        )));
    }
    if place.len() > NAME_BYTES_MAX {
        return Err(refused(format!("it is longer than {NAME_BYTES_MAX} bytes")));
    }
    Ok(Storage {
        store: factory(bucket, variables, policy).map_err(refused)?,
        // What is no valid path, such as `a/../b`, is percent-encoded.
        root: Path::parse(folder).unwrap_or_else(|_| Path::from(folder)),
        local: None,
    })
}

pub(super) fn s3(bucket: &str, variables: &Variables, policy: RetryPolicy) -> Result<Arc<dyn ObjectStore>, String> {
    let cas = variables.get(CA_BUNDLE).map_or_else(|| Ok(system_cas()), read_cas)?;
    let mut builder = AmazonS3Builder::new()
        .with_client_options(client_options(variables.allows_http("AWS_")?))
        // Not every server has it, and a backup has few objects.
        .with_disable_bulk_delete(true);
    // Buckets with Object Lock refuse a put without a checksum.
    if !variables
        .get(CHECKSUMS)
        .is_some_and(|when| when.eq_ignore_ascii_case("when_required"))
    {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (key, value) in variables.settings("AWS_")? {
        builder = builder.with_config(key, value);
    }
    let endpoint = builder
        .get_config_value(&AmazonS3ConfigKey::S3Endpoint)
        .or_else(|| builder.get_config_value(&AmazonS3ConfigKey::Endpoint));
    if let Some(endpoint) = endpoint {
        if variables.is_on(VIRTUAL_HOSTED)? {
            builder = match addressing::virtual_host(&endpoint, bucket)? {
                Some(url) => builder.with_config(AmazonS3ConfigKey::S3Endpoint, url),
                None => builder.with_virtual_hosted_style_request(false),
            };
        }
    } else {
        variables::check_host_part("the bucket", bucket)?;
        variables.check_host_parts(&["AWS_REGION", "AWS_DEFAULT_REGION"])?;
    }
    shared(
        builder
            .with_bucket_name(bucket)
            .with_retry(policy.config())
            .with_http_connector(BucketConnector { cas, policy })
            .build(),
    )
}

pub(super) fn gcs(bucket: &str, variables: &Variables, policy: RetryPolicy) -> Result<Arc<dyn ObjectStore>, String> {
    let (cas, options) = (system_cas(), client_options(variables.allows_http("GOOGLE_")?));
    // Servers that imitate GCS may lack its batch endpoint.
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_client_options(options)
        .with_disable_bulk_delete(true);
    for (key, value) in variables.settings("GOOGLE_")? {
        builder = builder.with_config(key, value);
    }
    shared(
        builder
            .with_bucket_name(bucket)
            .with_retry(policy.config())
.with_http_connector(BucketConnector { cas, policy })
            .build(),
    )
    .map_err(|why| {
        if why.contains("external_account") {
            "credentials of the type external_account (workload identity federation) are not supported; use a service account's key, \
             or on GKE its workload identity, without GOOGLE_APPLICATION_CREDENTIALS"
                .to_owned()
        } else {
            why
        }
    })
}

pub(super) fn azure(
    container: &str,
    variables: &Variables,
    policy: RetryPolicy,
) -> Result<Arc<dyn ObjectStore>, String> {
    const ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
    if variables.get(ACCOUNT).is_none() {
        return Err(format!("set {ACCOUNT} to the container's storage account"));
    }
    variables.check_host_parts(&[ACCOUNT])?;
    // The library reads this one itself.
    variables.checked("AZURITE_BLOB_STORAGE_URL")?;
    let (cas, options) = (system_cas(), client_options(variables.allows_http("AZURE_")?));
    let mut builder = MicrosoftAzureBuilder::new().with_client_options(options);
    for prefix in ["AZURE_", "IDENTITY_ENDPOINT"] {
        for (key, value) in variables.settings(prefix)? {
            builder = builder.with_config(key, value);
        }
    }
    shared(
        builder
            .with_container_name(container)
            .with_retry(policy.config())
            .with_http_connector(BucketConnector { cas, policy })
            .build(),
    )
}

fn shared(built: object_store::Result<impl ObjectStore>) -> Result<Arc<dyn ObjectStore>, String> {
    Ok(Arc::new(built.map_err(|error| with_causes(&error))?))
}

fn client_options(allows_http: bool) -> ClientOptions {
    ClientOptions::new()
        .with_timeout(REQUEST_TIMEOUT)
        .with_allow_http(allows_http)
}

fn read_cas(file: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = std::fs::read(file).map_err(|error| format!("{CA_BUNDLE} names {file}: {error}"))?;
    let mut cas: Vec<_> = CertificateDer::pem_slice_iter(&pem).flatten().collect();
    cas.retain(|ca| althing_tls::CaBundle::new(vec![ca.clone()]).is_ok());
    if cas.is_empty() {
        return Err(format!("{CA_BUNDLE} names {file}: it has no certificate"));
    }
    Ok(cas)
}

#[cfg(test)]
mod tests;
