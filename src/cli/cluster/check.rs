//! `failoverd cluster check`: etcd from here, and what each member sees from where it stands. It changes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::cli::args::Global;
use crate::cli::check::{load_options, load_or_tell};
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::render::style::{Style, Tone, clean};
use crate::daemon::etcd_settings;
use crate::state::etcd::{EndpointState, MemberReport, inspect};
use crate::vantage::identity::Identity;
use crate::vantage::{ask, member};
use kernel::model::VantageId;

/// <https://etcd.io/docs/v3.5/dev-guide/limit/>
const DEFAULT_QUOTA: u64 = 2 << 30;
/// A call has an eighth of `ttl`, and may have to open its connection in that time.
const TRIPS_IN_TTL: u32 = 32;
const RENEW_DAYS: i64 = 30;

#[derive(Serialize)]
struct Line {
    of: String,
    check: &'static str,
    ok: bool,
    text: String,
}

/// What was found, or what is wrong and what to do.
type Found = (&'static str, Result<String, String>);

pub(super) async fn check(global: &Global) -> Result<(), Failure> {
    let file = load_or_tell(global, &load_options(global, false))?.file;
    let (Some(etcd), Some(tls)) = (etcd_settings(&file).map_err(Failure::usage)?, &file.vantage_tls) else {
        return Err(Failure::new(
            Exit::Refused,
            "alone",
            "this daemon is alone: `failoverd cluster init` sets up several",
        ));
    };
    let client = Identity::load(tls).and_then(|identity| ask::client(&identity));
    let client = client
        .map_err(|error| Failure::usage(format!("{error}; run this on a member, as a user who may read its key")))?;

    let mut lines = Vec::new();
    let mut add = |of: &str, all: Vec<Found>| {
        lines.extend(all.into_iter().map(|(check, found)| Line {
            of: of.to_owned(),
            check,
            ok: found.is_ok(),
            text: found.unwrap_or_else(|wrong| wrong),
        }));
    };
    for (address, state) in etcd.endpoints.iter().zip(inspect(&etcd).await) {
        add(
            address,
            match state {
                Ok(state) => vec![("etcd", latency(state.latency, etcd.ttl)), ("room", room(&state))],
                Err(why) => {
                    vec![("etcd", Err(format!("{why}; check that etcd runs there, and that its port is open")))]
                }
            },
        );
    }
    let mut reports = BTreeMap::new();
    for (name, table) in &file.members {
        let url =
            url::Url::parse(&table.url).map_err(|error| Failure::usage(format!("members.{name}.url: {error}")))?;
        let id = VantageId::from(name.as_str());
        match member::ask(&client, &id, url).await {
            Ok((report, named)) => {
                add(name, vec![("certificate", certificate(named.not_after))]);
                reports.insert(id, report);
            }
            Err(why) => add(
                name,
                vec![(
                    "reach",
                    Err(format!("{}: {why}; check that failoverd runs there, and that its port is open", table.url)),
                )],
            ),
        }
    }
    reports.keys().for_each(|name| add(name.as_str(), of_member(name, &reports)));
    let leader = reports.iter().find(|(_, report)| report.leads).map(|(name, _)| name.to_string());
    add(
        "cluster",
        vec![("leader", leader.ok_or_else(|| "nobody leads; after a start that takes a few seconds".to_owned()))],
    );
    lines.sort_by(|one, other| one.of.cmp(&other.of));
    tell(&lines, global.json)
}

fn tell(lines: &[Line], json: bool) -> Result<(), Failure> {
    let wrong = lines.iter().filter(|line| !line.ok).count();
    if json {
        print_json(&serde_json::json!({ "ok": wrong == 0, "checks": lines }))?;
    } else {
        let (style, width) = (Style::detect(), lines.iter().map(|line| line.of.len()).max().unwrap_or(0));
        for Line { of, check, ok, text } in lines {
            let mark = if *ok { style.paint(Tone::Good, "ok   ") } else { style.paint(Tone::Bad, "WRONG") };
            print(&format!("{mark}  {of:width$}  {check:13}  {}\n", clean(text)))?;
        }
    }
    if wrong == 0 {
        Ok(())
    } else if json {
        Err(Failure::said(Exit::NotReady))
    } else {
        Err(Failure::new(Exit::NotReady, "cluster", format!("{wrong} of {} checks failed", lines.len())))
    }
}

fn of_member(name: &VantageId, all: &BTreeMap<VantageId, MemberReport>) -> Vec<Found> {
    let own = &all[name];
    let unheard: Vec<&str> =
        all.keys().filter(|other| *other != name && !own.hears.contains(other)).map(VantageId::as_str).collect();
    let reach = match unheard.is_empty() {
        true => Ok("reaches every member that runs".to_owned()),
        false => Err(format!("does not reach {}: open the way from there to `members.NAME.url`", unheard.join(", "))),
    };
    let clock = all.values().find_map(|report| report.clocks.get(name));
    let clock = clock.map_or_else(|| Ok("agrees within 5 s".to_owned()), |wrong| Err(format!("{wrong}: turn on NTP")));
    let alike = |one: &MemberReport| all.values().filter(|other| other.decides == one.decides).count();
    let (other, usual) = all.iter().max_by_key(|(_, report)| alike(report)).unwrap_or((name, own));
    let parts = own.decides.iter().filter(|(part, hash)| usual.decides.get(*part).is_some_and(|known| known != *hash));
    let parts: Vec<&str> = parts.map(|(part, _)| part.as_str()).collect();
    let configuration = match parts.is_empty() {
        true => Ok("the same".to_owned()),
        false => Err(format!("differs from that of {other} ({}): copy the file, and reload", parts.join(", "))),
    };
    let etcd = own.store.clone().and_then(|took| latency(took, own.ttl));
    let mut found = vec![("reach", reach), ("etcd", etcd), ("clock", clock), ("configuration", configuration)];
    if own.standing.apart {
        found.push((
            "journal",
            Err("has led without the cluster: bring etcd back, and keep this member running".to_owned()),
        ));
    }
    found
}

fn latency(took: Duration, ttl: Duration) -> Result<String, String> {
    let (text, needed) = (format!("answers in {} ms", took.as_millis()), took.saturating_mul(TRIPS_IN_TTL));
    if needed <= ttl { Ok(text) } else { Err(format!("{text}: set `etcd.ttl` to at least {}s", needed.as_secs() + 1)) }
}

fn room(state: &EndpointState) -> Result<String, String> {
    let Some((used, quota)) = state.room else {
        return Ok("not known: etcd does not give this user its status. A restore of etcd may go unnoticed".to_owned());
    };
    let most = quota.unwrap_or(DEFAULT_QUOTA);
    let text = format!(
        "{} of {} MiB used{}",
        used >> 20,
        most >> 20,
        if quota.is_none() { ", if its quota is the default" } else { "" }
    );
    if state.alarms.is_empty() && used < most / 5 * 4 {
        return Ok(text);
    }
    let found = if state.alarms.is_empty() { text } else { state.alarms.join(", ") };
    Err(format!("{found}: run `etcdctl compact`, `defrag` and `alarm disarm`, or raise `--quota-backend-bytes`"))
}

fn certificate(not_after: i64) -> Result<String, String> {
    let days = not_after.saturating_sub(jiff::Timestamp::now().as_second()) / (24 * 3600);
    let text = format!("valid for {days} more days");
    if days < RENEW_DAYS { Err(format!("{text}: renew it with `failoverd certs issue`")) } else { Ok(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_about_to_fail_is_wrong_and_names_its_setting() {
        let ttl = Duration::from_secs(10);
        assert!(latency(Duration::from_millis(300), ttl).is_ok());
        assert_eq!(
            latency(Duration::from_millis(400), ttl).unwrap_err(),
            "answers in 400 ms: set `etcd.ttl` to at least 13s"
        );
        let used = |quota| room(&EndpointState { latency: ttl, room: Some((1800 << 20, quota)), alarms: Vec::new() });
        assert!(used(None).unwrap_err().contains("--quota-backend-bytes") && used(Some(8 << 30)).is_ok());
        let untold = room(&EndpointState { latency: ttl, room: None, alarms: Vec::new() });
        assert!(untold.unwrap().contains("restore of etcd may go unnoticed"));
        assert!(certificate(jiff::Timestamp::now().as_second() + 86_400).is_err());
    }
}
