//! The rate of false Down votes under packet loss. nftables drops one packet in twenty in each direction, in a private
//! network namespace. It is used because the kernel may lack netem.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use kernel::model::Health;

use super::SummaryRow;
use super::cores::{Core, cpu_time, raise_file_limit};
use super::counting_server::CountingServer;
use super::haproxy::Haproxy;
use super::prober::{ProbeSet, Prober};
use crate::support::stats::rounds;
use crate::support::stats::{ResultsTable, format_goal};
use fleet::child::{Proc, command, run};
use fleet::{START_TIMEOUT, eventually, scratch_dir};

/// The argument that runs this program as the measurement inside the namespace.
pub const FLAG: &str = "--loss";

const FAILOVERD_PROBES: ProbeSet = ProbeSet { probes: 6000, interval: 1, extra_keys: "" };
/// HAProxy produces enough false Downs to measure with fewer probes.
const HAPROXY_PROBES: ProbeSet = ProbeSet { probes: 2000, ..FAILOVERD_PROBES };
const MINUTE: Duration = Duration::from_secs(60);
/// Maximum number of false Downs per target-hour.
const MAX_FALSE_DOWN_RATE: f64 = 0.01;

/// Runs the measurement in a temporary network namespace.
pub async fn bench() -> Result<Vec<SummaryRow>> {
    let dir = scratch_dir("loss")?;
    let (out, err) = (dir.path().join("lines"), dir.path().join("log"));
    let mut program = command("unshare");
    program.arg("--net").arg(std::env::current_exe()?).arg(FLAG);
    for name in ["FAILOVERD_BENCH_BINARY", "FAILOVERD_BENCH_ROUNDS"] {
        if let Some(value) = std::env::var_os(name) {
            program.env(name, value);
        }
    }
    let mut child = Proc::start_split("the measurement (it needs root for its namespace)", program, &out, &err)?;
    let status = child.wait_exit(duration() + 6 * START_TIMEOUT).await?;
    let output = std::fs::read_to_string(&out)?;
    anyhow::ensure!(status.success(), "{status}\n{output}\n{}", child.log());
    let (line, table) = output.split_once('\n').context("nothing was measured")?;
    print!("{table}");
    Ok(vec![serde_json::from_str(line)?])
}

/// Returns the duration of the measurement. Each round is one minute.
fn duration() -> Duration {
    MINUTE * rounds(3) as u32
}

/// Runs the measurement in the current namespace.
pub fn run_in_namespace() -> ExitCode {
    let runtime_result = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(anyhow::Error::from);
    match runtime_result.and_then(|runtime| runtime.block_on(measure())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn measure() -> Result<()> {
    raise_file_limit();
    let mut link = command("ip");
    link.args(["link", "set", "lo", "up"]);
    run(link, START_TIMEOUT).await?;
    let mut targets = CountingServer::start().await?;
    drop_packets(targets.ports()).await?;
    let failoverd = Prober::spawn(FAILOVERD_PROBES, &targets)?;
    let haproxy = Haproxy::spawn(HAPROXY_PROBES, &targets, Core::Target).await?;
    eventually(2 * START_TIMEOUT, "every probe to be up", async || {
        let up = failoverd.vote_count(Health::Up);
        anyhow::ensure!(up >= FAILOVERD_PROBES.probes, "{up} are up");
        Ok(())
    })
    .await?;
    targets.wait_for_requests(3 * FAILOVERD_PROBES.probes as u64).await?;
    let downs =
        || anyhow::Ok((failoverd.vote_count(Health::Down), haproxy.as_ref().map(Haproxy::down_count).transpose()?));
    let (before, abstentions, cpu_micros) =
        (downs()?, failoverd.vote_count(Health::Unknown), cpu_time(failoverd.daemon.pid())?);
    tokio::time::sleep(duration()).await;
    let (after, cpu_micros) = (downs()?, cpu_time(failoverd.daemon.pid())? - cpu_micros);
    let abstentions = failoverd.vote_count(Health::Unknown) - abstentions;
    let cpu_percent = cpu_micros / 1e4 / duration().as_secs_f64();
    let failoverd = Rate::new(after.0 - before.0, FAILOVERD_PROBES.probes);
    let haproxy = after.1.zip(before.1).map(|(after, before)| Rate::new(after - before, HAPROXY_PROBES.probes));
    print_results(&failoverd, haproxy.as_ref(), abstentions, cpu_percent)
}

/// Drops one packet in twenty in each direction. The rule is on input, because a drop on output would be reported to
/// the sender.
async fn drop_packets(ports: &[u16]) -> Result<()> {
    let dir = scratch_dir("nft")?;
    let file = dir.path().join("loss.nft");
    let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
    let ports = ports.join(", ");
    std::fs::write(
        &file,
        format!(
            "table ip loss {{\n  chain arriving {{\n    type filter hook input priority 0;\n    \
             tcp dport {{ {ports} }} numgen random mod 100 < 5 drop\n    \
             tcp sport {{ {ports} }} numgen random mod 100 < 5 drop\n  }}\n}}\n"
        ),
    )?;
    let mut nft = command("nft");
    nft.arg("-f").arg(&file);
    run(nft, START_TIMEOUT).await?;
    Ok(())
}

/// A number of false Downs over a number of target-hours.
struct Rate {
    downs: usize,
    hours: f64,
}

impl Rate {
    fn new(downs: usize, targets: usize) -> Self {
        Self { downs, hours: targets as f64 * duration().as_secs_f64() / 3600.0 }
    }

    fn per_hour(&self) -> f64 {
        self.downs as f64 / self.hours
    }

    /// Returns the rate's upper bound at 95 % confidence: the Poisson mean at which this count or a lower one has a
    /// probability of 5 %.
    fn upper_bound(&self) -> f64 {
        let cdf = |mean: f64| {
            let mut term = (-mean).exp();
            let mut sum = term;
            for count in 1..=self.downs {
                term *= mean / count as f64;
                sum += term;
            }
            sum
        };
        let (mut low, mut high) = (0.0, 2.0 * self.downs as f64 + 10.0);
        for _ in 0..60 {
            let middle = f64::midpoint(low, high);
            if cdf(middle) > 0.05 { low = middle } else { high = middle }
        }
        high / self.hours
    }
}

fn print_results(failoverd: &Rate, haproxy: Option<&Rate>, abstentions: usize, cpu_percent: f64) -> Result<()> {
    let met = failoverd.per_hour() <= MAX_FALSE_DOWN_RATE;
    let format_rate = |rate: &Rate| format!("{:.3} ({} in {:.0} h)", rate.per_hour(), rate.downs, rate.hours);
    let row = SummaryRow {
        figure: "false Down per target-hour at 5 % random loss each way, 1 Hz, 1 s timeout, fall 3".into(),
        reference: haproxy.map_or_else(|| "not installed".into(), |rate| format!("HAProxy {}", format_rate(rate))),
        ours: format!("{}; below {:.3} at 95 %", format_rate(failoverd), failoverd.upper_bound()),
        aim: format!("at most {MAX_FALSE_DOWN_RATE}"),
        met: Some(met),
    };
    // The JSON line is for the parent process, and the table is for the reader.
    println!("{}", serde_json::to_string(&row)?);
    let mut table = ResultsTable::new(
        "loss: 5 % of all packets in each direction, at random",
        &["who", "false Down", "target-hours", "for each", "95 %: below"],
    );
    for (checker, rate) in [("failoverd", Some(failoverd)), ("haproxy", haproxy)] {
        let Some(rate) = rate else { continue };
        table.add_row(&[
            checker.into(),
            rate.downs.to_string(),
            format!("{:.0}", rate.hours),
            format!("{:.3}", rate.per_hour()),
            format!("{:.3}", rate.upper_bound()),
        ]);
    }
    let core = format!("failoverd abstained {abstentions} times, and used {cpu_percent:.0} % of its core.");
    table.print(&[format_goal(met, &format!("at most {MAX_FALSE_DOWN_RATE} for each target-hour")), core]);
    Ok(())
}
