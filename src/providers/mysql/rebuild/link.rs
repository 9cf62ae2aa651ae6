//! The settings with which a replica connects to its source.
//! <https://dev.mysql.com/doc/refman/8.4/en/change-replication-source-to.html>

use crate::mysql::client::address::{Address, SslMode};
use crate::mysql::client::{Flavor, Session, quote};
use crate::mysql::server::state::MysqlState;
use crate::mysql::settings::{DEFAULT_PORT, MysqlReplication};
use crate::sdk::action::phases::run_blocking;
use crate::sdk::failure::{Failure, FailureKind};
use crate::sdk::net::dns::parse_host_and_port;

const MYSQL_MAX_PASSWORD_BYTES: usize = 32;

/// The source as a replica reaches it, with the replication account.
pub(crate) struct Link {
    pub(crate) address: Address,
    /// The certificate of the replica's present channel, which is empty if there is none.
    pub(crate) certificate: ClientCertificate,
    /// The certificates to try if the source rejects that one. SQL cannot tell which files the replica's machine has.
    pub(crate) alternatives: Vec<ClientCertificate>,
}

/// The paths of a certificate and its key on the replica's machine, as literals.
#[derive(PartialEq, Eq)]
pub(crate) struct ClientCertificate {
    pub(crate) file: String,
    pub(crate) key: String,
}

impl ClientCertificate {
    pub(super) fn new(file: &str, key: &str) -> Self {
        Self { file: quote(file), key: quote(key) }
    }
}

impl Link {
    /// Takes what `settings` leaves out from the connection to the source.
    pub(crate) async fn new(
        settings: &MysqlReplication,
        source: &Session,
        replica: &MysqlState,
    ) -> Result<Self, Failure> {
        let mut address = source.address.clone();
        if let Some(text) = &settings.address {
            (address.host, address.port) = parse_host_and_port(text, DEFAULT_PORT)
                .ok_or_else(|| Failure::refused("`replication.address` is not an address"))?;
        }
        if let (Some(user), Some(secret)) = (settings.user.clone(), settings.password.clone()) {
            let password = run_blocking(source.deadline, move || secret.read()).await?;
            address.password = Some(password.map_err(|error| Failure::new(FailureKind::Denied, error.to_string()))?);
            address.user = user;
        }
        if let Some(file) = &settings.ca_file {
            (address.ca_file, address.ssl_mode) = (Some(file.clone()), address.ssl_mode.max(SslMode::VerifyCa));
        }
        let is_too_long = address.password.as_ref().is_some_and(|password| password.len() > MYSQL_MAX_PASSWORD_BYTES);
        if is_too_long && source.flavor == Flavor::Mysql {
            return Err(Failure::refused(
                "MySQL replicates only with a password of up to 32 bytes; set `replication.user` and `replication.password`",
            ));
        }
        let present = |name| replica.channel().map_or("", |channel| channel.status.text(name));
        let certificate = ClientCertificate::new(present("source_ssl_cert"), present("source_ssl_key"));
        let mut alternatives = Vec::new();
        if address.ssl_mode != SslMode::Disabled {
            if let Some((file, key)) = &address.identity {
                alternatives.push(ClientCertificate::new(&file.to_string_lossy(), &key.to_string_lossy()));
            }
            alternatives
                .push(ClientCertificate::new(replica.variables.text("ssl_cert"), replica.variables.text("ssl_key")));
        }
        alternatives.retain(|alternative| *alternative != certificate);
        Ok(Self { address, certificate, alternatives })
    }

    /// Returns the path of the authorities as a literal, which is empty if the source is not verified.
    pub(crate) fn ca_literal(&self) -> String {
        quote(&self.address.ca_file.as_ref().map(|file| file.display().to_string()).unwrap_or_default())
    }

    /// Returns the statement that points a replica to the source. It contains the password.
    pub(crate) fn change_source_statement(&self, flavor: Flavor, certificate: &ClientCertificate) -> String {
        let address = &self.address;
        let (start, prefix) = match flavor {
            // By default, MySQL gives up after ten attempts to reconnect.
            Flavor::Mysql => (
                "REPLICATION SOURCE TO SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1, SOURCE_RETRY_COUNT = 1000000",
                "SOURCE",
            ),
            Flavor::Mariadb => ("MASTER TO MASTER_USE_GTID = slave_pos", "MASTER"),
        };
        let options = [
            ("HOST", quote(&address.host)),
            ("PORT", address.port.to_string()),
            ("USER", quote(&address.user)),
            ("PASSWORD", quote(address.password.as_deref().unwrap_or_default())),
            ("CONNECT_RETRY", "5".to_owned()),
            ("SSL", u8::from(address.ssl_mode != SslMode::Disabled).to_string()),
            ("SSL_CA", self.ca_literal()),
            ("SSL_CERT", certificate.file.clone()),
            ("SSL_KEY", certificate.key.clone()),
            ("SSL_VERIFY_SERVER_CERT", u8::from(address.ssl_mode == SslMode::VerifyIdentity).to_string()),
        ];
        format!("CHANGE {start}, {}", options.map(|(name, value)| format!("{prefix}_{name} = {value}")).join(", "))
    }
}
