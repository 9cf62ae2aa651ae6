use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::certs::{create_ca, issue};
use super::identity::Identity;
use super::serve::TlsSource;
use super::wire::{random_id, sign_ballot, verify_ballot};
use crate::api::serve::Source;
use crate::config::raw::VantageTls;
use kernel::BallotRejection;
use kernel::model::Ballot;

/// A time before any of these certificates expires.
const NOW: i64 = 0;

fn identity(dir: &Path, name: &str, domain: &str) -> Identity {
    let issued = issue(dir, &name.into(), &domain.into(), &["127.0.0.1".into()], 30).expect("issued");
    let files = VantageTls { ca_file: dir.join("ca.pem"), certificate_file: issued.certificate, key_file: issued.key };
    Identity::load(&files).expect("loaded")
}

fn ballot(vantage: &str, domain: &str) -> Ballot {
    Ballot {
        vantage: vantage.into(),
        domain: domain.into(),
        asker: "shop".into(),
        nonce: "n".into(),
        boot: "b".into(),
        sequence: 1,
        change: 0,
        waited_ms: 0,
        votes: Vec::new(),
    }
}

#[test]
fn ballot_needs_its_vantages_signature() {
    let dir = tempfile::tempdir().expect("a folder");
    create_ca(dir.path(), 30).expect("an authority");
    let eu = identity(dir.path(), "eu", "eu-central-1");
    let ap = identity(dir.path(), "ap", "ap-east-1");
    let (body, signature) = sign_ballot(&ballot("eu", "eu-central-1"), &eu).expect("sealed");
    let (eu_certificate, ap_certificate) = (eu.certificate(), ap.certificate());
    assert_eq!(verify_ballot(&body, Some(&signature), Some(eu_certificate), NOW), Ok(ballot("eu", "eu-central-1")));
    let expired = verify_ballot(&body, Some(&signature), Some(eu_certificate), eu.not_after + 1);
    assert_eq!(expired, Err(BallotRejection::Expired), "on a connection that began before");
    let mut changed = body.clone();
    let index = changed.iter().position(|byte| *byte == b'1').expect("a 1");
    changed[index] = b'2';
    for (case, body, signature, certificate) in [
        ("another text", &changed, Some(signature.as_str()), Some(eu_certificate)),
        ("another key", &body, Some(signature.as_str()), Some(ap_certificate)),
        ("no signature", &body, None, Some(eu_certificate)),
        ("a signature of nothing", &body, Some("AAAA"), Some(eu_certificate)),
        ("no certificate", &body, Some(signature.as_str()), None),
        ("no certificate at all", &body, Some(signature.as_str()), Some(&b"x"[..])),
    ] {
        assert_eq!(verify_ballot(body, signature, certificate, NOW), Err(BallotRejection::Forged), "{case}");
    }
}

/// A server reads from the connection, gets an error, and then shuts it down.
#[tokio::test]
async fn failed_handshake_can_be_polled_again() {
    let dir = tempfile::tempdir().expect("a folder");
    create_ca(dir.path(), 30).expect("an authority");
    let config = identity(dir.path(), "eu", "eu-central-1").server_config().expect("a server");
    let listener = Arc::new(TcpListener::bind("127.0.0.1:0").await.expect("a port"));
    let mut source = TlsSource { listener: Arc::clone(&listener), config: watch::channel(config).1 };
    let mut client = TcpStream::connect(listener.local_addr().expect("an address")).await.expect("connected");
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("written");
    let (mut connection, _) = source.accept().await.expect("accepted");
    assert!(connection.read_u8().await.is_err(), "that was no greeting");
    assert!(connection.read_u8().await.is_err() && connection.shutdown().await.is_err());
}

/// A reload must not replace a working certificate with one that peers would reject.
#[test]
fn expired_or_foreign_certificate_is_not_adopted() {
    let (dir, foreign) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    create_ca(dir.path(), 30).expect("an authority");
    create_ca(foreign.path(), 30).expect("an authority");
    let previous = identity(dir.path(), "eu", "eu-central-1");
    let next = identity(dir.path(), "eu-2", "eu-central-1");
    let now = UnixTime::now();
    assert_eq!((previous.replaces(&previous, now), next.replaces(&previous, now)), (Ok(false), Ok(true)));
    let after_expiry = UnixTime::since_unix_epoch(Duration::from_secs(next.not_after.unsigned_abs() + 1));
    let refused = next.replaces(&previous, after_expiry).expect_err("it has run out");
    assert!(refused.reason.contains("no other vantage would accept it"), "{refused}");
    let issued = issue(foreign.path(), &"eu".into(), &"eu-central-1".into(), &[], 30).expect("issued");
    let ca_file = dir.path().join("ca.pem");
    let files = VantageTls { ca_file, certificate_file: issued.certificate, key_file: issued.key };
    let foreign_identity = Identity::load(&files).expect("it can be read");
    assert!(foreign_identity.replaces(&previous, now).is_err(), "of another authority");
}

#[test]
fn ballot_must_match_certificate_subject() {
    let dir = tempfile::tempdir().expect("a folder");
    create_ca(dir.path(), 30).expect("an authority");
    let eu = identity(dir.path(), "eu", "eu-central-1");
    for (claims, reason) in [
        (ballot("ap", "eu-central-1"), BallotRejection::WrongVantage),
        (ballot("eu", "us-west-2"), BallotRejection::WrongDomain),
    ] {
        let (body, signature) = sign_ballot(&claims, &eu).expect("sealed");
        assert_eq!(verify_ballot(&body, Some(&signature), Some(eu.certificate()), NOW), Err(reason));
    }
}

#[test]
fn nonces_are_unique() {
    let (first, second) = (random_id().expect("random"), random_id().expect("random"));
    assert_eq!((first.len(), second.len()), (32, 32));
    assert_ne!(first, second);
}

#[test]
fn load_error_names_the_bad_file() {
    let dir = tempfile::tempdir().expect("a folder");
    let ca = create_ca(dir.path(), 30).expect("an authority");
    let eu = issue(dir.path(), &"eu".into(), &"d".into(), &[], 30).expect("issued");
    let files = VantageTls { ca_file: ca.certificate.clone(), certificate_file: eu.certificate, key_file: eu.key };
    assert!(Identity::load(&files).is_ok());
    let field = |files: VantageTls| Identity::load(&files).err().map(|error| error.field);
    assert_eq!(field(VantageTls { ca_file: "/no/such".into(), ..files.clone() }), Some("ca_file"));
    assert_eq!(field(VantageTls { certificate_file: ca.certificate, ..files.clone() }), Some("certificate_file"));
    assert_eq!(field(VantageTls { key_file: files.certificate_file.clone(), ..files }), Some("key_file"));
}
