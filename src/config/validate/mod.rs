//! Validates the file across sections and builds the settings.
//!
//! Each module validates its part of the [`File`], reports diagnostics and returns a best-effort result, so that
//! validation continues and all diagnostics are reported at once.

pub mod audit;
pub mod console;
pub mod counts;
pub mod daemon;
pub mod detection;
pub mod escalation;
mod hazards;
pub mod health_switch;
pub mod members;
mod names;
pub mod notify;
mod partition;
pub mod readiness;
pub mod recovery;
pub mod services;
pub mod witnesses;

pub use self::names::Names;
use super::LoadedProbe;
use super::expand::Order;
use super::expand::references::References;
use super::raw::File;
use kernel::model::{HumanDuration, Settings};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;

/// Validates the whole file and returns best-effort settings. They must only be used if the report has no errors.
pub fn validate(
    file: &File,
    order: &Order,
    references: &References,
    report: &mut Report<'_>,
) -> (Settings, Vec<LoadedProbe>) {
    let names = Names::collect(file, report);
    daemon::validate(file, &names, report);
    health_switch::validate(file, report);
    notify::validate(file, report);
    file.heartbeat.iter().for_each(|heartbeat| heartbeat.validate(&Path::from_keys(&["heartbeat"]), report));
    console::validate(file, report);
    audit::validate(file, report);
    counts::validate(file, report);
    readiness::validate(file, &names, report);
    let mut probes = detection::probes::validate(file, &names, report);
    let (anchors, anchors_at_least) = detection::probes::validate_anchors(file, report);
    let mut resolver = detection::conditions::Resolver::new(file, &names);
    resolver.validate_groups(report);
    let plans = recovery::plans::validate(file, &names, &mut resolver, order, references, report);
    let severities = escalation::validate_severities(file, report);
    escalation::validate_templates(file, report);
    let (plans, drill_plans) = recovery::drills::partition_plans(plans);
    let scenarios = recovery::scenarios::validate(file, &names, &mut resolver, &plans, &severities, report);
    recovery::rds_standby::validate(file, references, &scenarios, report);
    let services = services::validate(file, &scenarios, report);
    let drills = recovery::drills::validate(file, &names, &mut resolver, drill_plans, (&plans, &scenarios), report);
    let maintenance = detection::maintenance::validate(file, &scenarios, report);
    let anchor_names = anchors.iter().map(|anchor| anchor.settings.name.clone()).collect();
    detection::windows::validate(file, &names, &mut probes, report);
    probes.extend(anchors);
    let policy = &file.policy;
    let member_domain = file.members.get(&file.daemon.name).map(|member| &member.domain);
    let domain = member_domain.or(file.daemon.failure_domain.as_ref()).unwrap_or(&file.daemon.name);
    let mut vantages = witnesses::validate(file, report);
    vantages.extend(members::validate(file, report));
    let mut settings = Settings {
        name: file.daemon.name.as_str().into(),
        domain: domain.as_str().into(),
        mode: file.daemon.mode,
        quorum: file.quorum.vantages,
        witnesses: vantages,
        on_silent_witnesses: file.quorum.on_silent_witnesses,
        flap_damping: daemon::policy::flap_damping(policy),
        startup_grace: policy.startup_grace.unwrap_or(HumanDuration::secs(30)),
        cool_down: policy.cool_down.unwrap_or(HumanDuration::secs(3600)),
        failover_limit: policy.failover_limit.unwrap_or(2),
        failover_window: policy.failover_window.unwrap_or(HumanDuration::secs(86_400)),
        failovers_at_once: policy.failovers_at_once,
        tilt_for: policy.tilt_for.unwrap_or(HumanDuration::secs(10)),
        safety_percent: daemon::policy::safety_percent(policy),
        probes: probes.iter().map(|probe| probe.settings.clone()).collect(),
        anchors: anchor_names,
        anchors_at_least,
        severities,
        services,
        scenarios,
        plans,
        manual_scenario: file.daemon.manual_scenario.as_deref().map(Into::into),
        drills,
        maintenance,
        approvers: None,
        console_key: None,
        public_routes: file
            .notify
            .iter()
            .filter(|(_, route)| route.audience().is_public())
            .map(|(name, _)| name.as_str().into())
            .collect(),
    };
    services::unite_services(&mut settings, report);
    recovery::objectives::validate(&settings, report);
    hazards::validate(file, &settings, report);
    witnesses::validate_quorum(&settings, file, report);
    (settings, probes)
}
