//! Fuzzing entry point for the parsers that probes use.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::Method;
use serde_json::Value;
use url::Url;

use crate::fuzz::input::{choose, lossy_text};
use crate::http::cookies;
use crate::http::expect::{Expect, ExpectConfig, RequestAuth};
use crate::http::parser::{BodyDecoder, parse_head};
use crate::{dns, exec, postgres, prometheus, redis};

/// A small body limit, so that the fuzzer reaches it quickly.
const BODY_LIMIT: usize = 64;

/// Runs the parser that the first byte selects.
pub fn probes(data: &[u8]) {
    let targets: [fn(&[u8]); 9] = [
        http_response,
        |data| expectations(data),
        |data| exec::probe::fuzz_output(&lossy_text(data)),
        |data| prometheus::probe::fuzz_response(&lossy_text(data)),
        |data| redis::probe::fuzz_info(&lossy_text(data)),
        |data| {
            let row = lossy_text(data);
            let mut columns = row.split('\n').map(|column| (column != "NULL").then_some(column));
            let _facts = postgres::replication::facts::interpret(
                std::array::from_fn(|_| columns.next().flatten()),
                &Default::default(),
            );
        },
        |data| dns::probe::fuzz_response(data),
        |data| {
            let mut jar = cookies::CookieJar::default();
            let Ok(url) = Url::parse("https://a.example/") else { return };
            jar.store(&url, &lossy_text(data).lines().map(str::to_owned).collect::<Vec<_>>());
            let _header = jar.header(&url);
        },
        http_response,
    ];
    if let Some((parser, rest)) = choose(data, &targets) {
        parser(rest);
    }
}

/// Parses an HTTP response in pieces, as a slow server would send it.
fn http_response(data: &[u8]) {
    let Some((piece, bytes)) = data.split_first() else { return };
    let piece = usize::from(*piece).max(1);
    let (mut input, mut scanned) = (Vec::new(), 0);
    let mut body: Option<BodyDecoder> = None;
    for part in bytes.chunks(piece) {
        input.extend_from_slice(part);
        if body.is_none() {
            match parse_head(&Method::GET, &input, scanned) {
                Ok(Some(head)) => {
                    input.drain(..head.length);
                    if head.is_interim() {
                        scanned = 0;
                        continue;
                    }
                    body = Some(BodyDecoder::new(head.framing, BODY_LIMIT));
                }
                Ok(None) => scanned = input.len(),
                Err(_) => return,
            }
        }
        if let Some(body) = &mut body
            && body.decode(&mut input).is_err()
        {
            return;
        }
    }
    if let Some(body) = body {
        let _ended = body.allows_eof();
    }
}

/// The first line is the pattern, the second a JSON pointer, and the rest the body.
fn expectations(data: &[u8]) {
    let input = lossy_text(data);
    let mut parts = input.splitn(3, '\n');
    let (pattern, pointer) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let body = parts.next().unwrap_or_default().as_bytes().to_vec();
    let json: BTreeMap<String, Value> = BTreeMap::from([(pointer.to_owned(), Value::from("ok"))]);
    let config =
        ExpectConfig { status: &[], contains: Some("ok"), matches: Some(pattern), json: &json, max_latency: None };
    let Ok(expect) = Expect::new(&config) else { return };
    let response =
        crate::http::transport::Response { status: 200, cookies: Vec::new(), body, is_complete: true, reusable: false };
    let _checked = expect.check(&response, Duration::ZERO, RequestAuth::Anonymous);
}
