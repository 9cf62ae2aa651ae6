//! One HTTP/2 request on a connection of its own. The request drives the connection, so no task is needed.

use std::pin::{Pin, pin};

use h2::RecvStream;
use h2::client::{Builder, SendRequest};
use hyper::body::Bytes;
use hyper::header::{CONTENT_LENGTH, HOST};
use tokio_util::either::Either;

use super::connection::{Connection, Stream};
use super::parser::{HeadParser, ParseError};
use super::request::RequestParts;
use super::response::{BodySource, MAX_BODY_BYTES, Response};
use crate::sdk::prober::classify::{ProbeError, classify_chain_or};
use crate::sdk::prober::tls::blame_missing_certificate;
use model::CauseKind;

/// Maximum size of the headers of a response.
const MAX_HEADER_BYTES: u32 = 256 << 10;
/// The flow-control window. It exceeds the part of a body that is read, so it never has to be extended.
const WINDOW_BYTES: u32 = 2 * MAX_BODY_BYTES as u32;

/// The stream of a response, with its connection.
pub(crate) struct Http2Stream {
    driver: Driver,
    body: RecvStream,
    _sender: SendRequest<Bytes>,
}

/// A connection, or `None` after it has ended.
struct Driver(Option<h2::client::Connection<Stream, Bytes>>);

impl Driver {
    /// Awaits `work` while it performs the connection's I/O. An error of the connection ends `work` with that error.
    async fn run<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        std::future::poll_fn(|context| {
            self.0.take_if(|connection| Pin::new(connection).poll(context).is_ready());
            work.as_mut().poll(context)
        })
        .await
    }
}

/// Sends the request and reads the headers of the response. Without TLS, the server must expect HTTP/2.
pub(crate) async fn send(connection: Connection, parts: &RequestParts) -> Result<(Http2Stream, Response), ProbeError> {
    if matches!(&connection.stream, Either::Right(tls) if tls.protocol() != Some(b"h2")) {
        return Err(ProbeError::local(CauseKind::Protocol, "the server does not offer HTTP/2; remove `http_version`"));
    }
    connection.disable_nagle();
    match exchange(connection.stream, parts).await {
        Err(error) if connection.lacks_certificate => Err(blame_missing_certificate(error)),
        result => result,
    }
}

async fn exchange(stream: Stream, parts: &RequestParts) -> Result<(Http2Stream, Response), ProbeError> {
    let invalid = || ProbeError::local(CauseKind::LocalSettings, "a header of the request is not valid in HTTP/2");
    let request = to_request(parts).ok_or_else(invalid)?;
    let mut builder = Builder::new();
    builder.enable_push(false).max_header_list_size(MAX_HEADER_BYTES);
    builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
    let (mut sender, connection) = builder.handshake::<_, Bytes>(stream).await.map_err(classify)?;
    let (response, mut upload) = sender.send_request(request, parts.body.is_empty()).map_err(|_| invalid())?;
    if !parts.body.is_empty() {
        upload.send_data(parts.body.clone(), true).map_err(classify)?;
    }
    let mut driver = Driver(Some(connection));
    let (head, body) = driver.run(response).await.map_err(classify)?.into_parts();
    // The head is written as in HTTP/1.1, so that one type holds all responses.
    let mut buffer = format!("HTTP/2 {}\n", head.status.as_u16()).into_bytes();
    for (name, value) in &head.headers {
        buffer.extend([name.as_str().as_bytes(), b":", value.as_bytes(), b"\n"].concat());
    }
    buffer.push(b'\n');
    let is_bodiless = parts.method == hyper::Method::HEAD;
    let head = HeadParser::default().parse(&mut buffer, is_bodiless)?.ok_or(ParseError::NoStatus)?;
    Ok((Http2Stream { driver, body, _sender: sender }, Response::new(head, buffer)?))
}

fn to_request(parts: &RequestParts) -> Option<hyper::Request<()>> {
    let mut headers = parts.headers.clone();
    let authority = headers.remove(HOST)?;
    headers.extend(parts.content_length().map(|length| (CONTENT_LENGTH, length.into())));
    let uri = hyper::Uri::builder().scheme(parts.url.scheme()).authority(authority.as_bytes());
    let uri = uri.path_and_query(parts.path()).build().ok()?;
    let mut request = hyper::Request::builder().method(parts.method.clone()).uri(uri).body(()).ok()?;
    *request.headers_mut() = headers;
    Some(request)
}

fn classify(error: h2::Error) -> ProbeError {
    classify_chain_or(&error, "the HTTP/2 request failed")
}

impl BodySource for Http2Stream {
    async fn read_more(&mut self, response: &mut Response) -> Result<(), ProbeError> {
        match self.driver.run(self.body.data()).await {
            Some(data) => Ok(response.append(&data.map_err(classify)?)?),
            None => response.finish(),
        }
    }
}
