//! The CPU cost of TLS and DNS probes at a thousand a second, beside the checks that HAProxy and
//! blackbox_exporter have for these protocols.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustls::pki_types::PrivatePkcs8KeyDer;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use crate::detection::SummaryRow;
use crate::detection::blackbox::Blackbox;
use crate::detection::cores::{Core, TASKSET, cpu_time, taskset_args};
use crate::detection::cost::format_micros;
use crate::detection::haproxy::Haproxy;
use crate::support::harness;
use crate::support::stats::{ResultsTable, format_ratio};
use fleet::process::Failoverd;
use fleet::servers::dns::Dns;
use fleet::{START_TIMEOUT, eventually, http_client, port, scratch_dir};

const PROBES: u64 = 100;
const PER_SECOND: u64 = 1000;
const WINDOW: Duration = Duration::from_secs(4);

/// One server, and how each checker is configured for it.
struct Protocol {
    name: &'static str,
    port: u16,
    /// The body of a probe's table.
    probe: String,
    /// The options of a backend, and those of its servers.
    haproxy: Option<(&'static str, String)>,
    /// The keys of a module.
    blackbox: Option<String>,
    /// The attempts that `failoverd` makes in a second, and the checks that the references make.
    rate: u64,
    reference_rate: u64,
    /// The aim, as a multiple of the cheapest reference.
    max_ratio: f64,
    note: &'static str,
}

struct Cost {
    checker: &'static str,
    micros_per_probe: f64,
    per_second: f64,
}

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<Vec<SummaryRow>> {
    // Building this client installs the TLS provider.
    drop(http_client());
    Ok(vec![bench_tls().await?, bench_dns().await?])
}

async fn bench_tls() -> Result<SummaryRow> {
    let dir = scratch_dir("tls")?;
    let ca_file = dir.path().join("ca.pem");
    let (port, _server) = start_tls_server(&ca_file).await?;
    let ca = ca_file.display();
    compare(Protocol {
        name: "TLS",
        port,
        probe: format!("tls = {{ address = \"127.0.0.1:{port}\", server_name = \"localhost\", ca_file = \"{ca}\" }}"),
        haproxy: Some(("", format!("ssl verify required verifyhost localhost ca-file {ca} no-ssl-reuse"))),
        blackbox: Some(format!(
            "prober: tcp, tcp: {{ preferred_ip_protocol: ip4, tls: true, tls_config: {{ ca_file: {ca}, server_name: localhost }} }}"
        )),
        rate: PER_SECOND,
        // At the full rate, HAProxy's handshakes queue until all its checks time out.
        reference_rate: PER_SECOND / 5,
        max_ratio: 1.0,
        note: "each makes a full handshake and verifies an ECDSA certificate.",
    })
    .await
}

async fn bench_dns() -> Result<SummaryRow> {
    let server = Dns::start("bench.test", &["api 60 IN A 127.0.0.1"]).await?;
    compare(Protocol {
        name: "DNS",
        port: server.addr().port(),
        probe: format!("dns = {{ name = \"api.bench.test\", server = \"{}\" }}", server.addr()),
        haproxy: None,
        blackbox: Some(
            "prober: dns, dns: { preferred_ip_protocol: ip4, query_name: api.bench.test, query_type: A }".into(),
        ),
        rate: PER_SECOND,
        reference_rate: PER_SECOND,
        max_ratio: 1.0,
        note: "HAProxy has no such check.",
    })
    .await
}

async fn compare(protocol: Protocol) -> Result<SummaryRow> {
    let ours = measure_failoverd(&protocol).await?;
    let others = [measure_haproxy(&protocol).await?, measure_blackbox(&protocol).await?];
    let title = format!("protocols: {} probes, {} a second", protocol.name, protocol.rate);
    let mut table = ResultsTable::new(&title, &["who", "a probe", "probes/s", "to failoverd"]);
    for cost in [&ours].into_iter().chain(others.iter().flatten()) {
        table.add_row(&[
            cost.checker.to_owned(),
            format_micros(cost.micros_per_probe),
            format!("{:.0}", cost.per_second),
            format_ratio(cost.micros_per_probe, ours.micros_per_probe),
        ]);
    }
    table.print(&[protocol.note.to_owned()]);
    let best = others.iter().flatten().min_by(|left, right| left.micros_per_probe.total_cmp(&right.micros_per_probe));
    let reference = best.map_or(("a reference", None), |best| (best.checker, Some(best.micros_per_probe)));
    let figure = format!("CPU per {} probe, {}/s", protocol.name, protocol.rate);
    Ok(SummaryRow::relative(&figure, ours.micros_per_probe, reference, protocol.max_ratio, format_micros))
}

fn interval_ms(per_second: u64) -> u64 {
    PROBES * 1000 / per_second
}

/// Measures a process once it has made a few rounds. `count` is read outside the window, because it may cost CPU.
async fn measure(checker: &'static str, pid: i32, count: impl AsyncFn() -> Result<u64>) -> Result<Cost> {
    let initial = eventually(START_TIMEOUT, checker, async || count().await).await?;
    eventually(START_TIMEOUT, checker, async || {
        ensure!(count().await? >= initial + 10 * PROBES, "too few of its probes succeed");
        Ok(())
    })
    .await?;
    let (before, counted_from) = (count().await?, Instant::now());
    let (cpu_before, started) = (cpu_time(pid)?, Instant::now());
    tokio::time::sleep(WINDOW).await;
    let micros_per_second = (cpu_time(pid)? - cpu_before) / started.elapsed().as_secs_f64();
    let per_second = (count().await? - before) as f64 / counted_from.elapsed().as_secs_f64();
    Ok(Cost { checker, micros_per_probe: micros_per_second / per_second, per_second })
}

async fn measure_failoverd(protocol: &Protocol) -> Result<Cost> {
    let (dir, metrics) = (scratch_dir("protocol")?, format!("127.0.0.1:{}", port()?));
    // The timeout outlasts the first handshakes, which all come at once. Repeating them would keep the server overloaded.
    let mut text = harness::common_config(dir.path(), "alert-only", &metrics);
    text += &format!("[defaults.probe]\ninterval = \"{}ms\"\ntimeout = \"9s\"\n", interval_ms(protocol.rate));
    text.extend((0..PROBES).map(|number| format!("[probes.p{number}]\n{}\n", protocol.probe)));
    let config = dir.path().join("failoverd.toml");
    std::fs::write(&config, text)?;
    let pinned = Failoverd::new(TASKSET).args(taskset_args(Core::Prober)).arg(harness::binary());
    let mut daemon = pinned.args(["run", "--config"]).arg(&config).start()?;
    daemon.wait_log(START_TIMEOUT, "watching").await?;
    measure("failoverd", daemon.pid(), async || harness::successful_probes(&metrics).await).await
}

async fn measure_haproxy(protocol: &Protocol) -> Result<Option<Cost>> {
    let Some((backend_options, server_options)) = &protocol.haproxy else { return Ok(None) };
    let backend = format!(
        "backend b\n  {backend_options}\n  server-template s 1-{PROBES} 127.0.0.1:{} check inter {}ms {server_options}\n",
        protocol.port,
        interval_ms(protocol.reference_rate)
    );
    let Some(proxy) = Haproxy::with_backends(&backend, Core::Prober).await? else { return Ok(None) };
    let cost = measure("HAProxy", proxy.pid(), async || outgoing_connections()).await?;
    ensure!(proxy.down_count()? < PROBES as usize, "the checks of HAProxy fail");
    Ok(Some(cost))
}

/// Returns the TCP connections that this machine has opened. HAProxy does not count its checks, and opens one for each.
fn outgoing_connections() -> Result<u64> {
    let text = std::fs::read_to_string("/proc/net/snmp")?;
    let mut lines = text.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
    let mut fields = lines.next().zip(lines.next()).into_iter().flat_map(|(names, values)| names.zip(values));
    Ok(fields.find(|(name, _)| *name == "ActiveOpens").context("no ActiveOpens in /proc/net/snmp")?.1.parse()?)
}

async fn measure_blackbox(protocol: &Protocol) -> Result<Option<Cost>> {
    let Some(module) = &protocol.blackbox else { return Ok(None) };
    let target = format!("127.0.0.1:{}", protocol.port);
    let Some(exporter) = Blackbox::start(module, &target, protocol.reference_rate).await? else { return Ok(None) };
    measure("blackbox_exporter", exporter.pid(), async || Ok(exporter.successes())).await.map(Some)
}

/// Starts a server that completes handshakes for `localhost`, and writes its authority's certificate to `ca_file`.
async fn start_tls_server(ca_file: &Path) -> Result<(u16, AbortOnDropHandle<()>)> {
    let (ca_key, key) = (
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
    );
    let mut authority = rcgen::CertificateParams::new(Vec::new())?;
    authority.distinguished_name.push(rcgen::DnType::CommonName, "bench");
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    std::fs::write(ca_file, authority.self_signed(&ca_key)?.pem())?;
    let issuer = rcgen::Issuer::new(authority, ca_key);
    let certificate = rcgen::CertificateParams::new(["localhost".to_owned()])?.signed_by(&key, &issuer)?;
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    let serve = async move {
        while let Ok((stream, _)) = listener.accept().await {
            let handshake = acceptor.accept(stream);
            tokio::spawn(async move { handshake.await?.read_u8().await });
        }
    };
    Ok((port, AbortOnDropHandle::new(tokio::spawn(serve))))
}
