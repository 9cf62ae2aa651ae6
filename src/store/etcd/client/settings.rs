//! The settings of the cluster store.

use std::path::PathBuf;
use std::time::Duration;

use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use crate::config::raw::EtcdUser;
use kernel::model::VantageId;
use providers::sdk::config::text_file;

/// Connection and usage settings for the etcd cluster.
#[derive(Clone)]
pub struct EtcdSettings {
    /// `host:port` of each member of the etcd cluster.
    pub endpoints: Vec<String>,
    /// Prefix of all keys.
    pub prefix: String,
    /// Lease duration. After this long without a renewal, another member may lead.
    pub ttl: Duration,
    /// Number of newest records to retain in etcd; 0 retains all.
    pub keep_records: u64,
    /// The etcd user. Its password is read at each login.
    pub user: Option<EtcdUser>,
    /// TLS settings, if TLS is used.
    pub tls: Option<EtcdTls>,
    /// All configured members.
    pub members: Vec<VantageId>,
}

/// TLS settings for etcd.
#[derive(Clone, Debug)]
pub struct EtcdTls {
    /// PEM file with the CA of etcd's certificates. `None` uses the system roots.
    pub ca_file: Option<PathBuf>,
    /// PEM files with the client certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

impl EtcdTls {
    /// Builds the TLS configuration from the files.
    pub(super) fn to_client_config(&self) -> std::io::Result<ClientTlsConfig> {
        let mut options = ClientTlsConfig::new();
        options = match &self.ca_file {
            Some(file) => options.ca_certificate(Certificate::from_pem(text_file::read(file)?)),
            None => options.with_native_roots(),
        };
        if let Some((certificate, key)) = &self.identity {
            options = options.identity(Identity::from_pem(text_file::read(certificate)?, text_file::read(key)?));
        }
        Ok(options)
    }
}
