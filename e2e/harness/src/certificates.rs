//! Certificates that are made at run time: an authority, and what it signs. They are valid nowhere else.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};

use crate::error::{Error, Result};

/// The subject of a certificate: Kubernetes reads the user from CN and the groups from O.
pub struct Identity {
    /// Name of the files with the certificate and the key, without `.crt` and `.key`.
    pub file: String,
    pub user: String,
    pub group: Option<&'static str>,
    /// Host names and addresses.
    pub names: Vec<String>,
}

/// Signs certificates, and writes them with their keys into its folder.
pub struct Authority {
    folder: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    /// Makes an authority. Its files are `ca.crt` and `ca.key`.
    ///
    /// # Errors
    /// The certificate cannot be made, or a file cannot be written.
    pub fn create(folder: &Path, name: &str) -> Result<Self> {
        fs::create_dir_all(folder).map_err(Error::io("create", folder))?;
        let failed = || certificate_error(name);
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed())?;
        let issuer = CertifiedIssuer::self_signed(params, key).map_err(failed())?;
        write(&folder.join("ca.crt"), &issuer.pem())?;
        write(&folder.join("ca.key"), &issuer.key().serialize_pem())?;
        Ok(Self {
            folder: folder.to_owned(),
            issuer,
        })
    }

    /// Makes a certificate for clients and servers.
    ///
    /// # Errors
    /// As [`Authority::create`].
    pub fn issue(&self, identity: &Identity) -> Result<()> {
        self.issue_until(identity, CertificateParams::default().not_after.into())
    }

    /// The same, for a certificate that ends at this time.
    ///
    /// # Errors
    /// As [`Authority::create`].
    pub fn issue_until(&self, identity: &Identity, ends: SystemTime) -> Result<()> {
        let failed = || certificate_error(&identity.user);
        let mut params = CertificateParams::new(identity.names.clone()).map_err(failed())?;
        params.not_after = ends.into();
        params
            .distinguished_name
            .push(DnType::CommonName, identity.user.as_str());
        if let Some(group) = identity.group {
            params.distinguished_name.push(DnType::OrganizationName, group);
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed())?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed())?;
        let file = &identity.file;
        write(&self.folder.join(format!("{file}.crt")), &certificate.pem())?;
        write(&self.folder.join(format!("{file}.key")), &key.serialize_pem())
    }
}

/// Writes a file that only its owner may read.
pub fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).map_err(Error::io("write", path))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).map_err(Error::io("protect", path))
}

/// The error of a certificate that cannot be made.
pub(crate) fn certificate_error(subject: &str) -> impl FnOnce(rcgen::Error) -> Error {
    let subject = subject.to_owned();
    move |source| Error::Certificate { subject, source }
}
