//! The `dns.update` action.

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use base64::Engine;
use futures::future::BoxFuture;
use hickory_resolver::proto::op::update_message::UpdateMessage;
use hickory_resolver::proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_resolver::proto::rr::rdata::TXT;
use hickory_resolver::proto::rr::rdata::tsig::{TsigAlgorithm, TsigError};
use hickory_resolver::proto::rr::{DNSClass, Name, RData, Record, RecordType, TSigner};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{DnsKeyAlgorithm, DnsUpdate, sentinel};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::action::router::Rewrite;
use crate::sdk::failure::{Failure, FailureKind, WriteFailure};
use crate::sdk::net::dns;
use crate::sdk::probe::traffic::{ReadTraffic, Traffic, points_to};
use crate::sdk::readiness::{check_targets, finding_from_failure, with_ttl_advice};
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, Permit, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// The default TTL, and the TTL of the sentinel, in seconds.
const DEFAULT_TTL: u32 = 60;

/// The permitted clock skew, in seconds (RFC 8945, section 10).
const FUDGE: u16 = 300;

/// Changes a record with a signed dynamic update, unless a newer epoch has written it.
pub(crate) struct Update {
    params: DnsUpdate,
    zone: Name,
    name: Name,
    record: RecordType,
    /// `None` if the sentinel is disabled.
    sentinel: Option<Name>,
    desired: RecordSet,
}

/// The current or desired content of a record. `compensate` restores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RecordSet {
    ttl: u32,
    /// The values, normalized and sorted.
    values: Vec<String>,
}

/// The current state of the record and its sentinel.
struct ZoneState {
    route: Option<RecordSet>,
    /// The sentinel TXT record and its epoch.
    sentinel: Option<(Record, u64)>,
}

/// A record that cannot be written.
#[derive(Debug, thiserror::Error)]
enum RecordError {
    #[error("{name} is not in the zone {zone}")]
    OutsideZone { name: String, zone: String },
    #[error("`{0}` cannot be the value of such a record")]
    InvalidValue(String),
}

impl Update {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if a name or value is invalid, or if there are no values (S6).
    pub(crate) fn new(params: DnsUpdate) -> Result<Self, ParameterError> {
        let (zone, name) = (dns::parse_name(&params.zone)?, dns::parse_name(&params.name)?);
        if !zone.zone_of(&name) {
            return Err(ParameterError::provider(RecordError::OutsideZone {
                name: name.to_string(),
                zone: zone.to_string(),
            }));
        }
        if dns::parse_host_and_port(&params.server, 53).is_none() {
            return Err(ParameterError::invalid(params.server, "a server"));
        }
        let sentinel = match params.sentinel.as_deref() {
            None => Some(dns::parse_name(&format!("_failoverd.{name}"))?),
            Some("") => None,
            Some(text) => Some(dns::parse_name(text)?),
        };
        let record = RecordType::from(params.record);
        let mut values: Vec<String> = params.values.iter().map(|value| dns::normalize_text(value)).collect();
        values.sort();
        values.dedup();
        if values.is_empty() {
            return Err(ParameterError::Constraint("the record has no target: `values` is empty"));
        }
        if record == RecordType::CNAME && values.len() > 1 {
            return Err(ParameterError::Constraint("a CNAME points to exactly one name"));
        }
        let ttl = params.ttl.map_or(Ok(DEFAULT_TTL), |ttl| u32::try_from(ttl.get().as_secs()));
        let ttl = ttl
            .ok()
            .filter(|ttl| *ttl <= i32::MAX.unsigned_abs())
            .ok_or(ParameterError::Constraint("`ttl` is too long"))?;
        let desired = RecordSet { ttl, values };
        let action = Self { params, zone, name, record, sentinel, desired };
        action.to_records(&action.desired).map_err(ParameterError::provider)?;
        Ok(action)
    }

    /// Converts a record set to resource records.
    fn to_records(&self, record_set: &RecordSet) -> Result<Vec<Record>, RecordError> {
        let to_record = |value: &String| {
            // Names are fully qualified even if written without the trailing dot.
            let text = if self.record == RecordType::CNAME { format!("{value}.") } else { value.clone() };
            RData::try_from_str(self.record, &text)
                .map(|data| Record::from_rdata(self.name.clone(), record_set.ttl, data))
                .map_err(|_| RecordError::InvalidValue(value.clone()))
        };
        record_set.values.iter().map(to_record).collect()
    }

    async fn resolve_server(&self, deadline: Instant) -> Result<SocketAddr, Failure> {
        let (host, port) = dns::parse_host_and_port(&self.params.server, 53)
            .ok_or_else(|| Failure::refused(format!("`{}` is not a server", self.params.server)))?;
        let addresses = dns::resolve_host(&host, port, deadline).await?;
        addresses.first().copied().ok_or_else(|| Failure::retryable(format!("{host} has no address")))
    }

    /// Fetches the records of a name and type. The server must be authoritative, since a cache could be stale.
    async fn fetch_records(
        &self,
        server: SocketAddr,
        name: &Name,
        record: RecordType,
        deadline: Instant,
    ) -> Result<Vec<Record>, Failure> {
        let response = dns::query_server(server, name, record, false, deadline).await?;
        match response.metadata.response_code {
            ResponseCode::NoError | ResponseCode::NXDomain if !response.metadata.authoritative => {
                Err(Failure::refused(format!("{server} is not authoritative for the zone {}", self.zone)))
            }
            ResponseCode::NoError | ResponseCode::NXDomain => {
                Ok(response.answers.into_iter().filter(|rr| rr.name == *name).collect())
            }
            ResponseCode::Refused => Err(Failure::refused(format!("{server} refuses to answer for {name} (REFUSED)"))),
            code => Err(Failure::unknown(format!("{server} answers {code} for {name}"))),
        }
    }

    /// Returns a finding if the name is seen to have a record for the other IP version.
    async fn check_other_version(&self, deadline: Instant) -> Option<Finding> {
        let (other, server) = (self.params.record.other_version()?, self.resolve_server(deadline).await.ok()?);
        let records = self.fetch_records(server, &self.name, other.into(), deadline).await.ok()?;
        let exists = records.iter().any(|record| record.record_type() == other.into());
        exists.then(|| other.left_behind(&self.params.name))
    }

    async fn fetch_state(&self, deadline: Instant) -> Result<ZoneState, Failure> {
        let server = self.resolve_server(deadline).await?;
        let current = self.fetch_records(server, &self.name, self.record, deadline).await?;
        let conflicting_types: &[RecordType] =
            if self.record == RecordType::CNAME { &[RecordType::A, RecordType::AAAA] } else { &[] };
        let mut has_conflict = current.iter().any(|rr| rr.record_type() != self.record);
        for other in conflicting_types {
            let rr = self.fetch_records(server, &self.name, *other, deadline).await?;
            has_conflict |= rr.iter().any(|rr| rr.record_type() == *other);
        }
        if has_conflict {
            return Err(Failure::refused(format!(
                "a CNAME cannot coexist with another record, and {} would have both; delete the existing one",
                self.name
            )));
        }
        let mut values: Vec<String> = current.iter().map(|rr| dns::normalize_rdata(&rr.data)).collect();
        values.sort();
        let route = current.first().map(|rr| RecordSet { ttl: rr.ttl, values });
        let sentinel_record = match &self.sentinel {
            None => None,
            Some(name) => {
                let sentinel_records = self.fetch_records(server, name, RecordType::TXT, deadline).await?;
                match sentinel_records.as_slice() {
                    [] => None,
                    [txt] => match sentinel::parse_epoch(&dns::normalize_rdata(&txt.data)) {
                        Some(epoch) => Some((txt.clone(), epoch)),
                        None => return Err(foreign_sentinel_error(name)),
                    },
                    _ => return Err(foreign_sentinel_error(name)),
                }
            }
        };
        Ok(ZoneState { route, sentinel: sentinel_record })
    }

    /// Fetches the zone's state. Fails if a higher epoch wrote it.
    async fn fetch_fenced_state(&self, context: &ActionContext, deadline: Instant) -> ActionResult<ZoneState> {
        let state = self.fetch_state(deadline).await?;
        if let Some((_, epoch)) = &state.sentinel {
            context.check_epoch(&self.params.name, *epoch)?;
        }
        Ok(state)
    }

    /// Returns true if the sentinel already fences off older epochs. Also true in a dry run or without a sentinel.
    fn is_epoch_recorded(&self, context: &ActionContext, state: &ZoneState) -> bool {
        let is_current = state.sentinel.as_ref().is_some_and(|(_, epoch)| *epoch >= context.epoch.0);
        is_current || self.sentinel.is_none() || context.run.is_none()
    }

    fn has_desired_values(&self, state: &ZoneState) -> bool {
        state.route.as_ref().is_some_and(|route| route.values == self.desired.values)
    }

    fn describe(&self, route: Option<&RecordSet>) -> String {
        match route {
            Some(route) => format!("{} {} -> {}", self.params.name, self.record, route.values.join(", ")),
            None => format!("there is no {} {}", self.params.name, self.record),
        }
    }

    /// Begins an atomic update. Its prerequisites make it fail if anything changed since `state` was read.
    fn begin_update(&self, state: &ZoneState) -> Result<Message, RecordError> {
        let mut message = Message::new(rand_id(), MessageType::Query, OpCode::Update);
        let mut zone = Query::query(self.zone.clone(), RecordType::SOA);
        zone.set_query_class(DNSClass::IN);
        message.add_zone(zone);
        match &state.route {
            Some(route) => require_unchanged(&mut message, self.to_records(route)?),
            None => message.add_pre_requisite(empty_record(&self.name, self.record, DNSClass::NONE)),
        }
        match (&self.sentinel, &state.sentinel) {
            (Some(_), Some((record, _))) => require_unchanged(&mut message, vec![record.clone()]),
            (Some(name), None) => message.add_pre_requisite(empty_record(name, RecordType::TXT, DNSClass::NONE)),
            (None, _) => {}
        }
        Ok(message)
    }

    /// Builds an update that adds the records that exist, which changes nothing (RFC 2136, section 3.4.2.2).
    ///
    /// A move writes the sentinel too, and the key may lack the right to. Before the first move there is none to add, so
    /// it is deleted, on the condition that it does not exist.
    fn build_rewrite(&self, state: &ZoneState) -> Result<Message, RecordError> {
        let mut message = self.begin_update(state)?;
        let route = state.route.as_ref().map(|route| self.to_records(route)).transpose()?.unwrap_or_default();
        message.add_updates(route.into_iter().chain(state.sentinel.iter().map(|(record, _)| record.clone())));
        if let (Some(name), None) = (&self.sentinel, &state.sentinel) {
            message.add_update(empty_record(name, RecordType::TXT, DNSClass::ANY));
        }
        Ok(message)
    }

    fn build_update(
        &self,
        context: &ActionContext,
        state: &ZoneState,
        to: Option<&RecordSet>,
    ) -> Result<Message, RecordError> {
        let mut message = self.begin_update(state)?;
        message.add_update(empty_record(&self.name, self.record, DNSClass::ANY));
        for record in to.map(|to| self.to_records(to)).transpose()?.unwrap_or_default() {
            message.add_update(record);
        }
        if let Some(name) = &self.sentinel {
            let text = sentinel::format_sentinel(context);
            let text = RData::TXT(TXT::try_from(text.clone()).map_err(|_| RecordError::InvalidValue(text))?);
            message.add_update(empty_record(name, RecordType::TXT, DNSClass::ANY));
            message.add_update(Record::from_rdata(name.clone(), DEFAULT_TTL, text));
        }
        Ok(message)
    }

    fn signer(&self) -> Result<TSigner, Failure> {
        let key = self.params.key.read().map_err(|error| Failure::new(FailureKind::Denied, error.to_string()))?;
        let key = base64::engine::general_purpose::STANDARD
            .decode(key.trim())
            .map_err(|_| Failure::refused(format!("the key {} is not base64", self.params.key_name)))?;
        let algorithm = match self.params.algorithm {
            DnsKeyAlgorithm::HmacSha256 => TsigAlgorithm::HmacSha256,
            DnsKeyAlgorithm::HmacSha384 => TsigAlgorithm::HmacSha384,
            DnsKeyAlgorithm::HmacSha512 => TsigAlgorithm::HmacSha512,
        };
        let name = dns::parse_name(&self.params.key_name)?;
        TSigner::new(key, algorithm, name, FUDGE)
            .map_err(|_| Failure::refused(format!("the key {} cannot be used", self.params.key_name)))
    }

    async fn send_update(
        &self,
        context: &ActionContext,
        state: &ZoneState,
        to: Option<&RecordSet>,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        let message = self.build_update(context, state, to).map_err(|error| Failure::refused(error.to_string()))?;
        self.send(context, message, &self.describe(to), deadline).await
    }

    async fn send(
        &self,
        context: &ActionContext,
        mut message: Message,
        description: &str,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        let server = self.resolve_server(deadline).await?;
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let sign_failed = |_| Failure::refused("the update could not be signed");
        let verifier = message.finalize(&self.signer()?, now).map_err(sign_failed)?;
        let bytes = message.to_vec().map_err(|_| Failure::refused("the update could not be written"))?;
        let permit = context.acquire_permit()?;
        let response = exchange_update(permit, server, &bytes, deadline).await?;
        let parsed = Message::from_vec(&response).ok().filter(|parsed| parsed.metadata.id == message.metadata.id);
        let Some(parsed) = parsed else {
            return Ok(Applied::Unknown { reason: format!("{server} sent an unrelated response") });
        };
        if parsed.metadata.response_code != ResponseCode::NoError {
            return Ok(self.classify_rejection(server, &parsed).into_applied());
        }
        let is_authentic = verifier.is_some_and(|mut verifier| verifier.verify(&response).is_ok());
        Ok(if is_authentic {
            Applied::Accepted { evidence: format!("{server} accepted {description}") }
        } else {
            Applied::Unknown {
                reason: format!("{server} accepted the update, but its response is not signed correctly"),
            }
        })
    }

    /// Classifies the server's rejection of an update.
    fn classify_rejection(&self, server: SocketAddr, response: &Message) -> Failure {
        let (key, zone) = (&self.params.key_name, &self.params.zone);
        let error = response.signature().and_then(|record| record.data.error);
        let refused = |text: String| Failure::refused(format!("{server}: {text}"));
        match (response.metadata.response_code, error) {
            (_, Some(TsigError::BadKey)) => refused(format!(
                "it knows no key {key} of this algorithm (BADKEY); compare `key_name` and `algorithm` with the server's"
            )),
            (_, Some(TsigError::BadSig)) => {
                refused(format!("the signature with {key} is wrong (BADSIG): it has another secret under this name"))
            }
            (_, Some(TsigError::BadTime)) => {
                refused("its clock and failoverd's differ by more than 5 minutes (BADTIME); synchronize them".into())
            }
            (ResponseCode::NXRRSet | ResponseCode::YXRRSet | ResponseCode::NXDomain | ResponseCode::YXDomain, _) => {
                Failure::retryable(format!(
                    "{server}: somebody else has changed {} in between; nothing was changed",
                    self.params.name
                ))
            }
            (ResponseCode::Refused, _) => refused(format!(
                "the key {key} may not update {}{} in {zone} (REFUSED), or the server is not its primary; see its update-policy",
                self.params.name,
                self.sentinel.as_ref().map(|name| format!(" or the TXT record {name}")).unwrap_or_default()
            )),
            (ResponseCode::NotAuth, _) => refused(format!("it is not authoritative for the zone {zone} (NOTAUTH)")),
            (ResponseCode::NotZone, _) => refused(format!("a name is not in the zone {zone} (NOTZONE)")),
            (ResponseCode::NotImp, _) => refused("it accepts no updates (NOTIMP)".into()),
            (ResponseCode::FormErr, _) => refused("it does not understand the update (FORMERR)".into()),
            // The server may have failed midway or forwarded the update to its primary.
            (code, _) => Failure::unknown(format!("{server} answers {code}")),
        }
    }
}

/// Sends an encoded update and returns the encoded response.
fn exchange_update(
    permit: Permit,
    server: SocketAddr,
    update: &[u8],
    deadline: Instant,
) -> impl Future<Output = Result<Vec<u8>, WriteFailure>> + Send {
    permit.send(dns::exchange_tcp(server, update, deadline))
}

fn foreign_sentinel_error(name: &Name) -> Failure {
    Failure::refused(format!("the TXT record {name} is not failoverd's; choose another name with `sentinel`"))
}

/// Builds the empty record of RFC 2136, sections 2.4.3 (does not exist: class NONE) and 2.5.2 (delete all: class ANY).
fn empty_record(name: &Name, record: RecordType, class: DNSClass) -> Record {
    let mut absent = Record::update0(name.clone(), 0, record);
    absent.dns_class = class;
    absent
}

/// Adds the prerequisite that the record set equals `records` (RFC 2136, section 2.4.2).
fn require_unchanged(message: &mut Message, records: Vec<Record>) {
    for mut record in records {
        record.ttl = 0;
        message.add_pre_requisite(record);
    }
}

/// Returns a message ID. It only matches the response, since off-path spoofing is no concern over TCP.
fn rand_id() -> u16 {
    Message::query().metadata.id
}

impl ReadTraffic for Update {
    async fn read_traffic(&self, deadline: Instant) -> Result<Traffic, Failure> {
        let server = self.resolve_server(deadline).await?;
        // A query for addresses also returns a CNAME that has taken their place, but not the other way round.
        let mut records = self.fetch_records(server, &self.name, self.record, deadline).await?;
        if records.is_empty() && self.record == RecordType::CNAME {
            for record in [RecordType::A, RecordType::AAAA] {
                records.extend(self.fetch_records(server, &self.name, record, deadline).await?);
            }
        }
        let targets: Vec<String> = records.iter().map(|record| dns::normalize_rdata(&record.data)).collect();
        let is_routed = points_to(&targets, &self.desired.values, deadline).await?;
        let ttl = records.iter().map(|record| Duration::from_secs(record.ttl.into())).max();
        let Some(name) = &self.sentinel else { return Ok(Traffic { is_routed, epoch: None, targets, ttl }) };
        let epoch = match self.fetch_records(server, name, RecordType::TXT, deadline).await.as_deref() {
            Ok([]) => Some(0),
            Ok(texts) => texts.iter().filter_map(|text| sentinel::parse_epoch(&dns::normalize_rdata(&text.data))).max(),
            Err(_) => None,
        };
        Ok(Traffic { is_routed, epoch, targets, ttl })
    }
}

impl Rewrite for Update {
    fn rewrite<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, ActionResult<Applied>> {
        Box::pin(async move {
            let deadline = call_deadline(context, WRITE_TIMEOUT);
            let state = self.fetch_fenced_state(context, deadline).await?;
            let message = self.build_rewrite(&state).map_err(|error| Failure::refused(error.to_string()))?;
            self.send(context, message, &format!("the same {}", self.params.name), deadline).await
        })
    }
}

impl TryAction for Update {
    async fn try_ready(&self, ready_context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let record = format!("record {} {}", self.name, self.record);
        let record_finding = match self.fetch_state(call_deadline(&ready_context.context, READ_TIMEOUT)).await {
            Ok(ZoneState { route: None, .. }) => {
                Finding::not_ready(record, Aspect::Exists, format!("there is no such record in the zone {}", self.zone))
            }
            Ok(ZoneState { route: Some(record_set), .. }) => {
                let finding = Finding::ready(record, Aspect::Exists).with("leads to", record_set.values.join(", "));
                with_ttl_advice(finding.with("TTL", record_set.ttl), Some(Duration::from_secs(record_set.ttl.into())))
            }
            Err(failure) => finding_from_failure(&record, failure),
        };
        let key = match self.params.key.read() {
            Ok(_) => Finding::ready(format!("key {}", self.params.key_name), Aspect::Permitted),
            Err(error) => {
                Finding::not_ready(format!("key {}", self.params.key_name), Aspect::Permitted, error.to_string())
            }
        };
        let mut findings = vec![record_finding, key];
        findings.extend(self.check_other_version(call_deadline(&ready_context.context, READ_TIMEOUT / 4)).await);
        findings.extend(check_targets(&self.desired.values, &self.params.name, ready_context).await);
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let state = self.fetch_fenced_state(context, call_deadline(context, READ_TIMEOUT)).await?;
        let evidence = self.describe(state.route.as_ref());
        let evidence = match (self.has_desired_values(&state), self.is_epoch_recorded(context, &state)) {
            (true, true) => return Ok(Observed::Done { evidence }),
            (true, false) => format!("{evidence} already; the mark of epoch {} is to be set", context.epoch),
            (false, _) => evidence,
        };
        Ok(Observed::NotDone { evidence, before: serde_json::json!({ "record": state.route }) })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = self.fetch_fenced_state(context, deadline).await?;
        self.send_update(context, &state, Some(&self.desired), deadline).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let state = self.fetch_fenced_state(context, call_deadline(context, READ_TIMEOUT)).await?;
        let evidence = self.describe(state.route.as_ref());
        Ok(if self.has_desired_values(&state) {
            Verified::yes(format!("{evidence}, as {} answers", self.params.server))
        } else {
            Verified::NotYet { evidence }
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = self.fetch_fenced_state(context, deadline).await?;
        let previous =
            before.get("record").and_then(|record| serde_json::from_value::<Option<RecordSet>>(record.clone()).ok());
        let before = previous.ok_or_else(|| Failure::refused("the previous records are unknown"))?;
        if state.route == before {
            return Ok(Applied::Accepted { evidence: "it is as before".into() });
        }
        if !self.has_desired_values(&state) {
            let text =
                format!("somebody else has changed it: {}; it is left alone", self.describe(state.route.as_ref()));
            return Err(Failure::refused(text).into());
        }
        self.send_update(context, &state, before.as_ref(), deadline).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}

#[cfg(test)]
mod tests {
    use hickory_resolver::proto::rr::rdata::tsig::{TSIG, make_tsig_record};

    use super::*;

    /// A real server cannot produce this error without changing the host's clock.
    #[test]
    fn reports_clock_skew() {
        let params = serde_json::json!({
            "server": "192.0.2.1", "zone": "example.com", "name": "api.example.com", "values": ["10.0.0.1"],
            "key_name": "k", "key": { "file": "/x" },
        });
        let update = Update::new(serde_json::from_value(params).expect("parameters")).expect("an update");
        let mut response = Message::response(1, OpCode::Update);
        response.metadata.response_code = ResponseCode::NotAuth;
        let tsig = TSIG::new(TsigAlgorithm::HmacSha256, 0, FUDGE, Vec::new(), 1, Some(TsigError::BadTime), Vec::new());
        let unsigned = update.classify_rejection(([192, 0, 2, 1], 53).into(), &response);
        assert!(unsigned.reason.contains("NOTAUTH"), "{unsigned}");
        response.set_signature(Box::new(make_tsig_record(update.name.clone(), tsig)));
        let failure = update.classify_rejection(([192, 0, 2, 1], 53).into(), &response);
        assert_eq!(failure.kind, FailureKind::Refused);
        assert!(failure.reason.contains("BADTIME"), "{failure}");
    }
}
