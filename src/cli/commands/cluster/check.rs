//! `failoverd cluster check`: checks etcd from this host and collects each member's own view. It changes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use self::Finding::{Failed, Passed};
use crate::cli::context::{load_options, load_or_report};
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::options::Global;
use crate::cli::render::style::{Style, Tone, sanitize};
use crate::daemon::etcd_settings;
use crate::readiness::{check_certificate_file, check_etcd_certificate, etcd_servers};
use crate::store::etcd::{EndpointState, MemberReport, inspect};
use crate::vantage::identity::Identity;
use crate::vantage::{member, poll};
use kernel::model::{Readiness, VantageId};

/// etcd's default storage quota: <https://etcd.io/docs/v3.5/dev-guide/limit/>
const DEFAULT_QUOTA: u64 = 2 << 30;
/// Minimum number of round trips that must fit in `ttl`. A call gets an eighth of `ttl` and may have to open its
/// connection in that time.
const MIN_ROUND_TRIPS_PER_TTL: u32 = 32;
const RENEW_DAYS: i64 = 30;

#[derive(Serialize)]
struct CheckLine {
    of: String,
    check: &'static str,
    ok: bool,
    text: String,
}

/// The result of one check.
#[derive(Debug, PartialEq, Eq)]
enum Finding {
    /// The check passed, with this observation.
    Passed(String),
    /// The check failed, with this problem and its remedy.
    Failed(String),
}

/// A check's name with its finding.
type CheckResult = (&'static str, Finding);

pub(super) async fn run(global: &Global) -> Result<(), Failure> {
    let file = load_or_report(global, &load_options(global, false))?.file;
    let (Some(etcd), Some(tls)) = (etcd_settings(&file).map_err(Failure::usage)?, &file.vantage_tls) else {
        return Err(Failure::new(
            Exit::Refused,
            "alone",
            "this daemon is not in a cluster: `failoverd cluster init` sets one up",
        ));
    };
    let client = Identity::load(tls).and_then(|identity| poll::client(&identity));
    let client = client
        .map_err(|error| Failure::usage(format!("{error}; run this on a member, as a user who may read its key")))?;

    let mut lines = Vec::new();
    let mut add = |target: &str, results: Vec<CheckResult>| {
        lines.extend(results.into_iter().map(|(check, finding)| {
            let ok = matches!(finding, Passed(_));
            let (Passed(text) | Failed(text)) = finding;
            CheckLine { of: target.to_owned(), check, ok, text }
        }));
    };
    for (address, state) in etcd.endpoints.iter().zip(inspect(&etcd).await) {
        add(
            address,
            match state {
                Ok(state) => vec![("etcd", check_latency(state.latency, etcd.ttl)), ("room", check_storage(&state))],
                Err(reason) => {
                    vec![("etcd", Failed(format!("{reason}; check that etcd runs there, and that its port is open")))]
                }
            },
        );
    }
    if let Some(servers) = etcd_servers(&file) {
        let (left, ca_file) = (Duration::from_hours(24 * RENEW_DAYS.unsigned_abs()), servers.ca_file.as_deref());
        for address in &servers.endpoints {
            let finding = check_etcd_certificate(address, &servers, left).await;
            add(address, Vec::from_iter(finding.map(certificate_result)));
        }
        let own = file.etcd.as_ref().and_then(|etcd| etcd.tls.as_ref()?.certificate_file.as_deref());
        for (setting, path) in [("etcd.tls.ca_file", ca_file), ("etcd.tls.certificate_file", own)] {
            let finding = path.map(|path| check_certificate_file(&(setting, path.to_owned()), left));
            add(setting, Vec::from_iter(finding.map(certificate_result)));
        }
    }
    let mut reports = BTreeMap::new();
    for (name, table) in &file.members {
        let url =
            url::Url::parse(&table.url).map_err(|error| Failure::usage(format!("members.{name}.url: {error}")))?;
        let id = VantageId::from(name.as_str());
        match member::fetch(&client, &id, url).await {
            Ok((member::MemberResponse { report, ability }, peer)) => {
                add(name, vec![("certificate", check_certificate(peer.not_after))]);
                if let Some(obstacle) = ability.and_then(|ability| ability.summary()) {
                    add(name, vec![("failover", Failed(obstacle))]);
                }
                reports.insert(id, report);
            }
            Err(reason) => add(
                name,
                vec![(
                    "reach",
                    Failed(format!(
                        "{}: {reason}; check that failoverd runs there, and that its port is open",
                        table.url
                    )),
                )],
            ),
        }
    }
    reports.keys().for_each(|name| add(name.as_str(), check_member(name, &reports)));
    let leader = reports.iter().find(|(_, report)| report.leads).map(|(name, _)| name.to_string());
    add(
        "cluster",
        vec![(
            "leader",
            leader.map_or_else(
                || Failed("there is no leader; the election takes a few seconds after a start".to_owned()),
                Passed,
            ),
        )],
    );
    lines.sort_by(|a, other| a.of.cmp(&other.of));
    print_results(&lines, global.json)
}

fn print_results(lines: &[CheckLine], json: bool) -> Result<(), Failure> {
    let failed = lines.iter().filter(|line| !line.ok).count();
    if json {
        print_json(&serde_json::json!({ "ok": failed == 0, "checks": lines }))?;
    } else {
        let (style, width) = (Style::detect(), lines.iter().map(|line| line.of.len()).max().unwrap_or(0));
        for CheckLine { of: target, check, ok, text } in lines {
            let mark = if *ok { style.paint(Tone::Good, "ok   ") } else { style.paint(Tone::Bad, "WRONG") };
            print(&format!("{mark}  {target:width$}  {check:13}  {}\n", sanitize(text)))?;
        }
    }
    if failed == 0 {
        Ok(())
    } else if json {
        Err(Failure::silent(Exit::NotReady))
    } else {
        Err(Failure::new(Exit::NotReady, "cluster", format!("{failed} of {} checks failed", lines.len())))
    }
}

fn check_member(name: &VantageId, reports: &BTreeMap<VantageId, MemberReport>) -> Vec<CheckResult> {
    let own_report = &reports[name];
    let unreachable: Vec<&str> = reports
        .keys()
        .filter(|other| *other != name && !own_report.hears.contains(other))
        .map(VantageId::as_str)
        .collect();
    let reach = match unreachable.is_empty() {
        true => Passed("reaches every member that runs".to_owned()),
        false => Failed(format!(
            "does not reach {}: allow connections from there to `members.NAME.url`",
            unreachable.join(", ")
        )),
    };
    let clock = reports.values().find_map(|report| report.clocks.get(name));
    let clock =
        clock.map_or_else(|| Passed("agrees within 5 s".to_owned()), |skew| Failed(format!("{skew}: turn on NTP")));
    let matching_count = |a: &MemberReport| reports.values().filter(|other| other.decides == a.decides).count();
    let (other, majority) =
        reports.iter().max_by_key(|(_, report)| matching_count(report)).unwrap_or((name, own_report));
    let parts = own_report
        .decides
        .iter()
        .filter(|(part, hash)| majority.decides.get(*part).is_some_and(|majority_hash| majority_hash != *hash));
    let parts: Vec<&str> = parts.map(|(part, _)| part.as_str()).collect();
    let configuration = match parts.is_empty() {
        true => Passed("the same".to_owned()),
        false => Failed(format!("differs from that of {other} ({}): copy the file, and reload", parts.join(", "))),
    };
    let etcd = own_report.store.clone().map_or_else(Failed, |elapsed| check_latency(elapsed, own_report.ttl));
    let mut results = vec![("reach", reach), ("etcd", etcd), ("clock", clock), ("configuration", configuration)];
    if own_report.standing.apart {
        results.push((
            "journal",
            Failed("has led without the cluster: bring etcd back, and keep this member running".to_owned()),
        ));
    }
    results
}

fn check_latency(elapsed: Duration, ttl: Duration) -> Finding {
    let (text, min_ttl) =
        (format!("answers in {} ms", elapsed.as_millis()), elapsed.saturating_mul(MIN_ROUND_TRIPS_PER_TTL));
    if min_ttl <= ttl {
        Passed(text)
    } else {
        Failed(format!("{text}: set `etcd.ttl` to at least {}s", min_ttl.as_secs() + 1))
    }
}

fn check_storage(state: &EndpointState) -> Finding {
    let Some((used, quota)) = state.room else {
        return Passed("unknown: this user may not read etcd's status. A restore of etcd may go unnoticed".to_owned());
    };
    let limit = quota.unwrap_or(DEFAULT_QUOTA);
    let text = format!(
        "{} of {} MiB used{}",
        used >> 20,
        limit >> 20,
        if quota.is_none() { ", if its quota is the default" } else { "" }
    );
    if state.alarms.is_empty() && used < limit / 5 * 4 {
        return Passed(text);
    }
    let problem = if state.alarms.is_empty() { text } else { state.alarms.join(", ") };
    Failed(format!("{problem}: run `etcdctl compact`, `defrag` and `alarm disarm`, or raise `--quota-backend-bytes`"))
}

fn certificate_result(finding: kernel::model::Finding) -> CheckResult {
    match finding.verdict {
        Readiness::Ready => ("certificate", Passed(format!("valid for more than {RENEW_DAYS} days"))),
        verdict => ("certificate", Failed(verdict.reason().to_owned())),
    }
}

fn check_certificate(not_after: i64) -> Finding {
    let days = not_after.saturating_sub(jiff::Timestamp::now().as_second()) / (24 * 3600);
    let text = format!("valid for {days} more days");
    if days < RENEW_DAYS { Failed(format!("{text}: renew it with `failoverd certs issue`")) } else { Passed(text) }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn imminent_problems_fail_and_name_their_setting() {
        let ttl = Duration::from_secs(10);
        assert_matches!(check_latency(Duration::from_millis(300), ttl), Passed(_));
        assert_eq!(
            check_latency(Duration::from_millis(400), ttl),
            Failed("answers in 400 ms: set `etcd.ttl` to at least 13s".into())
        );
        let storage = |room| check_storage(&EndpointState { latency: ttl, room, alarms: Vec::new() });
        assert_matches!(storage(Some((1800 << 20, None))), Failed(text) if text.contains("--quota-backend-bytes"));
        assert_matches!(storage(Some((1800 << 20, Some(8 << 30)))), Passed(_));
        assert_matches!(storage(None), Passed(text) if text.contains("restore of etcd may go unnoticed"));
        assert_matches!(check_certificate(jiff::Timestamp::now().as_second() + 86_400), Failed(_));
    }
}
