//! Compares the certificates that a primary and its standby present to their clients.
//!
//! A server does not learn whether a client verifies its certificate, so a difference is never known to do harm.

use std::sync::LazyLock;

use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::parse_x509_certificate;

use super::description::{Comparison, Objection};
use super::{CERTIFIED_NAMES, COMPARED};
use crate::sdk::config::ClientCertificate;
use crate::sdk::failure::{Failure, format_error_chain, one_line};
use crate::sdk::net::tls::{ClientSettings, TrustStore, VerifyMode};
use model::Finding;

/// MySQL gives this name to the authority that it makes for itself at its first start.
const GENERATED_AUTHORITY: &str = "_Auto_Generated_CA_Certificate";

static TRUST_STORE: LazyLock<TrustStore> = LazyLock::new(TrustStore::default);

#[derive(Clone, Debug)]
pub(crate) struct ServerCertificate {
    issuer: String,
    /// Tells apart two authorities of one name.
    issuer_key: Option<Vec<u8>>,
    /// True if the server or its package has made it. No client is taken to verify such a certificate.
    is_generated: bool,
    is_valid: bool,
    dns_names: Vec<String>,
}

impl ServerCertificate {
    pub(crate) fn parse(der: &[u8]) -> Result<Self, Failure> {
        let (_, own) = parse_x509_certificate(der).map_err(|_| Failure::refused("it is no certificate"))?;
        let (mut issuer_key, mut dns_names) = (None, Vec::new());
        for extension in own.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::AuthorityKeyIdentifier(authority) => {
                    issuer_key = authority.key_identifier.as_ref().map(|key| key.0.to_vec());
                }
                ParsedExtension::SubjectAlternativeName(names) => {
                    for name in &names.general_names {
                        if let GeneralName::DNSName(name) = name {
                            dns_names.push(name.to_ascii_lowercase());
                        }
                    }
                }
                _ => {}
            }
        }
        // The clients of databases still fall back to the common name.
        if dns_names.is_empty() {
            let common_names = own.subject().iter_common_name().filter_map(|name| name.as_str().ok());
            dns_names.extend(common_names.map(str::to_ascii_lowercase));
        }
        let issuer = own.issuer().to_string();
        let is_generated = own.issuer() == own.subject() || issuer.contains(GENERATED_AUTHORITY);
        Ok(Self { issuer, issuer_key, is_generated, is_valid: own.validity().is_valid(), dns_names })
    }

    /// Makes a handshake only to read the certificate, and sends nothing afterwards. The caller bounds the time.
    pub(crate) async fn from_handshake(
        stream: TcpStream,
        host: &str,
        certificate: Option<ClientCertificate>,
    ) -> Result<Self, Failure> {
        let settings = ClientSettings { mode: VerifyMode::Nothing, ca_file: None, certificate, protocols: &[] };
        let name = ServerName::try_from(host.to_owned()).map_err(|_| Failure::refused("its host is no valid name"))?;
        let stream = TlsConnector::from(TRUST_STORE.client_config(settings)?).connect(name, stream).await;
        let stream = stream.map_err(|error| Failure::retryable(format_error_chain(&error)))?;
        let presented = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        Self::parse(presented.ok_or_else(|| Failure::refused("the server has presented none"))?)
    }

    fn is_verified_by_clients(&self) -> bool {
        self.is_valid && !self.is_generated
    }
}

/// The certificates of a pair. A server without TLS has `None`.
pub(crate) struct Certificates {
    pub(crate) primary: Option<ServerCertificate>,
    pub(crate) standby: Option<ServerCertificate>,
}

impl Certificates {
    fn problem(&self) -> Option<String> {
        let own = self.primary.as_ref()?;
        let Some(other) = &self.standby else {
            return Some("the primary offers TLS, and the standby does not: give it a certificate".to_owned());
        };
        let has_other_key =
            own.issuer_key.as_ref().zip(other.issuer_key.as_ref()).is_some_and(|(own, other)| own != other);
        let untrusted = format!("clients may not trust the standby's certificate: the issuer is {}", own.issuer);
        if !own.is_verified_by_clients() {
            None
        } else if own.issuer != other.issuer {
            Some(format!("{untrusted}, and {} there", other.issuer))
        } else if has_other_key {
            Some(format!("{untrusted}, and another authority of that name there"))
        } else if !other.is_valid {
            Some("the standby's certificate has expired, or is not valid yet: renew it".to_owned())
        } else {
            None
        }
    }

    /// Each server has a name of its own, so different names are no objection. The daemon knows which name moves.
    fn names(&self, comparison: &Comparison<'_>) -> Option<Finding> {
        let (own, other) = (self.primary.as_ref()?, self.standby.as_ref()?);
        if !own.is_verified_by_clients() || own.dns_names == other.dns_names {
            return None;
        }
        let [of_primary, of_standby] = CERTIFIED_NAMES;
        let finding = Finding::ready(format!("{} (certified names)", comparison.subject), comparison.aspect)
            .with_measurement(of_primary, one_line(&own.dns_names.join(" ")))
            .with_measurement(of_standby, one_line(&other.dns_names.join(" ")));
        Some(finding.with_measurement(COMPARED, "1 value"))
    }
}

/// Returns the findings about the certificates, or one that says that `source` could not be read.
pub(crate) fn findings(comparison: &Comparison<'_>, source: &str, read: Result<Certificates, Failure>) -> Vec<Finding> {
    let names = read.as_ref().ok().and_then(|pair| pair.names(comparison));
    let objection = |text| Objection { name: "certificate".into(), harm: None, text };
    let mut findings = comparison.findings_of(source, read.map(|pair| Vec::from_iter(pair.problem().map(objection))));
    findings.extend(names);
    findings
}
