//! The server for `http.request` steps. It records each request's arrival and responds after a given delay.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use axum::extract::Path;
use axum::routing::any;
use tokio::task::JoinHandle;

use crate::support::stats::now_micros;

/// A running endpoint.
pub struct Endpoint {
    port: u16,
    arrivals: Arc<Mutex<Vec<i64>>>,
    server: JoinHandle<()>,
}

impl Endpoint {
    /// Starts the endpoint on loopback.
    pub async fn start() -> Result<Self> {
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await?;
        let port = listener.local_addr()?.port();
        let arrivals = Arc::<Mutex<Vec<i64>>>::default();
        let recorded = Arc::clone(&arrivals);
        let handler = move |Path(wait): Path<u64>| {
            recorded.lock().unwrap_or_else(PoisonError::into_inner).push(now_micros());
            async move { tokio::time::sleep(Duration::from_millis(wait)).await }
        };
        let app = axum::Router::new().route("/wait/{milliseconds}", any(handler));
        let server = tokio::spawn(async move {
            // The server runs until the task is aborted.
            let _ = axum::serve(listener, app).await;
        });
        Ok(Self { port, arrivals, server })
    }

    /// Returns a URL that responds after `milliseconds`.
    pub fn url(&self, milliseconds: u64) -> String {
        format!("http://127.0.0.1:{}/wait/{milliseconds}", self.port)
    }

    /// Returns and clears the arrival times of requests, in microseconds.
    pub fn take_arrivals(&self) -> Vec<i64> {
        std::mem::take(&mut self.arrivals.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.server.abort();
    }
}
