//! `cloudflare.dns`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::CloudflareDns;
use super::settings::{DEFAULT_API_URL, MIN_ENTERPRISE_TTL, is_valid_ttl, ttl_problem};
use crate::dns::{RouteRecordType, sentinel};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::action::router::Rewrite;
use crate::sdk::clients::reader::{Batching, CALL_TIMEOUT};
use crate::sdk::clients::{Clients, Failure, FailureKind, LimitedApi, Redactor};
use crate::sdk::net::dns;
use crate::sdk::net::http::{HttpResponse, send};
use crate::sdk::probe::traffic::{ReadTraffic, Traffic, points_to};
use crate::sdk::traits::{Action, ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// The default TTL of a new record, in seconds.
const DEFAULT_TTL_SECS: u64 = 60;

/// The TTL value that the API calls "automatic". A proxied record always has it.
const AUTOMATIC_TTL: u64 = 1;

/// The prefix of record comments written by failoverd.
const COMMENT_PREFIX: &str = "failoverd ";

/// Maximum comment length that every Cloudflare plan accepts, in characters.
const MAX_COMMENT_CHARS: usize = 100;

/// Points a record to another address, unless a newer epoch has written it.
#[derive(Clone)]
pub(crate) struct SetRecord {
    params: CloudflareDns,
    base_url: String,
    name: String,
    record_type: &'static str,
    content: String,
    ttl: Option<u64>,
    clients: Arc<Clients>,
}

/// A record as the API returns it. `compensate` restores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct DnsRecord {
    id: String,
    /// `A`, `AAAA` or `CNAME`. Absent in records stored by earlier releases, where it was the requested type.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    record_type: Option<String>,
    name: String,
    content: String,
    #[serde(default)]
    proxied: bool,
    ttl: u64,
    comment: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tags: Option<Vec<String>>,
}

impl DnsRecord {
    /// Returns the seconds for which clients may keep its content. Behind the proxy they never see it.
    /// <https://developers.cloudflare.com/dns/manage-dns-records/reference/ttl/>
    fn cached_for(&self) -> Option<u64> {
        match self.ttl {
            _ if self.proxied => None,
            AUTOMATIC_TTL => Some(300),
            seconds => Some(seconds),
        }
    }

    /// Compares all fields except the tags and the ID, which a change of type replaces.
    fn has_same_fields(&self, other: &Self) -> bool {
        *self == Self { id: self.id.clone(), tags: self.tags.clone(), ..other.clone() }
    }

    fn epoch(&self) -> Option<u64> {
        sentinel::parse_epoch(self.comment.as_deref()?.strip_prefix(COMMENT_PREFIX)?)
    }
}

/// The envelope of every response. <https://developers.cloudflare.com/fundamentals/api/how-to/make-api-calls/>
#[derive(Deserialize)]
struct Envelope {
    success: bool,
    #[serde(default)]
    errors: Vec<ApiError>,
    #[serde(default)]
    result: Value,
    result_info: Option<Paging>,
}

#[derive(Deserialize)]
struct ApiError {
    #[serde(default)]
    code: i64,
    #[serde(default)]
    message: String,
}

#[derive(Deserialize)]
struct Paging {
    #[serde(default)]
    total_count: usize,
}

/// The reason that the parameters do not describe a usable record.
#[derive(Debug, thiserror::Error)]
enum RecordError {
    #[error("`{0}` cannot be the content of such a record")]
    Content(String),
    #[error("`base_url` is not an address: {0}")]
    BaseUrl(url::ParseError),
}

impl SetRecord {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if the record would point nowhere (S6), or the zone ID or API URL is invalid.
    pub(crate) fn new(params: CloudflareDns, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let record = match params.record {
            RouteRecordType::A => "A",
            RouteRecordType::Aaaa => "AAAA",
            RouteRecordType::Cname => "CNAME",
        };
        let is_valid = match params.record {
            RouteRecordType::A => params.content.parse::<std::net::Ipv4Addr>().is_ok(),
            RouteRecordType::Aaaa => params.content.parse::<std::net::Ipv6Addr>().is_ok(),
            RouteRecordType::Cname => !params.content.trim().is_empty(),
        };
        if !is_valid {
            return Err(ParameterError::provider(RecordError::Content(params.content)));
        }
        if params.zone.is_empty() || !params.zone.chars().all(|c| c.is_ascii_alphanumeric()) {
            return Err(ParameterError::invalid(params.zone, "the id of a zone"));
        }
        let base = params.base_url.as_deref().unwrap_or(DEFAULT_API_URL).trim_end_matches('/').to_owned();
        url::Url::parse(&base).map_err(|error| ParameterError::provider(RecordError::BaseUrl(error)))?;
        let (name, content) = (dns::normalize_text(&params.name), dns::normalize_text(&params.content));
        let ttl = params.ttl.map(|ttl| ttl.get().as_secs());
        Ok(Self { params, base_url: base, name, record_type: record, content, ttl, clients })
    }

    fn url(&self, id: Option<&str>) -> Result<url::Url, Failure> {
        let mut url =
            url::Url::parse(&self.base_url).map_err(|error| Failure::refused(format!("base_url: {error}")))?;
        if let Ok(mut path) = url.path_segments_mut() {
            path.extend(["zones", self.params.zone.as_str(), "dns_records"]).extend(id);
        }
        Ok(url)
    }

    /// Sends one request and returns the response if the API reports success.
    async fn call(
        &self,
        operation: &str,
        request: reqwest::RequestBuilder,
        token: &str,
        deadline: Instant,
    ) -> Result<Envelope, Failure> {
        let mut redactor = Redactor::default();
        redactor.hide(token);
        let clean = |failure: Failure| Failure { reason: redactor.clean(&failure.reason), ..failure };
        let response = send(operation, deadline, request.bearer_auth(token)).await.map_err(clean)?;
        let envelope: Option<Envelope> = serde_json::from_str(&response.body).ok();
        match envelope {
            Some(envelope) if response.is_success() && envelope.success => Ok(envelope),
            other => Err(clean(classify_error(operation, &response, other.as_ref()))),
        }
    }

    fn token(&self) -> Result<String, Failure> {
        self.params.token.read().map_err(|error| Failure::new(FailureKind::Denied, error.to_string()))
    }

    /// Returns the records that the desired record would replace.
    async fn fetch_records(&self, deadline: Instant) -> Result<Vec<DnsRecord>, Failure> {
        Ok(self.list_records(deadline).await?.into_iter().filter(|record| self.replaces(record)).collect())
    }

    /// Returns all records of the name.
    async fn list_records(&self, deadline: Instant) -> Result<Vec<DnsRecord>, Failure> {
        let scope = format!("{} {:?}", self.url(None)?, self.params.token);
        let reader = self.clients.reader(LimitedApi::global("cloudflare"), "cloudflare list", &scope, Batching::Never);
        let own = self.clone();
        reader.get_alone(&self.name, deadline, async move { own.send_list(Instant::now() + CALL_TIMEOUT).await }).await
    }

    async fn send_list(&self, deadline: Instant) -> Result<Vec<DnsRecord>, Failure> {
        let token = self.token()?;
        let client = self.clients.http(None)?;
        let mut url = self.url(None)?;
        url.query_pairs_mut().append_pair("name.exact", &self.name).append_pair("per_page", "100");
        let response = self.call("cloudflare list", client.get(url), &token, deadline).await?;
        let listed: Vec<DnsRecord> = serde_json::from_value(response.result)
            .map_err(|error| Failure::unknown(format!("cloudflare list: the answer cannot be read: {error}")))?;
        if response.result_info.is_some_and(|paging| paging.total_count > listed.len()) {
            return Err(Failure::unknown("cloudflare list: the answer holds only a part of the records"));
        }
        Ok(listed.into_iter().filter(|record| dns::normalize_text(&record.name) == self.name).collect())
    }

    async fn fetch_record(&self, deadline: Instant) -> Result<Option<DnsRecord>, Failure> {
        let matching = self.fetch_records(deadline).await?;
        // A record of the desired type never coexists with the other types that it replaces.
        let kinds: BTreeSet<&str> = matching.iter().filter_map(|record| record.record_type.as_deref()).collect();
        match matching.as_slice() {
            [] => Ok(None),
            [record] => Ok(Some(record.clone())),
            _ => Err(Failure::refused(format!(
                "there are several {} records of {}, and it is not known which of them is meant; leave one of them",
                kinds.into_iter().collect::<Vec<_>>().join(" and "),
                self.name
            ))),
        }
    }

    /// True if the desired record replaces `existing`: it has the same type or a conflicting one. An A or AAAA record
    /// cannot coexist with a CNAME.
    /// <https://developers.cloudflare.com/api/resources/dns/subresources/records/methods/edit/>
    fn replaces(&self, existing: &DnsRecord) -> bool {
        let Some(kind) = existing.record_type.as_deref() else { return false };
        kind == self.record_type
            || matches!((kind, self.record_type), ("A" | "AAAA", "CNAME") | ("CNAME", "A" | "AAAA"))
    }

    /// Fetches the current record, and fails if it was written under a higher epoch than this run's.
    async fn fetch_unless_fenced(&self, context: &ActionContext, deadline: Instant) -> ActionResult<Option<DnsRecord>> {
        let current = self.fetch_record(deadline).await?;
        context.check_epoch(&self.name, current.as_ref().and_then(DnsRecord::epoch).unwrap_or(0))?;
        Ok(current)
    }

    fn is_desired(&self, existing: &DnsRecord) -> bool {
        existing.record_type.as_deref() == Some(self.record_type)
            && dns::normalize_text(&existing.content) == self.content
            && self.params.proxied.is_none_or(|proxied| proxied == existing.proxied)
    }

    fn describe(&self, existing: Option<&DnsRecord>) -> String {
        match existing {
            Some(existing) => {
                let proxied = if existing.proxied { " (proxied)" } else { "" };
                let record = existing.record_type.as_deref().unwrap_or(self.record_type);
                format!("{} {record} -> {}{proxied}", self.name, existing.content)
            }
            None => format!("there is no {} {}", self.name, self.record_type),
        }
    }

    /// Returns the request body that sets the desired record.
    fn desired_body(&self, context: &ActionContext, current: Option<&DnsRecord>) -> Value {
        let proxied = self.params.proxied.unwrap_or_else(|| current.is_some_and(|existing| existing.proxied));
        let comment: String =
            format!("{COMMENT_PREFIX}{}", sentinel::format_sentinel(context)).chars().take(MAX_COMMENT_CHARS).collect();
        let ttl = self.ttl.or(current.map(|existing| existing.ttl)).unwrap_or(DEFAULT_TTL_SECS);
        json!({
            "type": self.record_type, "name": self.name, "content": self.params.content.trim(),
            "proxied": proxied, "ttl": if proxied { AUTOMATIC_TTL } else { ttl }, "comment": comment,
        })
    }

    /// Updates an existing record. The API cannot change a record's type, so a record of another type is deleted and
    /// recreated in one atomic batch.
    /// <https://developers.cloudflare.com/dns/manage-dns-records/how-to/batch-record-changes/>
    async fn update(
        &self,
        context: &ActionContext,
        record: &DnsRecord,
        mut fields: Value,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        // The API's schema requires the name in an edit too.
        fields["name"] = json!(self.name);
        if fields["type"].as_str() == record.record_type.as_deref() {
            return self.send_change(context, Method::PATCH, Some(&record.id), Some(fields), deadline).await;
        }
        if let Some(tags) = record.tags.as_ref().filter(|tags| !tags.is_empty()) {
            fields["tags"] = json!(tags);
        }
        let batch = json!({ "deletes": [{ "id": record.id }], "posts": [fields] });
        self.send_change(context, Method::POST, Some("batch"), Some(batch), deadline).await
    }

    async fn send_change(
        &self,
        context: &ActionContext,
        method: Method,
        id: Option<&str>,
        body: Option<Value>,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        let (token, client) = (self.token()?, self.clients.http(None)?);
        let mut request = client.request(method.clone(), self.url(id)?);
        if let Some(body) = &body {
            request = request.json(body);
        }
        self.clients.budget(LimitedApi::global("cloudflare")).wait(deadline).await?;
        let permit = context.acquire_permit()?;
        permit.send(self.call(&format!("cloudflare {method}"), request, &token, deadline)).await?;
        Ok(Applied::Accepted { evidence: format!("Cloudflare accepted the change of {}", self.name) })
    }
}

/// Classifies an error response. See <https://developers.cloudflare.com/api/> and the codes of `dns_records`.
fn classify_error(operation: &str, response: &HttpResponse, envelope: Option<&Envelope>) -> Failure {
    let errors = envelope.map(|envelope| envelope.errors.as_slice()).unwrap_or_default();
    let messages: Vec<String> =
        errors.iter().take(3).map(|error| format!("{} ({})", error.message, error.code)).collect();
    let messages = if messages.is_empty() { "no reason in the answer".to_owned() } else { messages.join("; ") };
    let message = format!("{operation}: status {}: {messages}", response.status);
    // 81053, 81057: such a record exists; 81058: an identical one exists; 81044: the record is gone. All mean a
    // concurrent write since the last read.
    let is_conflict = errors.iter().any(|error| matches!(error.code, 81_044 | 81_053 | 81_057 | 81_058));
    match response.status {
        _ if is_conflict => Failure::retryable(message),
        429 => Failure::retryable(message),
        401 | 403 => Failure::new(
            FailureKind::Denied,
            format!(
                "{message}; the token needs `Zone / DNS / Edit` for this zone, and must not be used up or filtered by address"
            ),
        ),
        404 => Failure::new(FailureKind::Missing, message),
        400 | 405..=407 | 409..=428 | 300..=399 => Failure::refused(message),
        _ => Failure::unknown(message),
    }
}

impl ReadTraffic for SetRecord {
    const SHARES_READS: bool = true;

    async fn read_traffic(&self, deadline: Instant) -> Result<Traffic, Failure> {
        let records = self.fetch_records(deadline).await?;
        let epoch = records.iter().filter_map(DnsRecord::epoch).max().unwrap_or(0);
        let ttl = records.iter().filter_map(DnsRecord::cached_for).max().map(Duration::from_secs);
        let targets: Vec<String> = records.into_iter().map(|record| record.content).collect();
        let is_routed = points_to(&targets, std::slice::from_ref(&self.content), deadline).await?;
        Ok(Traffic { is_routed, epoch: Some(epoch), targets, ttl })
    }
}

impl Rewrite for SetRecord {
    /// The API has no conditional write. So this edit has only the fields that each edit requires, with their present
    /// values. It lacks the content, the proxy and the comment, so it could not undo a move if it came late.
    /// <https://developers.cloudflare.com/api/resources/dns/subresources/records/methods/edit/>
    fn rewrite<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, ActionResult<Applied>> {
        Box::pin(async move {
            let deadline = call_deadline(context, WRITE_TIMEOUT);
            let Some(record) = self.fetch_unless_fenced(context, deadline).await? else {
                return Err(Failure::retryable(format!("{} to try an edit on", self.describe(None))).into());
            };
            self.update(context, &record, json!({ "type": record.record_type, "ttl": record.ttl }), deadline).await
        })
    }
}

impl TryAction for SetRecord {
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let mut findings = vec![Finding::from_observed(&ready.subject, self.observe(&ready.context).await)];
        if let Some(ttl) = self.ttl.filter(|ttl| !is_valid_ttl(*ttl, MIN_ENTERPRISE_TTL)) {
            findings.push(Finding::not_ready(format!("TTL of {}", self.name), Aspect::Matches, ttl_problem(ttl)));
        }
        if let Some(other) = self.params.record.other_version()
            && let Ok(records) = self.list_records(call_deadline(&ready.context, READ_TIMEOUT)).await
            && records.iter().any(|record| record.record_type.as_deref() == Some(other.as_str()))
        {
            findings.push(other.left_behind(&self.name));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let current = self.fetch_unless_fenced(context, call_deadline(context, READ_TIMEOUT)).await?;
        let evidence = self.describe(current.as_ref());
        let before = json!({ "record": current, "ttl": current.as_ref().and_then(DnsRecord::cached_for) });
        Ok(match &current {
            Some(existing) if self.is_desired(existing) => {
                // The epoch marker prevents a run of an older epoch from moving the record.
                let marked = existing.epoch().is_some_and(|epoch| epoch >= context.epoch.0);
                if marked || context.run.is_none() {
                    Observed::Done { evidence }
                } else {
                    let evidence = format!("{evidence} already; the mark of epoch {} is to be set", context.epoch);
                    Observed::NotDone { evidence, before }
                }
            }
            _ => Observed::NotDone { evidence, before },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let current = self.fetch_unless_fenced(context, deadline).await?;
        let body = self.desired_body(context, current.as_ref());
        match &current {
            Some(record) => self.update(context, record, body, deadline).await,
            None => self.send_change(context, Method::POST, None, Some(body), deadline).await,
        }
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_unless_fenced(context, call_deadline(context, READ_TIMEOUT)).await? {
            Some(existing) if self.is_desired(&existing) => {
                Verified::yes(format!("{}, as the API lists it", self.describe(Some(&existing))))
            }
            current => Verified::NotYet { evidence: self.describe(current.as_ref()) },
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let current = self.fetch_unless_fenced(context, deadline).await?;
        let recorded =
            before.get("record").and_then(|record| serde_json::from_value::<Option<DnsRecord>>(record.clone()).ok());
        let Some(mut before) = recorded else {
            return Err(Failure::refused("the previous records are unknown").into());
        };
        if let Some(before) = &mut before {
            before.record_type.get_or_insert_with(|| self.record_type.to_owned());
        }
        let unchanged = || Ok(Applied::Accepted { evidence: "it is as before".into() });
        match (current, before) {
            (None, None) => unchanged(),
            (Some(existing), Some(before)) if existing.has_same_fields(&before) => unchanged(),
            (Some(existing), Some(DnsRecord { record_type: record, content, proxied, ttl, comment, .. }))
                if self.is_desired(&existing) =>
            {
                let fields =
                    json!({ "type": record, "content": content, "proxied": proxied, "ttl": ttl, "comment": comment });
                self.update(context, &existing, fields, deadline).await
            }
            (Some(existing), None) if self.is_desired(&existing) => {
                self.send_change(context, Method::DELETE, Some(&existing.id), None, deadline).await
            }
            (current, _) => {
                let message =
                    format!("somebody else has changed it: {}; it is left alone", self.describe(current.as_ref()));
                Err(Failure::refused(message).into())
            }
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

/// Fuzzing entry point: parses an API response as the action does.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_response(data: &[u8]) {
    let Ok(envelope) = serde_json::from_slice::<Envelope>(data) else { return };
    let body = String::from_utf8_lossy(data).into_owned();
    let response = HttpResponse { status: 400, body, whole: true, retry_after: None };
    let _refused = classify_error("cloudflare list", &response, Some(&envelope));
    let listed: Vec<DnsRecord> = serde_json::from_value(envelope.result).unwrap_or_default();
    let _epochs: Vec<Option<u64>> = listed.iter().map(DnsRecord::epoch).collect();
}
