//! The `dns.verify` action.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use serde_json::Value;

use super::DnsVerify;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::net::dns;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Verified};

/// Maximum number of servers queried. Zones rarely have more than eight name servers with two addresses each.
const MAX_SERVERS: usize = 32;

/// Maximum number of servers or records listed in a message.
const MAX_LISTED: usize = 4;

/// The timeout for each server.
const SERVER_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks that every server returns the expected answer.
pub(super) struct Verify {
    params: DnsVerify,
    name: Name,
    record: RecordType,
}

enum ExpectedAnswer {
    /// Exactly these values.
    Values(BTreeSet<String>),
    /// A subset of these addresses, or a CNAME to this name.
    Target(BTreeSet<String>, String),
}

/// The result of querying one server.
enum ServerResult {
    Match,
    Mismatch(String),
    NoResponse(String),
}

impl Verify {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if a name or server is invalid, or unless exactly one of `values` and `target` is set.
    pub(super) fn new(params: DnsVerify) -> Result<Self, ParameterError> {
        if params.target.is_some() != params.values.is_empty() {
            return Err(ParameterError::Constraint("give either `values` or `target`"));
        }
        let name = dns::parse_name(&params.name)?;
        if let Some(target) = &params.target {
            dns::parse_name(target)?;
        }
        let listed = params.servers.iter().chain(&params.resolvers);
        if let Some(invalid) = listed.into_iter().find(|text| dns::parse_host_and_port(text, 53).is_none()) {
            return Err(ParameterError::invalid(invalid, "a server"));
        }
        let record = RecordType::from(params.record);
        Ok(Self { params, name, record })
    }

    fn lookup_resolvers(&self) -> Result<Vec<SocketAddr>, Failure> {
        match self.params.via {
            Some(via) => Ok(vec![via]),
            None => dns::system_resolvers().map_err(|error| Failure::retryable(error.to_string())),
        }
    }

    async fn expected_answer(&self, deadline: Instant) -> Result<ExpectedAnswer, Failure> {
        let Some(target) = &self.params.target else {
            let is_txt = self.record == RecordType::TXT;
            let values = self.params.values.iter();
            return Ok(ExpectedAnswer::Values(
                values.map(|text| if is_txt { text.clone() } else { dns::normalize_text(text) }).collect(),
            ));
        };
        let name = dns::parse_name(target)?;
        let response = dns::query_any(&self.lookup_resolvers()?, &name, self.record, deadline).await?;
        let addresses = answers_of_type(&response, self.record);
        if addresses.is_empty() {
            return Err(Failure::unknown(format!("the target {target} has no {} record at the moment", self.record)));
        }
        Ok(ExpectedAnswer::Target(addresses, dns::normalize_text(target)))
    }

    /// Returns each server to query, with its display name and a flag that is true for a recursive resolver.
    async fn servers(&self, deadline: Instant) -> Result<Vec<(String, SocketAddr, bool)>, Failure> {
        let mut servers = Vec::new();
        for (list, recursive) in [(&self.params.servers, false), (&self.params.resolvers, true)] {
            for text in list {
                let (host, port) = dns::parse_host_and_port(text, 53)
                    .ok_or_else(|| Failure::refused(format!("`{text}` is not a server")))?;
                for address in dns::resolve_host(&host, port, deadline).await? {
                    servers.push((text.clone(), address, recursive));
                }
            }
        }
        if self.params.servers.is_empty() {
            for (name, address) in self.authoritative_servers(deadline).await? {
                servers.push((name, (address, 53).into(), false));
            }
        }
        servers.truncate(MAX_SERVERS);
        Ok(servers)
    }

    /// Returns the authoritative servers, from the NS records of `zone` or of the nearest ancestor that has any.
    async fn authoritative_servers(&self, deadline: Instant) -> Result<Vec<(String, IpAddr)>, Failure> {
        let via = self.lookup_resolvers()?;
        let mut zone = match &self.params.zone {
            Some(zone) => dns::parse_name(zone)?,
            None => self.name.clone(),
        };
        let names = loop {
            let names = answers_of_type(&dns::query_any(&via, &zone, RecordType::NS, deadline).await?, RecordType::NS);
            if !names.is_empty() {
                break names;
            }
            zone = zone.base_name();
            if self.params.zone.is_some() || zone.num_labels() < 1 {
                return Err(Failure::unknown(format!("no name servers were found for {}", self.name)));
            }
        };
        let mut servers = Vec::new();
        for name in names {
            let host = dns::parse_name(&name)?;
            for record in [RecordType::A, RecordType::AAAA] {
                let response = dns::query_any(&via, &host, record, deadline).await?;
                servers.extend(
                    answers_of_type(&response, record)
                        .iter()
                        .filter_map(|text| Some((name.clone(), text.parse().ok()?))),
                );
            }
        }
        Ok(servers)
    }

    async fn query(
        &self,
        server: SocketAddr,
        recursive: bool,
        expected: &ExpectedAnswer,
        deadline: Instant,
    ) -> ServerResult {
        match dns::query_server(server, &self.name, self.record, recursive, deadline).await {
            Ok(response) => evaluate(&response, self.record, expected),
            Err(failure) => ServerResult::NoResponse(failure.reason),
        }
    }

    /// Queries all servers. Returns true if all agree with the expectation, together with the evidence.
    async fn query_all(&self, deadline: Instant) -> Result<(bool, String), Failure> {
        let expected = self.expected_answer(deadline).await?;
        let servers = self.servers(deadline).await?;
        let deadline = deadline.min(Instant::now() + SERVER_TIMEOUT);
        let queries =
            servers.iter().map(|(_, address, recursive)| self.query(*address, *recursive, &expected, deadline));
        let results = futures::future::join_all(queries).await;
        let matching = results.iter().filter(|results| matches!(results, ServerResult::Match)).count();
        let mut mismatches = Vec::new();
        let mut silent = Vec::new();
        for ((name, address, _), results) in servers.iter().zip(results) {
            let label = if name.contains(&address.ip().to_string()) {
                name.clone()
            } else {
                format!("{name} ({})", address.ip())
            };
            match results {
                ServerResult::Match => {}
                ServerResult::Mismatch(text) => mismatches.push(format!("{label} {text}")),
                ServerResult::NoResponse(text) => silent.push(format!("{label}: {text}")),
            }
        }
        let ignored = if self.params.allow_silent && matching > 0 { std::mem::take(&mut silent) } else { Vec::new() };
        mismatches.extend(silent);
        let total = servers.len();
        if mismatches.is_empty() && matching > 0 {
            let suffix =
                if ignored.is_empty() { String::new() } else { format!("; no answer from {}", summarize(&ignored)) };
            return Ok((true, format!("{matching} of {total} servers answer as expected for {}{suffix}", self.name)));
        }
        Ok((
            false,
            format!("{matching} of {total} servers answer as expected for {}: {}", self.name, summarize(&mismatches)),
        ))
    }
}

/// Joins the first few entries and counts the rest.
fn summarize(list: &[String]) -> String {
    let suffix =
        if list.len() > MAX_LISTED { format!("; and {} more", list.len() - MAX_LISTED) } else { String::new() };
    format!("{}{suffix}", list[..list.len().min(MAX_LISTED)].join("; "))
}

fn evaluate(response: &Message, record: RecordType, expected: &ExpectedAnswer) -> ServerResult {
    match response.metadata.response_code {
        ResponseCode::NoError => {}
        ResponseCode::NXDomain => return ServerResult::Mismatch("knows no such name".into()),
        code => return ServerResult::Mismatch(format!("answers {code}")),
    }
    let actual = answers_of_type(response, record);
    let is_match = match expected {
        ExpectedAnswer::Values(values) => actual == *values,
        ExpectedAnswer::Target(addresses, name) => {
            (!actual.is_empty() && actual.is_subset(addresses))
                || answers_of_type(response, RecordType::CNAME).contains(name)
        }
    };
    if is_match {
        return ServerResult::Match;
    }
    let answers: Vec<String> =
        response.answers.iter().map(|record| dns::normalize_rdata(&record.data)).take(MAX_LISTED).collect();
    ServerResult::Mismatch(if answers.is_empty() {
        "has no such record".into()
    } else {
        format!("answers {}", answers.join(", "))
    })
}

/// Returns the normalized answers of one record type.
fn answers_of_type(response: &Message, record: RecordType) -> BTreeSet<String> {
    let data = response.answers.iter().map(|record| &record.data);
    data.filter(|data: &&RData| data.record_type() == record).map(dns::normalize_rdata).collect()
}

impl TryAction for Verify {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        if context.run.is_some() {
            return Ok(Observed::InProgress {
                evidence: "it is read-only, and repeats until all servers give this answer".into(),
            });
        }
        let (agree, evidence) = self.query_all(call_deadline(context, READ_TIMEOUT)).await?;
        Ok(if agree { Observed::Done { evidence } } else { Observed::NotDone { evidence, before: Value::Null } })
    }

    async fn try_apply(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Err(ActionError::refused("it is read-only, and there is nothing to apply"))
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (agree, evidence) = self.query_all(call_deadline(context, READ_TIMEOUT)).await?;
        Ok(if agree { Verified::yes(evidence) } else { Verified::NotYet { evidence } })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
