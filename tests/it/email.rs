//! Email delivery through a real server: TLS with a test CA, authentication, rejections and threading.

use std::sync::Arc;

use anyhow::{Result, ensure};
use providers::notify::{NotifyRoute, Templates, build};
use providers::sdk::clients::Clients;
use providers::sdk::config::Limits;
use providers::sdk::traits::AnyNotifier;
use serde_json::{Value, json};

use fleet::servers::mail::{LOGIN, MailServer, REJECTED_RECIPIENT};
use fleet::{START_TIMEOUT, eventually, scratch_dir};
use kernel::model::{Importance, Notice, NoticeKind, Severity, WallTime};

struct Fixture {
    mail: MailServer,
    dir: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Result<Self> {
        Ok(Self { mail: MailServer::start().await?, dir: scratch_dir("email")? })
    }

    /// Builds a STARTTLS receiver, after applying `change` to its settings.
    fn notifier(&self, audience: &str, change: impl FnOnce(&mut Value)) -> Box<dyn AnyNotifier> {
        let password = self.dir.path().join("password");
        if !password.exists() {
            std::fs::write(&password, LOGIN.1).unwrap();
        }
        let mut email = json!({
            "host": "localhost", "port": self.mail.starttls, "ca_file": self.mail.ca_file,
            "username": LOGIN.0, "password": { "file": password },
            "from": "Shop <failoverd@shop.example>", "to": ["ann@shop.example", "bob@shop.example"],
        });
        change(&mut email);
        let route: NotifyRoute = serde_json::from_value(json!({ "audience": audience, "email": email })).unwrap();
        build(&route, "shop", &Templates::default(), &Arc::new(Clients::new(&Limits::default()))).unwrap()
    }

    async fn wait_for_messages(&self, count: usize) -> Result<Vec<String>> {
        eventually(START_TIMEOUT, "the mail to be delivered", async || {
            let delivered = self.mail.delivered();
            ensure!(delivered.len() >= count, "{} of {count}", delivered.len());
            Ok(delivered)
        })
        .await
    }
}

fn notice(kind: NoticeKind, subject: &str) -> Notice {
    Notice {
        kind,
        importance: Importance::Page,
        at: WallTime(1_785_381_164_000),
        scenario: Some("regional-outage".into()),
        severity: Some(Severity("P0".into())),
        incident: Some("INC-20261128-001".into()),
        run: None,
        subject: subject.into(),
        body: "first failed check of db.internal".into(),
        approval: None,
        routes: None,
        situation: None,
        alert: None,
    }
}

/// Returns the value of a message header.
fn header<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    let head = message.split("\n\n").next()?;
    head.lines().find_map(|line| line.strip_prefix(&format!("{name}: ")))
}

#[tokio::test]
async fn incident_is_one_thread_sent_over_authenticated_tls() -> Result<()> {
    let fixture = Fixture::new().await?;
    let route = fixture.notifier("internal", |_| {});
    route.deliver(&notice(NoticeKind::IncidentOpened, "P0 regional-outage: db is down — überall")).await.unwrap();
    route.deliver(&notice(NoticeKind::RunParked, "step promote waits")).await.unwrap();
    let implicit_tls = fixture.notifier("internal", |email| {
        email["port"] = fixture.mail.tls.into();
        email["security"] = "tls".into();
        email["to"] = json!(["cat@shop.example"]);
    });
    implicit_tls.deliver(&notice(NoticeKind::IncidentClosed, "over")).await.unwrap();
    let messages = fixture.wait_for_messages(5).await?;
    assert!(messages.iter().all(|message| message.contains("with esmtpsa")), "encrypted and logged in: {messages:#?}");
    let messages_to = |to: &str| -> Vec<&String> {
        let envelope = format!("Envelope-to: {to}@shop.example");
        messages.iter().filter(|message| message.contains(&envelope)).collect()
    };
    let (ann, cat) = (messages_to("ann"), messages_to("cat"));
    assert_eq!((ann.len(), messages_to("bob").len(), cat.len()), (2, 2, 1), "{messages:#?}");
    let root = header(ann[0], "Message-ID").unwrap();
    assert!(root.starts_with("<INC-20261128-001") && root.ends_with("@shop.example>"), "{root}");
    for reply in [ann[1], cat[0]] {
        assert_eq!((header(reply, "References"), header(reply, "In-Reply-To")), (Some(root), Some(root)));
        assert_eq!(header(reply, "Subject"), Some("Re: P0 regional-outage (INC-20261128-001)"));
        assert_ne!(header(reply, "Message-ID"), Some(root));
    }
    assert_eq!(header(ann[0], "Subject"), Some("P0 regional-outage (INC-20261128-001)"));
    assert!(ann[0].contains("=C3=BCberall") && ann[0].contains("charset=utf-8"), "plain text: {}", ann[0]);
    assert_eq!(header(ann[0], "To"), Some("ann@shop.example, bob@shop.example"));
    Ok(())
}

#[tokio::test]
async fn rejected_recipient_does_not_block_others() -> Result<()> {
    let fixture = Fixture::new().await?;
    let rejected = format!("{REJECTED_RECIPIENT}@shop.example");
    let route = fixture.notifier("internal", |email| email["to"] = json!([rejected, "ann@shop.example"]));
    let opened = notice(NoticeKind::IncidentOpened, "P0");
    route.deliver(&opened).await.unwrap();
    // Delivery is at least once, but a recipient that already has the notice does not get it again.
    route.deliver(&opened).await.unwrap();
    route.deliver(&notice(NoticeKind::RunParked, "parked")).await.unwrap();
    let messages = fixture.wait_for_messages(2).await?;
    assert_eq!(messages.len(), 2, "{messages:#?}");
    let only_rejected = fixture.notifier("internal", |email| email["to"] = json!([rejected]));
    let error = only_rejected.deliver(&opened).await.unwrap_err();
    assert!(error.contains(&rejected) && error.contains("no such mailbox here"), "{error}");
    Ok(())
}

#[tokio::test]
async fn auth_error_does_not_leak_password() -> Result<()> {
    let fixture = Fixture::new().await?;
    let password_file = fixture.dir.path().join("wrong");
    std::fs::write(&password_file, "hunter-of-old")?;
    let route = fixture.notifier("internal", |email| email["password"] = json!({ "file": password_file }));
    let error = route.deliver(&notice(NoticeKind::IncidentOpened, "P0")).await.unwrap_err();
    assert!(error.contains("535") || error.contains("authentication"), "{error}");
    assert!(!error.contains("hunter-of-old") && !error.contains(LOGIN.1), "{error}");
    // A changed password is picked up without a restart.
    std::fs::write(&password_file, LOGIN.1)?;
    route.deliver(&notice(NoticeKind::IncidentOpened, "P0")).await.unwrap();
    Ok(())
}

#[tokio::test]
async fn replaced_ca_file_is_used_without_a_reload() -> Result<()> {
    let (fixture, other) = (Fixture::new().await?, MailServer::start().await?);
    let ca_file = fixture.dir.path().join("ca.pem");
    std::fs::copy(&other.ca_file, &ca_file)?;
    let route = fixture.notifier("internal", |email| email["ca_file"] = json!(ca_file));
    let notice = notice(NoticeKind::IncidentOpened, "P0");
    assert!(route.deliver(&notice).await.unwrap_err().contains("certificate"));
    std::fs::copy(&fixture.mail.ca_file, &ca_file)?;
    route.deliver(&notice).await.map_err(anyhow::Error::msg)
}

#[tokio::test]
async fn untrusted_server_receives_nothing() -> Result<()> {
    let fixture = Fixture::new().await?;
    let other = MailServer::start().await?;
    for security in ["starttls", "tls"] {
        let route = fixture.notifier("internal", |email| {
            email["ca_file"] = json!(other.ca_file);
            email["security"] = security.into();
            email["port"] = if security == "tls" { fixture.mail.tls } else { fixture.mail.starttls }.into();
        });
        let error = route.deliver(&notice(NoticeKind::IncidentOpened, "P0")).await.unwrap_err();
        assert!(error.contains("certificate"), "{security}: {error}");
    }
    let plaintext = fixture.notifier("internal", |email| {
        email["security"] = "none".into();
        email["username"] = Value::Null;
        email["password"] = Value::Null;
    });
    let error = plaintext.deliver(&notice(NoticeKind::IncidentOpened, "P0")).await.unwrap_err();
    assert!(error.contains("log in first"), "{error}");
    assert!(fixture.mail.delivered().is_empty());
    Ok(())
}

#[tokio::test]
async fn customer_mail_omits_internal_details() -> Result<()> {
    let fixture = Fixture::new().await?;
    let route = fixture.notifier("customers", |email| email["to"] = json!(["user@shop.example"]));
    route.deliver(&notice(NoticeKind::IncidentOpened, "P0 regional-outage: db.internal is down")).await.unwrap();
    let messages = fixture.wait_for_messages(1).await?;
    let text = messages.concat();
    assert!(
        text.contains("Subject: Service disruption (INC-20261128-001)") && text.contains("looking into it"),
        "{text}"
    );
    assert!(!text.contains("db.internal") && !text.contains("regional-outage"), "{text}");
    Ok(())
}
