//! Binds configured TCP addresses.

use tokio::net::TcpListener;

use crate::daemon::error::StartError;

/// Binds `address` for the service `what`. The error names `setting`, the configuration key of the address.
pub(crate) async fn bind(address: &str, what: &'static str, setting: &'static str) -> Result<TcpListener, StartError> {
    let listener = TcpListener::bind(address).await;
    listener.map_err(|source| StartError::Listen { address: address.to_owned(), what, setting, source })
}
