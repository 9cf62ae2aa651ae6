//! A connection to a server, and one HTTP/1.1 exchange on it.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};

use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use super::idle::SocketBacked;
use super::parser::HeadParser;
use super::request::EncodedRequest;
use super::response::{BodySource, Response};
use crate::sdk::prober::classify::{ProbeError, classify_io};
use crate::sdk::prober::distance;
use crate::sdk::prober::tls::{blame_missing_certificate, negotiate, server_name};
use model::CauseKind;

/// The size of one read. The buffer is on the stack, so a request that waits holds no memory.
const READ_BYTES: usize = 16 << 10;

/// A socket, or TLS on top of another stream.
pub(crate) type Stream = Either<TcpStream, Box<dyn TlsLayer>>;

/// A TLS stream. It is a trait because TLS to a server can run inside TLS to a proxy.
pub(crate) trait TlsLayer: AsyncRead + AsyncWrite + Send + Unpin {
    fn inner(&self) -> &Stream;
    /// Returns the application protocol that the server chose.
    fn protocol(&self) -> Option<&[u8]>;
}

impl TlsLayer for TlsStream<Stream> {
    fn inner(&self) -> &Stream {
        self.get_ref().0
    }

    fn protocol(&self) -> Option<&[u8]> {
        self.get_ref().1.alpn_protocol()
    }
}

/// A connection to a server.
pub(crate) struct Connection {
    pub(super) stream: Stream,
    /// The number of responses received.
    served: u32,
    /// True if the server asked for a client certificate and got none.
    pub(super) lacks_certificate: bool,
}

/// Has the connection reset if its request is given up. After an orderly close, the port would wait a minute or more for
/// the silent server, and thousands of such ports make every new connection slow.
struct PendingRequest<'a> {
    connection: &'a mut Connection,
    has_ended: bool,
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            let _best_effort = self.connection.socket().set_zero_linger();
        }
    }
}

impl Connection {
    pub(crate) fn new(socket: TcpStream) -> Self {
        Self { stream: Either::Left(socket), served: 0, lacks_certificate: false }
    }

    /// Performs the TLS handshake with the server `name`.
    pub(crate) async fn start_tls(self, config: &Arc<ClientConfig>, name: &str) -> Result<Self, ProbeError> {
        let invalid_name = || ProbeError::local(CauseKind::LocalSettings, "the host is not a name for a certificate");
        let name = server_name(name).ok_or_else(invalid_name)?;
        self.disable_nagle();
        // Boxed because it is large, and would otherwise enlarge the attempts without TLS.
        let (stream, lacks_certificate) = Box::pin(negotiate(config, name, self.stream)).await?;
        Ok(Self { stream: Either::Right(Box::new(stream)), served: 0, lacks_certificate })
    }

    /// Needed by protocols that write twice without a response in between.
    pub(super) fn disable_nagle(&self) {
        if let Either::Left(plain) = &self.stream {
            let _best_effort = plain.set_nodelay(true);
        }
    }

    pub(crate) fn served(&self) -> u32 {
        self.served
    }

    /// Closes the connection with a reset, as load balancer health checks do, so that no port stays in TIME_WAIT. Used
    /// after a complete response to a request with `connection: close`.
    pub(crate) fn reset(self) {
        if let Either::Left(plain) = &self.stream {
            let _best_effort = plain.set_zero_linger();
        }
    }

    /// Sends the request and reads the response up to the end of its head.
    ///
    /// # Errors
    /// Returns a target error if the connection is closed or the response is malformed.
    pub(crate) async fn send(&mut self, request: &EncodedRequest) -> Result<Response, ProbeError> {
        let mut pending = PendingRequest { connection: self, has_ended: false };
        let result = pending.connection.exchange(request).await;
        pending.has_ended = true;
        drop(pending);
        match result {
            Err(error) if self.lacks_certificate && self.served == 0 => Err(blame_missing_certificate(error)),
            result => result.inspect(|_| {
                self.served += 1;
                distance::record_answer();
            }),
        }
    }

    async fn exchange(&mut self, request: &EncodedRequest) -> Result<Response, ProbeError> {
        let written = match self.stream.write_all(&request.bytes).await {
            Ok(()) => self.stream.flush().await,
            Err(error) => Err(error),
        };
        // A server that has closed the connection may have sent its reason first: an alert, or an early response.
        if let Some(error) = written.err().map(|error| classify_io(&error)).filter(|error| !error.is_connection_reset())
        {
            return Err(error);
        }
        let (mut buffer, mut parser) = (Vec::new(), HeadParser::default());
        loop {
            let is_closed = self.read(|input| {
                buffer.extend_from_slice(input);
                input.is_empty()
            });
            let is_closed = is_closed.await?;
            if is_closed && buffer.ends_with(b"\n") {
                // Some servers end a head without a body by closing the connection.
                buffer.push(b'\n');
            }
            if let Some(head) = parser.parse(&mut buffer, request.expects_no_body)? {
                return Ok(Response::new(head, buffer)?);
            }
            if is_closed {
                let detail = "the connection was closed before the response";
                return Err(ProbeError::target(CauseKind::ConnectionReset, detail));
            }
        }
    }

    /// Passes the next input to `consume`. It is empty if the connection was closed.
    async fn read<T>(&mut self, mut consume: impl FnMut(&[u8]) -> T) -> Result<T, ProbeError> {
        std::future::poll_fn(|context| {
            let mut storage = [const { MaybeUninit::uninit() }; READ_BYTES];
            let mut input = ReadBuf::uninit(&mut storage);
            Poll::Ready(match ready!(Pin::new(&mut self.stream).poll_read(context, &mut input)) {
                // Many servers close without TLS's close_notify. The framing shows whether something is missing.
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(classify_io(&error)),
                _ => Ok(consume(input.filled())),
            })
        })
        .await
    }
}

impl BodySource for Connection {
    async fn read_more(&mut self, response: &mut Response) -> Result<(), ProbeError> {
        self.read(|input| if input.is_empty() { response.finish() } else { Ok(response.append(input)?) }).await?
    }
}

impl SocketBacked for Connection {
    fn socket(&self) -> &TcpStream {
        let mut stream = &self.stream;
        loop {
            match stream {
                Either::Left(socket) => return socket,
                Either::Right(tls) => stream = tls.inner(),
            }
        }
    }

    fn allows_unsolicited_data(&self) -> bool {
        matches!(self.stream, Either::Right(_))
    }
}
