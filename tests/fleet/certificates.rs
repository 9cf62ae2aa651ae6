//! A certificate authority in a directory, with the files and identities that `failoverd certs` writes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, SanType,
};

/// The seconds of a day.
pub const DAY: i64 = 24 * 3600;
/// Readiness objects to a certificate that expires soon.
const VALIDITY: i64 = 365 * DAY;

/// The directory of an authority, which also holds what it has issued.
pub struct Certificates(PathBuf);

impl Certificates {
    /// Creates the authority in `dir/tls`, and the certificate of the daemon `dr`.
    pub fn create(dir: &Path) -> Result<Self> {
        let this = Self::create_in(&dir.join("tls"))?;
        this.issue("dr", "elsewhere")?;
        Ok(this)
    }

    /// Creates only the authority, in `dir` itself.
    pub fn create_in(dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir)?;
        let (this, key) = (Self(dir.to_owned()), KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?);
        let mut params = parameters("failoverd vantages", Vec::new(), VALIDITY)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        this.write("ca", &params.self_signed(&key)?.pem(), &key)?;
        Ok(this)
    }

    /// Issues the certificate of `name` in a failure domain, for 127.0.0.1. It replaces an earlier one.
    pub fn issue(&self, name: &str, domain: &str) -> Result<()> {
        self.issue_for(name, domain, VALIDITY)
    }

    /// Like [`Self::issue`], valid until this many seconds from now.
    pub fn issue_for(&self, name: &str, domain: &str, seconds: i64) -> Result<()> {
        let read = |file: &str| fs::read_to_string(self.0.join(file));
        let issuer = Issuer::from_ca_cert_pem(&read("ca.pem")?, KeyPair::from_pem(&read("ca.key")?)?)?;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params = parameters(name, vec!["127.0.0.1".to_owned()], seconds)?;
        params.subject_alt_names.push(SanType::URI(Ia5String::try_from(format!("failoverd://{domain}/{name}"))?));
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.write(name, &params.signed_by(&key, &issuer)?.pem(), &key)
    }

    /// Returns the paths of the CA, and of the certificate and key of `name`.
    pub fn files(&self, name: &str) -> [PathBuf; 3] {
        ["ca.pem".to_owned(), format!("{name}.pem"), format!("{name}.key")].map(|file| self.0.join(file))
    }

    /// Returns `[vantage_tls]` for `name`.
    pub fn table(&self, name: &str) -> String {
        let [ca, certificate, key] = self.files(name);
        format!("[vantage_tls]\nca_file = {ca:?}\ncertificate_file = {certificate:?}\nkey_file = {key:?}")
    }

    fn write(&self, name: &str, certificate: &str, key: &KeyPair) -> Result<()> {
        let [_, certificate_file, key_file] = self.files(name);
        fs::write(certificate_file, certificate)?;
        fs::write(&key_file, key.serialize_pem())?;
        Ok(fs::set_permissions(key_file, fs::Permissions::from_mode(0o600))?)
    }
}

/// The validity starts a day ago, so that a clock that a test has set back accepts the certificate.
fn parameters(name: &str, hosts: Vec<String>, seconds: i64) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    let time = |offset| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(now.saturating_add_signed(offset));
    (params.not_before, params.not_after) = (time(-DAY), time(seconds));
    Ok(params)
}
