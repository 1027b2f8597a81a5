//! What the HTTP clients of all binaries share.
//!
//! Every client starts from [`builder`] or [`direct`]. With the feature `tls`, reqwest's own constructors panic until a
//! provider of cryptography is installed, and fail on a machine without CA certificates, such as the images.

#[cfg(feature = "tls")]
mod fixed_name;
mod proxy;
mod resolver;

#[cfg(feature = "tls")]
pub use fixed_name::FixedNameVerifier;
pub use proxy::kubernetes_proxy;
pub use resolver::HostResolver;

use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, Response};
#[cfg(feature = "tls")]
use rustls::pki_types::CertificateDer;
use std::error::Error;

/// Starts a client that follows redirects and uses the environment's proxy. It trusts no CA yet.
pub fn builder() -> ClientBuilder {
    let builder = ClientBuilder::new().dns_resolver(HostResolver);
    #[cfg(feature = "tls")]
    let builder = {
        install_crypto_provider();
        builder.tls_certs_only([])
    };
    builder
}

/// Starts a client for members. They are reached without a proxy, as by gRPC, and never redirect.
pub fn direct() -> ClientBuilder {
    builder().no_proxy().redirect(Policy::none())
}

/// Makes ring the process's provider of cryptography, unless it has one. For libraries that build their own clients.
#[cfg(feature = "tls")]
#[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
pub fn install_crypto_provider() {
    // The only error is that there is one already.
    drop(rustls::crypto::ring::default_provider().install_default());
}

/// The machine's CA certificates, or Mozilla's if it has none, as in the images.
#[cfg(feature = "tls")]
#[must_use]
pub fn system_cas() -> Vec<CertificateDer<'static>> {
    usable_or_mozillas(rustls_native_certs::load_native_certs().certs)
}

#[cfg(feature = "tls")]
fn usable_or_mozillas(mut found: Vec<CertificateDer<'static>>) -> Vec<CertificateDer<'static>> {
    found.retain(|certificate| rustls::RootCertStore::empty().add(certificate.clone()).is_ok());
    if found.is_empty() {
        return webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec();
    }
    found
}

/// Reads the body of a response.
///
/// # Errors
/// If it breaks off, or is longer than `bytes_max`.
pub async fn read_body(mut response: Response, bytes_max: usize) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(describe)? {
        if body.len() + chunk.len() > bytes_max {
            return Err(format!("the response is longer than {bytes_max} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Why a request failed, without its URL. reqwest's own message says only `error sending request`.
#[must_use]
pub fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    with_causes(error.source().unwrap_or(&error))
}

/// An error and those of its causes that it does not quote itself, on one line.
#[must_use]
pub fn with_causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.map(ToString::to_string).fold(error.to_string(), |text, cause| {
        if text.contains(&cause) {
            text
        } else {
            format!("{text}: {cause}")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(feature = "tls")]
    #[test]
    fn only_a_machine_without_usable_cas_trusts_mozillas() {
        let mozillas = webpki_root_certs::TLS_SERVER_ROOT_CERTS;
        let garbage = CertificateDer::from_slice(b"no certificate");
        assert_eq!(usable_or_mozillas(vec![garbage.clone()]).len(), mozillas.len());
        assert_eq!(usable_or_mozillas(vec![garbage, mozillas[0].clone()]).len(), 1);
    }

    #[test]
    fn a_body_is_read_up_to_its_bound() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let read = |bytes_max| runtime.block_on(read_body(http::Response::new("four").into(), bytes_max));
        assert_eq!(read(4).unwrap(), b"four");
        assert_eq!(read(3).unwrap_err(), "the response is longer than 3 bytes");
    }
}
