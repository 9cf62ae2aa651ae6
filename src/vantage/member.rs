//! Members ask each other how they stand, beside the store: it may be the store that is gone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::routing::get;
use axum::{Json, Router};
use reqwest::tls::TlsInfo;
use tokio_util::sync::CancellationToken;
use url::Url;

use super::identity::{Named, named};
use crate::clients::failure::causes;
use crate::state::etcd::{MemberReport, Others};
use kernel::model::VantageId;

const PATH: &str = "/v1/member";
const LONGEST: u64 = 64 << 10;
const PATIENCE: Duration = Duration::from_secs(2);
const EVERY: Duration = Duration::from_millis(500);

/// Answers whoever has a certificate of the vantages. It changes nothing.
pub fn router(others: Others) -> Router {
    Router::new().route(PATH, get(move || std::future::ready(Json(others.report()))))
}

/// Asks one member, and gives what its certificate says too.
///
/// # Errors
/// Why there is no answer of that member.
pub async fn ask(client: &reqwest::Client, name: &VantageId, mut url: Url) -> Result<(MemberReport, Named), String> {
    url.set_path(PATH);
    let silent = |error: reqwest::Error| causes(&error.without_url());
    let response = client.get(url).timeout(PATIENCE).send().await.map_err(silent)?;
    let who = response.extensions().get::<TlsInfo>().and_then(TlsInfo::peer_certificate).and_then(named);
    let who =
        who.filter(|who| who.vantage == *name).ok_or("what answers there has the certificate of another vantage")?;
    if !response.status().is_success() || response.content_length().is_none_or(|length| length > LONGEST) {
        return Err(format!("it does not say how it stands (status {}): upgrade it", response.status().as_u16()));
    }
    Ok((response.json().await.map_err(silent)?, who))
}

/// Asks again and again.
pub async fn keep_asking(
    (name, url): (VantageId, Url),
    client: Arc<reqwest::Client>,
    others: Others,
    stop: CancellationToken,
) {
    let asking = async {
        loop {
            let asked = Instant::now();
            let answer = ask(&client, &name, url.clone()).await;
            others.heard(&name, asked.elapsed(), answer.ok().map(|(report, _)| report.standing));
            tokio::time::sleep_until((asked + EVERY).into()).await;
        }
    };
    tokio::select! { () = stop.cancelled() => {} () = asking => {} }
}
