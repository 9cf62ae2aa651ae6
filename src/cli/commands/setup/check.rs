//! `failoverd check`: validates the configuration and shows the timing of each scenario.

use std::collections::BTreeSet;

use serde_json::json;

use crate::api::{AccessLists, Gate};
use crate::cli::context::{load_options, load_or_report, print_diagnostics};
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::options::Global;
use crate::cli::render::Style;
use crate::cli::render::region::render_regions;
use crate::cli::render::setup::aws_timing::aws_timing_notes;
use crate::cli::render::setup::check::{merge_directions, objectives, render_objectives};
use crate::cli::render::style::Tone;
use crate::config::Loaded;
use crate::config::api_load::{ApiLoad, region_outlooks};
use crate::readiness::locations::Locator;
use kernel::model::time_format::format_span;
use kernel::model::{Mode, ServiceName, Settings};
use kernel::plan::layout::Shortfall;
use kernel::plan::{Units, cache_time_of, delayed_recoveries, left_region, pause_of_switchover, recovery_budgets};
use kernel::wording::names::PlanNames;
use providers::loader;
use providers::registry::{record_ttl, touches};
use providers::sdk::config::diagnostics::diagnostic::{Diagnostics, Level};
use providers::sdk::config::diagnostics::report::file_diagnostic;
use providers::sdk::config::text_file;

/// The number of remarks that a terminal shows.
const MAX_NOTES: usize = 3;

/// Runs `failoverd check`.
///
/// # Errors
/// Returns a [`Failure`], with exit code 2 if the configuration has errors.
pub fn check(global: &Global, inspect: bool, explain: bool) -> Result<(), Failure> {
    let loaded = load_or_report(global, &load_options(global, inspect))?;
    reject_empty(global, &loaded)?;
    let unknown_users = if inspect { unknown_names(&loaded) } else { Vec::new() };
    let settings = &loaded.settings;
    let budgets = recovery_budgets(settings);
    let (objectives, regions) = (objectives(settings, &budgets), region_outlooks(&loaded, &budgets));
    // What may keep a failover from happening comes first, and what only explains last.
    let mut notes = layout_notes(&loaded);
    notes.extend(secret_note(&loaded));
    notes.extend(approver_note(&loaded));
    notes.extend(unit_notes(&loaded));
    notes.extend(waves_note(settings));
    notes.extend(pause_note(settings));
    notes.extend(aws_timing_notes(&loaded, &budgets).into_iter().rev());
    notes.extend(resolver_note(&loaded));
    let api_load = ApiLoad::predict(&loaded);
    notes.extend(api_notes(&api_load));
    let receivers: Vec<&str> = loaded.file.notify.keys().map(String::as_str).collect();
    let explanations = if explain {
        crate::cli::render::setup::narrative::describe_scenarios(settings, &objectives, &receivers)
    } else {
        Vec::new()
    };
    if global.json {
        return print_json(&json!({
            "ok": true,
            "hash": loaded.hash,
            "sources": loaded.sources,
            "faults": loaded.warnings.to_json(),
            "unknown_names": unknown_users,
            "scenarios": objectives,
            "regions": regions,
            "api_load": api_load,
            "notes": notes,
            "explanations": explanations,
        }));
    }
    let style = Style::detect();
    let mut text = String::new();
    if !loaded.warnings.is_empty() {
        text.push_str(&loaded.warnings.render(style.colour));
        text.push('\n');
    }
    for warning in &unknown_users {
        text.push_str(&style.paint(Tone::Warn, &format!("warning: {warning}\n")));
    }
    text.push_str(&format_summary(&loaded, &style));
    text.push_str(&render_objectives(&merge_directions(settings, &objectives), &style));
    // A log keeps all.
    let shown = if explain || style.width.is_none() { notes.len() } else { MAX_NOTES };
    text.extend(notes.iter().take(shown).map(|note| style.paint(Tone::Dim, &style.wrap(note)) + "\n"));
    if let more @ 1.. = notes.len().saturating_sub(shown) {
        text.push_str(&style.paint(Tone::Dim, &format!("… and {more} more: `failoverd check --explain`\n")));
    }

    text.push_str(&render_regions(&regions, &style));
    text.extend(explanations.iter().map(|explanation| style.wrap(&format!("\n{explanation}\n"))));
    print(&text)
}

/// Says how one person can count as two approvers.
fn approver_note(loaded: &Loaded) -> Option<String> {
    let needs_several = loaded.settings.scenarios.iter().any(|scenario| scenario.approvals > 1);
    let note = "An approval through `kubectl exec` or a login as root has no person's name. Whoever can do that and has a \
                name too, by a link, a token or an account, counts as two approvers.";
    needs_several.then(|| note.to_owned())
}

/// Fails if no file sets anything, which is what a full disk or a failed template leaves.
fn reject_empty(global: &Global, loaded: &Loaded) -> Result<(), Failure> {
    let is_empty = |file: &std::path::PathBuf| {
        let layer = text_file::read(file).ok().and_then(|text| loader::parse(None, &text).ok());
        layer.is_some_and(|layer| layer.root.table.is_empty())
    };
    let Some(file) = loaded.sources.first() else { return Ok(()) };
    if !loaded.settings.probes.is_empty() || !loaded.sources.iter().all(is_empty) {
        return Ok(());
    }
    let (message, fix) =
        ("the configuration is empty, so nothing would be watched", "restore it, or run `failoverd init`");
    let error = file_diagnostic(file, 1, "empty_file", Level::Error, message.into(), fix.into());
    print_diagnostics(global, &Diagnostics(vec![error]))?;
    Err(Failure::silent(Exit::Usage))
}

fn format_summary(loaded: &Loaded, style: &Style) -> String {
    let count = |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let sources: Vec<String> = loaded.sources.iter().map(|path| path.display().to_string()).collect();
    let Settings { scenarios, plans, .. } = &loaded.settings;
    let names: PlanNames<'_> = plans.iter().map(|plan| &plan.name).collect();
    let services: BTreeSet<&str> = plans.iter().filter_map(|plan| Some(names.generated(&plan.name)?.service)).collect();
    let own_scenarios =
        scenarios.iter().filter(|own| own.plan.as_ref().is_none_or(|plan| names.generated(plan).is_none()));
    let own_plans = plans.iter().filter(|plan| names.generated(&plan.name).is_none());
    // What a declared service generates is not counted, nor what the user of one has not written.
    let written = [(services.len(), "service"), (own_scenarios.count(), "scenario"), (own_plans.count(), "plan")];
    let written = written.iter().filter(|(number, noun)| *number > 0 || (services.is_empty() && *noun != "service"));
    format!(
        "{}  {} in mode {}: {}, {}, {}\n  from {}\n\n",
        if loaded.settings.probes.len() == loaded.settings.anchors.len() {
            style.paint(Tone::Warn, "! The configuration is valid, but nothing is watched: it has no probe.")
        } else {
            style.paint(Tone::Good, "✓ The configuration is good.")
        },
        loaded.settings.name,
        loaded.settings.mode,
        count(loaded.settings.probes.len(), "probe"),
        written.map(|(number, noun)| count(*number, noun)).collect::<Vec<_>>().join(", "),
        count(loaded.file.notify.len(), "receiver"),
        sources.join(", "),
    )
}

fn secret_note(loaded: &Loaded) -> Option<String> {
    let file = crate::daemon::file_with_secret(&loaded.texts)?.display();
    Some(format!(
        "{file} seems to hold a secret, perhaps in a comment, so `run --keep-config` keeps no copy to start from."
    ))
}

fn resolver_note(loaded: &Loaded) -> Option<String> {
    let times = loaded.settings.scenarios.iter().map(|scenario| cache_time_of(&loaded.settings, scenario, record_ttl));
    let longest = times.max().filter(|time| !time.is_zero())?;
    Some(format!("PLAN includes up to {} in which resolvers keep the old answer.", format_span(longest)))
}

/// Predicts the longest pause in writes of any switchover.
fn pause_note(settings: &Settings) -> Option<String> {
    let pauses = settings.scenarios.iter().filter_map(|scenario| {
        let plan = settings.plan(scenario.regions.as_ref()?.switchover.as_ref()?)?;
        Some((pause_of_switchover(plan, record_ttl, &|step| step.estimate.get())?, &scenario.service))
    });
    let (pause, service) = pauses.max()?;
    Some(format!("A switchover pauses writes for about {} ({service}).", format_span(pause)))
}

/// Says how long an approver has if services wait for each other.
fn waves_note(settings: &Settings) -> Option<String> {
    if !settings.scenarios.iter().any(|scenario| scenario.mode.max(settings.mode) == Mode::Approve) {
        return None;
    }
    // A service that misses its RTO even with an answer at once has a warning of its own.
    let times = delayed_recoveries(settings).into_iter().filter_map(|recovery| {
        Some((recovery.scenario.rto.get().checked_sub(recovery.back)?, &recovery.scenario.service))
    });
    let (time, service) = times.min()?;
    let time = format_span(time);
    Some(format!("If all services fail at once, an answer within {time} meets the RTO of {service}, which must wait."))
}

/// Names the services that can only move together.
fn unit_notes(loaded: &Loaded) -> Vec<String> {
    let units = Units::new(&loaded.settings, &touches);
    let note = |group: &Vec<ServiceName>| {
        let names: BTreeSet<&str> = group.iter().map(ServiceName::as_str).collect();
        format!("These share a database or a traffic record, and move together: {}.", Vec::from_iter(names).join(", "))
    };
    units.groups().iter().map(note).collect()
}

/// Names the regions whose loss would leave nobody to act, and says where the daemon belongs.
fn layout_notes(loaded: &Loaded) -> Vec<String> {
    let (settings, layout) = (&loaded.settings, Locator::new(loaded).layout());
    let regions: BTreeSet<_> =
        settings.scenarios.iter().filter_map(|scenario| left_region(settings, scenario)).collect();
    let (mut notes, mut remedies) = (Vec::new(), BTreeSet::new());
    for region in &regions {
        let Some(&shortfall) = layout.shortfalls(settings, region.as_str(), &[]).first() else { continue };
        notes.push(format!("If {region} is lost, {shortfall}."));
        remedies.insert(match shortfall {
            Shortfall::Receivers => "Add a receiver in another region.",
            Shortfall::Anchors => "Add anchors outside the regions of the services.",
            _ => "To protect both directions, run one daemon in a third region, or three members in three regions.",
        });
    }
    for scenario in settings.scenarios.iter().filter(|own| own.regions.as_ref().is_some_and(|pair| pair.is_initial)) {
        let Some(probe) = layout.blinding_probe(settings, scenario) else { continue };
        notes.push(format!(
            "{} would not notice the loss of its region, because {probe} would be unknown.",
            scenario.service
        ));
        remedies.insert("Give it a `health` check or a database login, and let `when` do without that probe.");
    }
    if regions.len() > 1 && loaded.file.daemon.failure_domain.is_none() && layout.members.is_empty() {
        remedies.insert("Run this daemon in a third region, and name that in daemon.failure_domain.");
    }
    notes.extend(remedies.into_iter().map(str::to_owned));
    notes
}

/// Returns the users and groups in `[control]` that do not exist on this host.
fn unknown_names(loaded: &Loaded) -> Vec<String> {
    Gate::for_this_process(access_lists(loaded)).1
}

fn access_lists(loaded: &Loaded) -> AccessLists {
    let control = &loaded.file.control;
    AccessLists {
        viewers: control.viewers.clone(),
        operators: control.operators.clone(),
        approvers: control.approvers.clone(),
        linked: loaded.file.notify.values().filter_map(|receiver| receiver.approver.clone()).collect(),
    }
}

/// Says what the probes take of the APIs' limits, and what that costs.
fn api_notes(load: &ApiLoad) -> Vec<String> {
    let mut notes = Vec::new();
    if !load.calls_per_hour.is_empty() {
        let calls: Vec<String> = load.calls_per_hour.iter().map(|(api, calls)| format!("{api} {calls}")).collect();
        notes.push(format!("Calls an hour to watch databases and traffic: {}.", calls.join(", ")));
    }
    if load.usd_per_month > 0.0 {
        notes.push(format!("CloudWatch bills about {:.2} USD a month for the lag.", load.usd_per_month));
    }
    for (api, every) in &load.slowed {
        notes.push(format!(
            "To stay within the limit of {api}, each resource is read only every {}.",
            format_span(every.get())
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::LoadOptions;
    use crate::config::load::load_texts;

    fn note(mode: &str, after: &str) -> Option<String> {
        let service = |name: &str| {
            format!(
                "[probes.{name}]\ntcp.address = '{name}.example:1'\n[scenarios.{name}]\nseverity = 'P0'\n\
                 service = '{name}'\nwhen = '{name}'\nrto = '30m'\nplan = '{name}'\nmode = '{mode}'\n\
                 confirm_for = '10s'\n[plans.{name}.steps.wait]\nwait = '5m'\n"
            )
        };
        let text = format!(
            "daemon.mode = '{mode}'\nnotify.pager.webhook.url = 'https://pager.example'\n{}{}\
             [services.shop]\nafter = {after}\n",
            service("auth"),
            service("shop")
        );
        let loaded = load_texts(&LoadOptions::file_only("failoverd.toml"), &vec![("failoverd.toml".into(), text)]);
        waves_note(&loaded.unwrap().settings)
    }

    #[test]
    fn time_for_an_answer_includes_the_service_that_waits() {
        // Each plan takes six minutes with its safety, and the decision less than one.
        let text = note("approve", "['auth']").unwrap();
        assert!(text.contains("within 17 min") && text.contains("RTO of shop"), "{text}");
        assert_eq!((note("approve", "[]"), note("auto", "['auth']")), (None, None));
    }
}
