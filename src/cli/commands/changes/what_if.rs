//! `failoverd check --what-if`: plays the loss of each region, probe and dependency.

use serde_json::json;

use crate::cli::context::{load_options, load_or_report};
use crate::cli::exit::{Failure, print_json, print_verbatim};
use crate::cli::options::Global;
use crate::cli::render::Style;
use crate::cli::render::configuration::what_if::render_what_if;
use crate::simulation::model::Model;
use crate::simulation::what_if::{further_losses, what_if};

/// Runs `failoverd check --what-if`. It reads no secret, so the files that the configuration names are not inspected.
pub(crate) fn run(global: &Global) -> Result<(), Failure> {
    let loaded = load_or_report(global, &load_options(global, false))?;
    if loaded.settings.probes.is_empty() {
        return Err(Failure::usage("the configuration has no probe, so there is no outage to play"));
    }
    let model = Model::new(&loaded);
    let (cases, further) = (what_if(&model), further_losses(&model));
    if global.json {
        return print_json(
            &json!({ "ok": true, "faults": loaded.warnings.to_json(), "what_if": cases, "further_losses": further }),
        );
    }
    let style = Style::detect();
    let warnings = if loaded.warnings.is_empty() { String::new() } else { loaded.warnings.render(style.colour) + "\n" };
    print_verbatim(&(style.wrap(&warnings) + &render_what_if(&cases, &further, loaded.settings.mode, &style)))
}
