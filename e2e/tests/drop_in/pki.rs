//! Makes certificates with OpenSSL, as operators do.

use std::fs;
use std::process::Command;

use althing_harness::command::run;
use tempfile::TempDir;

pub(crate) struct Pki {
    dir: TempDir,
    /// The first certificate of every chain so far.
    bundle: String,
    issued: usize,
}

/// Paths of a chain without its root, and of its key.
pub(crate) struct Identity {
    pub(crate) chain: String,
    pub(crate) key: String,
    /// Files of the last certificate's issuer, without their extensions.
    issuer: String,
}

impl Pki {
    pub(crate) fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            bundle: String::new(),
            issued: 0,
        }
    }

    fn path(&self, file: &str) -> String {
        self.dir.path().join(file).display().to_string()
    }

    fn write(&self, file: &str, text: &str) -> String {
        fs::write(self.path(file), text).unwrap();
        self.path(file)
    }

    fn openssl(&self, arguments: &str) -> String {
        run(Command::new("openssl")
            .args(arguments.split_whitespace())
            .current_dir(&self.dir))
        .unwrap()
    }

    pub(crate) fn bundle(&self) -> String {
        self.write("bundle.crt", &self.bundle)
    }

    /// Issues a chain such as `ca P-521 > rsa:2048 -sha512 keyUsage=digitalSignature`, from its root on. The words of a certificate are its
    /// key (P-256 by default), options of `openssl req`, extensions, and those that this function names.
    pub(crate) fn issue(&mut self, description: &str) -> Identity {
        let (mut chain, mut name, mut issuer) = (String::new(), String::new(), String::new());
        for (depth, words) in description.split('>').enumerate() {
            self.issued += 1;
            issuer = std::mem::replace(&mut name, self.issued.to_string());
            let (mut key, mut options, mut is_trusted) = ("P-256", String::new(), depth == 0);
            let mut encode = "pkey";
            for word in words.split_whitespace() {
                match word {
                    "ca" => options += " -addext basicConstraints=critical,CA:TRUE",
                    "leaf" => options += " -addext basicConstraints=CA:FALSE",
                    // Before OpenSSL 3.2, that is what a certificate without extensions gets.
                    "v1" if self.openssl("list -options req").contains("x509v1") => options += " -x509v1",
                    "v1" | "mislabelled" => {}
                    "trusted" => is_trusted = true,
                    "untrusted" => is_trusted = false,
                    "traditional" => encode = "pkey -traditional",
                    "no-public" => encode = "ec -no_public",
                    _ if word.starts_with('-') => options += &format!(" {word}"),
                    _ if word.contains('=') => options += &format!(" -addext {word}"),
                    _ => key = word,
                }
            }
            let mut key = self.openssl(&format!("{encode} -in {}", self.key(key, depth)));
            self.write(&format!("{name}.key"), &key);
            if depth > 0 {
                options += &format!(" -CA {issuer}.crt -CAkey {issuer}.key");
            }
            let pem = self.openssl(&format!(
                "req -new -x509 -config /dev/null -key {name}.key -subj /CN={name} {options}"
            ));
            self.write(&format!("{name}.crt"), &pem);
            if words.contains("mislabelled") {
                key = key.replace("PRIVATE", "RSA PRIVATE");
                self.write(&format!("{name}.key"), &key);
            }
            if is_trusted {
                self.bundle += &pem;
            }
            chain = if depth > 1 { pem + &chain } else { pem };
        }
        Identity {
            chain: self.write(&format!("{name}.pem"), &chain),
            key: self.path(&format!("{name}.key")),
            issuer,
        }
    }

    /// Chains share their keys, because those of RSA take long to generate.
    fn key(&self, kind: &str, depth: usize) -> String {
        let file = format!("{}-{depth}.key", kind.replace(':', "-"));
        let algorithm = match kind.strip_prefix("rsa:") {
            Some(bits) => format!("rsa -pkeyopt rsa_keygen_bits:{bits}"),
            None if kind.starts_with("ed") => kind.to_owned(),
            None => format!("ec -pkeyopt ec_paramgen_curve:{kind}"),
        };
        if !self.dir.path().join(&file).exists() {
            self.openssl(&format!("genpkey -out {file} -algorithm {algorithm}"));
        }
        file
    }

    /// A list in DER without extensions of its own. Without `-crl_reason` among the options, it is of version 1.
    pub(crate) fn revoke(&self, Identity { chain, issuer, .. }: &Identity, options: &str) -> String {
        self.write("index", "");
        self.write("ca.cnf", "[own]\ndatabase = index\n");
        let ca = format!("ca -config ca.cnf -name own -md sha256 -cert {issuer}.crt -keyfile {issuer}.key");
        self.openssl(&format!("{ca} -revoke {chain} {options}"));
        self.openssl(&format!("{ca} -gencrl -crldays 1 -out list.pem"));
        self.openssl("crl -in list.pem -outform der -out list.der");
        self.path("list.der")
    }
}
