use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use providers::scheduler::{ProbeSpec, Scheduler, SchedulerEvent};
use providers::sdk::prober::{ProbeClients, ProbeContext};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::parse_kind;
use kernel::model::{CauseKind, Health, ProbeName};

/// Starts a server that returns 200 on keep-alive connections.
async fn start_web_server() -> Result<(u16, AbortOnDropHandle<()>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    let serve = async |mut stream: TcpStream| {
        let mut buffer = [0; 2048];
        while stream.read(&mut buffer).await.is_ok_and(|length| length > 0) {
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await;
        }
    };
    let task = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    Ok((port, AbortOnDropHandle::new(task)))
}

fn resident_kib() -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").parse()?)
}

/// Runs a thousand real HTTP probes, one of them against a server that accepts connections and never responds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousand_probes_keep_interval_while_one_hangs() -> Result<()> {
    let (port, _server) = start_web_server().await?;
    let silent = TcpListener::bind("127.0.0.1:0").await?;
    let rss_before = resident_kib()?;
    let clients = ProbeClients::system();
    let interval = Duration::from_secs(2);
    let specs: Result<Vec<ProbeSpec>> = (0..1000)
        .map(|index| {
            let port = if index == 0 { silent.local_addr()?.port() } else { port };
            let http = parse_kind(json!({ "http": { "url": format!("http://127.0.0.1:{port}/"), "contains": "ok" } }));
            let timeout = Duration::from_secs(1);
            Ok(ProbeSpec {
                name: ProbeName::new(format!("probe-{index}")),
                index,
                interval,
                fast_interval: interval,
                timeout,
                probe: Arc::from(http.build(&ProbeContext::new(clients.clone(), timeout))?),
            })
        })
        .collect();
    let rss_built = resident_kib()?;
    let (sender, mut events) = tokio::sync::mpsc::channel(4096);
    let (runner, handle) = Scheduler::new(sender, CancellationToken::new());
    handle.replace(specs?);
    let _task = AbortOnDropHandle::new(tokio::spawn(runner.run()));
    let mut starts: HashMap<usize, Vec<Instant>> = HashMap::new();
    let mut abstained = 0;
    let deadline = Instant::now() + interval * 4;
    while let Ok(event) = tokio::time::timeout(deadline.saturating_duration_since(Instant::now()), events.recv()).await
    {
        if let Some(SchedulerEvent::Report(report)) = event {
            // A starved machine may correctly yield a stalled result. A responding server must never be Down, and a
            // silent one never Up.
            let stalled = report.observation.cause().is_some_and(|cause| cause.kind == CauseKind::Stalled);
            abstained += u32::from(stalled);
            let expected = if report.index == 0 { Health::Down } else { Health::Up };
            ensure!(stalled || report.observation.health() == expected, "{report:?}");
            starts.entry(report.index).or_default().push(report.started);
        }
    }
    ensure!(starts.len() == 1000, "only {} probes were heard", starts.len());
    let mut jitter: Vec<Duration> = starts
        .values()
        .flat_map(|starts| starts.windows(2).map(|pair| pair[1].duration_since(pair[0]).abs_diff(interval)))
        .collect();
    jitter.sort();
    println!(
        "off the interval: median {:?}, p99 {:?}, worst {:?}; memory: {} KiB built, {} KiB running; {abstained} abstained; {:?}",
        jitter[jitter.len() / 2],
        jitter[jitter.len() * 99 / 100],
        jitter[jitter.len() - 1],
        rss_built.saturating_sub(rss_before),
        resident_kib()?.saturating_sub(rss_before),
        handle.stats(),
    );
    ensure!(
        jitter[jitter.len() / 2] < Duration::from_millis(20),
        "the median start is {:?} off",
        jitter[jitter.len() / 2]
    );
    Ok(())
}
