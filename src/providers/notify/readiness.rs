//! Checks whether a receiver could be notified now, without notifying anyone.

use std::sync::Arc;
use std::time::Instant;

use reqwest::Method;

use super::delivery::{DELIVERY_TIMEOUT, Delivery, ProviderRequest, base_url};
use super::error::DeliveryError;
use super::receivers::registry::NotifyRoute;
use super::receivers::{email, jsm, opsgenie, pagerduty, slack, statuspage};
use crate::aws::iam::simulate::check_in_region;
use crate::aws::sns;
use crate::sdk::clients::Clients;
use model::Readiness;

impl NotifyRoute {
    /// Checks that the receiver's secrets can be read and that it responds. Credentials are verified where the provider
    /// has a request without an effect for that. For AWS, `simulate_iam` also checks the permissions.
    pub async fn check_readiness(&self, clients: &Clients, simulate_iam: bool) -> Readiness {
        let clients = Arc::new(clients.acting_as(self.role().as_ref()));
        let result = match self.aws_region() {
            Some(region) => self.check_aws(&region, &clients, simulate_iam).await,
            None => self.check_server(&clients).await.map(|()| Readiness::Ready),
        };
        result.unwrap_or_else(|error| Readiness::NotReady { reason: error.to_string() })
    }

    /// Checks that a message which the receiver accepts reaches somebody, where that can be read.
    #[doc(hidden)]
    pub async fn check_subscribers(&self, clients: &Clients) -> Readiness {
        let (Some(params), Some(region)) = (&self.sns, self.aws_region()) else { return Readiness::Ready };
        let clients = clients.acting_as(self.role().as_ref());
        sns::client::check_subscribers(&clients, &region, &params.topic, Instant::now() + DELIVERY_TIMEOUT).await
    }

    fn aws_region(&self) -> Option<String> {
        let topic = self.sns.as_ref();
        let topic = topic.and_then(|params| sns::client::resolve_region(params.region.as_deref(), &params.topic).ok());
        topic
            .or_else(|| Some(self.eventbridge.as_ref()?.region.clone()))
            .or_else(|| Some(self.s3.as_ref()?.region.clone()))
    }

    async fn check_aws(&self, region: &str, clients: &Clients, simulate_iam: bool) -> Result<Readiness, DeliveryError> {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        clients.aws(region, deadline).await?.credentials("reading the AWS credentials", deadline).await?;
        let needs = if simulate_iam {
            self.needs().into_iter().flat_map(|needs| needs.aws).collect()
        } else {
            Default::default()
        };
        let verdicts =
            check_in_region(region, needs, clients, deadline).await.into_iter().map(|finding| finding.verdict);
        let problems = [self.check_subscribers(clients).await]
            .into_iter()
            .chain(verdicts)
            .filter(|verdict| *verdict != Readiness::Ready);
        Ok(problems.max_by_key(|verdict| matches!(verdict, Readiness::NotReady { .. })).unwrap_or(Readiness::Ready))
    }

    async fn check_server(&self, clients: &Arc<Clients>) -> Result<(), DeliveryError> {
        let mut delivery = Delivery::new(self.kinds().first().copied().unwrap_or_default(), clients);
        if let Some(params) = &self.email {
            return email::check_connection(params).await;
        }
        if let Some(params) = &self.alertmanager {
            // https://github.com/prometheus/alertmanager/blob/main/api/v2/openapi.yaml
            let url = format!("{}/api/v2/receivers", delivery.read_url(&params.url)?.trim_end_matches('/'));
            let headers = delivery.read_headers(&params.headers)?;
            return delivery.send_ok(request(Method::GET, &url, &headers)).await.map(drop);
        }
        if let Some(params) = &self.statuspage {
            // https://developer.statuspage.io/#operation/getPagesPageId
            let url =
                format!("{}/v1/pages/{}", base_url(params.url.as_deref(), statuspage::DEFAULT_API_URL), params.page);
            let headers = [("authorization", format!("OAuth {}", delivery.read_secret(&params.key)?))];
            return delivery.send_ok(request(Method::GET, &url, &headers)).await.map(drop);
        }
        if let Some((params, token)) = self.slack.as_ref().and_then(|params| Some((params, params.token.as_ref()?))) {
            // https://docs.slack.dev/reference/methods/auth.test: an invalid token has status 200 too.
            let url = format!("{}/auth.test", base_url(params.url.as_deref(), slack::DEFAULT_API_URL));
            let headers = [("authorization", format!("Bearer {}", delivery.read_secret(token)?))];
            let response = delivery.send_ok(request(Method::POST, &url, &headers)).await?;
            let is_ok = serde_json::from_str::<serde_json::Value>(&response.body).is_ok_and(|body| body["ok"] == true);
            return if is_ok { Ok(()) } else { Err(delivery.rejection(&response)) };
        }
        match self.write_only_url(&mut delivery)? {
            Some(url) => check_origin(&delivery, &url).await,
            None => Ok(()),
        }
    }

    /// Reads the secrets of a receiver at which every request has an effect, and returns its URL.
    fn write_only_url(&self, delivery: &mut Delivery<'_>) -> Result<Option<String>, DeliveryError> {
        let pagers = [
            self.pagerduty.as_ref().map(|params| (&params.routing_key, &params.url, pagerduty::DEFAULT_API_URL)),
            self.opsgenie.as_ref().map(|params| (&params.key, &params.url, opsgenie::DEFAULT_API_URL)),
            self.jsm.as_ref().map(|params| (&params.key, &params.url, jsm::DEFAULT_API_URL)),
        ];
        if let Some((key, url, default_url)) = pagers.into_iter().flatten().next() {
            delivery.read_secret(key)?;
            return Ok(Some(base_url(url.as_deref(), default_url).to_owned()));
        }
        if let Some(params) = &self.webhook {
            delivery.read_headers(&params.headers)?;
            params.secret.iter().try_for_each(|secret| delivery.read_secret(secret).map(drop))?;
        }
        let urls = [
            self.webhook.as_ref().map(|params| &params.url),
            self.teams.as_ref().map(|params| &params.url),
            self.slack.as_ref().and_then(|params| params.webhook.as_ref()),
        ];
        urls.into_iter().flatten().next().map(|url| delivery.read_url(url)).transpose()
    }
}

/// Requests the root of the URL's server, because some webhooks fire on any method. Every response shows that the
/// name, the network, the proxy and the certificate work, except one from a gateway without a backend.
async fn check_origin(delivery: &Delivery<'_>, url: &str) -> Result<(), DeliveryError> {
    let origin = url::Url::parse(url).map_or_else(|_| url.to_owned(), |url| url.origin().ascii_serialization());
    let response = delivery.send(request(Method::HEAD, &origin, &[])).await?;
    if matches!(response.status, 407 | 502..=504) { Err(delivery.rejection(&response)) } else { Ok(()) }
}

fn request<'a>(method: Method, url: &'a str, headers: &'a [(&'a str, String)]) -> ProviderRequest<'a> {
    ProviderRequest { method, url, headers, body: None }
}
