//! Latency from killing or freezing a target to the Down verdict.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use kernel::model::Health;

use super::SummaryRow;
use super::vote_log::{FILTER, VoteLogEntry, parse_vote_log};
use crate::support::harness::Harness;
use crate::support::reference::{DownReports, Reference, Timing};
use crate::support::stats::{
    ResultsTable, Series, format_goal, format_ms, format_ratio, millis_between, random_duration,
};
use crate::support::target::Target;
use fleet::port;

const INTERVAL: Duration = Duration::from_millis(200);
const FAST: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_millis(200);
const HAPROXY_DEFAULT: Timing =
    Timing { interval: INTERVAL, fast_interval: INTERVAL, timeout: TIMEOUT, label: "haproxy" };
const HAPROXY_FAST: Timing = Timing { fast_interval: FAST, label: "haproxy, fastinter 20 ms", ..HAPROXY_DEFAULT };
const FAILOVERD_LABEL: &str = "failoverd";
const FAILOVERD_FAST_LABEL: &str = "failoverd, fast_interval 20 ms";
/// The label of the time until a watcher of the daemon's socket receives the verdict.
const WATCHER_LABEL: &str = "the same, until a watcher was told";
const WATCHER_FAST_LABEL: &str = "the same with fast_interval 20 ms";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    Kill,
    Hang,
}

/// Measures the latency after SIGKILL.
pub async fn bench_kill(rounds: usize) -> Result<Vec<SummaryRow>> {
    let results = measure(Outage::Kill, rounds).await?;
    let (failoverd, haproxy) = (&results[FAILOVERD_FAST_LABEL], format_median_and_max(&results, HAPROXY_DEFAULT.label));
    let met = failoverd.median() <= 60.0 && failoverd.quantile(1.0) <= 100.0;
    print_results(
        "kill: from SIGKILL to Down",
        &results,
        rounds,
        &[format_goal(met, "median at most 60 ms, never more than 100 ms")],
    );
    Ok(vec![SummaryRow {
        figure: "SIGKILL of a target → Down, interval 200 ms, fall 3".into(),
        reference: format!(
            "HAProxy {haproxy}; fastinter 20 ms: {}",
            format_median_and_max(&results, HAPROXY_FAST.label)
        ),
        ours: format!("{} (fast_interval 20 ms)", format_median_and_max(&results, FAILOVERD_FAST_LABEL)),
        aim: "median 60 ms, at most 100 ms".into(),
        met: Some(met),
    }])
}

/// Measures the latency after SIGSTOP.
pub async fn bench_hang(rounds: usize) -> Result<Vec<SummaryRow>> {
    let results = measure(Outage::Hang, rounds).await?;
    // The rest of an interval, two whole intervals and the last attempt's timeout, plus 10 % for overhead.
    let max_ms = 1.1 * (INTERVAL.as_millis() as f64 * 2.5 + TIMEOUT.as_millis() as f64);
    let met = results[FAILOVERD_LABEL].median() <= max_ms;
    print_results(
        "hang: from SIGSTOP to Down",
        &results,
        rounds,
        &[format_goal(met, &format!("median at most {max_ms:.0} ms"))],
    );
    Ok(vec![SummaryRow {
        figure: "SIGSTOP of a target → Down, interval 200 ms, timeout 200 ms, fall 3".into(),
        reference: format!(
            "HAProxy {}; fastinter 20 ms: {}",
            format_median_and_max(&results, HAPROXY_DEFAULT.label),
            format_median_and_max(&results, HAPROXY_FAST.label)
        ),
        ours: format!(
            "{}; fast_interval 20 ms: {}",
            format_median_and_max(&results, FAILOVERD_LABEL),
            format_median_and_max(&results, FAILOVERD_FAST_LABEL)
        ),
        aim: format!("at most {max_ms:.0} ms"),
        met: Some(met),
    }])
}

type Results = BTreeMap<String, Series>;

async fn measure(outage: Outage, rounds: usize) -> Result<Results> {
    let ports = [port()?, port()?, port()?, port()?];
    let mut target = Target::start(&ports).await?;
    let reports = DownReports::default();
    let label = |scenario: &str| if scenario == "eager" { WATCHER_FAST_LABEL } else { WATCHER_LABEL };
    let _default_reference = Reference::start(&[("calm", ports[2])], HAPROXY_DEFAULT, &reports).await?;
    let _fast_reference = Reference::start(&[("eager", ports[3])], HAPROXY_FAST, &reports).await?;
    let mut results = Results::new();
    for _ in 0..rounds {
        // An incident that keeps coming back stays open for longer each time, so each round has a new daemon.
        let harness = Harness::start("alert-only", &configuration(ports[0], ports[1])).await?;
        let watcher = harness.spawn_watcher(reports.clone(), label).await?;
        reports.wait_for_count(0).await?;
        // Randomize the phase of the outage relative to every checker.
        tokio::time::sleep(2 * INTERVAL + random_duration(2 * INTERVAL)).await;
        let outage_start = if outage == Outage::Kill { target.kill()? } else { target.hang()? };
        for (key, at) in reports.wait_for_count(4).await? {
            let checker = key.split('/').next().unwrap_or_default();
            results.entry(checker.to_owned()).or_default().push(millis_between(outage_start, at));
        }
        for (probe, checker) in [("calm", FAILOVERD_LABEL), ("eager", FAILOVERD_FAST_LABEL)] {
            let is_down_verdict = |entry: &VoteLogEntry| {
                entry.probe == probe && entry.verdict == Health::Down && entry.unix_us >= outage_start
            };
            let verdict = parse_vote_log(&harness.daemon.stderr())
                .find(is_down_verdict)
                .context("it was told before it was seen")?;
            results.entry(checker.to_owned()).or_default().push(millis_between(outage_start, verdict.unix_us));
        }
        if outage == Outage::Kill {
            target.restart().await?
        } else {
            target.resume()?
        }
        watcher.abort();
    }
    Ok(results)
}

fn configuration(default_port: u16, fast_port: u16) -> String {
    let [interval, fast, timeout] = [INTERVAL, FAST, TIMEOUT].map(|time| time.as_millis());
    let mut text = format!(
        "[log]\nformat = \"json\"\nfilter = \"{FILTER}\"\n\
         [defaults.probe]\ninterval = \"{interval}ms\"\ntimeout = \"{timeout}ms\"\nfall = 3\nrise = 1\n\
         [probes.calm]\nhttp = {{ url = \"http://127.0.0.1:{default_port}/health\" }}\n\
         [probes.eager]\nfast_interval = \"{fast}ms\"\nhttp = {{ url = \"http://127.0.0.1:{fast_port}/health\" }}\n"
    );
    for probe in ["calm", "eager"] {
        text.push_str(&format!(
            "[scenarios.{probe}]\nseverity = \"P1\"\nwhen = \"{probe}\"\nconfirm_for = \"0s\"\nrto = \"1h\"\n"
        ));
    }
    text
}

fn print_results(title: &str, results: &Results, rounds: usize, notes: &[String]) {
    let title = format!("{title}; interval 200 ms, timeout 200 ms, fall 3, {rounds} rounds");
    let mut table = ResultsTable::new(&title, &["who", "median", "p90", "most", "to failoverd"]);
    let failoverd = results[FAILOVERD_FAST_LABEL].median();
    for (checker, series) in results {
        let [median, p90, max] = [series.median(), series.quantile(0.9), series.quantile(1.0)].map(format_ms);
        table.add_row(&[checker.clone(), median, p90, max, format_ratio(series.median(), failoverd)]);
    }
    let note = "until the log says so, HAProxy's or ours; a watcher is told once the incident is on disk.";
    table.print(&[notes, &[note.to_owned()]].concat());
}

fn format_median_and_max(results: &Results, checker: &str) -> String {
    results.get(checker).map_or_else(
        || "not installed".to_owned(),
        |series| format!("{:.0} ms (most {:.0})", series.median(), series.quantile(1.0)),
    )
}
