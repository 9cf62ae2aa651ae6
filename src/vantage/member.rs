//! Members poll each other's status directly, because the store itself may be unavailable.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::routing::get;
use axum::{Json, Router};
use reqwest::tls::TlsInfo;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use url::Url;

use super::identity::{CertificateSubject, parse_subject};
use crate::store::etcd::{Ability, MemberReport, PeerState};
use kernel::model::VantageId;
use providers::sdk::failure::format_error_chain;

#[doc(hidden)]
pub use crate::compat::vantage::member::*;

const PATH: &str = "/v1/member";
const MAX_RESPONSE_BYTES: u64 = 64 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A member's response. Earlier releases send only the report.
#[derive(Serialize, Deserialize)]
pub(crate) struct MemberResponse {
    #[serde(flatten)]
    pub(crate) report: MemberReport,
    pub(crate) ability: Option<Ability>,
}

/// Builds the read-only status route, open to any holder of a vantage certificate.
pub fn router(peers: PeerState) -> Router {
    let respond = move || Json(MemberResponse { report: peers.report(), ability: peers.own_ability() });
    Router::new().route(PATH, get(move || std::future::ready(respond())))
}

/// Fetches one member's status, together with the identity in its certificate.
///
/// # Errors
/// Returns the reason why that member gave no valid response.
pub async fn fetch_report(
    client: &reqwest::Client,
    name: &VantageId,
    url: Url,
) -> Result<(MemberReport, CertificateSubject), String> {
    fetch(client, name, url).await.map(|(response, subject)| (response.report, subject))
}

pub(crate) async fn fetch(
    client: &reqwest::Client,
    name: &VantageId,
    mut url: Url,
) -> Result<(MemberResponse, CertificateSubject), String> {
    url.set_path(PATH);
    let transport_error = |error: reqwest::Error| format_error_chain(&error.without_url());
    let response = client.get(url).timeout(REQUEST_TIMEOUT).send().await.map_err(transport_error)?;
    let subject = response.extensions().get::<TlsInfo>().and_then(TlsInfo::peer_certificate).and_then(parse_subject);
    let subject = subject
        .filter(|subject| subject.vantage == *name)
        .ok_or("the server there has the certificate of another vantage")?;
    if !response.status().is_success() || response.content_length().is_none_or(|length| length > MAX_RESPONSE_BYTES) {
        return Err(format!("it does not report its state (status {}): upgrade it", response.status().as_u16()));
    }
    Ok((response.json().await.map_err(transport_error)?, subject))
}

/// Polls a member until `stop` is cancelled.
pub async fn poll_loop(
    (name, url): (VantageId, Url),
    client: Arc<reqwest::Client>,
    peers: PeerState,
    stop: CancellationToken,
) {
    let polling = async {
        loop {
            let sent_at = Instant::now();
            let response = fetch(&client, &name, url.clone()).await.ok();
            let (standing, ability) =
                response.map(|(response, _)| (response.report.standing, response.ability)).unzip();
            peers.set_ability(&name, ability.flatten());
            peers.record_response(&name, sent_at.elapsed(), standing);
            tokio::time::sleep_until((sent_at + POLL_INTERVAL).into()).await;
        }
    };
    tokio::select! { () = stop.cancelled() => {} () = polling => {} }
}
