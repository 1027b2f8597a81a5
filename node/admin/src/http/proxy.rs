//! The proxy for an API server, as kubectl chooses it. kube 5.0 compares `NO_PROXY` with the proxy instead of the server.

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;

/// Corrects the proxy that kube has `chosen` for a server. One from the kubeconfig stays, and so does none inside a pod.
#[must_use]
pub fn kubernetes_proxy(server: &Uri, chosen: Option<Uri>) -> Option<Uri> {
    let variable = |name: &str| {
        let values = [name, &name.to_lowercase()].map(std::env::var);
        values
            .into_iter()
            .flatten()
            .find(|value| !value.is_empty())
            .unwrap_or_default()
    };
    let proxy = variable("HTTPS_PROXY");
    let stays = match &chosen {
        Some(chosen) => proxy.parse::<Uri>().ok().as_ref() != Some(chosen),
        None => !variable("KUBERNETES_SERVICE_HOST").is_empty(),
    };
    if stays {
        chosen
    } else {
        choose(server, &proxy, &variable("NO_PROXY"))
    }
}

fn choose(server: &Uri, proxy: &str, excluded: &str) -> Option<Uri> {
    if excluded == "*" {
        return None;
    }
    // Go also takes `*.example.com` and `HOST:PORT`, and never uses a proxy for loopback.
    let port = format!(":{},", server.port_u16().unwrap_or(443));
    let excluded = format!("{excluded},localhost,127.0.0.0/8,::1")
        .replace("*.", ".")
        .replace(&port, ",");
    Matcher::builder()
        .https(proxy)
        .no(excluded)
        .build_lossy()
        .intercept(server)?;
    let scheme = if proxy.contains("://") { "" } else { "http://" };
    format!("{scheme}{proxy}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_about_the_server() {
        for (server, excluded, is_proxied) in [
            ("https://api.test", "", true),
            ("https://api.test", "proxy.test", true),
            ("https://api.test", "other.test, api.test", false),
            ("https://api.test", "*.test", false),
            ("https://api.test:6443", "api.test:6443", false),
            ("https://api.test", "api.test:6443", true),
            ("https://10.0.0.1", "10.0.0.0/8", false),
            ("https://10.0.0.1", "*", false),
            ("https://127.0.0.1:6443", "", false),
        ] {
            let expected = is_proxied.then(|| Uri::from_static("http://proxy.test:3128"));
            let chosen = choose(&Uri::from_static(server), "proxy.test:3128", excluded);
            assert_eq!(chosen, expected, "{server} {excluded}");
        }
    }
}
