//! Output of `failoverd drill --list`.

use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::{relative, table_time};
use kernel::model::{DrillVerdict, WallTime};
use kernel::report::matrix::{DrillView, EvidenceView};
use kernel::wording::names::PlanNames;

/// Renders the drills with their next date and latest result.
pub fn render_drills(view: &EvidenceView, now: WallTime, style: &Style) -> String {
    if view.drills.is_empty() {
        return "No plan has a drill: add [plans.PLAN.drills.TARGET] to the configuration.\n".into();
    }
    let mut table = style.table(&["PLAN", "TARGET", "NEXT", "SCHEDULE", "LAST", "MISSED"]);
    let names: PlanNames<'_> = view.drills.iter().map(|drill| &drill.plan).collect();
    for drill in &view.drills {
        let next = match (drill.next, &drill.schedule) {
            (Some(at), _) => (Tone::Plain, table_time(style, now, at)),
            (None, Some(_)) => (Tone::Warn, "never".into()),
            (None, None) => (Tone::Dim, "manual".into()),
        };
        let mut schedule = drill.schedule.clone().unwrap_or_else(|| "-".into());
        if !drill.blocked.is_empty() {
            schedule = format!("{schedule}, but not {}", drill.blocked.join(", "));
        }
        let last = drill.last.as_ref().map_or((Tone::Dim, "-".to_owned()), |last| {
            let clean = if last.is_clean { "" } else { ", not cleaned up yet" };
            let tone = if last.verdict == DrillVerdict::Passed { Tone::Good } else { Tone::Bad };
            (tone, format!("{}{clean}, {} ({})", last.verdict, relative(now, last.at), last.run))
        });
        let missed = drill.missed.as_ref().map_or((Tone::Dim, "-".to_owned()), |(at, reason)| {
            (Tone::Warn, format!("{}: {reason}", relative(now, *at)))
        });
        table.add_row([
            style.cell(Tone::Head, names.title(&drill.plan)),
            style.cell(Tone::Head, drill.target.as_str()),
            style.cell(next.0, next.1),
            style.cell(Tone::Dim, schedule),
            style.cell(last.0, last.1),
            style.cell(missed.0, missed.1),
        ]);
    }
    style.fit(table, &[3])
}

/// Renders the confirmation prompt for a drill.
pub fn render_confirmation(plan: &str, target: Option<&str>, plan_drills: &[&DrillView]) -> String {
    let only = match plan_drills {
        [drill] => Some(drill.target.as_str()),
        _ => None,
    };
    let on = target.or(only).map(|target| format!(" on {target}")).unwrap_or_default();
    let name = plan.into();
    let plan = (PlanNames::from_iter([]).generated(&name))
        .map_or_else(|| format!("plan {plan}"), |own| format!("the {} of {}", own.procedure.verb(), own.service));
    sanitize(&format!("Rehearse {plan}{on} now? Its stand-ins are changed; a real incident stops it."))
}
