//! `failoverd check`, and configuration loading for every subcommand that needs the full configuration.

use serde_json::json;

use crate::api::{AccessLists, Gate};
use crate::cli::args::Global;
use crate::cli::build_check;
use crate::cli::context::config_path;
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::render::Style;
use crate::cli::render::region::render_regions;
use crate::cli::render::setup::check::{objectives, render_objectives};
use crate::cli::render::style::Tone;
use crate::config::{LoadOptions, Loaded, load};
use kernel::plan::{recovery_budgets, region_outlooks};
use providers::sdk::config::Diagnostics;

/// Returns the load options for the given command line.
pub fn load_options(global: &Global, inspect: bool) -> LoadOptions {
    LoadOptions { inspect, further: Some(build_check::validate), ..LoadOptions::new(config_path(global)) }
}

/// Loads the configuration, printing any diagnostics with their locations and fixes.
///
/// # Errors
/// Returns a [`Failure`] with exit code 2 after the diagnostics have been printed.
pub fn load_or_report(global: &Global, options: &LoadOptions) -> Result<Loaded, Failure> {
    match load(options) {
        Ok(loaded) => Ok(loaded),
        Err(diagnostics) => {
            print_diagnostics(global, &diagnostics)?;
            Err(Failure::silent(Exit::Usage))
        }
    }
}

fn print_diagnostics(global: &Global, diagnostics: &Diagnostics) -> Result<(), Failure> {
    if global.json {
        return print_json(&json!({ "ok": false, "faults": diagnostics.to_json() }));
    }
    print(&diagnostics.render(Style::detect().colour))
}

/// Runs `failoverd check`.
///
/// # Errors
/// Returns a [`Failure`], with exit code 2 if the configuration has errors.
pub fn check(global: &Global, inspect: bool, explain: bool) -> Result<(), Failure> {
    let loaded = load_or_report(global, &load_options(global, inspect))?;
    let unknown_users = if inspect { unknown_names(&loaded) } else { Vec::new() };
    let settings = &loaded.settings;
    let budgets = recovery_budgets(settings);
    let (objectives, regions) = (objectives(settings, &budgets), region_outlooks(settings, &budgets));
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
    text.push_str(&render_objectives(&objectives, &style));
    text.push_str(&render_regions(&regions, &style));
    text.extend(explanations.iter().map(|explanation| style.wrap(&format!("\n{explanation}\n"))));
    print(&text)
}

fn format_summary(loaded: &Loaded, style: &Style) -> String {
    let count = |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let sources: Vec<String> = loaded.sources.iter().map(|path| path.display().to_string()).collect();
    format!(
        "{}  {} in mode {}: {}, {}, {}, {}\n  from {}\n\n",
        style.paint(Tone::Good, "✓ The configuration is good."),
        loaded.settings.name,
        loaded.settings.mode,
        count(loaded.settings.probes.len(), "probe"),
        count(loaded.settings.scenarios.len(), "scenario"),
        count(loaded.settings.plans.len(), "plan"),
        count(loaded.file.notify.len(), "notify route"),
        sources.join(", "),
    )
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
