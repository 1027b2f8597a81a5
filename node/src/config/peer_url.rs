//! etcd's peer URLs, and the addresses that members record for them: `HOST:PORT`, or `unix://FILE`. An address says nothing of TLS.

use althing_admin::address::{AddressError, host_port};

const UNIX: &str = "unix://";
/// The size of `sun_path`, less its final zero.
const FILE_BYTES_MAX: usize = 107;

/// The file of a URL for a Unix socket, and whether TLS is spoken there. As in etcd, `unix://localhost:2379` is the file `localhost:2379` in
/// the working directory.
pub(crate) fn unix_socket(url: &str) -> Option<(bool, &str)> {
    let (scheme, file) = url.split_once(':')?;
    let has_tls = match scheme {
        "unix" => false,
        "unixs" => true,
        _ => return None,
    };
    Some((has_tls, file.strip_prefix("//").unwrap_or(file)))
}

pub(crate) fn address_of(url: &str) -> Result<String, AddressError> {
    match unix_socket(url) {
        Some((_, "")) => Err(AddressError::NoHost),
        Some((_, file)) if file.len() > FILE_BYTES_MAX => Err(AddressError::Host),
        Some((_, file)) => Ok(format!("{UNIX}{file}")),
        None => host_port(url).map(str::to_owned),
    }
}

pub(crate) fn has_tls(url: &str) -> bool {
    url.starts_with("https:") || url.starts_with("unixs:")
}

pub(crate) fn socket_file(address: &str) -> Option<&str> {
    address.strip_prefix(UNIX)
}

/// `scheme` is `http` or `https`.
pub(crate) fn url_of(scheme: &str, address: &str) -> String {
    match socket_file(address) {
        Some(file) => format!("{}://{file}", scheme.replace("http", "unix")),
        None => format!("{scheme}://{address}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_gives_its_url_back() {
        for (scheme, url) in [
            ("http", "http://unix:1"),
            ("http", "unix://a:1"),
            ("https", "unixs:///run/a"),
        ] {
            assert_eq!(url_of(scheme, &address_of(url).unwrap()), url);
        }
    }
}
