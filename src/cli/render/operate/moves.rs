//! The lines of `failoverd status` about what has moved.

use std::fmt::Write as _;

use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::timestamp;
use kernel::model::WallTime;
use kernel::report::view::StatusView;
use kernel::wording::names::Procedure;

/// Renders where the services run that have moved, and the servers that have taken over roles.
pub(super) fn render_moves(view: &StatusView, now: WallTime, style: &Style) -> String {
    let mut text = String::new();
    let placed = view.placements.iter().filter_map(|placement| Some((placement, placement.since?)));
    for (placement, since) in placed {
        let line = format!("{} runs in {} since {}", placement.service, placement.active, timestamp(now, since));
        let _ = writeln!(text, "{}", sanitize(&line));
    }
    for moved in &view.moved {
        let region = moved.region.as_ref().map_or("its backup", |region| region.as_str());
        let failback_hint = match moved.failback {
            true if Procedure::of_scenario(moved.scenario.as_str(), moved.service.as_str()).is_some() => {
                format!("; back: `failoverd failback {}`", moved.service)
            }
            true => format!("; back: `failoverd failback {}`", moved.scenario),
            false => String::new(),
        };
        let line = format!(
            "{} runs in {region} since {} ({}){failback_hint}",
            moved.service,
            timestamp(now, moved.since),
            moved.run
        );
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, &sanitize(&line)));
    }
    for target in &view.targets {
        let line = format!("{} is {} ({})", target.role, target.server.address, target.run);
        let _ = writeln!(text, "{}", sanitize(&line));
    }
    text
}
