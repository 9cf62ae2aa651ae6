//! Email through an SMTP server.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use lettre::message::header::{ContentTransferEncoding, ContentType, HeaderName, HeaderValue};
use lettre::message::{Mailbox, Message};
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, CertificateStore, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::notify::error::DeliveryError;
use crate::notify::parameters::{NotifierContext, ReceiverParameters};
use crate::notify::smtp::{Encryption, SESSION_TIMEOUT, SmtpError, SmtpServer};
use crate::notify::templating::notifier::render_notice;
use crate::notify::templating::renderer::Renderer;
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::clients::Redactor;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::text_file;
use crate::sdk::config::validators::{validate_file, validate_not_empty};
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::failure::format_error_chain;
use crate::sdk::hex;
use crate::sdk::host::watched_files::Watched;
use crate::sdk::net::tls::{TrustStore, VerifyMode, authority_files};
use crate::sdk::prober::tls::server_name;
use crate::sdk::sync::lock;
use crate::sdk::traits::AnyNotifier;
use model::{Audience, Importance, Notice, NoticeKind};

/// Email, sent through an SMTP server.
///
/// Each incident is one thread. If the server permanently refuses a recipient, the log names it, and the others get the
/// message. As in RFC 5321, a command may take 5 minutes and the confirmation 10, so that a slow server does not get
/// the message twice.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyEmail {
    /// Host name of the SMTP server. It must match the server's certificate.
    pub host: String,
    /// Port of the server (default: 587 for `starttls`, 465 for `tls`, 25 for `none`).
    pub port: Option<u16>,
    /// Encryption of the connection to the server.
    #[serde(default)]
    pub security: EmailSecurity,
    /// Certificate authorities that verify the server's certificate, PEM (default: the system's authorities).
    pub ca_file: Option<PathBuf>,
    /// User name for the login. It requires `password`.
    pub username: Option<SecretText>,
    /// Password for the login. Write a reference to it.
    pub password: Option<SecretText>,
    /// Sender, for example `failoverd@shop.example` or `Shop <failoverd@shop.example>`.
    pub from: String,
    /// Recipients.
    pub to: Vec<String>,
}

impl NotifyEmail {
    /// Returns the configured port, or the default for the encryption mode.
    pub fn port(&self) -> u16 {
        self.port.unwrap_or(match self.security {
            EmailSecurity::Starttls => 587,
            EmailSecurity::Tls => 465,
            EmailSecurity::None => 25,
        })
    }
}

/// Encryption of the connection to the SMTP server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum EmailSecurity {
    /// STARTTLS, which the server must offer (default).
    #[default]
    Starttls,
    /// TLS from the start of the connection.
    Tls,
    /// No encryption: for a server on this machine.
    None,
}

/// Validates that `host` is a name or an IP address, and nothing more.
fn validate_host(report: &mut Report<'_>, at: &Path, host: &str) {
    validate_not_empty(report, at, host);
    if host.parse::<std::net::IpAddr>().is_ok() || !host.contains([':', '/', '@', ' ', ',']) {
        return;
    }
    match host.rsplit_once(':').filter(|(name, port)| port.parse::<u16>().is_ok() && !name.contains(['/', '@'])) {
        Some((name, port)) => {
            let fix = format!("write `host = \"{}\", port = {port}`", name.trim_matches(['[', ']']));
            report.error("bad_host", at, "`host` must not contain a port", fix);
        }
        None => {
            let fix = "write only the name, such as `smtp.example`; `port` and `security` are keys of their own";
            report.error_in_secret("bad_host", at, "this is not a host name", fix);
        }
    }
}

impl ReceiverParameters for NotifyEmail {
    const ABOUT: &'static str = "Email.";

    fn says_itself(&self) -> bool {
        true
    }

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_host(report, &path.key("host"), &self.host);
        let is_address = |text: &str| text.parse::<lettre::message::Mailbox>().is_ok();
        let fix = "write `name@host`, or `Somebody <name@host>`";
        if !is_address(&self.from) {
            report.error("bad_address", &path.key("from"), format!("`{}` is not an email address", self.from), fix);
        }
        for (index, to) in self.to.iter().enumerate().filter(|(_, to)| !is_address(to)) {
            report.error("bad_address", &path.key("to").index(index), format!("`{to}` is not an email address"), fix);
        }
        if self.to.is_empty() {
            report.error("empty", &path.key("to"), "nobody would be notified", "name at least one recipient");
        }
        validate_file(report, &path.key("ca_file"), self.ca_file.as_deref());
        if let Some(password) = &self.password {
            secret_validators::validate_secret(report, &path.key("password"), password);
        }
        match (&self.username, &self.password) {
            (Some(_), None) => report.error("missing_key", path, "`password` is missing", "add it, by reference"),
            (None, Some(_)) => report.error("missing_key", path, "`username` is missing", "add it"),
            (Some(_), Some(_)) if self.security == EmailSecurity::None => report.error(
                "password_in_the_open",
                &path.key("security"),
                "the password would be sent unencrypted",
                "write `starttls` or `tls`, or leave `username` and `password` out",
            ),
            _ => {}
        }
        Some(self.host.clone())
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Email::new(self, context.daemon, context.words.clone())?))
    }
}

/// Maximum length of a server error in a message.
const MAX_ERROR_CHARS: usize = 200;
/// Maximum number of successful per-recipient deliveries that are remembered.
const MAX_REMEMBERED_DELIVERIES: usize = 200;

/// Sends each notice as a plain-text email. All notices of an incident form one thread: they share a subject and refer
/// to the ID of the opening message. A permanently rejected address does not affect the others; it is logged.
pub struct Email {
    params: NotifyEmail,
    from: Mailbox,
    to: Vec<Mailbox>,
    daemon: String,
    /// The daemon's identifier in message IDs.
    daemon_id: String,
    renderer: Renderer,
    /// Rebuilt when the CA changes.
    encryption: Watched<Encryption>,
    /// The (message ID, address) pairs already delivered, so that a retry skips them.
    delivered: Mutex<VecDeque<(String, String)>>,
}

impl Email {
    /// Creates the notifier.
    ///
    /// # Errors
    /// Fails if an address is invalid or there is no recipient.
    pub fn new(params: NotifyEmail, daemon: &str, renderer: Renderer) -> Result<Self, String> {
        let parse_address =
            |text: &str| text.parse::<Mailbox>().map_err(|_| format!("`{text}` is not an email address"));
        let from = parse_address(&params.from)?;
        let to = params.to.iter().map(|to| parse_address(to)).collect::<Result<Vec<_>, _>>()?;
        if to.is_empty() {
            return Err("email needs at least one recipient in `to`".into());
        }
        let (encryption, delivered) = (Watched::default(), Mutex::default());
        // Recipients can read hidden headers too, so a public audience gets only a hash of the daemon's name.
        let daemon_id = match renderer.audience().is_public() {
            true => hex::sha256_prefix(daemon, 6),
            false => daemon.to_owned(),
        };
        Ok(Self { params, from, to, daemon: daemon.to_owned(), daemon_id, renderer, encryption, delivered })
    }

    /// Reads the password and the CA files, and returns the server to deliver to.
    fn server(&self, redactor: &mut Redactor) -> Result<SmtpServer<'_>, DeliveryError> {
        let params = &self.params;
        let mut credentials = None;
        if let (Some(username), Some(password)) = (&params.username, &params.password) {
            let password = password.read()?;
            redactor.hide(&password);
            credentials = Some(Credentials::new(username.read()?, password));
        }
        let files = authority_files(params.ca_file.as_deref());
        let encryption = self.encryption.get_or_build(files, || self.build_encryption())?;
        // The greeting defaults to the host name. Servers copy it into each message, and many reject a name without a
        // domain, which is usual in containers.
        let is_fqdn = rustix::system::uname().nodename().to_bytes().contains(&b'.');
        let hello = match self.renderer.audience().is_public() || !is_fqdn {
            true => ClientId::Domain(self.from.email.domain().to_owned()),
            false => ClientId::default(),
        };
        Ok(SmtpServer { host: &params.host, port: params.port(), encryption, hello, credentials })
    }

    fn build_encryption(&self) -> Result<Encryption, DeliveryError> {
        let params = &self.params;
        Ok(match params.security {
            EmailSecurity::None => Encryption::None,
            EmailSecurity::Starttls => Encryption::Starttls(self.tls_parameters()?),
            EmailSecurity::Tls => {
                let config = TrustStore::default().config(VerifyMode::Full, params.ca_file.as_deref());
                let invalid_host = || DeliveryError::Tls(format!("`{}` is not a server name", params.host));
                let name = server_name(&params.host).ok_or_else(invalid_host)?;
                Encryption::Implicit(config.map_err(|error| DeliveryError::Tls(error.to_string()))?, name)
            }
        })
    }

    fn tls_parameters(&self) -> Result<TlsParameters, DeliveryError> {
        let mut builder = TlsParameters::builder(self.params.host.clone());
        if let Some(file) = &self.params.ca_file {
            let pem = text_file::read(file).map_err(|error| DeliveryError::UnreadableCaFile(file.clone(), error))?;
            let certificate =
                Certificate::from_pem(pem.as_bytes()).map_err(|_| DeliveryError::InvalidCaFile(file.clone()))?;
            builder = builder.certificate_store(CertificateStore::None).add_root_certificate(certificate);
        }
        builder.build().map_err(|error| DeliveryError::Tls(describe_error(&error)))
    }

    /// Returns the ID of the first message in an incident's thread. It is derived, so it is known even if that message
    /// was never sent.
    fn thread_root_id(&self, notice: &Notice) -> Option<String> {
        let incident = notice.incident.as_ref()?;
        Some(format!("<{incident}.{}@{}>", self.daemon_id, self.from.email.domain()))
    }

    /// Returns a message ID that is stable across retries, so that duplicates are merged.
    fn message_id(&self, notice: &Notice) -> String {
        if let Some(root) = self.thread_root_id(notice)
            && notice.kind == NoticeKind::IncidentOpened
        {
            return root;
        }
        let incident = notice.incident.as_ref().map_or("", |incident| incident.as_str());
        let text = format!("{}\n{incident}\n{}\n{}\n{}", self.daemon, notice.kind.name(), notice.at, notice.subject);
        let hash = hex::sha256_prefix(text, 12);
        format!("<{hash}.{}@{}>", self.daemon_id, self.from.email.domain())
    }

    /// Returns the subject and body. Mail clients group by subject, so it is the same for the whole thread and the news
    /// comes first in the body.
    fn subject_and_body(&self, notice: &Notice) -> (String, String) {
        let rendered = if self.renderer.is_passthrough() {
            notice.clone()
        } else {
            render_notice(&self.renderer, &self.daemon, notice)
        };
        let internal = self.renderer.audience() == Audience::Internal && !self.renderer.has_subject(notice.kind);
        let subject = match (&notice.incident, &notice.scenario, &notice.severity) {
            (Some(incident), Some(scenario), Some(severity)) if internal => {
                format!("{severity} {scenario} ({incident})")
            }
            (Some(incident), ..) if !internal => format!("{} ({incident})", rendered.subject),
            _ => rendered.subject.clone(),
        };
        let reply = notice.incident.is_some() && notice.kind != NoticeKind::IncidentOpened;
        let subject = if reply { format!("Re: {subject}") } else { subject };
        let body = match internal {
            true => format!("{}\n\n{}\n\n-- \n{} by failoverd", rendered.subject, rendered.body, self.daemon),
            false => rendered.body,
        };
        (subject, body)
    }

    /// Builds the email for a notice.
    pub fn message(&self, notice: &Notice) -> Result<Vec<u8>, DeliveryError> {
        let (subject, body) = self.subject_and_body(notice);
        let id = self.message_id(notice);
        let mut builder = Message::builder().from(self.from.clone()).subject(subject).message_id(Some(id.clone()));
        for to in &self.to {
            builder = builder.to(to.clone());
        }
        if let Some(root) = self.thread_root_id(notice).filter(|root| *root != id) {
            builder = builder.in_reply_to(root.clone()).references(root);
        }
        if notice.importance == Importance::Page {
            builder = builder.raw_header(header("X-Priority", "1")).raw_header(header("Importance", "high"));
        }
        // RFC 3834: suppresses automatic replies.
        builder = builder.raw_header(header("Auto-Submitted", "auto-generated"));
        let builder = builder.header(ContentType::TEXT_PLAIN).header(ContentTransferEncoding::QuotedPrintable);
        let message = builder.body(body)?;
        Ok(message.formatted())
    }

    fn is_delivered(&self, id: &str, to: &str) -> bool {
        let delivered = lock(&self.delivered);
        delivered.iter().any(|(cached, recipient)| cached == id && recipient == to)
    }

    fn record_delivery(&self, id: &str, to: &str) {
        let mut delivered = lock(&self.delivered);
        if delivered.len() >= MAX_REMEMBERED_DELIVERIES {
            delivered.pop_front();
        }
        delivered.push_back((id.to_owned(), to.to_owned()));
    }
}

/// Connects to the server and logs in, without sending a message.
pub(crate) async fn check_connection(params: &NotifyEmail) -> Result<(), DeliveryError> {
    let renderer = Renderer::new(Audience::Internal, &Default::default());
    let email = Email::new(params.clone(), "", renderer).map_err(|reason| DeliveryError::Smtp(vec![reason]))?;
    let mut redactor = Redactor::default();
    let session = email.server(&mut redactor)?.open().await;
    let failed =
        |error: SmtpError| DeliveryError::Smtp(vec![redactor.clean(&format!("email: {}", describe_error(&error)))]);
    session.map_err(failed)?.quit().await;
    Ok(())
}

fn header(name: &'static str, value: &str) -> HeaderValue {
    HeaderValue::new(HeaderName::new_from_ascii_str(name), value.to_owned())
}

/// Formats an SMTP error and its causes on one short line.
fn describe_error(error: &(dyn std::error::Error + 'static)) -> String {
    format_error_chain(error).chars().take(MAX_ERROR_CHARS).collect()
}

impl TryNotifier for Email {
    const DELIVERY_TIMEOUT: Duration = SESSION_TIMEOUT;

    fn follows_incidents(&self) -> bool {
        true
    }

    async fn warm(&self) {
        let _warmed = self.server(&mut Redactor::default());
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let mut redactor = Redactor::default();
        let server = self.server(&mut redactor)?;
        let (id, message) = (self.message_id(notice), self.message(notice)?);
        let recipients = self.to.iter().map(|to| &to.email).filter(|to| !self.is_delivered(&id, to.as_ref()));
        let recipients: Vec<_> = recipients.collect();
        if recipients.is_empty() {
            return Ok(());
        }
        let describe =
            |subject: &str, error: &SmtpError| redactor.clean(&format!("{subject}: {}", describe_error(error)));
        let session_failed = |error: SmtpError| DeliveryError::Smtp(vec![describe("email", &error)]);
        let mut session = server.open().await.map_err(session_failed)?;
        let results = session.send(&self.from.email, &recipients, &message).await.map_err(session_failed)?;
        let (mut rejected, mut deferred) = (Vec::new(), Vec::new());
        for (to, result) in recipients.iter().zip(results) {
            match result {
                Ok(()) => self.record_delivery(&id, to.as_ref()),
                Err(error) => {
                    // These codes reject one mailbox for good (RFC 5321, section 4.2.3).
                    let reasons = if matches!(error.code(), Some(550..=553)) { &mut rejected } else { &mut deferred };
                    reasons.push(describe(&format!("email to {to}"), &error));
                }
            }
        }
        session.quit().await;
        if !deferred.is_empty() {
            return Err(DeliveryError::Smtp(deferred));
        }
        if rejected.len() == self.to.len() {
            return Err(DeliveryError::Smtp(rejected));
        }
        for reason in rejected {
            tracing::error!(subject = %notice.subject, %reason, "undelivered: a recipient was rejected permanently");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::Templates;
    use crate::notify::sample;

    fn email() -> Email {
        let table =
            serde_json::json!({ "host": "mail", "from": "Shop <failoverd@shop.example>", "to": ["a@shop.example"] });
        Email::new(serde_json::from_value(table).unwrap(), "shop", Renderer::default()).unwrap()
    }

    #[test]
    fn incident_notices_form_one_thread() {
        let email = email();
        let text = |kind| String::from_utf8(email.message(&sample::page(kind, "P0")).unwrap()).unwrap();
        let (opened, stopped) = (text(NoticeKind::IncidentOpened), text(NoticeKind::RunParked));
        assert!(opened.contains("Message-ID: <INC-1.shop@shop.example>\r\n"), "{opened}");
        assert!(opened.contains("Subject: P0 outage (INC-1)\r\n") && !opened.contains("References:"), "{opened}");
        assert!(stopped.contains("References: <INC-1.shop@shop.example>\r\n"), "{stopped}");
        assert!(stopped.contains("Subject: Re: P0 outage (INC-1)\r\n"), "{stopped}");
        assert_eq!(
            text(NoticeKind::RunParked).lines().find(|line| line.starts_with("Message-ID")),
            stopped.lines().find(|line| line.starts_with("Message-ID"))
        );
    }

    #[test]
    fn delivery_may_outlast_a_slow_greeting_and_confirmation() {
        assert!(AnyNotifier::delivery_timeout(&email()) >= Duration::from_secs((5 + 10) * 60));
    }

    #[test]
    fn customer_email_has_no_internal_names() {
        let mut email = email();
        email.renderer = Renderer::new(Audience::Customers, &Templates::default());
        let mut notice = sample::page(NoticeKind::IncidentOpened, "P0");
        notice.subject = "P0 outage: db.internal is down".into();
        let text = String::from_utf8(email.message(&notice).unwrap()).unwrap();
        assert!(text.contains("Subject: Service disruption (INC-1)") && text.contains("looking into it"), "{text}");
        for internal_name in ["db.internal", "outage", "P0", "first failed check"] {
            assert!(!text.contains(internal_name), "{internal_name}: {text}");
        }
    }
}
