//! A DNS server for tests.

use hickory_resolver::config::{ConnectionConfig, NameServerConfig, ProtocolConfig, ResolverConfig};
use hickory_resolver::proto::op::{Message, Query, ResponseCode};
use hickory_resolver::proto::rr::rdata::{A, AAAA, CNAME, TXT};
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};
use tokio::net::UdpSocket;

use super::*;
use crate::sdk::prober::resolver::NameResolver;

/// Returns the test server's response, selected by the first label of the queried name.
fn respond(query: &Message, over_tcp: bool) -> Option<Message> {
    let question = query.queries.first()?.clone();
    let mut response = Message::response(query.metadata.id, query.metadata.op_code);
    response.metadata.recursion_available = true;
    response.add_query(question.clone());
    let name = question.name().clone();
    let data = match name.to_ascii().split('.').next()? {
        "up" | "lossy" => RData::A(A::new(192, 0, 2, 1)),
        "slow" => RData::A(A::new(127, 0, 0, 1)),
        "alias" => RData::CNAME(CNAME(Name::from_ascii("LB.example.").ok()?)),
        "global" => RData::CNAME(CNAME(Name::from_ascii("health.us-east-2.amazonaws.com.").ok()?)),
        "text" => RData::TXT(TXT::try_from("Some Text.".to_owned()).ok()?),
        "long" if over_tcp => RData::A(A::new(192, 0, 2, 2)),
        "long" => {
            response.metadata.truncation = true;
            return Some(response);
        }
        "failing" => {
            response.metadata.response_code = ResponseCode::ServFail;
            return Some(response);
        }
        "refusing" => {
            response.metadata.response_code = ResponseCode::Refused;
            return Some(response);
        }
        // A CNAME loop.
        "loop" => RData::CNAME(CNAME(Name::from_ascii("pool.example.").ok()?)),
        "pool" => RData::CNAME(CNAME(Name::from_ascii("loop.example.").ok()?)),
        // An address of the wrong family.
        "crossed" if queried_family(&question) == Some(4) => RData::AAAA(AAAA::new(0, 0, 0, 0, 0, 0, 0, 1)),
        "crossed" => RData::A(A::new(127, 0, 0, 1)),
        "silent" => return None,
        "empty" => return Some(response),
        _ => {
            response.metadata.response_code = ResponseCode::NXDomain;
            return Some(response);
        }
    };
    let query_type = question.query_type();
    let crossed = question.name().to_ascii().starts_with("crossed");
    if data.record_type() == query_type || crossed || matches!(data, RData::CNAME(_)) {
        response.add_answer(Record::from_rdata(name, 60, data));
    }
    Some(response)
}

fn queried_family(question: &Query) -> Option<u8> {
    match question.query_type() {
        RecordType::A => Some(4),
        RecordType::AAAA => Some(6),
        _ => None,
    }
}

/// Binds UDP and TCP on the same port, retrying if the TCP port is taken.
async fn bind_same_port() -> (UdpSocket, TcpListener) {
    for _ in 0..100 {
        let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        if let Ok(tcp) = TcpListener::bind(udp.local_addr().unwrap()).await {
            return (udp, tcp);
        }
    }
    panic!("no port is free on both");
}

/// Starts a DNS server on UDP and TCP. It drops the first datagram for `lossy` and delays the response for `slow`.
pub(crate) async fn start_dns_server() -> (SocketAddr, [AbortOnDropHandle<()>; 2]) {
    let (udp, tcp) = bind_same_port().await;
    let address = udp.local_addr().unwrap();
    let datagrams = tokio::spawn(async move {
        let mut buffer = [0; 2048];
        let mut lost = false;
        while let Ok((length, from)) = udp.recv_from(&mut buffer).await {
            let Ok(query) = Message::from_vec(&buffer[..length]) else { continue };
            // Send a forged response with the wrong ID first, which the probe must ignore.
            let mut forged = query.clone().into_response();
            forged.metadata.id = query.metadata.id.wrapping_add(1);
            let _ = udp.send_to(&forged.to_vec().unwrap(), from).await;
            let lossy = query.queries.first().is_some_and(|query| query.name().to_ascii().starts_with("lossy"));
            if lossy && !std::mem::replace(&mut lost, true) {
                continue;
            }
            if query.queries.first().is_some_and(|query| query.name().to_ascii().starts_with("slow")) {
                tokio::time::sleep(Duration::from_millis(300)).await;
            }
            if let Some(response) = respond(&query, false) {
                let _ = udp.send_to(&response.to_vec().unwrap(), from).await;
            }
        }
    });
    let streams = tokio::spawn(async move {
        while let Ok((mut stream, _)) = tcp.accept().await {
            let Ok(length) = stream.read_u16().await else { continue };
            let mut buffer = vec![0; usize::from(length)];
            if stream.read_exact(&mut buffer).await.is_ok() {
                let response = Message::from_vec(&buffer).ok().and_then(|query| respond(&query, true)).unwrap();
                let bytes = response.to_vec().unwrap();
                let _ = stream.write_u16(u16::try_from(bytes.len()).unwrap()).await;
                let _ = stream.write_all(&bytes).await;
            }
        }
    });
    (address, [AbortOnDropHandle::new(datagrams), AbortOnDropHandle::new(streams)])
}

pub(crate) fn context_with_resolver(server: SocketAddr) -> ProbeContext {
    let connection = |protocol| {
        let mut connection = ConnectionConfig::new(protocol);
        connection.port = server.port();
        connection
    };
    let connections = vec![connection(ProtocolConfig::Udp), connection(ProtocolConfig::Tcp)];
    let config = ResolverConfig::from_name_servers(vec![NameServerConfig::new(server.ip(), true, connections)]);
    let clients = ProbeClients { names: Arc::new(NameResolver::with_config(config)), ..ProbeClients::system() };
    ProbeContext::new(clients, LONG_TIMEOUT)
}
