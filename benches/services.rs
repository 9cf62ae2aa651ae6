//! A region with a hundred services, and one with a thousand: what watching costs, how soon all are being failed over once
//! the region is killed, and what that costs. And `check` with two thousand.

use std::fmt::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use failoverd::control::client::Client;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use crate::detection::cores::{allow_files, cpu};
use crate::figures::{Figures, Series, aim, ratio};
use crate::fleet::child::Proc;
use crate::fleet::process::Failoverd;
use crate::fleet::{eventually, scratch_dir};
use crate::rig::{self, Rig};
use crate::target::Kind;

const PROBES: usize = 3;
const WATCHED: Duration = Duration::from_secs(30);
/// `fall` × `interval` + `timeout` + `confirm_for`, as `check` prints it; in seconds.
const BUDGET: f64 = 3.0 + 0.5 + 1.0;
/// What the steps of a plan take, one after the other.
const PLAN: Duration = Duration::from_secs(4);
/// Between two looks at the daemon.
const LOOK: Duration = Duration::from_secs(1);
/// Of a core, in percent.
const QUIET_AIM: f64 = 10.0;
/// 120 MB.
const RESIDENT_AIM: f64 = 114.0;
/// Of a core, in percent.
const OUTAGE_AIM: f64 = 50.0;

/// The argument that makes this program such a loop.
pub const FLOOR_FLAG: &str = "--connects";

/// Measures.
pub async fn bench() -> Result<()> {
    allow_files();
    for kind in [Kind::Http, Kind::Tcp] {
        with(kind).await?;
    }
    check().await
}

async fn with(kind: Kind) -> Result<()> {
    let (few, many) = (measure(100, kind).await?, measure(1_000, kind).await?);
    let mut figures = Figures::new(
        &format!("a region that is killed: three {kind:?} probes a second for each service, a plan of four steps each"),
        &[
            "services",
            "watching, of a core",
            "killed → all begun",
            "meanwhile, of a core",
            "resident",
            "CPU to the reference",
        ],
    );
    for (services, measured) in [("1,000", &many), ("reference: 100", &few)] {
        figures.row(&[
            services.into(),
            format!("{:.1} %", measured.quiet),
            format!("{:.1} s", measured.begun),
            format!("{:.0} %", measured.outage),
            format!("{:.0} MiB", measured.resident),
            ratio(measured.outage, few.outage),
        ]);
    }
    if kind == Kind::Tcp {
        let (floor, none) = (connects(1_000 * PROBES).await?, || "-".to_owned());
        figures.row(&["the connects of 1,000 alone".into(), format!("{floor:.1} %"), none(), none(), none(), none()]);
    }
    figures.print(&[
        aim(
            many.begun <= BUDGET + 1.5,
            &format!("all begun within the detection budget of {BUDGET} s and a last look"),
        ),
        aim(many.quiet <= QUIET_AIM, &format!("watching takes at most {QUIET_AIM} % of a core")),
        aim(many.outage <= OUTAGE_AIM, &format!("the outage takes at most {OUTAGE_AIM} % of a core")),
        aim(many.outage <= 12.0 * few.outage, "ten times the services take at most twelve times the CPU"),
        aim(many.resident <= RESIDENT_AIM, &format!("at most {RESIDENT_AIM:.0} MiB resident")),
    ]);
    Ok(())
}

/// What one size came to.
struct Measured {
    quiet: f64,
    begun: f64,
    outage: f64,
    resident: f64,
}

/// Answers every connection by taking it; ends when it is aborted.
pub async fn server() -> Result<(SocketAddr, JoinHandle<()>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let serve = async move {
        while let Ok((connection, _)) = listener.accept().await {
            drop(connection);
        }
    };
    Ok((address, tokio::spawn(serve)))
}

/// Answers every request with 200; its connections end with it.
async fn web_server() -> Result<(SocketAddr, JoinHandle<()>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let answer = |mut connection: tokio::net::TcpStream| async move {
        let mut request = [0; 1024];
        while let Ok(1..) = connection.read(&mut request).await {
            let _gone = connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await;
        }
    };
    let serve = async move {
        let mut open = JoinSet::new();
        while let Ok((connection, _)) = listener.accept().await {
            open.spawn(answer(connection));
            while open.try_join_next().is_some() {}
        }
    };
    Ok((address, tokio::spawn(serve)))
}

fn configuration(services: usize, kind: Kind, region: SocketAddr, elsewhere: SocketAddr) -> String {
    let mut text = format!("[anchors]\ntcp = [\"{elsewhere}\"]\n");
    for service in 0..services {
        for part in 0..PROBES {
            let probe = match kind {
                Kind::Tcp => format!("tcp = {{ address = \"{region}\" }}"),
                Kind::Http => format!("http = {{ url = \"http://{region}/{service}/{part}\" }}"),
            };
            let _ = writeln!(text, "[probes.p{service}-{part}]\ninterval = \"1s\"\ntimeout = \"500ms\"\n{probe}");
        }
        let _ = writeln!(
            text,
            "[scenarios.s{service}]\nservice = \"s{service}\"\nseverity = \"P0\"\n\
             when = {{ at_least = 2, of = [\"p{service}-0\", \"p{service}-1\", \"p{service}-2\"] }}\n\
             confirm_for = \"1s\"\nrto = \"10m\"\nplan = \"s{service}\"\n\
             [plans.s{service}.steps]\na = {{ wait = \"1s\" }}\nb = {{ wait = \"1s\", after = [\"a\"] }}\n\
             c = {{ wait = \"1s\", after = [\"b\"] }}\nd = {{ wait = \"1s\", after = [\"c\"] }}"
        );
    }
    text
}

async fn measure(services: usize, kind: Kind) -> Result<Measured> {
    let (region, serving) = if kind == Kind::Http { web_server().await? } else { server().await? };
    let (elsewhere, _anchor) = server().await?;
    let rig = Rig::start("auto", &configuration(services, kind, region, elsewhere)).await?;
    let pid = rig.daemon.pid();
    // What the start took is over.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let (before, watched) = (cpu(pid)?, Instant::now());
    tokio::time::sleep(WATCHED).await;
    let quiet = share(cpu(pid)? - before, watched);
    serving.abort();
    let (before, killed) = (cpu(pid)?, Instant::now());
    let client = rig.client.clone();
    let begun = loop {
        // Nobody asks for the whole status meanwhile: to tell it of a thousand services takes the daemon a sixth of a second.
        tokio::time::sleep(LOOK).await;
        if runs(&client).await? >= services {
            // When the newest began, and not when that was looked at.
            let newest = client.newest_runs(1).await?.pop().context("a run")?.started;
            break killed.elapsed().saturating_sub(failoverd::cli::context::now().since(newest)).as_secs_f64();
        }
        ensure!(killed.elapsed() < Duration::from_secs(60), "not all services have a run after a minute");
    };
    tokio::time::sleep(PLAN + LOOK).await;
    let (outage, resident) = (share(cpu(pid)? - before, killed), rig.daemon.rss()? as f64 / f64::from(1 << 20));
    eventually(Duration::from_secs(10), "the end of all runs", async || {
        let status = client.status().await?;
        ensure!(status.runs.is_empty(), "{} are active", status.runs.len());
        Ok(())
    })
    .await?;
    Ok(Measured { quiet, begun, outage, resident })
}

/// How many there were, by the number of the newest.
async fn runs(client: &Client) -> Result<usize> {
    let newest = client.newest_runs(1).await?;
    let Some(run) = newest.first() else { return Ok(0) };
    let number = run.id.as_str().rsplit('-').next().unwrap_or_default();
    number.parse().with_context(|| format!("the number of {}", run.id))
}

/// What so many connects a second take, of a core, in percent.
async fn connects(each_second: usize) -> Result<f64> {
    let (target, _serving) = server().await?;
    let dir = scratch_dir("connects")?;
    let mut program = Command::new(std::env::current_exe()?);
    program.args([FLOOR_FLAG, &target.to_string(), &each_second.to_string()]);
    let running = Proc::start("the connects", program, &dir.path().join("log"))?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let (before, watched) = (cpu(running.pid())?, Instant::now());
    tokio::time::sleep(WATCHED).await;
    Ok(share(cpu(running.pid())? - before, watched))
}

/// Connects and closes, a hundred times a second so many at once.
pub fn floor(rest: &[String]) -> ExitCode {
    let [target, each_second] = rest else { return ExitCode::from(2) };
    let (Ok(target), Ok(each_second)) = (target.parse::<SocketAddr>(), each_second.parse::<usize>()) else {
        return ExitCode::from(2);
    };
    let mut next = Instant::now();
    loop {
        let streams: Vec<_> = (0..each_second / 100).map(|_| TcpStream::connect(target)).collect();
        if let Some(error) = streams.iter().find_map(|stream| stream.as_ref().err()) {
            eprintln!("the connects: {error}");
            return ExitCode::FAILURE;
        }
        drop(streams);
        next += Duration::from_millis(10);
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
    }
}

/// Microseconds of processor time as a share of one core, in percent.
fn share(used: f64, since: Instant) -> f64 {
    used / since.elapsed().as_secs_f64() / 1e4
}

async fn check() -> Result<()> {
    let dir = scratch_dir("check")?;
    let nowhere: SocketAddr = "127.0.0.1:9".parse()?;
    let mut figures = Figures::new("check: with so many services", &["services", "median", "to the reference"]);
    let mut medians = Vec::new();
    for services in [200, 2_000] {
        let config = dir.path().join("failoverd.toml");
        let head = rig::head(dir.path(), "auto", "127.0.0.1:9");
        std::fs::write(&config, format!("{head}\n{}", configuration(services, Kind::Tcp, nowhere, nowhere)))?;
        let mut series = Series::default();
        for _ in 0..5 {
            let begun = Instant::now();
            let done = Failoverd::new(rig::binary())
                .args(["check", "--config"])
                .arg(&config)
                .run(Duration::from_secs(60))
                .await?;
            series.push(begun.elapsed().as_secs_f64());
            ensure!(done.status.success(), "{}", done.stderr);
        }
        medians.push(series.median());
    }
    for (services, median) in [("2,000", medians[1]), ("reference: 200", medians[0])] {
        figures.row(&[services.into(), format!("{median:.2} s"), ratio(median, medians[0])]);
    }
    figures.print(&[aim(medians[1] <= 1.0, "at most a second with 2,000")]);
    Ok(())
}
