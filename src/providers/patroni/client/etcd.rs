//! Reads and writes a cluster's keys through etcd's JSON gateway, for when no member runs.
//! <https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/>

use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::stream::FuturesUnordered;
use serde_json::{Value, json};

use super::config::DynamicConfig;
use super::http::{call, first_success, most_specific, read_urls};
use super::snapshot::{Member, Origin, Snapshot};
use crate::patroni::settings::PatroniEtcd;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult};

/// The keys of one cluster.
pub(super) struct Etcd<'a> {
    pub(super) settings: &'a PatroniEtcd,
    pub(super) http: reqwest::Client,
    pub(super) login: Option<(String, String)>,
}

fn decode(value: &Value) -> Option<String> {
    String::from_utf8(STANDARD.decode(value.as_str()?).ok()?).ok()
}

impl Etcd<'_> {
    /// Returns the path under which the cluster's keys are, without the final slash.
    fn path(&self) -> String {
        let namespace = self.settings.namespace.as_deref().unwrap_or("service");
        let parts = namespace.split('/').chain(self.settings.scope.split('/')).filter(|part| !part.is_empty());
        parts.flat_map(|part| ["/", part]).collect()
    }

    /// Logs in if there is a user, and returns the request.
    async fn request(
        &self,
        endpoint: &str,
        method: &str,
        body: &Value,
        deadline: Instant,
    ) -> Result<reqwest::RequestBuilder, Failure> {
        let request = self.http.post(format!("{endpoint}/v3/{method}")).json(body);
        let Some((name, password)) = &self.login else { return Ok(request) };
        let credentials = json!({ "name": name, "password": password });
        let login = self.http.post(format!("{endpoint}/v3/auth/authenticate")).json(&credentials);
        let response = call("etcd login", login, deadline).await?;
        Ok(request.header(reqwest::header::AUTHORIZATION, response["token"].as_str().unwrap_or_default()))
    }

    async fn read_from(&self, endpoint: String, deadline: Instant) -> Result<Snapshot, Failure> {
        let path = self.path();
        // `0` is the character after `/`.
        let range =
            json!({ "key": STANDARD.encode(format!("{path}/")), "range_end": STANDARD.encode(format!("{path}0")) });
        let request = self.request(&endpoint, "kv/range", &range, deadline).await?;
        let response = call("etcd", request, deadline).await?;
        let (mut keys, mut stored) = (Vec::new(), None);
        for pair in response["kvs"].as_array().into_iter().flatten() {
            let (Some(key), Some(value)) = (decode(&pair["key"]), decode(&pair["value"])) else { continue };
            let key = key.get(path.len() + 1..).unwrap_or_default();
            if key == "config" {
                stored = serde_json::from_str::<Value>(&value).ok().zip(pair["mod_revision"].as_str());
            }
            keys.push((key.to_owned(), value));
        }
        let Some((config, revision)) = stored else {
            let reason = format!("etcd has no configuration at {path}/config; check `scope` and `namespace`");
            return Err(Failure::new(FailureKind::Missing, reason));
        };
        let origin = Origin::Etcd { endpoint, revision: revision.to_owned() };
        Ok(Snapshot { members: Member::from_keys(&keys), config: DynamicConfig(config), origin })
    }

    pub(super) async fn read(&self, deadline: Instant) -> Result<Snapshot, Failure> {
        let endpoints = read_urls(&self.settings.endpoints)?;
        let reads: FuturesUnordered<_> = endpoints.into_iter().map(|url| self.read_from(url, deadline)).collect();
        first_success(reads).await.map_err(most_specific)
    }

    /// Replaces the configuration, unless it has changed since `revision`.
    pub(super) async fn write(
        &self,
        context: &ActionContext,
        endpoint: &str,
        revision: &str,
        config: &DynamicConfig,
        deadline: Instant,
    ) -> ActionResult<()> {
        let key = STANDARD.encode(format!("{}/config", self.path()));
        let transaction = json!({
            "compare": [{ "key": key, "target": "MOD", "mod_revision": revision }],
            "success": [{ "request_put": { "key": key, "value": STANDARD.encode(config.0.to_string()) } }],
        });
        let request = self.request(endpoint, "kv/txn", &transaction, deadline).await?;
        let permit = context.acquire_permit()?;
        let response = permit.send(call("etcd", request, deadline)).await?;
        if response["succeeded"] != true {
            return Err(Failure::retryable("etcd: the configuration was changed at the same time").into());
        }
        Ok(())
    }
}
