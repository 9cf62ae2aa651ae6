//! Classifies the errors of a connection, for probes and for actions.
//! <https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html>

use std::io;
use std::net::SocketAddr;

use mysql_async::{DriverError, Error, IoError};

use super::address::AddressError;
use crate::sdk::failure::{Failure, FailureKind};
use crate::sdk::prober::classify::{ProbeError, classify_io};
use crate::sdk::prober::dial::classify_connect;
use crate::sdk::traits::ActionError;
use model::CauseKind;

/// A failed connection or statement.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error("cannot connect to {address}: {source}")]
    Connect { address: SocketAddr, source: io::Error },
    #[error("{message} ({code})")]
    Server { code: u16, message: String },
    #[error("the connection failed: {0}")]
    Io(#[source] io::Error),
    #[error("the server offers no TLS; turn it on there, or set ssl-mode=PREFERRED")]
    NoTls,
    #[error("{0}; check the user's authentication plugin and the TLS files")]
    Login(String),
    #[error("no response in time")]
    Timeout,
    #[error("unexpected response: {0}")]
    Protocol(String),
}

impl From<Error> for ClientError {
    fn from(error: Error) -> Self {
        match error {
            Error::Server(error) => Self::Server { code: error.code, message: error.message },
            Error::Io(IoError::Io(error)) => Self::Io(error),
            Error::Io(IoError::Tls(error)) => Self::Login(error.to_string()),
            Error::Driver(DriverError::ConnectionClosed) => Self::Io(io::ErrorKind::ConnectionReset.into()),
            Error::Driver(DriverError::NoClientSslFlagFromServer) => Self::NoTls,
            Error::Driver(
                error @ (DriverError::UnknownAuthPlugin { .. }
                | DriverError::MysqlOldPasswordDisabled
                | DriverError::CleartextPluginDisabled
                | DriverError::NoKeyFound),
            ) => Self::Login(error.to_string()),
            other => Self::Protocol(other.to_string()),
        }
    }
}

/// Returns the cause that an error code stands for.
fn cause_of(code: u16) -> CauseKind {
    match code {
        // A wrong or expired password, an unknown database, a blocked host, a locked account, TLS required.
        1045 | 1049 | 1129 | 1130 | 1251 | 1524 | 1698 | 1820 | 1862 | 3118 | 3159 | 3955 | 4150 | 4151 => {
            CauseKind::AuthenticationFailed
        }
        // A missing privilege, or a limit of the account.
        1044 | 1142 | 1143 | 1203 | 1226 | 1227 | 1370 => CauseKind::LocalPermission,
        1040 => CauseKind::Full,
        // A syntax error.
        1064 => CauseKind::LocalSettings,
        // Shutting down, or offline mode.
        1053 | 3032 => CauseKind::ConnectionRefused,
        // The session was ended.
        1152 | 1317 | 1927 | 3169 | 4031 => CauseKind::ConnectionReset,
        // The time limit of a lock or a statement.
        1205 | 1969 | 3024 => CauseKind::Timeout,
        _ => CauseKind::QueryFailed,
    }
}

impl From<ClientError> for ProbeError {
    fn from(error: ClientError) -> Self {
        let detail = error.to_string();
        match error {
            ClientError::Address(_) => Self::local(CauseKind::LocalCredentials, detail),
            ClientError::Connect { address, source } => classify_connect(address, &source),
            ClientError::Io(source) => classify_io(&source),
            ClientError::NoTls | ClientError::Login(_) => Self::local(CauseKind::LocalSettings, detail),
            ClientError::Timeout => Self::target(CauseKind::Timeout, detail),
            ClientError::Protocol(_) => Self::target(CauseKind::Protocol, detail),
            ClientError::Server { code, .. } => match cause_of(code) {
                // The server serves other clients.
                kind @ (CauseKind::AuthenticationFailed
                | CauseKind::LocalPermission
                | CauseKind::Full
                | CauseKind::LocalSettings) => Self::local(kind, detail),
                kind => Self::target(kind, detail),
            },
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let kind = match &error {
            ClientError::Address(_) | ClientError::Login(_) => FailureKind::Denied,
            ClientError::NoTls => FailureKind::Refused,
            ClientError::Connect { source, .. } if source.kind() == io::ErrorKind::InvalidData => FailureKind::Refused,
            ClientError::Connect { .. } => FailureKind::Again,
            ClientError::Io(_) | ClientError::Timeout | ClientError::Protocol(_) => FailureKind::Unknown,
            ClientError::Server { code, .. } => match cause_of(*code) {
                CauseKind::AuthenticationFailed | CauseKind::LocalPermission => FailureKind::Denied,
                CauseKind::Full | CauseKind::Timeout => FailureKind::Again,
                CauseKind::ConnectionRefused | CauseKind::ConnectionReset => FailureKind::Unknown,
                _ => FailureKind::Refused,
            },
        };
        let code = if let ClientError::Server { code, .. } = &error { Some(code.to_string()) } else { None };
        Self::new(kind, format!("mysql: {error}")).with_code(code.as_deref())
    }
}

impl From<ClientError> for ActionError {
    fn from(error: ClientError) -> Self {
        Self::NotSent(error.into())
    }
}
