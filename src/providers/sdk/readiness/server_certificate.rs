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
use super::{CERTIFIED_NAMES, COMPARED, is_certified};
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
    /// The host at which the daemon reaches the server.
    host: String,
}

impl ServerCertificate {
    pub(crate) fn parse(der: &[u8], host: &str) -> Result<Self, Failure> {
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
        Ok(Self {
            issuer,
            issuer_key,
            is_generated,
            is_valid: own.validity().is_valid(),
            dns_names,
            host: host.to_owned(),
        })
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
        Self::parse(presented.ok_or_else(|| Failure::refused("the server has presented none"))?, host)
    }

    fn names_its_host(&self) -> bool {
        is_certified(&self.host, self.dns_names.iter().map(String::as_str))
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
    /// Each has a name of its own, so that accepting another issuer does not hide that the certificate expires later.
    fn objections(&self) -> Vec<Objection> {
        let objection = |name: &str, text: String| Objection { name: name.to_owned(), harm: None, text };
        let (own, other) = match (&self.primary, &self.standby) {
            (Some(own), Some(other)) if own.is_verified_by_clients() => (own, other),
            (Some(_), None) => {
                let text = "the primary offers TLS, and the standby does not: give it a certificate";
                return vec![objection("TLS", text.to_owned())];
            }
            _ => return Vec::new(),
        };
        let mut objections = Vec::new();
        let untrusted = format!("clients may not trust the standby's certificate: the issuer is {}", own.issuer);
        if own.issuer != other.issuer {
            objections.push(objection("certificate", format!("{untrusted}, and {} there", other.issuer)));
        } else if own.issuer_key.as_ref().zip(other.issuer_key.as_ref()).is_some_and(|(own, other)| own != other) {
            objections.push(objection("certificate", format!("{untrusted}, and another authority of that name there")));
        }
        if !other.is_valid {
            let text = "the standby's certificate has expired, or is not valid yet: renew it";
            objections.push(objection("expired certificate", text.to_owned()));
        }
        if own.names_its_host() && !other.names_its_host() {
            let text = format!("the standby's certificate is not valid for its host {}: add that name", other.host);
            objections.push(objection("certified host", text));
        }
        objections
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
    let mut findings = comparison.findings_of(source, read.map(|pair| pair.objections()));
    findings.extend(names);
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_of_the_certificate_does_not_name_the_standby() {
        let server = |host: &str, name: &str| ServerCertificate {
            issuer: "CN=shop".into(),
            issuer_key: None,
            is_generated: false,
            is_valid: true,
            dns_names: vec![name.into()],
            host: host.into(),
        };
        for (own, other, expected) in [
            ("east.shop.example", "east.shop.example", 1),
            ("east.shop.example", "west.shop.example", 0),
            ("*.shop.example", "*.shop.example", 0),
            ("db.shop.example", "db.shop.example", 0),
        ] {
            let (primary, standby) = (Some(server("east.shop.example", own)), Some(server("west.shop.example", other)));
            assert_eq!(Certificates { primary, standby }.objections().len(), expected, "{own}, {other}");
        }
    }
}
