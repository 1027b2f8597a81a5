//! Keys and signatures of OpenSSL. No key belongs in the repository, so OpenSSL makes them when a test first needs one.
//! Its signatures show that we also read tokens that ring has not signed.

use std::fs;
use std::process::Command;
use std::sync::LazyLock;

/// A public and a private key, as their files have them.
type Pair = (&'static [u8], &'static [u8]);

const NEW_RSA: &str = "genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:2048";

/// A certificate, and a private key in PKCS#1.
pub(super) static RSA: LazyLock<Pair> = LazyLock::new(|| {
    let key = openssl("pkey -traditional -in key", &[("key", openssl(NEW_RSA, &[]))]);
    let certificate = openssl("req -x509 -new -key key -subj /CN=althing", &[("key", key)]);
    (certificate, key)
});
/// A private key of another pair, in PKCS#8 as the following ones.
pub(super) static OTHER: LazyLock<&[u8]> = LazyLock::new(|| openssl(NEW_RSA, &[]));
pub(super) static P384: LazyLock<Pair> =
    LazyLock::new(|| pair(openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384", &[])));
pub(super) static ED25519: LazyLock<Pair> = LazyLock::new(|| pair(openssl("genpkey -algorithm ED25519", &[])));
/// The private key is in SEC 1, behind the name of its curve.
pub(super) static P256: LazyLock<Pair> = LazyLock::new(|| pair(openssl("ecparam -genkey -name prime256v1", &[])));
/// For HMAC.
pub(super) static SECRET: LazyLock<&[u8]> = LazyLock::new(|| openssl("rand 64", &[]));

fn pair(private: &'static [u8]) -> Pair {
    (openssl("pkey -pubout -in key", &[("key", private)]), private)
}

/// What OpenSSL prints, in a folder with these files. It stays in memory until the tests end, as a constant would.
fn openssl(arguments: &str, files: &[(&str, &[u8])]) -> &'static [u8] {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        fs::write(folder.path().join(name), content).unwrap();
    }
    let mut command = Command::new("openssl");
    let output = command.args(arguments.split(' ')).current_dir(&folder).output();
    let output = output.expect("these tests run `openssl`, of the Debian package openssl");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "openssl {arguments}: {errors}");
    output.stdout.leak()
}

/// OpenSSL's signature by a method of JWT.
pub(super) fn sign(method: &str, key: &[u8], message: &str) -> Vec<u8> {
    let (family, bits) = method.split_at(2);
    let arguments = match family {
        "HS" => {
            let key: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("dgst -sha{bits} -binary -mac HMAC -macopt hexkey:{key} message")
        }
        "PS" => {
            let padding = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest";
            format!("dgst -sha{bits} -binary -sign key {padding} message")
        }
        "Ed" => "pkeyutl -sign -rawin -inkey key -in message".to_owned(),
        _ => format!("dgst -sha{bits} -binary -sign key message"),
    };
    let signature = openssl(&arguments, &[("key", key), ("message", message.as_bytes())]);
    if family == "ES" {
        // The curves are as long as their hashes.
        without_der(signature, bits.parse::<usize>().unwrap() / 8)
    } else {
        signature.to_vec()
    }
}

/// The two numbers of an ECDSA signature as JWT has them (RFC 7518, 3.4): each with all bytes of the curve.
fn without_der(signature: &[u8], length: usize) -> Vec<u8> {
    let numbers: Vec<der::asn1::UintRef<'_>> = der::Decode::from_der(signature).unwrap();
    let numbers = numbers.into_iter().map(|number| {
        // DER leaves out leading zeros.
        let padded = [&vec![0; length], number.as_bytes()].concat();
        padded[padded.len() - length..].to_vec()
    });
    numbers.collect::<Vec<_>>().concat()
}
