//! TLS to a real PostgreSQL with a test CA. The probe and the client of `postgres.promote` must trust exactly the same
//! servers.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, ensure};
use providers::postgres::client::connect;
use providers::sdk::clients::FailureKind;
use providers::sdk::config::SecretText;
use serde_json::json;

use super::{LONG_TIMEOUT, assert_observed, build_probe, expect_facts, observe};
use fleet::child::unprivileged_ids;
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres};
use kernel::model::{CauseKind, Health};

/// A query that fails if the session is not encrypted.
const REQUIRE_TLS_QUERY: &str = "SELECT 1 / (SELECT ssl::int FROM pg_stat_ssl WHERE pid = pg_backend_pid())";

/// The result that both the probe and the client must get for a URL.
#[derive(Clone, Copy, Debug)]
enum Expected {
    Encrypted,
    Plain,
    /// The server is rejected because of its certificate.
    Refused,
    /// The server is rejected because it does not offer TLS.
    NoTls,
}

struct TestCa {
    issuer: rcgen::Issuer<'static, rcgen::KeyPair>,
    file: PathBuf,
}

impl TestCa {
    fn new(dir: &Path, name: &str) -> Result<Self> {
        let key = rcgen::KeyPair::generate()?;
        let mut params = rcgen::CertificateParams::new(Vec::new())?;
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let file = dir.join(format!("{name}.pem"));
        std::fs::write(&file, params.self_signed(&key)?.pem())?;
        Ok(Self { issuer: rcgen::Issuer::new(params, key), file })
    }

    /// Starts a server whose certificate is valid for 127.0.0.1 only.
    async fn start_server(&self, dir: &Path) -> Result<Postgres> {
        let key = rcgen::KeyPair::generate()?;
        let cert = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])?.signed_by(&key, &self.issuer)?;
        let (cert_file, key_file) = (dir.join("server.crt"), dir.join("server.key"));
        std::fs::write(&cert_file, cert.pem())?;
        std::fs::write(&key_file, key.serialize_pem())?;
        std::fs::set_permissions(&key_file, std::fs::Permissions::from_mode(0o600))?;
        std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o755))?;
        if let Some((uid, gid)) = unprivileged_ids("postgres")? {
            std::os::unix::fs::chown(&key_file, Some(uid), Some(gid))?;
        }
        let settings = [
            ("ssl", "on".to_owned()),
            ("ssl_cert_file", cert_file.display().to_string()),
            ("ssl_key_file", key_file.display().to_string()),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value)).to_vec();
        Postgres::primary(PgOptions { settings, ..Default::default() }).await
    }
}

/// Connects with both the probe and the client, and checks that each gets the expected result.
async fn check_probe_and_client(url: &str, ca: Option<&Path>, expected: Expected) -> Result<()> {
    let mut params = json!({ "url": url });
    if let Some(ca) = ca {
        params["ca_file"] = json!(ca);
    }
    if let Expected::Encrypted = expected {
        params["query"] = json!(REQUIRE_TLS_QUERY);
    }
    let on_server = build_probe(json!({ "postgres": params }));
    let deadline = Instant::now() + LONG_TIMEOUT;
    let session = connect(&SecretText::Plain(url.to_owned()), ca, deadline).await;
    match expected {
        Expected::Encrypted => {
            expect_facts(&on_server).await;
            assert_eq!(session?.query_value(REQUIRE_TLS_QUERY, deadline).await?, "1");
        }
        Expected::Plain => {
            expect_facts(&on_server).await;
            session?.query_value(REQUIRE_TLS_QUERY, deadline).await.expect_err("not encrypted");
        }
        Expected::Refused => {
            assert_observed(&observe(&on_server).await, Health::Down, CauseKind::Tls);
            let failure = session.err().expect("the client was fooled");
            ensure!(failure.kind == FailureKind::Refused && failure.reason.contains("certificate"), "{failure}");
        }
        Expected::NoTls => {
            assert_observed(&observe(&on_server).await, Health::Unknown, CauseKind::LocalSettings);
            let failure = session.err().expect("the client went on without TLS");
            ensure!(failure.kind == FailureKind::Again && failure.reason.contains("TLS"), "{failure}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn probe_and_promotion_trust_the_same_servers() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (trusted, foreign) = (TestCa::new(dir.path(), "ours")?, TestCa::new(dir.path(), "foreign")?);
    let server = trusted.start_server(dir.path()).await?;
    let plaintext_server = Postgres::primary(PgOptions::default()).await?;
    let url = |server: &Postgres, host: &str, query: &str| {
        format!("postgres://postgres:{PASSWORD}@{host}:{}/postgres?{query}", server.port())
    };
    let (trusted_ca, foreign_ca) = (Some(trusted.file.as_path()), Some(foreign.file.as_path()));
    let root_cert_query =
        format!("sslmode=verify-full&sslrootcert={}", trusted.file.display().to_string().replace('/', "%2F"));
    let conninfo = |host: &str| {
        let (port, ca) = (server.port(), trusted.file.display());
        format!(
            "host={host} hostaddr=127.0.0.1 port={port} user=postgres password='{PASSWORD}' \
             dbname=postgres sslmode=verify-full sslrootcert='{ca}'"
        )
    };
    use Expected::{Encrypted, NoTls, Plain, Refused};
    for (url, ca, expected) in [
        (url(&server, "127.0.0.1", "sslmode=verify-full"), trusted_ca, Encrypted),
        (url(&server, "127.0.0.1", "sslmode=verify-ca&target_session_attrs=read-only"), trusted_ca, Encrypted),
        (url(&server, "127.0.0.1", "sslmode=require"), trusted_ca, Encrypted),
        (url(&server, "127.0.0.1", "sslmode=prefer"), trusted_ca, Encrypted),
        (url(&server, "127.0.0.1", "sslmode=require"), None, Encrypted),
        (url(&server, "127.0.0.1", "sslmode=disable"), trusted_ca, Plain),
        (url(&server, "127.0.0.1", &root_cert_query), None, Encrypted),
        (conninfo("127.0.0.1"), None, Encrypted),
        // Only verify-full checks the host name, which it takes from `host`.
        (url(&server, "localhost", "sslmode=verify-ca"), trusted_ca, Encrypted),
        (url(&server, "localhost", "sslmode=verify-full"), trusted_ca, Refused),
        (url(&server, "localhost", &root_cert_query), None, Refused),
        (conninfo("localhost"), None, Refused),
        // An untrusted CA. `ca_file` takes precedence over `sslrootcert` in the URL.
        (url(&server, "127.0.0.1", "sslmode=verify-full"), foreign_ca, Refused),
        (url(&server, "127.0.0.1", "sslmode=verify-ca"), foreign_ca, Refused),
        (url(&server, "127.0.0.1", "sslmode=require"), foreign_ca, Refused),
        (url(&server, "127.0.0.1", &root_cert_query), foreign_ca, Refused),
        (url(&server, "127.0.0.1", "sslrootcert=system"), None, Refused),
        (url(&plaintext_server, "127.0.0.1", "sslmode=prefer"), trusted_ca, Plain),
        (url(&plaintext_server, "127.0.0.1", "sslmode=require"), trusted_ca, NoTls),
    ] {
        check_probe_and_client(&url, ca, expected)
            .await
            .map_err(|error| error.context(format!("{url} {ca:?} {expected:?}")))?;
    }
    Ok(())
}

#[tokio::test]
async fn missing_password_fails_probe_and_client() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", server.port());
    let observation = observe(&build_probe(json!({ "postgres": { "url": url } }))).await;
    assert_observed(&observation, Health::Unknown, CauseKind::AuthenticationFailed);
    let failure =
        connect(&SecretText::Plain(url), None, Instant::now() + LONG_TIMEOUT).await.err().expect("no password");
    assert_eq!(failure.kind, FailureKind::Denied, "{failure}");
    Ok(())
}
