//! The DNS probe: Up if the response contains the expected records.
//!
//! Each attempt uses its own socket, and no answer is cached. A lost datagram is retransmitted well before the
//! attempt's deadline.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::{Name, RecordType};

use super::{DnsProbe, DnsRecordType};
use crate::sdk::config::IpFamily;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::net::dns::{self, DnsTransport};
use crate::sdk::net::dns_transport;
use crate::sdk::net::resolver::ResolveError;
use crate::sdk::probe::causes::{LOCAL, down};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::classify_connect;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration, ProbeObservation};

const DNS_CAUSES: &[CauseRow] = &[
    down(
        CauseKind::NameNotFound,
        "the name does not exist (NXDOMAIN). If it exists but has no such record, the cause is `wrong_answer`",
    ),
    down(CauseKind::NameServerFailure, "`server` answered with an error such as SERVFAIL or REFUSED"),
    down(CauseKind::WrongAnswer, "the answer has no record of the type `record`, or one of `expect` is missing"),
    down(CauseKind::Timeout, "`server` did not answer within `timeout`"),
];

impl ProbeParameters for DnsProbe {
    const ABOUT: &'static str = "Checks the answer to a DNS query.";
    const CAUSES: &'static [&'static [CauseRow]] = &[DNS_CAUSES, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(path, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Dns { resolver: Arc::clone(&context.clients.names), ..Dns::new(self)? }))
    }
}

/// See [`DnsProbe`].
#[derive(Debug)]
pub(crate) struct Dns {
    name: Name,
    record: RecordType,
    expect: Vec<String>,
    server: Option<(String, u16)>,
    transport: DnsTransport,
    family: Option<IpFamily>,
    resolver: Arc<NameResolver>,
    /// The system's name server that last returned records.
    answered_by: Mutex<Option<SocketAddr>>,
}

impl Dns {
    /// Validates the name and builds the probe.
    ///
    /// # Errors
    /// Fails if the name is not a domain name.
    pub(crate) fn new(config: &DnsProbe) -> Result<Self, ProbeBuildError> {
        let name = dns::parse_name(&config.name).map_err(|error| ProbeBuildError::new("name", error.to_string()))?;
        let is_txt = config.record == DnsRecordType::Txt;
        let parse_server = |text: &str| {
            dns::parse_host_and_port(text, 53)
                .ok_or_else(|| ProbeBuildError::new("server", format!("`{text}` is not a host with an optional port")))
        };
        Ok(Self {
            name,
            record: RecordType::from(config.record),
            expect: config
                .expect
                .iter()
                .map(|text| if is_txt { text.clone() } else { dns::normalize_text(text) })
                .collect(),
            server: config.server.as_deref().map(parse_server).transpose()?,
            transport: config.transport,
            family: config.ip_family,
            resolver: Arc::new(NameResolver::system()),
            answered_by: Mutex::default(),
        })
    }

    async fn query(&self, started: &mut Instant) -> Result<Message, ProbeError> {
        let Some((host, port)) = &self.server else { return self.query_system().await };
        let servers = self.resolver.lookup_port_in(host, *port, self.family).await?;
        // Resolving the server's own name does not count towards its latency.
        *started = Instant::now();
        exchange(&servers, &dns::build_query(&self.name, self.record, true), self.transport).await
    }

    async fn query_system(&self) -> Result<Message, ProbeError> {
        let reply = in_stage(Stage::Resolver, self.resolver.0.query(&self.name, self.record, self.transport)).await?;
        let mut answered_by = lock(&self.answered_by);
        if !reply.message.answers.is_empty() {
            *answered_by = Some(reply.server);
        } else if reply.is_fallback && *answered_by != Some(reply.server) {
            return Err(ResolveError::Unconfirmed { name: self.name.to_string(), server: reply.server }.into());
        }
        Ok(reply.message)
    }

    fn evaluate(&self, response: &Message) -> Result<(), ProbeError> {
        match response.metadata.response_code {
            ResponseCode::NoError => {}
            ResponseCode::NXDomain => {
                return Err(ProbeError::target(
                    CauseKind::NameNotFound,
                    format!("{} does not exist (NXDOMAIN)", self.name),
                ));
            }
            code => {
                let text = format!("the server answered {code} for {}", self.name);
                return Err(ProbeError::target(CauseKind::NameServerFailure, text));
            }
        }
        let records: Vec<String> = response.answers.iter().map(|record| dns::normalize_rdata(&record.data)).collect();
        // Quote TXT data, since it is arbitrary text from a third party.
        let is_text = response.answers.iter().map(|record| record.record_type() == RecordType::TXT);
        let quoted: Vec<String> = records
            .iter()
            .zip(is_text)
            .map(|(data, text)| if text { format!("\"{data}\"") } else { data.clone() })
            .collect();
        if !response.answers.iter().any(|record| record.record_type() == self.record) {
            let suffix = if records.is_empty() { String::new() } else { format!(", only {}", quoted.join(", ")) };
            return Err(ProbeError::target(
                CauseKind::WrongAnswer,
                format!("{} has no {} record{suffix}", self.name, self.record),
            ));
        }
        match self.expect.iter().find(|expected| !records.contains(expected)) {
            Some(missing) => {
                let text = format!("{missing} is not among the answers: {}", quoted.join(", "));
                Err(ProbeError::target(CauseKind::WrongAnswer, text))
            }
            None => Ok(()),
        }
    }
}

impl Prober for Dns {
    async fn attempt(&self) -> ProbeObservation {
        let mut started = Instant::now();
        let response = self.query(&mut started).await;
        match response.and_then(|message| self.evaluate(&message)) {
            Ok(()) => ProbeObservation::up(started.elapsed()),
            Err(probe_error) => probe_error.into(),
        }
    }
}

/// Queries the addresses of a server until one responds. The caller must apply a timeout.
async fn exchange(servers: &[SocketAddr], query: &Message, transport: DnsTransport) -> Result<Message, ProbeError> {
    let query_one = |server| async move {
        dns_transport::exchange(server, query, transport).await.map_err(|error| classify_connect(server, &error))
    };
    let mut running: FuturesUnordered<_> = FuturesUnordered::new();
    let mut remaining = servers.iter().copied();
    let mut probe_error: Option<ProbeError> = None;
    loop {
        let next = remaining.next();
        if let Some(server) = next {
            running.push(query_one(server));
        }
        loop {
            let finished = if next.is_some() {
                tokio::select! {
                    finished = running.next() => finished,
                    () = tokio::time::sleep(dns::RETRANSMIT_INTERVAL) => break,
                }
            } else {
                running.next().await
            };
            match finished {
                Some(Ok(response)) => return Ok(response),
                Some(Err(error)) => {
                    // Prefer a target error to a local error for another address.
                    probe_error = probe_error.filter(|previous| !previous.ours).or(Some(error));
                    if next.is_some() {
                        break;
                    }
                }
                None => {
                    let no_servers = || ProbeError::local(CauseKind::LocalResolver, "no name server is configured");
                    return Err(probe_error.unwrap_or_else(no_servers));
                }
            }
        }
    }
}

/// Fuzzing entry point: parses and evaluates a response.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_response(data: &[u8]) {
    let config = DnsProbe {
        name: "api.example".into(),
        record: DnsRecordType::A,
        expect: vec!["192.0.2.1".into()],
        server: None,
        transport: DnsTransport::Udp,
        ip_family: None,
    };
    if let (Ok(probe), Ok(message)) = (Dns::new(&config), Message::from_vec(data)) {
        let _result = probe.evaluate(&message);
    }
}

#[cfg(test)]
mod tests;
