//! An SMTP session with the time limits of RFC 5321, section 4.5.3.2.
//!
//! They are long on purpose: a client that gives up while the server is storing a message delivers it twice. So that a
//! dead address does not delay a page for minutes, further connections are opened while the first is still waiting.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use lettre::Address;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, MailBodyParameter, MailParameter};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::sdk::failure::format_error_chain;
use crate::sdk::net::dial::race;
use crate::sdk::net::resolver::{ResolveError, Resolver};
use model::HumanDuration;

/// Time limit of the greeting, and of each command before DATA.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Time limit of the reply to DATA.
const DATA_TIMEOUT: Duration = Duration::from_secs(2 * 60);
/// Time limit of sending the message (3 minutes) and of its confirmation (10 minutes).
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(13 * 60);
/// Time limit of a whole session: the greeting, MAIL, RCPT, DATA and the message.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// Time limit of the lookup, and of the TCP connection to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// Delay before the next address is tried as well.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(500);
/// Delay before all addresses are tried again while a server has not greeted yet.
const NEXT_ROUND_DELAY: Duration = Duration::from_secs(20);
/// Maximum number of connections that are opened to one address while waiting for a greeting.
const MAX_ROUNDS: usize = 4;
/// Time to wait for the reply to QUIT, which changes nothing.
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason that a session or a recipient failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SmtpError {
    #[error(transparent)]
    Resolve(#[from] ResolveError),
    #[error("cannot connect to {0}: {1}")]
    Connect(SocketAddr, io::Error),
    #[error("no {0} within {limit}", limit = HumanDuration(*.1))]
    Timeout(&'static str, Duration),
    #[error("{}", format_error_chain(.0))]
    Protocol(#[from] lettre::transport::smtp::Error),
}

impl SmtpError {
    /// Returns the server's reply code, if it sent one.
    pub(super) fn code(&self) -> Option<u16> {
        match self {
            Self::Protocol(error) => error.status().map(u16::from),
            _ => None,
        }
    }
}

/// The encryption of a session.
#[derive(Clone)]
pub(super) enum Encryption {
    None,
    Starttls(TlsParameters),
    Implicit(Arc<ClientConfig>, ServerName<'static>),
}

/// An SMTP server and the way to log in to it.
pub(super) struct SmtpServer<'a> {
    pub(super) host: &'a str,
    pub(super) port: u16,
    pub(super) encryption: Encryption,
    pub(super) hello: ClientId,
    pub(super) credentials: Option<Credentials>,
}

impl SmtpServer<'_> {
    /// Opens a session on the first address that greets.
    pub(super) async fn open(&self) -> Result<Session, SmtpError> {
        let addresses = Resolver::system().lookup_port(self.host, self.port, CONNECT_TIMEOUT).await?;
        let mut connection = self.greet_any(&addresses).await?;
        if let Some(credentials) = &self.credentials {
            within("reply to AUTH", COMMAND_TIMEOUT, connection.auth(DEFAULT_MECHANISMS, credentials)).await?;
        }
        Ok(Session(connection))
    }

    async fn greet_any(&self, addresses: &[SocketAddr]) -> Result<AsyncSmtpConnection, SmtpError> {
        let mut candidates = addresses.iter().cycle().take(addresses.len() * MAX_ROUNDS).enumerate().peekable();
        let (mut running, mut error) = (FuturesUnordered::new(), None);
        loop {
            let next = candidates.peek().map(|(index, _)| *index);
            let delay = match next {
                Some(index) if index < addresses.len() && running.is_empty() => Duration::ZERO,
                _ if running.is_empty() => {
                    return Err(error.unwrap_or_else(|| ResolveError::NotFound(self.host.to_owned()).into()));
                }
                Some(index) if index.is_multiple_of(addresses.len()) => NEXT_ROUND_DELAY,
                _ => NEXT_ADDRESS_DELAY,
            };
            tokio::select! {
                Some(result) = running.next() => match result {
                    Ok(connection) => return Ok(connection),
                    // A server's own reply says more than another address that cannot be reached.
                    Err(SmtpError::Connect(..)) if error.is_some() => {}
                    Err(failed) => error = Some(failed),
                },
                () = tokio::time::sleep(delay), if next.is_some() => {
                    if let Some((_, address)) = candidates.next() {
                        running.push(self.greet(*address));
                    }
                }
            }
        }
    }

    /// Connects to one address, up to the end of EHLO and of the TLS handshake.
    async fn greet(&self, address: SocketAddr) -> Result<AsyncSmtpConnection, SmtpError> {
        let stream = match tokio::time::timeout(CONNECT_TIMEOUT, race(&[address])).await {
            Ok(Ok(stream)) => stream,
            failed => {
                let error = failed.ok().and_then(Result::err).and_then(|mut errors| errors.pop());
                let error = error.map_or_else(|| io::ErrorKind::TimedOut.into(), |(_, error)| error);
                return Err(SmtpError::Connect(address, error));
            }
        };
        let greeting = async {
            let stream: Box<dyn AsyncTokioStream> = match &self.encryption {
                Encryption::Implicit(config, name) => {
                    let stream = TlsConnector::from(Arc::clone(config)).connect(name.clone(), stream).await;
                    Box::new(Encrypted(stream.map_err(|error| SmtpError::Connect(address, error))?))
                }
                Encryption::None | Encryption::Starttls(_) => Box::new(stream),
            };
            Ok::<_, SmtpError>(AsyncSmtpConnection::connect_with_transport(stream, &self.hello).await?)
        };
        let mut connection = within("greeting", COMMAND_TIMEOUT, greeting).await?;
        if let Encryption::Starttls(parameters) = &self.encryption {
            within("TLS handshake", COMMAND_TIMEOUT, connection.starttls(parameters.clone(), &self.hello)).await?;
        }
        Ok(connection)
    }
}

/// A session that is ready for a message.
pub(super) struct Session(AsyncSmtpConnection);

impl Session {
    /// Sends one message. Returns for each recipient whether the server has taken the message for it.
    pub(super) async fn send(
        &mut self,
        from: &Address,
        recipients: &[&Address],
        message: &[u8],
    ) -> Result<Vec<Result<(), SmtpError>>, SmtpError> {
        let is_ascii = recipients.iter().chain([&from]).all(|address| address.to_string().is_ascii());
        let parameters = [
            (!is_ascii).then_some(MailParameter::SmtpUtfEight),
            (!message.is_ascii()).then_some(MailParameter::Body(MailBodyParameter::EightBitMime)),
        ];
        let mail = Mail::new(Some(from.clone()), parameters.into_iter().flatten().collect());
        within("reply to MAIL", COMMAND_TIMEOUT, self.0.command(mail)).await?;
        let mut results = Vec::new();
        for recipient in recipients {
            let command = self.0.command(Rcpt::new((*recipient).clone(), Vec::new()));
            match within("reply to RCPT", COMMAND_TIMEOUT, command).await {
                // 421 closes the session.
                Err(error) if error.code().is_none_or(|code| code == 421) => return Err(error),
                result => results.push(result.map(drop)),
            }
        }
        if results.iter().any(Result::is_ok) {
            within("reply to DATA", DATA_TIMEOUT, self.0.command(Data)).await?;
            within("confirmation of the message", MESSAGE_TIMEOUT, self.0.message(message)).await?;
        }
        Ok(results)
    }

    /// Ends the session.
    pub(super) async fn quit(mut self) {
        let _ended = tokio::time::timeout(QUIT_TIMEOUT, self.0.abort()).await;
    }
}

async fn within<T, E: Into<SmtpError>>(
    awaited: &'static str,
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, SmtpError> {
    tokio::time::timeout(limit, work).await.map_err(|_| SmtpError::Timeout(awaited, limit))?.map_err(Into::into)
}

/// A TLS stream as a transport of lettre, which can encrypt from the start only on connections that it opens itself.
#[derive(Debug)]
struct Encrypted(TlsStream<TcpStream>);

impl AsyncTokioStream for Encrypted {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.0.get_ref().0.peer_addr()
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, BufReader};

    use super::*;
    use crate::sdk::probe::tests::{AsyncWriteExt, Server, black_hole, closed_port};

    /// Starts an SMTP double (RFC 5321) that rejects the mailbox `gone` and defers `full`.
    async fn double(greeting: &'static str) -> Server {
        Server::start(move |_, stream| async move {
            let (reader, mut writer) = stream.into_split();
            let _sent = writer.write_all(greeting.as_bytes()).await;
            let (mut lines, mut in_data) = (BufReader::new(reader).lines(), false);
            while let Ok(Some(line)) = lines.next_line().await {
                let reply = match line.as_str() {
                    _ if in_data && line != "." => continue,
                    "DATA" => "354 go on\r\n",
                    _ if line.contains("<gone@") => "550 no such mailbox\r\n",
                    _ if line.contains("<full@") => "452 later\r\n",
                    _ => "250 ok\r\n",
                };
                in_data = line == "DATA";
                let _sent = writer.write_all(reply.as_bytes()).await;
            }
        })
        .await
    }

    #[tokio::test]
    async fn message_passes_dead_mute_and_busy_addresses() {
        let (hole, mute, busy, well) =
            tokio::join!(black_hole(), double(""), double("421 busy\r\n"), double("220 ready\r\n"));
        let hello = ClientId::Domain("shop.example".into());
        let server = SmtpServer { host: "mail", port: 25, encryption: Encryption::None, hello, credentials: None };
        let refused = server.greet_any(&[busy.address, closed_port().await]).await.err();
        assert_eq!(refused.and_then(|error| error.code()), Some(421));
        let mut session = Session(server.greet_any(&[hole.0, mute.address, busy.address, well.address]).await.unwrap());
        let [gone, full, ann] = ["gone", "full", "ann"].map(|name| Address::new(name, "shop.example").unwrap());
        let results = session.send(&ann, &[&gone, &full, &ann], b"Subject: x\r\n\r\ny").await.unwrap();
        let codes: Vec<_> = results.into_iter().map(|result| result.map_err(|error| error.code())).collect();
        assert_eq!(codes, [Err(Some(550)), Err(Some(452)), Ok(())]);
    }
}
