//! The DNS probe: Up if the response contains the expected records.
//!
//! Each attempt uses its own socket, over UDP with a TCP fallback for truncated responses. Nothing is cached. A lost
//! datagram is retransmitted well before the attempt's deadline.

use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::{Name, RecordType};
use tokio::net::TcpStream;

use super::{DnsProbe, DnsRecordType};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::net::dns;
use crate::sdk::probe::causes::{LOCAL, down};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::classify_connect;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Probe};
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration, Observation};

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

    fn build(&self, _context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Dns::new(self)?))
    }
}

/// See [`DnsProbe`].
#[derive(Debug)]
pub struct Dns {
    name: Name,
    record: RecordType,
    expect: Vec<String>,
    server: Option<SocketAddr>,
}

impl Dns {
    /// Validates the name and builds the probe.
    ///
    /// # Errors
    /// Fails if the name is not a domain name.
    pub fn new(config: &DnsProbe) -> Result<Self, ProbeBuildError> {
        let name = dns::parse_name(&config.name).map_err(|error| ProbeBuildError::new("name", error.to_string()))?;
        let is_txt = config.record == DnsRecordType::Txt;
        Ok(Self {
            name,
            record: RecordType::from(config.record),
            expect: config
                .expect
                .iter()
                .map(|text| if is_txt { text.clone() } else { dns::normalize_text(text) })
                .collect(),
            server: config.server,
        })
    }

    fn servers(&self) -> Result<Vec<SocketAddr>, ProbeError> {
        if let Some(server) = self.server {
            return Ok(vec![server]);
        }
        dns::system_resolvers().map_err(|error| ProbeError::local(CauseKind::LocalResolver, error.to_string()))
    }

    async fn query(&self) -> Result<Message, ProbeError> {
        let servers = self.servers()?;
        let response = exchange(&servers, &self.name, self.record);
        if self.server.is_some() { response.await } else { in_stage(Stage::Resolver, response).await }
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
                return Err(if self.server.is_some() {
                    ProbeError::target(CauseKind::NameServerFailure, text)
                } else {
                    ProbeError::local(CauseKind::LocalResolver, text)
                });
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

impl Probe for Dns {
    async fn attempt(&self) -> Observation {
        let started = Instant::now();
        let response = self
            .query()
            .await
            .map_err(|probe_error| if self.server.is_some() { probe_error } else { as_resolver_error(probe_error) });
        match response.and_then(|message| self.evaluate(&message)) {
            Ok(()) => Observation::up(started.elapsed()),
            Err(probe_error) => probe_error.into(),
        }
    }
}

/// Attributes an error to the local resolver, whose failure says nothing about the name.
fn as_resolver_error(probe_error: ProbeError) -> ProbeError {
    if probe_error.ours { probe_error } else { ProbeError::local(CauseKind::LocalResolver, probe_error.detail) }
}

/// Queries the servers until one responds. The caller must apply a timeout.
async fn exchange(servers: &[SocketAddr], name: &Name, record: RecordType) -> Result<Message, ProbeError> {
    let query = dns::build_query(name, record, true);
    let bytes = query.to_vec().map_err(|error| ProbeError::local(CauseKind::LocalResource, error.to_string()))?;

    let mut running: FuturesUnordered<_> = FuturesUnordered::new();
    let mut remaining = servers.iter().copied();
    let mut probe_error = None;
    loop {
        let next = remaining.next();
        if let Some(server) = next {
            running.push(query_one(server, &query, &bytes));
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
                    probe_error.get_or_insert(error);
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

/// Queries one server over UDP with retransmission, then over TCP if the response is truncated.
async fn query_one(server: SocketAddr, query: &Message, bytes: &[u8]) -> Result<Message, ProbeError> {
    let response = dns::exchange_udp(server, query, bytes).await.map_err(|error| classify_connect(server, &error))?;
    match response {
        Some(response) => Ok(response),
        None => query_tcp(server, query, bytes).await,
    }
}

async fn query_tcp(server: SocketAddr, query: &Message, bytes: &[u8]) -> Result<Message, ProbeError> {
    let probe_error = |error: io::Error| classify_connect(server, &error);
    let mut stream = TcpStream::connect(server).await.map_err(probe_error)?;
    let framed =
        dns::frame(bytes).ok_or_else(|| ProbeError::local(CauseKind::LocalResource, "the question is too long"))?;
    let buffer = dns::exchange_framed(&mut stream, &framed).await.map_err(probe_error)?;
    match Message::from_vec(&buffer) {
        Ok(response) if dns::is_response_to(query, &response) => Ok(response),
        Ok(_) => Err(ProbeError::target(CauseKind::Protocol, "the server answered another question")),
        Err(error) => Err(ProbeError::target(CauseKind::Protocol, error.to_string())),
    }
}

/// Fuzzing entry point: parses and evaluates a response.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_response(data: &[u8]) {
    let config = DnsProbe {
        name: "api.example".into(),
        record: DnsRecordType::A,
        expect: vec!["192.0.2.1".into()],
        server: Some(SocketAddr::from(([192, 0, 2, 53], 53))),
    };
    if let (Ok(probe), Ok(message)) = (Dns::new(&config), Message::from_vec(data)) {
        let _result = probe.evaluate(&message);
    }
}

#[cfg(test)]
mod tests;
