//! Checks the environment variables of a cloud's client. `object_store` puts them into URLs and headers, and panics if those
//! are invalid then.

use reqwest::Url;
use std::collections::BTreeMap;
use std::str::FromStr;

/// Variables that name the server of the objects.
const ENDPOINTS: [&str; 6] = [
    "AWS_ENDPOINT",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "GOOGLE_BASE_URL",
    "AZURE_ENDPOINT",
    "AZURE_STORAGE_ENDPOINT",
];
/// How the names of variables with a URL end.
const URLS: [&str; 6] = [
    "_ENDPOINT",
    "_URL",
    "_URL_S3",
    "_URL_STS",
    "_FULL_URI",
    "_AUTHORITY_HOST",
];
/// How the names of those end that the library checks itself: JSON, PEM, a proxy, a switch.
const UNCHECKED: [&str; 4] = [
    "_SERVICE_ACCOUNT_KEY",
    "_CA_CERTIFICATE",
    "_PROXY_URL",
    "_USE_FABRIC_ENDPOINT",
];

/// Environment variables. An empty one is not set. Without `Debug`, and errors quote no value: some are secrets.
pub(in crate::storage) struct Variables(pub(super) BTreeMap<String, String>);

impl Variables {
    pub(in crate::storage) fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        Self(
            std::env::vars_os()
                .map(|(name, value)| (text(name), text(value)))
                .collect(),
        )
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// A variable's value, if a request can carry it.
    pub(super) fn checked(&self, name: &str) -> Result<Option<&str>, String> {
        let is_among = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
        match self.get(name) {
            value if is_among(&UNCHECKED) => Ok(value),
            Some(value) if value.contains(char::is_control) => Err(format!(
                "{name} has a newline or another control character; `echo` adds one, `printf %s` does not"
            )),
            Some(value) if is_among(&URLS) && !is_base_url(value) => {
                Err(format!("{name} must be a URL such as https://HOST:PORT"))
            }
            value => Ok(value),
        }
    }

    /// The variables with a prefix that a builder of `object_store` knows, by its keys.
    pub(super) fn settings<K: FromStr>(&self, prefix: &str) -> Result<Vec<(K, &str)>, String> {
        let mut settings = Vec::new();
        for name in self.0.keys().filter(|name| name.starts_with(prefix)) {
            if let Ok(key) = name.to_ascii_lowercase().parse()
                && let Some(value) = self.checked(name)?
            {
                settings.push((key, value));
            }
        }
        Ok(settings)
    }

    pub(super) fn is_on(&self, name: &str) -> Result<bool, String> {
        self.get(name).map_or(Ok(false), |value| switch(name, value))
    }

    /// Names and values.
    fn endpoints(&self, prefix: &str) -> impl Iterator<Item = (&str, &str)> {
        let names = ENDPOINTS.into_iter().filter(move |name| name.starts_with(prefix));
        names.filter_map(|name| Some((name, self.get(name)?)))
    }

    /// Whether the endpoint asks for plain HTTP. Otherwise not even a redirect leads there.
    pub(super) fn allows_http(&self, prefix: &str) -> Result<bool, String> {
        let is_plain = |url: &str| Url::parse(url).is_ok_and(|url| url.scheme() == "http");
        let switch = format!("{prefix}ALLOW_HTTP");
        match self.endpoints(prefix).find(|(_, url)| is_plain(url)) {
            Some((name, _)) if self.get(&switch) == Some("false") => {
                Err(format!("{name} begins with http://, which {switch}=false forbids"))
            }
            plain => Ok(plain.is_some()),
        }
    }

    pub(super) fn check_host_parts(&self, names: &[&str]) -> Result<(), String> {
        let check = |name: &&str| self.get(name).map_or(Ok(()), |value| check_host_part(name, value));
        names.iter().try_for_each(check)
    }
}

/// Reads a boolean as `object_store` does.
pub(super) fn switch(name: &str, value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "1" | "on" | "yes" | "y" => Ok(true),
        "false" | "0" | "off" | "no" | "n" => Ok(false),
        _ => Err(format!("{name} must be true or false")),
    }
}

/// Checks what becomes a part of the server's name.
pub(super) fn check_host_part(what: &str, value: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if value.bytes().all(is_allowed) && is_base_url(&format!("https://{value}.example")) {
        return Ok(());
    }
    Err(format!("{what} must fit into a host name: letters, digits and hyphens"))
}

/// Whether a path can be appended. The library parses a URL with both crates.
fn is_base_url(text: &str) -> bool {
    let is_http = |uri: http::Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    text.parse().is_ok_and(is_http) && Url::parse(text).is_ok() && !text.contains(['?', '#'])
}
