//! A minimal mock of the AWS services that use CBOR (CloudWatch, AWS Health). It returns canned responses and records
//! requests. moto answers such requests with 404 and no other fixture supports them, so CloudWatch's own computations
//! are not tested. <https://smithy.io/2.0/additional-specs/protocols/smithy-rpc-v2.html>

use crate::serve;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, bail};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde_json::{Map, Value, json};

/// A running mock server. Stops on drop.
pub struct AwsCbor {
    port: u16,
    shared: Arc<Mutex<Shared>>,
    server: tokio::task::JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    /// The status and body to return, by operation.
    responses: HashMap<String, (u16, Value)>,
    /// The operation and input of each request received.
    requests: VecDeque<(String, Value)>,
}

impl AwsCbor {
    /// Starts the server. Operations without a canned response fail with `UnknownOperationException`.
    pub async fn start() -> Result<Self> {
        let shared = Arc::new(Mutex::new(Shared::default()));
        let state = shared.clone();
        let app = axum::Router::new().fallback(move |request: axum::extract::Request| {
            let state = state.clone();
            async move { handle_request(&state, request).await }
        });
        let (port, server) = serve(app).await?;
        Ok(Self { port, shared, server })
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sets the response to an operation. `{"$time": seconds}` encodes a timestamp.
    pub fn set(&self, operation: &str, body: Value) {
        lock(&self.shared).responses.insert(operation.to_owned(), (200, body));
    }

    /// Makes an operation fail with this status and error code.
    pub fn fail(&self, operation: &str, status: u16, code: &str) {
        let body = json!({ "__type": format!("com.amazonaws.double#{code}"), "message": "the double says so" });
        lock(&self.shared).responses.insert(operation.to_owned(), (status, body));
    }

    /// Returns the operation and input of the latest request.
    pub fn last_request(&self) -> Result<(String, Value)> {
        lock(&self.shared).requests.back().cloned().context("nothing was asked")
    }

    /// Returns the number of requests received.
    pub fn request_count(&self) -> usize {
        lock(&self.shared).requests.len()
    }
}

impl Drop for AwsCbor {
    fn drop(&mut self) {
        self.server.abort();
    }
}

fn lock(shared: &Mutex<Shared>) -> std::sync::MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(|e| e.into_inner())
}

async fn handle_request(state: &Mutex<Shared>, request: axum::extract::Request) -> impl IntoResponse + use<> {
    let (head, body) = request.into_parts();
    let body = axum::body::to_bytes(body, 1 << 20).await.unwrap_or_default();
    let operation = head.uri.path().rsplit('/').next().unwrap_or_default().to_owned();
    let input = decode(&mut &body[..]).unwrap_or_else(|reason| json!({ "not CBOR": reason.to_string() }));
    let mut shared = lock(state);
    shared.requests.push_back((operation.clone(), input));
    let unknown = (404, json!({ "__type": "com.amazonaws.double#UnknownOperationException" }));
    let (status, body) = shared.responses.get(&operation).cloned().unwrap_or(unknown);
    let mut bytes = Vec::new();
    encode(&body, &mut bytes);
    let headers = [("content-type", "application/cbor"), ("smithy-protocol", "rpc-v2-cbor")];
    (StatusCode::from_u16(status).unwrap_or_default(), headers, bytes)
}

/// Encodes the subset of RFC 8949 that the responses need, with four-byte lengths.
fn encode(value: &Value, out: &mut Vec<u8>) {
    let mut write_head = |major: u8, length: usize| {
        out.push((major << 5) | 26);
        out.extend_from_slice(&u32::try_from(length).expect("a small answer").to_be_bytes());
    };
    match value {
        Value::Null => out.push(0xf6),
        Value::Bool(flag) => out.push(0xf4 + u8::from(*flag)),
        Value::Number(number) => {
            out.push(0xfb);
            out.extend_from_slice(&number.as_f64().unwrap_or(f64::NAN).to_be_bytes());
        }
        Value::String(text) => {
            write_head(3, text.len());
            out.extend_from_slice(text.as_bytes());
        }
        Value::Array(items) => {
            write_head(4, items.len());
            items.iter().for_each(|item| encode(item, out));
        }
        Value::Object(map) if map.contains_key("$time") => {
            out.push(0xc1);
            encode(&map["$time"], out);
        }
        Value::Object(map) => {
            write_head(5, map.len());
            for (key, value) in map {
                encode(&json!(key), out);
                encode(value, out);
            }
        }
    }
}

/// Decodes the subset of CBOR that the SDK sends. Timestamps become seconds.
fn decode(input: &mut &[u8]) -> Result<Value> {
    let byte = take_bytes(input, 1)?[0];
    let (major, info) = (byte >> 5, byte & 0x1f);
    if major == 7 {
        return Ok(match info {
            20 | 21 => json!(info == 21),
            22 => Value::Null,
            26 => json!(f32::from_be_bytes(take_bytes(input, 4)?.try_into()?)),
            27 => json!(f64::from_be_bytes(take_bytes(input, 8)?.try_into()?)),
            _ => bail!("the simple value {info}"),
        });
    }
    let length = match info {
        0..=23 => Some(u64::from(info)),
        24..=27 => {
            let bytes = take_bytes(input, 1 << (info - 24))?;
            Some(bytes.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
        }
        31 => None,
        _ => bail!("a length of {info}"),
    };
    let mut remaining = length;
    let mut has_next = |input: &mut &[u8]| match &mut remaining {
        Some(0) => false,
        Some(count) => {
            *count -= 1;
            true
        }
        None if input.first() == Some(&0xff) => {
            *input = &input[1..];
            false
        }
        None => true,
    };
    Ok(match major {
        0 => json!(length),
        1 => json!(-1 - i64::try_from(length.context("a number")?)?),
        3 => {
            json!(std::str::from_utf8(take_bytes(input, usize::try_from(length.context("a text of known length")?)?)?)?)
        }
        4 => {
            let mut items = Vec::new();
            while has_next(input) {
                items.push(decode(input)?);
            }
            Value::Array(items)
        }
        5 => {
            let mut map = Map::new();
            while has_next(input) {
                let key = decode(input)?;
                map.insert(key.as_str().context("a key")?.to_owned(), decode(input)?);
            }
            Value::Object(map)
        }
        6 => decode(input)?,
        _ => bail!("bytes"),
    })
}

fn take_bytes<'b>(input: &mut &'b [u8], count: usize) -> Result<&'b [u8]> {
    let (taken, rest) = input.split_at_checked(count).context("it ends too early")?;
    *input = rest;
    Ok(taken)
}
