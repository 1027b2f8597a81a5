//! Checks a collector's URL, and takes its login out of it, so that no error and no log can quote that. Pure.

use data_encoding::BASE64;
use http::{HeaderValue, Uri};
use percent_encoding::percent_decode_str;

/// The URL without `USER:PASSWORD@`, and those as the value of `Authorization`; `None` if it cannot be used.
pub(super) fn split_login(url: &str, is_grpc: bool) -> Option<(String, Option<HeaderValue>)> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    // A password with a slash that is not encoded: its first part would be taken for the host.
    if path.contains('@') {
        return None;
    }
    let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let url = format!("{scheme}://{host}{path}");
    let uri: Uri = url.parse().ok()?;
    let is_usable = matches!(uri.scheme_str(), Some("http" | "https"))
        && (!is_grpc || uri.path() == "/")
        && reqwest::Url::parse(&url).is_ok();
    let authorization = (!login.is_empty()).then(|| {
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let login = Vec::from_iter(percent_decode_str(&format!("{user}:{password}")));
        let mut value = HeaderValue::try_from(format!("Basic {}", BASE64.encode(&login)))
            .expect("invariant: base64 has only visible characters");
        value.set_sensitive(true);
        value
    });
    is_usable.then_some((url, authorization))
}
