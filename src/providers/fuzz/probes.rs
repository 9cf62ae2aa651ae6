//! Fuzzing entry point for the parsers that probes use.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use url::Url;

use crate::fuzz::input::{choose, lossy_text};
use crate::http::cookies;
use crate::http::expect::{Expect, ExpectConfig, RequestAuth};
use crate::http::transport::parser::{HeadParser, Progress};
use crate::http::transport::response::Response;
use crate::{dns, exec, postgres, prometheus, redis};

/// Runs the parser that the first byte selects.
pub fn probes(data: &[u8]) {
    let targets: [fn(&[u8]); 15] = [
        http_response,
        |data| expectations(data),
        |data| exec::probe::fuzz_output(&lossy_text(data)),
        |data| prometheus::probe::fuzz_response(&lossy_text(data)),
        |data| redis::probe::fuzz_info(&lossy_text(data)),
        |data| postgres::replication::facts::fuzz_row(&lossy_text(data)),
        |data| dns::probe::fuzz_response(data),
        |data| {
            let mut jar = cookies::CookieJar::default();
            let Ok(url) = Url::parse("https://a.example/") else { return };
            jar.store(&url, &lossy_text(data).lines().map(str::to_owned).collect::<Vec<_>>());
            let _header = jar.header(&url);
        },
        http_response,
        |data| crate::sdk::net::resolver::fuzz_files(&lossy_text(data)),
        crate::icmp::echo::fuzz_packet,
        crate::tcp::dialogue::fuzz_dialogue,
        |data| crate::discovery::import::blackbox::fuzz_file(&lossy_text(data)),
        crate::mysql::fuzz_parsers,
        |data| crate::sdk::host::jobs::log::read_lines(data, &Default::default(), |line| assert!(!line.contains('\n'))),
    ];
    if let Some((parser, rest)) = choose(data, &targets) {
        parser(rest);
    }
}

/// Parses an HTTP response in pieces, as a slow server would send it, and checks its headers and its decoded body.
fn http_response(data: &[u8]) {
    let Some((piece, bytes)) = data.split_first() else { return };
    let Some(response) = parse_response(bytes.chunks(usize::from(*piece).max(1))) else { return };
    let _cookies = response.cookies();
    if let Ok(expect) = Expect::new(&ExpectConfig { contains: Some("ok"), ..ExpectConfig::default() }) {
        let _is_met = expect.is_met_by_prefix(&response);
        let _checked = expect.check(&response, Duration::ZERO, RequestAuth::Anonymous);
    }
}

fn parse_response<'a>(mut pieces: impl Iterator<Item = &'a [u8]>) -> Option<Response> {
    let (mut buffer, mut parser) = (Vec::new(), HeadParser::default());
    let head = loop {
        buffer.extend_from_slice(pieces.next()?);
        if let Some(head) = parser.parse(&mut buffer, false).ok()? {
            break head;
        }
    };
    let mut response = Response::new(head, buffer).ok()?;
    while response.progress() == Progress::NeedMore {
        match pieces.next() {
            Some(piece) => response.append(piece).ok()?,
            None => response.finish().ok()?,
        }
    }
    Some(response)
}

/// The first line is the pattern, the second a JSON pointer, and the rest the body.
fn expectations(data: &[u8]) {
    let input = lossy_text(data);
    let mut parts = input.splitn(3, '\n');
    let (pattern, pointer) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let body = parts.next().unwrap_or_default().as_bytes();
    let json: BTreeMap<String, Value> = BTreeMap::from([(pointer.to_owned(), Value::from("ok"))]);
    let config =
        ExpectConfig { contains: Some("ok"), matches: Some(pattern), json: Some(&json), ..ExpectConfig::default() };
    let Ok(expect) = Expect::new(&config) else { return };
    let Some(response) = parse_response([b"HTTP/1.1 200 OK\r\n\r\n", body].into_iter()) else { return };
    let _checked = expect.check(&response, Duration::ZERO, RequestAuth::Anonymous);
}
