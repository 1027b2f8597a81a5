//! Where a request to an S3 server names its bucket.

use super::variables::{Variables, check_host_part, switch};
use reqwest::Url;

/// Asks for the bucket in the host name, instead of in the path.
pub(super) const VIRTUAL_HOSTED: &str = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST";

/// Whether the environment asks for the bucket in the host name; `None`: it does not say.
///
/// # Errors
/// If the variable is no boolean.
pub fn virtual_hosted_style() -> Result<Option<bool>, String> {
    let variables = Variables::of_process();
    let value = variables.get(VIRTUAL_HOSTED);
    value.map(|value| switch(VIRTUAL_HOSTED, value)).transpose()
}

/// The URL of a bucket as a host below its server's. `None` for an IP address, which leaves only the path, as it does for `aws`.
///
/// `object_store` would call the endpoint itself, where the server takes the first folder for the bucket.
pub(super) fn virtual_host(endpoint: &str, bucket: &str) -> Result<Option<String>, String> {
    let mut url = Url::parse(endpoint).map_err(|error| format!("the endpoint is no URL: {error}"))?;
    // Only the server knows whether such an endpoint is its own name or the bucket's.
    let has_bucket = |server: &str| server.strip_prefix(bucket).is_some_and(|rest| rest.starts_with('.'));
    if url.path() != "/" || url.domain().is_some_and(has_bucket) {
        return Err(format!(
            "{VIRTUAL_HOSTED} puts the bucket's name before the endpoint's host, so the endpoint must neither begin with that \
             name nor have a path; name the server alone, or use the path style"
        ));
    }
    let Some(host) = url.domain().map(|server| format!("{bucket}.{server}")) else {
        return Ok(None);
    };
    check_host_part("the bucket", bucket)?;
    // Host names have no capitals, and the name without them is another bucket's.
    if url.set_host(Some(&host)).is_err() || url.domain() != Some(&host) {
        return Err(format!(
            "with {VIRTUAL_HOSTED}, the bucket's name must be in lower case"
        ));
    }
    Ok(Some(url.as_str().trim_end_matches('/').to_owned()))
}
