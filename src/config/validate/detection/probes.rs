//! Validates `[probes]` and `[anchors]`.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::LoadedProbe;
use crate::config::raw::{Anchors, File, Probe, ProbeTiming};
use crate::config::validate::partition::apply_partition;
use crate::config::validate::{Names, health_switch};
use kernel::model::{CauseKind, HumanDuration, Meaning, ProbeSettings, RegionName};
use providers::ProbeKind;
use providers::registry::{ProbeConfig, probe_kinds};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{
    report_unknown_name, validate_address, validate_at_least_one, validate_name_value, validate_nonzero,
};
use providers::sdk::config::values::aws_identity;
use providers::tcp::TcpProbe;

/// It is not among the embedded defaults, because a timeout that is written down also counts the distance.
pub(crate) const DEFAULT_TIMEOUT: HumanDuration = HumanDuration::secs(1);

/// Polling a cloud API more often than this is assumed to be a mistake.
const MIN_CLOUD_INTERVAL: HumanDuration = HumanDuration::secs(10);

/// Validates the probes and returns them with their timing resolved.
pub fn validate(file: &File, names: &Names, report: &mut Report<'_>) -> Vec<LoadedProbe> {
    let base = Path::from_keys(&["probes"]);
    let mut loaded = Vec::new();
    for (name, probe) in &file.probes {
        let at = base.key(name);
        if let Some(region) = &probe.region
            && !names.regions.contains(region)
        {
            report_unknown_region(report, &at.key("region"), region, names);
        }
        if let Some(zone) = &probe.zone {
            validate_name_value(report, &at.key("zone"), zone);
        }
        let timing = explicit_timing(probe);
        validate_timing(report, &at, &timing);
        let mut kind = validate_kind(report, &at, probe);
        if let Some(ProbeKind::Route(route)) = &mut kind {
            apply_partition(file, route.step.parameters_mut());
            health_switch::validate_probe(file, names, report, &at.key("route").key("step"), &mut route.step);
        }
        let config = kind.as_ref().map(|kind| ProbeConfig::new(kind, report.additions().at(&at)));
        let mut settings =
            resolve_settings(name, probe.region.as_deref(), config.as_ref(), &timing, &file.defaults.probe);
        settings.zone = probe.zone.as_deref().map(Into::into);
        settings.causes = validate_causes(report, &at, probe, config.as_ref());
        validate_resolved_timing(report, &at, &timing, &settings);
        let Some(mut kind) = kind else { continue };
        // Not part of the fingerprint: a witness may have another directory, and its votes must still be accepted.
        if let ProbeKind::Route(route) = &mut kind {
            health_switch::pin_probe_directory(file, &mut route.step);
        }
        let config = ProbeConfig::new(&kind, report.additions().at(&at));
        config.check(&at, report, settings.timeout);
        validate_cloud_interval(report, &at, &config, &settings, file);
        let role = aws_identity::from_keys([&probe.role_arn, &probe.external_id, &probe.profile]);
        if let Some(role) = &role {
            aws_identity::validate(report, &at, role, "probe", !config.needs().aws.is_empty());
            settings.target = config.fingerprint_in(role.account());
        }
        loaded.push(LoadedProbe { name: settings.name.clone(), kind, role, settings });
    }
    loaded
}

fn report_unknown_region(report: &mut Report<'_>, path: &Path, region: &str, names: &Names) {
    if names.regions.is_empty() {
        report.error(
            "unknown_name",
            path,
            format!("there is no region `{region}`"),
            format!("add [regions.{region}] with role = \"primary\", \"backup\" or \"witness\""),
        );
    } else {
        report_unknown_name(report, path, "region", region, &names.regions);
    }
}

/// Validates that the probe has exactly one kind, and returns it as [`LoadedProbe`] shows it.
fn validate_kind(report: &mut Report<'_>, at: &Path, probe: &Probe) -> Option<ProbeKind> {
    let mut kinds = probe.kinds();
    let mut kind_names: Vec<&str> = kinds.iter().map(ProbeKind::name).collect();
    for added in ProbeConfig::added(report.additions().at(at)) {
        if !kind_names.contains(&added.name()) {
            kind_names.push(added.name());
            kinds.push(ProbeKind::Tcp(TcpProbe::default()));
        }
    }
    if kinds.len() > 1 {
        report.error_at_key(
            "not_exactly_one",
            &at.key(kind_names[1]),
            format!("a probe has exactly one kind, and this one has {}", kind_names.join(" and ")),
            "make two probes of it, and put both names into the condition",
        );
    }
    if kinds.is_empty() && !probe_kinds().any(|kind| report.is_broken(&at.key(kind.name))) {
        report.error(
            "not_exactly_one",
            at,
            "this probe has no kind",
            format!(
                "add one of {}",
                providers::sdk::config::diagnostics::suggest::format_alternatives(
                    &probe_kinds().map(|kind| kind.name).collect::<Vec<_>>()
                )
            ),
        );
    }
    (!kinds.is_empty()).then(|| kinds.swap_remove(0))
}

/// Validates and returns the probe's overrides of what each cause means.
fn validate_causes(
    report: &mut Report<'_>,
    at: &Path,
    probe: &Probe,
    kind: Option<&ProbeConfig<'_>>,
) -> BTreeMap<CauseKind, Meaning> {
    let possible: Option<BTreeSet<CauseKind>> = kind.map(|kind| kind.causes().iter().map(|row| row.cause).collect());
    for cause in probe.causes.keys().filter(|cause| possible.as_ref().is_some_and(|possible| !possible.contains(cause)))
    {
        let kind = kind.map_or("such", ProbeConfig::name);
        report.warn(
            "never_seen",
            &at.key("causes").key(cause.as_str()),
            format!("a `{kind}` probe never reports `{cause}`"),
            format!("leave it out; `failoverd probes {kind}` lists the causes"),
        );
    }
    for (cause, _) in probe.causes.iter().filter(|(cause, meaning)| cause.is_local() && **meaning == Meaning::Down) {
        report.error(
            "never_down",
            &at.key("causes").key(cause.as_str()),
            format!("`{cause}` is a fault on failoverd's side, and says nothing about the target"),
            "write \"unknown\", or leave it out",
        );
    }
    probe.causes.clone()
}

fn explicit_timing(probe: &Probe) -> ProbeTiming {
    ProbeTiming {
        interval: probe.interval,
        fast_interval: probe.fast_interval,
        timeout: probe.timeout,
        fall: probe.fall,
        rise: probe.rise,
        max_age: probe.max_age,
    }
}

fn validate_timing(report: &mut Report<'_>, at: &Path, timing: &ProbeTiming) {
    validate_nonzero(report, &at.key("interval"), timing.interval);
    validate_nonzero(report, &at.key("fast_interval"), timing.fast_interval);
    validate_nonzero(report, &at.key("timeout"), timing.timeout);
    validate_nonzero(report, &at.key("max_age"), timing.max_age);
    validate_at_least_one(report, &at.key("fall"), timing.fall);
    validate_at_least_one(report, &at.key("rise"), timing.rise);
}

/// The interval of a declared database that is probed through RDS's API.
const RDS_INTERVAL: HumanDuration = HumanDuration::secs(10);

/// Resolves a probe's timing from its own values, then `[defaults.probe]`, then the embedded defaults.
fn resolve_settings(
    name: &str,
    region: Option<&str>,
    kind: Option<&ProbeConfig<'_>>,
    explicit: &ProbeTiming,
    defaults: &ProbeTiming,
) -> ProbeSettings {
    let interval = explicit.interval.or(defaults.interval).unwrap_or(HumanDuration::secs(2));
    let timeout = explicit.timeout.or(defaults.timeout).unwrap_or(DEFAULT_TIMEOUT);
    // The default `fast_interval` is meant for the default interval, so it never slows a faster probe. It also never
    // speeds up a probe of a rate-limited cloud API.
    let is_rds = kind.and_then(ProbeConfig::cloud_limit).is_some_and(|(api, _)| api == "rds");
    let fast_default = if kind.is_none_or(|kind| kind.cloud_limit().is_none()) { defaults.fast_interval } else { None };
    let fast_interval = explicit.fast_interval.or(fast_default.map(|fast| fast.min(interval))).unwrap_or(interval);
    // A vote is as old as the start of its check, and RDS's API may take longer to answer than a few short intervals.
    let pace = if is_rds { interval.max(RDS_INTERVAL) } else { interval };
    let default_max_age = HumanDuration(pace.get().saturating_mul(3).saturating_add(timeout.get()));
    // The default `max_age` is also meant for the default interval. Raise it for a slower probe, which would otherwise
    // never have a fresh vote.
    let max_age = explicit.max_age.or(defaults.max_age.map(|age| age.max(default_max_age))).unwrap_or(default_max_age);
    ProbeSettings {
        name: name.into(),
        region: region.map(RegionName::new),
        zone: None,
        target: kind.map_or_else(|| "nothing".into(), |kind| kind.fingerprint_in("")),
        interval,
        fast_interval,
        timeout,
        fall: explicit.fall.or(defaults.fall).unwrap_or(3),
        rise: explicit.rise.or(defaults.rise).unwrap_or(2),
        max_age,
        causes: BTreeMap::new(),
        window: None,
    }
}

fn validate_resolved_timing(report: &mut Report<'_>, at: &Path, explicit: &ProbeTiming, settings: &ProbeSettings) {
    let needed = settings.interval.get().saturating_add(settings.timeout.get());
    if explicit.max_age.is_some() && settings.max_age.get() < needed {
        report.error(
            "vote_expires",
            &at.key("max_age"),
            format!(
                "a vote would expire before the next check: max_age is {}, interval + timeout are {}",
                settings.max_age,
                HumanDuration(needed)
            ),
            "write at least interval + timeout, or leave it out (3 intervals + timeout)",
        );
    }
    if explicit.fast_interval.is_some() && settings.fast_interval > settings.interval {
        report.warn(
            "slow_fast_interval",
            &at.key("fast_interval"),
            format!(
                "while in doubt it would check less often ({}) than otherwise ({})",
                settings.fast_interval, settings.interval
            ),
            "write a `fast_interval` that is shorter than `interval`",
        );
    }
}

/// Warns if a probe polls a cloud API too often. The API is rate-limited, and plans share the limit.
fn validate_cloud_interval(
    report: &mut Report<'_>,
    at: &Path,
    kind: &ProbeConfig<'_>,
    settings: &ProbeSettings,
    file: &File,
) {
    let Some((key, default)) = kind.cloud_limit() else { return };
    let limits = &file.limits;
    let configured = if key == "rds" { limits.rds } else { limits.aws };
    let limit = configured.unwrap_or(default);
    for (name, interval) in [("interval", settings.interval), ("fast_interval", settings.fast_interval)] {
        if interval < MIN_CLOUD_INTERVAL {
            return report.warn(
                "asks_too_often",
                &at.key(name),
                format!(
                    "AWS would be called every {interval}: it limits the request rate, and plans and probes share \
                     {limit} calls a second (limits.{key})"
                ),
                format!("write `{name} = \"{}\"` or longer", MIN_CLOUD_INTERVAL.literal()),
            );
        }
    }
}

/// Returns the anchors as probes named `anchor:HOST:PORT`, and the number that must be up.
pub fn validate_anchors(file: &File, report: &mut Report<'_>) -> (Vec<LoadedProbe>, u32) {
    let Some(anchors) = &file.anchors else {
        // Without anchors, an isolated daemon sees every target as down.
        if file.scenarios.values().any(|scenario| scenario.plan.is_some())
            && !report.overlaps_broken(&Path::from_keys(&["anchors"]))
        {
            report.warn(
                "no_anchors",
                &Path::from_keys(&["anchors"]),
                "there are no anchors: if this daemon loses its own network, everything appears down",
                "add [anchors] with tcp = [\"1.1.1.1:443\", \"9.9.9.9:443\"]",
            );
        }
        return (Vec::new(), 0);
    };
    let base = Path::from_keys(&["anchors"]);
    validate_anchor_list(report, &base, anchors);
    let timing = ProbeTiming { interval: anchors.interval, timeout: anchors.timeout, ..ProbeTiming::default() };
    validate_timing(report, &base, &timing);
    let mut seen = BTreeSet::new();
    let loaded = anchors
        .tcp
        .iter()
        .filter(|endpoint| seen.insert(endpoint.as_str()))
        .map(|endpoint| {
            let kind = ProbeKind::Tcp(TcpProbe { address: endpoint.clone(), ..TcpProbe::default() });
            let config = ProbeConfig::new(&kind, &serde_json::Value::Null);
            let settings =
                resolve_settings(&format!("anchor:{endpoint}"), None, Some(&config), &timing, &file.defaults.probe);
            LoadedProbe { name: settings.name.clone(), kind, role: None, settings }
        })
        .collect();
    (loaded, anchors.at_least)
}

fn validate_anchor_list(report: &mut Report<'_>, base: &Path, anchors: &Anchors) {
    let tcp = base.key("tcp");
    if anchors.tcp.is_empty() {
        report.error(
            "empty",
            &tcp,
            "there is no anchor: the daemon would always count as isolated",
            "name at least two that do not fail together, or leave [anchors] out",
        );
    }
    let mut seen = BTreeSet::new();
    for (index, endpoint) in anchors.tcp.iter().enumerate() {
        validate_address(report, &tcp.index(index), endpoint);
        if !seen.insert(endpoint) {
            report.error("twice", &tcp.index(index), format!("`{endpoint}` is there twice"), "leave one of them out");
        }
    }
    validate_at_least_one(report, &base.key("at_least"), Some(anchors.at_least));
    if usize::try_from(anchors.at_least).is_ok_and(|needed| needed > seen.len()) && !anchors.tcp.is_empty() {
        report.error(
            "impossible_quorum",
            &base.key("at_least"),
            format!(
                "{} anchors must be up, and there are {}: the daemon would always count as isolated",
                anchors.at_least,
                seen.len()
            ),
            format!("write {} or less", seen.len()),
        );
    }
}
