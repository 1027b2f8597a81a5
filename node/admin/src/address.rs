//! Checks of addresses that other programs connect to. An address is checked when it is configured; otherwise the
//! mistake shows only when a client or peer fails to connect. The crate `url` would mend what is refused here, and hide a
//! missing port.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv6Addr};

/// Longest host name (RFC 1035, section 2.3.4).
const HOST_BYTES_MAX: usize = 253;
/// Digits of the largest port.
const PORT_DIGITS_MAX: usize = 5;

/// Why an address cannot be connected to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// It begins with `http://` or the like, but only host and port are allowed.
    #[error("it has a scheme")]
    HasScheme,
    /// It begins with neither `http://` nor `https://`.
    #[error("it must begin with http:// or https://")]
    Scheme,
    /// It does not begin with `http://`, and TLS is not used there.
    #[error("it must begin with http://: members send to it without TLS")]
    PlainOnly,
    /// There is text after the port.
    #[error("it must end with the port: a path is not used")]
    Path,
    /// There is no port.
    #[error("it has no port")]
    NoPort,
    /// The port is not a number from 1 to 65535.
    #[error("its port must be a number from 1 to 65535")]
    Port,
    /// The host is empty.
    #[error("it has no host")]
    NoHost,
    /// An IPv6 address without brackets.
    #[error("an IPv6 address must be in brackets, as [fd00::1]:2379")]
    Brackets,
    /// The host is neither a valid host name nor an IP address.
    #[error("its host is neither a host name nor an IP address")]
    Host,
    /// `0.0.0.0` or `::`, which a client cannot connect to.
    #[error("its host means all addresses of a machine, and others need one of them")]
    Unspecified,
}

/// Checks that `text` is `HOST:PORT` with a host that a client can connect to.
///
/// # Errors
/// Says what is wrong with the text.
pub fn check_host_port(text: &str) -> Result<(), AddressError> {
    if text.contains("://") {
        return Err(AddressError::HasScheme);
    }
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (host, port) = rest.split_once(']').ok_or(AddressError::Host)?;
            host.parse::<Ipv6Addr>().map_err(|_| AddressError::Host)?;
            (host, port.strip_prefix(':').ok_or(AddressError::NoPort)?)
        }
        None => {
            let (host, port) = text.rsplit_once(':').ok_or(AddressError::NoPort)?;
            if host.contains(':') {
                return Err(AddressError::Brackets);
            }
            (host, port)
        }
    };
    if host.is_empty() {
        return Err(AddressError::NoHost);
    }
    match host.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => return Err(AddressError::Unspecified),
        Ok(_) => {}
        Err(_) if is_host_name(host) => {}
        Err(_) => return Err(AddressError::Host),
    }
    // `parse` also takes a sign, and any number of zeros in front.
    let digits = port.len() <= PORT_DIGITS_MAX && port.bytes().all(|byte| byte.is_ascii_digit());
    match port.parse::<u16>() {
        Ok(1..) if digits => Ok(()),
        Ok(_) | Err(_) => Err(AddressError::Port),
    }
}

/// Labels of letters, digits and `-`, separated by dots. `_` and a final dot are allowed too, because host names in use
/// have them.
fn is_host_name(host: &str) -> bool {
    let label = |label: &str| {
        let known = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        !label.is_empty() && label.bytes().all(known)
    };
    host.len() <= HOST_BYTES_MAX && host.strip_suffix('.').unwrap_or(host).split('.').all(label)
}

/// Checks that `text` is `http://HOST:PORT` or `https://HOST:PORT`, with a host that a client can connect to.
///
/// # Errors
/// Says what is wrong with the text.
pub fn check_url(text: &str) -> Result<(), AddressError> {
    host_port(text).map(|_| ())
}

/// Checks the URL of a collector of traces and metrics. It may have a path, and needs a port unless it is `https://`.
///
/// # Errors
/// Says what is wrong with the text.
pub fn check_collector(text: &str) -> Result<(), AddressError> {
    let path = text.match_indices('/').nth(2).map_or(text.len(), |(at, _)| at);
    let origin = &text[..path];
    match check_url(origin) {
        Err(AddressError::NoPort) if origin.starts_with("https://") => check_url(&format!("{origin}:443")),
        checked => checked,
    }
}

/// Takes `HOST:PORT` out of a URL that [`check_url`] accepts.
///
/// # Errors
/// Says what is wrong with the URL.
pub fn host_port(url: &str) -> Result<&str, AddressError> {
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    let rest = rest.ok_or(AddressError::Scheme)?;
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    if authority.contains(['/', '?', '#']) {
        return Err(AddressError::Path);
    }
    check_host_port(authority)?;
    Ok(authority)
}

/// A text with `***` for the user and password of each URL in it, to be logged or printed.
#[must_use]
pub fn without_passwords(text: &str) -> Cow<'_, str> {
    if !text.contains('@') {
        return Cow::Borrowed(text);
    }
    let (mut shown, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, after)) = rest.split_once("://") {
        shown.extend([before, "://"]);
        // In a list, a URL ends where the next one begins.
        let url = after.split("://").next().unwrap_or_default();
        let url = url
            .split(|c: char| c.is_whitespace() || c == '"')
            .next()
            .unwrap_or_default();
        // A password that is not encoded may have `/` and `@`, as AWS's keys do. Without a colon before it, a slash begins the path.
        let host = url.split('/').next().filter(|host| !host.contains(':'));
        let login = host.unwrap_or(url).rfind('@');
        shown.extend(login.map(|_| "***"));
        rest = &after[login.unwrap_or_default()..];
    }
    Cow::Owned(shown + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_login_of_a_url_is_hidden_and_nothing_else() {
        for (text, shown) in [
            ("http://user:secret@a:1 is down", "http://***@a:1 is down"),
            (r#"{"url":"https://secret@a/b@c"}"#, r#"{"url":"https://***@a/b@c"}"#),
            ("s3://KEY:se/cr@et@bucket/folder", "s3://***@bucket/folder"),
            ("http://a:1,http://u:secret@b:2", "http://a:1,http://***@b:2"),
            ("app@orders at http://a:1 as b@c", "app@orders at http://a:1 as b@c"),
            ("s3://bucket/ann@example.com", "s3://bucket/ann@example.com"),
        ] {
            assert_eq!(without_passwords(text), shown);
        }
    }

    #[test]
    fn what_others_can_connect_to_is_accepted() {
        for text in [
            "orders-0.orders-peers.shop.svc:2379",
            "localhost:1",
            "my_host.example.:65535",
            "10.0.0.1:2379",
            "[fd00::1]:2379",
        ] {
            assert_eq!(check_host_port(text), Ok(()), "{text}");
            assert_eq!(host_port(&format!("http://{text}")), Ok(text));
            assert_eq!(host_port(&format!("https://{text}/")), Ok(text));
        }
    }

    #[test]
    fn other_addresses_are_refused_with_the_reason() {
        for (text, error) in [
            ("http://foo", AddressError::NoPort),
            ("http://[::1]", AddressError::NoPort),
            ("http://a b:1", AddressError::Host),
            ("http://user@a:1", AddressError::Host),
            ("http://a..b:1", AddressError::Host),
            ("http://[a]:1", AddressError::Host),
            ("http://foo:2379/path", AddressError::Path),
            ("http://:2379", AddressError::NoHost),
            ("http://fe80::1:2379", AddressError::Brackets),
            ("http://foo:0", AddressError::Port),
            ("http://foo:+1", AddressError::Port),
            ("http://foo:002379", AddressError::Port),
            ("http://foo:65536", AddressError::Port),
            ("http://foo:", AddressError::Port),
            ("http://0.0.0.0:2379", AddressError::Unspecified),
            ("http://[::]:2379", AddressError::Unspecified),
            ("https://foo", AddressError::NoPort),
            ("unix://foo:1", AddressError::Scheme),
            ("foo:1", AddressError::Scheme),
            ("", AddressError::Scheme),
        ] {
            assert_eq!(check_url(text), Err(error), "{text}");
        }
        assert_eq!(check_host_port("http://a:1"), Err(AddressError::HasScheme));
        assert_eq!(check_collector("https://a/otlp"), Ok(()));
        assert_eq!(check_collector("http://a/otlp"), Err(AddressError::NoPort));
        assert_eq!(check_collector("http://a:1"), Ok(()));
    }
}
