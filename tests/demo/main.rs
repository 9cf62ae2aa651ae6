//! `make demo`: a declared service loses one region, gets it back, and then loses the other, on real servers.
//!
//! Clients write all the time. The testbed checks each step from outside, and the last line gives the result.

mod region;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fleet::two_way::database::{Fault, REGIONS};
use fleet::two_way::pairs::PostgresPair;
use fleet::two_way::{Layout, TIMEOUT, Testbed};

/// The SNS topic that receives the pages.
const TOPIC: &str = "critical";

fn main() -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("demo: no runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    // On any exit the testbed is dropped, which stops its servers.
    runtime.block_on(async {
        let interrupted = async {
            let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
            tokio::select! {
                _ = terminate.recv() => {}
                result = tokio::signal::ctrl_c() => result?,
            }
            anyhow::Ok(())
        };
        tokio::select! {
            result = demo() => match result {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => {
                    eprintln!("demo: FAILED: {error:#}");
                    ExitCode::FAILURE
                }
            },
            _ = interrupted => {
                eprintln!("\ndemo: interrupted; everything that was started is being stopped");
                ExitCode::from(130)
            }
        }
    })
}

async fn demo() -> Result<()> {
    let (started, services) = (Instant::now(), region::requested_services()?);
    println!(
        "demo: starting two regions, each with an application, PostgreSQL and its agent; Route 53 and SNS are doubles"
    );
    let pager = format!("[notify.pager]\nsns = {{ topic = \"arn:aws:sns:{}:123456789012:{TOPIC}\" }}\n", REGIONS[1]);
    let records = (0..services).map(region::record_name).collect();
    let extra = |layout: &Layout| pager + &region::declare(services, layout);
    let binary = daemon_binary()?;
    let database = Box::new(PostgresPair::start(&binary).await?);
    let mut testbed = Testbed::start_with(binary, database, records, extra).await?;
    testbed.regions.moto.create_inbox(REGIONS[1], TOPIC).await?;
    println!("demo: ready after {:.1?}. This is all that failoverd knows of the service:\n", started.elapsed());
    println!("{}", testbed.regions.layout.declaration);
    show(&testbed, "services").await?;

    let mut rounds = Vec::new();
    for (fault, description) in [
        (Fault::Kill, "kill -9 of its database and its agent"),
        (Fault::Partition, "it is cut off, and clients inside keep writing"),
    ] {
        let (lost, other) = (REGIONS[testbed.regions.active], REGIONS[1 - testbed.regions.active]);
        println!("demo: {lost} is lost: {description}");
        let on_failover = |time: Duration| println!("demo: {other} has taken over after {time:.1?}; {lost} returns");
        let round = testbed.lose_active_region(fault, on_failover).await?;
        println!("demo: {lost} is a standby again after {:.1?}: {}", round.reprotect, round.rejoin);
        show(&testbed, "services").await?;
        rounds.push(round);
    }
    show(&testbed, "runs").await?;
    // The topic and the queue exist. This only reconnects to them.
    testbed
        .regions
        .moto
        .create_inbox(REGIONS[1], TOPIC)
        .await?
        .wait_for(TIMEOUT, REGIONS[0])
        .await
        .context("nobody was paged")?;
    testbed.daemon.shut_down().await?;

    let stranded: usize = rounds.iter().map(|round| round.lost + round.isolated).sum();
    let total = rounds[1].acknowledged + rounds[1].isolated;
    println!(
        "demo: failed over in {:.1?} and back in {:.1?}, protected again without a command; {stranded} of {total} \
         acknowledged writes were stranded and saved, 0 lost",
        rounds[0].failover, rounds[1].failover
    );
    Ok(())
}

/// Runs a subcommand and prints its output.
async fn show(testbed: &Testbed, verb: &str) -> Result<()> {
    let output = testbed.command(&[verb]).run(TIMEOUT).await?;
    println!("\n$ failoverd {verb}\n{}{}", output.stdout, output.stderr);
    Ok(())
}

/// Returns the path of the daemon binary: `FAILOVERD`, or else `failoverd` in the parent of `target/PROFILE/examples`.
fn daemon_binary() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("FAILOVERD") {
        return Ok(binary.into());
    }
    let current_exe = std::env::current_exe()?;
    let profile = current_exe.parent().and_then(Path::parent).context("no target folder")?;
    let binary = profile.join("failoverd");
    ensure!(binary.exists(), "{} is not built: cargo build --bin failoverd", binary.display());
    Ok(binary)
}
