//! Which web pages may send requests: etcd's `--cors`.
//!
//! Only browsers name an origin. No page is served here, so a page is another site's, and the browser may show the certificate
//! of the person in front of it. So a page is refused unless the list has its origin. `*` stands for all pages, but not for
//! requests with a certificate: those need an origin by name.

use crate::auth::client_certificate::ClientCertificate;
use http::{HeaderMap, HeaderValue, Request, Uri, header};
use std::collections::BTreeSet;
use std::str::FromStr;

/// Stands for all pages.
const ALL: &str = "*";

/// The origins of the web pages whose requests are answered; of none by default.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Origins {
    all: bool,
    listed: BTreeSet<String>,
}

/// A part of a list that no browser sends as its page's origin.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0:?} is no origin such as https://example.com or http://localhost:8080, and not *")]
pub struct NoOrigin(String);

impl FromStr for Origins {
    type Err = NoOrigin;

    /// Reads a list with commas between origins.
    fn from_str(list: &str) -> Result<Self, NoOrigin> {
        let mut origins = Self::default();
        for part in list.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            if part == ALL {
                origins.all = true;
            } else {
                let origin = as_browsers_write(part).ok_or_else(|| NoOrigin(part.to_owned()))?;
                origins.listed.insert(origin);
            }
        }
        Ok(origins)
    }
}

/// In lower case, and without a port that the scheme has anyway.
fn as_browsers_write(origin: &str) -> Option<String> {
    let uri: Uri = origin.to_ascii_lowercase().parse().ok()?;
    let (scheme, authority) = (uri.scheme_str()?, uri.authority()?.as_str());
    // There are no patterns, and browsers send no path.
    if authority.contains(ALL) || uri.path_and_query()?.as_str() != "/" {
        return None;
    }
    let usual_port = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => "",
    };
    let authority = authority.strip_suffix(usual_port).unwrap_or(authority);
    Some(format!("{scheme}://{authority}"))
}

impl Origins {
    /// If the request comes from a page that may send it: the origin whose pages may read the answer.
    pub(crate) fn admit<B>(&self, request: &Request<B>) -> Option<HeaderValue> {
        if !self.all && self.listed.is_empty() {
            return None;
        }
        let origin = request.headers().get(header::ORIGIN)?;
        let certificate = request.extensions().get::<ClientCertificate>();
        if self.all && !certificate.is_some_and(ClientCertificate::is_verified) {
            return Some(HeaderValue::from_static(ALL));
        }
        let is_listed = origin.to_str().is_ok_and(|origin| self.listed.contains(origin));
        is_listed.then(|| origin.clone())
    }
}

/// Lets pages of an origin read an answer, with the same headers as etcd's.
pub(crate) fn allow(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    for (name, value) in [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE"),
        (
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            "accept, content-type, authorization",
        ),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_compared_as_browsers_write_them() {
        let list = "https://Example.com:443/, http://localhost:8080,chrome-extension://abc,,http://[::1]:80";
        let origins: Origins = list.parse().unwrap();
        let expected = [
            "chrome-extension://abc",
            "http://[::1]",
            "http://localhost:8080",
            "https://example.com",
        ];
        assert_eq!(origins.listed, BTreeSet::from(expected.map(str::to_owned)));
        assert!(!origins.all);
        for (list, wrong) in [
            ("example.com", "example.com"),
            ("*,https://example.com/app", "https://example.com/app"),
            ("https://*.example.com", "https://*.example.com"),
            ("null", "null"),
        ] {
            assert_eq!(list.parse::<Origins>(), Err(NoOrigin(wrong.to_owned())), "{list}");
        }
    }
}
