//! Output of `failoverd runs`, and of the runs in `status` and `watch`.

use std::fmt::Write as _;

use crate::cli::render::style::{Style, Tone, render_table, sanitize};
use crate::cli::render::time::{format_span, format_whole_seconds, relative, table_time, timestamp};
use kernel::model::{DrillVerdict, RunResult, WallTime};
use kernel::report::part_names::{awaited_region, step_title};
use kernel::report::view::{RunView, StepStateView, StepView};
use kernel::wording::names::{Generated, heading, run_title, run_titles};

/// Maximum number of runs summarized in one line each.
const MAX_SUMMARY_LINES: usize = 20;
/// With room for fewer rows than this, the steps of none of several runs are shown.
const MIN_ROWS_FOR_STEPS: usize = 4;

/// Renders the active runs: the most urgent in full, and the others in one line each.
pub fn render_active(runs: &[RunView], now: WallTime, style: &Style) -> String {
    render_active_within(runs, now, style, usize::MAX)
}

/// Renders the active runs with at most `max_rows` summaries. If that is few, the first run is summarized too.
pub(super) fn render_active_within(runs: &[RunView], now: WallTime, style: &Style, max_rows: usize) -> String {
    let Some((first, others)) = runs.split_first() else { return String::new() };
    let (mut text, others) = if max_rows == 0 || (max_rows < MIN_ROWS_FOR_STEPS && !others.is_empty()) {
        (String::new(), runs)
    } else {
        (render(first, !others.is_empty(), now, style), others)
    };
    let shown = max_rows.clamp(1, MAX_SUMMARY_LINES);
    for run in others.iter().take(shown) {
        let (tone, state) = run_state(run);
        let finished = run.steps.iter().filter(|step| step.state.is_terminal()).count();
        let rto = rto_result(run, now).map(|(_, result)| format!(", RTO {result}")).unwrap_or_default();
        let _ = writeln!(
            text,
            "{}  {}  {}  {finished} of {} steps{rto}",
            style.paint(Tone::Head, run.id.as_str()),
            run_title(&run.scenario, &run.plan),
            style.paint(tone, &sanitize(&state)),
            run.steps.len(),
        );
        for step in run.steps.iter().filter(|step| needs_operator(step)) {
            let _ = writeln!(text, "{}", style.paint(Tone::Bad, &operator_hint(run, step, true)));
        }
    }
    if others.len() > shown {
        let _ = writeln!(text, "… and {} more: `failoverd runs`", others.len() - shown);
    }
    text
}

/// Renders one run with its progress against the RTO, its steps and the output of its jobs.
pub fn render_run(run: &RunView, now: WallTime, style: &Style) -> String {
    let mut text = render(run, false, now, style);
    for step in run.steps.iter().filter(|step| !step.output.is_empty()) {
        let _ = writeln!(text, "\n{} {}", style.paint(Tone::Head, &format!("{}:", step.name)), sanitize(&step.detail));
        for line in &step.output {
            let _ = writeln!(text, "  {} {}", style.paint(Tone::Dim, "│"), sanitize(line));
        }
    }
    text
}

/// Renders the end of a run that a command has started. A declared service's move that is done gets a line for each
/// step that has run.
pub(crate) fn render_result(run: &RunView, now: WallTime, style: &Style) -> String {
    let has_failure = with_deferred_steps(run).steps.iter().any(|step| step.state == StepStateView::Failed);
    let is_move = run.drill_on.is_none() && Generated::of_run(&run.scenario, &run.plan).is_some();
    if run.result != Some(RunResult::Done) || has_failure || !is_move {
        return render_run(run, now, style);
    }
    let took = format!("took {}", format_span(run.ended.unwrap_or(now).since(run.started)));
    let rto = rto_result(run, now).map(|(_, result)| format!("; RTO {result}")).unwrap_or_default();
    let steps = step_results(run, now, style);
    let (id, title, done) = (&run.id, run_title(&run.scenario, &run.plan), style.paint(Tone::Good, "DONE"));
    format!("{id}  {title}  {done}\n{steps}It {took}{rto}.\nThe details: `failoverd runs {id}`\n")
}

/// Renders each step with its evidence in full, and those that could not reach the lost region as one line.
fn step_results(run: &RunView, now: WallTime, style: &Style) -> String {
    let has_run = run.steps.iter().filter(|step| step.state != StepStateView::Skipped || step.took.is_some());
    let (deferred, steps): (Vec<_>, Vec<_>) = has_run.partition(|step| awaited_region(run, step).is_some());
    let mut text = String::new();
    for step in steps {
        let ((mark, tone), title) = (mark(step.state), step_title(run, step));
        let (title, took) = (style.paint(Tone::Head, &sanitize(&title)), format_elapsed(step, now));
        let evidence = if step.detail.is_empty() { String::new() } else { format!(": {}", sanitize(&step.detail)) };
        let _ = writeln!(text, "  {} {title} ({took}){}", style.paint(tone, mark), style.paint(Tone::Dim, &evidence));
    }
    if let Some(region) = deferred.first().and_then(|step| awaited_region(run, step)) {
        let titles: Vec<String> = deferred.iter().map(|step| step_title(run, step)).collect();
        let line = format!("  {} waiting for {region}: {}", mark(StepStateView::Skipped).0, titles.join(", "));
        let _ = writeln!(text, "{}", sanitize(&line));
    }
    text
}

/// Shows the steps that wait for the lost region as left out, and not as failed.
fn with_deferred_steps(run: &RunView) -> RunView {
    let mut shown = run.clone();
    for step in &mut shown.steps {
        if let Some(region) = awaited_region(run, step) {
            step.state = StepStateView::Skipped;
            step.detail = format!("left until {region} returns: {}", step.detail);
        }
    }
    shown
}

/// Renders a run. If `is_one_of_several`, the suggested commands include the run's ID.
fn render(run: &RunView, is_one_of_several: bool, now: WallTime, style: &Style) -> String {
    let mut text = String::new();
    let (tone, state) = run_state(run);
    let _ = writeln!(
        text,
        "{}  {} ({})  epoch {}  {}",
        style.paint(Tone::Head, run.id.as_str()),
        run_title(&run.scenario, &run.plan),
        run.plan_hash.short(),
        run.epoch,
        style.paint(tone, &sanitize(&state)),
    );
    let _ = writeln!(text, "  started   {}, {}", timestamp(now, run.started), sanitize(&run.trigger));
    let has_outage = !run.planned && run.drill_on.is_none() && run.outage_start < run.started;
    if has_outage {
        let _ = writeln!(text, "  outage    since {}", timestamp(now, run.outage_start));
    }
    if rto_result(run, now).is_some() {
        let _ = writeln!(text, "  RTO       {}", render_rto_progress(run, now, style));
    }
    if run.ended.is_none() && run.drill_on.is_none() && run.aborting_by.is_none() {
        let undo = if run.past_no_return {
            "not possible: the run is past its point of no return"
        } else {
            "still possible: `failoverd abort`"
        };
        let undo =
            if is_one_of_several { undo.replace("abort`", &format!("abort {}`", run.id)) } else { undo.to_owned() };
        let _ = writeln!(text, "  undo      {undo}");
    }
    if run.last_look {
        let _ = writeln!(text, "  waiting   for the precheck of the primary, before the point of no return");
    }
    if let Some(ended) = run.ended
        && !has_outage
    {
        let _ = writeln!(text, "  took      {}", format_span(ended.since(run.started)));
    } else if run.ended.is_some() {
        let split = run.split;
        let _ = writeln!(
            text,
            "  time      detect {} + decide {} + execute {} + verify {} = {}",
            format_span(split.detect.get()),
            format_span(split.decide.get()),
            format_span(split.execute.get()),
            format_span(split.verify.get()),
            format_span(split.detect.get() + split.decide.get() + split.execute.get() + split.verify.get()),
        );
    }
    text.push_str(&render_steps(&with_deferred_steps(run), now, style));
    for step in run.steps.iter().filter(|step| needs_operator(step)) {
        let _ = writeln!(text, "{}", style.paint(Tone::Bad, &operator_hint(run, step, is_one_of_several)));
    }
    text
}

/// Returns true if the step is stopped or is waiting for approval.
fn needs_operator(step: &StepView) -> bool {
    let is_approval = step.kind == "approval" && step.started.is_some();
    step.state == StepStateView::Parked || is_approval && step.state == StepStateView::Waiting
}

fn operator_hint(run: &RunView, step: &StepView, is_one_of_several: bool) -> String {
    let (name, run_arg) = (&step.name, if is_one_of_several { format!(" {}", run.id) } else { String::new() });
    let run_flag = if is_one_of_several { format!(" --run {}", run.id) } else { String::new() };
    let abort = format!(", `failoverd abort{run_arg}`");
    let abort = if run.past_no_return || run.drill_on.is_some() { "" } else { &abort };
    if step.stopped_by.is_some() {
        return format!(
            "→ a guard has stopped {name}: `failoverd step approve {name}{run_flag}` or `failoverd abort{run_arg}`"
        );
    }
    if step.kind == "approval" {
        return format!("→ {name} waits for approval: `failoverd step approve {name}{run_flag}`{abort}");
    }
    format!(
        "→ {name} is stopped and needs you: `failoverd step retry {name}{run_flag}`, `failoverd step skip {name}{run_flag}`{abort}"
    )
}

/// Formats the state of a drill that has a verdict.
fn drill_state(run: &RunView, verdict: &DrillVerdict) -> (Tone, String) {
    let is_stopped = run.steps.iter().any(|step| step.state == StepStateView::Parked);
    let (tone, suffix) = match (&run.set_aside, run.ended) {
        (Some(by), _) => (Tone::Warn, format!(", suspended: {by}")),
        (None, None) if is_stopped => (Tone::Bad, ", STOPPED while cleaning up".into()),
        (None, None) => (Tone::Warn, ", cleaning up".into()),
        (None, Some(_)) => (if *verdict == DrillVerdict::Passed { Tone::Good } else { Tone::Warn }, String::new()),
    };
    (tone, format!("DRILL {verdict}{suffix}"))
}

fn run_state(run: &RunView) -> (Tone, String) {
    if let Some(verdict) = &run.verdict {
        return drill_state(run, verdict);
    }
    match (run.result, &run.aborting_by) {
        (Some(RunResult::Done), _) => (Tone::Good, "DONE".into()),
        (Some(RunResult::Aborted), _) => (Tone::Warn, "ABORTED".into()),
        (None, Some(by)) => (Tone::Warn, format!("ABORTING ({by})")),
        (None, None) if run.steps.iter().any(|step| step.state == StepStateView::Parked) => {
            (Tone::Bad, "STOPPED, needs you".into())
        }
        (None, None) if run.paused_by.is_some() => (Tone::Warn, "PAUSED".into()),
        (None, None) => (Tone::Warn, "RUNNING".into()),
    }
}

/// Compares a run with its RTO. Returns `None` for a planned run and for a drill that did not recover.
fn rto_result(run: &RunView, now: WallTime) -> Option<(Tone, String)> {
    if run.planned || (run.verdict.is_some() && run.recovered.is_none()) {
        return None;
    }
    // The steps after the recovery do not count.
    let recovered = run.recovered.or(run.ended);
    let end = recovered.unwrap_or(now);
    Some(if run.result == Some(RunResult::Aborted) && run.verdict.is_none() {
        (Tone::Dim, "not recovered".into())
    } else if end > run.deadline {
        (Tone::Bad, format!("missed by {}", format_span(end.since(run.deadline))))
    } else if recovered.is_some() {
        (Tone::Good, format!("met, {} to spare", format_span(run.deadline.since(end))))
    } else {
        (Tone::Plain, format!("{} left", format_remaining(run.deadline, now)))
    })
}

/// Renders the used share of the RTO as a bar and as text.
fn render_rto_progress(run: &RunView, now: WallTime, style: &Style) -> String {
    let recovered = run.recovered.or(run.ended);
    let end = recovered.unwrap_or(now);
    let rto = run.deadline.since(run.outage_start);
    let used = end.since(run.outage_start);
    let late = end > run.deadline;
    let summary = match (recovered, late) {
        _ if run.result == Some(RunResult::Aborted) && run.verdict.is_none() => {
            return format!("not recovered by this run: aborted after {}", format_span(used));
        }
        (Some(_), false) => format!("met: {} of {} used", format_span(used), format_span(rto)),
        (Some(_), true) => format!(
            "MISSED by {}: took {} of {}",
            format_span(end.since(run.deadline)),
            format_span(used),
            format_span(rto)
        ),
        (None, false) => format!("{} left of {}", format_remaining(run.deadline, now), format_span(rto)),
        (None, true) => format!("MISSED {}", relative(now, run.deadline)),
    };
    let parts = if rto.is_zero() { 20 } else { (used.as_millis() * 20 / rto.as_millis()).min(20) };
    let full = usize::try_from(parts).unwrap_or(20);
    let tone = match full {
        _ if late => Tone::Bad,
        15.. => Tone::Warn,
        _ => Tone::Good,
    };
    let bar = format!("{}{}", "█".repeat(full), "░".repeat(20 - full));
    format!("{} {}", style.paint(tone, &bar), style.paint(if late { Tone::Bad } else { Tone::Plain }, &summary))
}

fn format_remaining(deadline: WallTime, now: WallTime) -> String {
    format_whole_seconds(deadline.since(now))
}

fn render_steps(run: &RunView, now: WallTime, style: &Style) -> String {
    match style.width {
        Some(width) => step_lines(run, now, style, usize::from(width)),
        None => step_table(run, now, style),
    }
}

/// Renders all details of the steps, for output that is not wrapped.
fn step_table(run: &RunView, now: WallTime, style: &Style) -> String {
    let mut table = style.table(&["", "STEP", "STATE", "TOOK", "EXPECTED", "WHAT", "DETAIL"]);
    for step in &run.steps {
        let (mark, tone) = mark(step.state);
        table.add_row([
            style.cell(tone, format!("  {mark}")),
            style.cell(Tone::Head, step.name.as_str()),
            style.cell(tone, state_with_attempts(step)),
            style.cell(Tone::Plain, format_elapsed(step, now)),
            style.cell(Tone::Dim, format_span(step.estimate.get())),
            style.cell(Tone::Plain, format!("{} {}", step.kind, step.target)),
            style.cell(Tone::Plain, step.detail.as_str()),
        ]);
    }
    render_table(&table)
}

/// Renders one line per step, truncated to the terminal's width, because a frame that wraps is unreadable while it
/// updates. Errors follow in full.
fn step_lines(run: &RunView, now: WallTime, style: &Style, width: usize) -> String {
    let widest = |text: &dyn Fn(&StepView) -> String| run.steps.iter().map(|step| text(step).chars().count()).max();
    let title = |step: &StepView| sanitize(&step_title(run, step)).to_string();
    let (name, state) = (widest(&title).unwrap_or(0), widest(&state_with_attempts).unwrap_or(0));
    let mut text = String::new();
    for step in &run.steps {
        let (mark, tone) = mark(step.state);
        let description =
            if step.detail.is_empty() { format!("{} {}", step.kind, step.target) } else { step.detail.clone() };
        let time = format!("{} of {}", format_elapsed(step, now), format_span(step.estimate.get()));
        let line = format!(
            "  {} {}  {}",
            style.paint(tone, mark),
            style.paint(Tone::Head, &format!("{:<name$}", title(step))),
            style.paint(tone, &format!("{:<state$}", state_with_attempts(step))),
        );
        let time = format!("{time:<16}");
        let rest = width.checked_sub(4 + name + 2 + state + 2 + time.chars().count()).map(|room| {
            let description = truncate(&sanitize(&description), room.saturating_sub(2));
            if description.is_empty() { time } else { format!("{time}  {}", style.paint(Tone::Dim, &description)) }
        });
        let _ = writeln!(text, "{}", format!("{line}  {}", rest.unwrap_or_default()).trim_end());
    }
    for step in run.steps.iter().filter(|step| matches!(step.state, StepStateView::Failed | StepStateView::Parked)) {
        let _ = writeln!(text, "  {} {}", style.paint(Tone::Bad, &format!("{}:", step.name)), sanitize(&step.detail));
    }
    text
}

fn state_with_attempts(step: &StepView) -> String {
    let attempts = if step.attempts > 1 { format!(" (attempt {})", step.attempts) } else { String::new() };
    format!("{}{attempts}", state_label(step.state))
}

/// Truncates `text` to the whole words that fit into `max_chars` characters with an ellipsis.
fn truncate(text: &str, max_chars: usize) -> String {
    if text.chars().count() <= max_chars {
        return text.to_owned();
    }
    let start: String = text.chars().take(max_chars.saturating_sub(1)).collect();
    start.rsplit_once(' ').map(|(words, _)| format!("{words} …")).unwrap_or_default()
}

fn format_elapsed(step: &StepView, now: WallTime) -> String {
    match (step.took, step.started) {
        (Some(elapsed), _) => format_span(elapsed.get()),
        (None, Some(started)) if !step.state.is_terminal() => {
            format!("{} …", format_whole_seconds(now.since(started)))
        }
        (None, _) => "-".into(),
    }
}

/// Returns the symbol and tone of a step's state.
pub fn mark(state: StepStateView) -> (&'static str, Tone) {
    match state {
        StepStateView::Pending => ("·", Tone::Dim),
        StepStateView::Observing | StepStateView::Applying | StepStateView::Verifying => ("▶", Tone::Warn),
        StepStateView::Waiting => ("◷", Tone::Warn),
        StepStateView::Parked => ("!", Tone::Bad),
        StepStateView::Done | StepStateView::AlreadyDone => ("✓", Tone::Good),
        StepStateView::Failed => ("✗", Tone::Bad),
        StepStateView::Skipped => ("–", Tone::Dim),
        StepStateView::Compensated => ("↶", Tone::Warn),
    }
}

/// Returns the label of a step's state.
pub fn state_label(state: StepStateView) -> &'static str {
    match state {
        StepStateView::Pending => "pending",
        StepStateView::Observing => "checking",
        StepStateView::Waiting => "waiting",
        StepStateView::Applying => "applying",
        StepStateView::Verifying => "verifying",
        StepStateView::Parked => "STOPPED",
        StepStateView::Done => "done",
        StepStateView::AlreadyDone => "already done",
        StepStateView::Failed => "FAILED",
        StepStateView::Skipped => "skipped",
        StepStateView::Compensated => "undone",
    }
}

/// Renders a list of runs, newest first.
pub fn render_runs(runs: &[RunView], now: WallTime, style: &Style) -> String {
    if runs.is_empty() {
        return "There are no runs yet.\n".into();
    }
    let subject = heading(runs.iter().map(|run| (&run.scenario, Some(&run.plan))));
    let mut table = style.table(&["RUN", subject, "PLAN", "STATE", "STARTED", "TOOK", "RTO"]);
    for run in runs {
        let (tone, state) = run_state(run);
        let end = run.ended.unwrap_or(now);
        let (objective_tone, objective) = rto_result(run, now).unwrap_or((Tone::Dim, "-".into()));
        let (subject, plan) = run_titles(&run.scenario, &run.plan);
        table.add_row([
            style.cell(Tone::Head, run.id.as_str()),
            style.cell(Tone::Plain, subject),
            style.cell(Tone::Plain, plan),
            style.cell(tone, state),
            style.cell(Tone::Plain, table_time(style, now, run.started)),
            style.cell(Tone::Plain, format_whole_seconds(end.since(run.started))),
            style.cell(objective_tone, objective),
        ]);
    }
    style.fit(table, &[2, 5, 4, 6])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{NOW, ago, from_now, run};
    use kernel::model::HumanDuration;
    use kernel::report::view::SplitView;

    #[test]
    fn renders_stopped_run() {
        insta::assert_snapshot!(render_run(&run(), NOW, &Style::default()));
    }

    #[test]
    fn renders_run_that_missed_rto() {
        let mut run = run();
        run.ended = Some(NOW);
        run.deadline = ago(5);
        run.result = Some(RunResult::Done);
        run.split = SplitView {
            detect: HumanDuration::secs(8),
            decide: HumanDuration::secs(51),
            execute: HumanDuration::secs(25),
            verify: HumanDuration::secs(6),
        };
        for step in &mut run.steps {
            step.state = StepStateView::Done;
        }
        insta::assert_snapshot!(render_run(&run, NOW, &Style::default()));
        insta::assert_snapshot!("a_list_of_runs", render_runs(&[run], NOW, &Style::default()));
    }

    #[test]
    fn zero_rto_does_not_divide_by_zero() {
        let mut run = run();
        run.deadline = run.outage_start;
        assert!(render_run(&run, NOW, &Style::default()).contains("MISSED"));
        run.outage_start = from_now(100);
        assert!(!render_run(&run, NOW, &Style::default()).is_empty());
        assert_eq!(render_runs(&[], NOW, &Style::default()), "There are no runs yet.\n");
    }

    #[test]
    fn planned_run_has_no_outage_and_no_rto() {
        let run = RunView { planned: true, ended: Some(NOW), result: Some(RunResult::Done), ..run() };
        let text = render_run(&run, NOW, &Style::default());
        assert!(!text.contains("outage  ") && !text.contains("RTO") && text.contains("took      31 s"), "{text}");
        assert!(render_runs(&[run], NOW, &Style::default()).ends_with(" -\n"));
    }

    #[test]
    fn steps_after_the_recovery_do_not_miss_the_rto() {
        let run = RunView { recovered: Some(ago(10)), deadline: ago(5), ended: Some(NOW), ..run() };
        assert!(render_run(&run, NOW, &Style::default()).contains("met: 1 min 20 s of 1 min 25 s used"));
        assert!(render_runs(&[run], NOW, &Style::default()).contains("met, 5 s to spare"));
    }

    #[test]
    fn aborted_run_meets_no_objective() {
        let run = RunView { ended: Some(NOW), result: Some(RunResult::Aborted), ..crate::api::sample::run() };
        for text in [render_run(&run, NOW, &Style::default()), render_runs(&[run], NOW, &Style::default())] {
            assert!(text.contains("not recovered") && !text.contains("met"), "{text}");
        }
    }
}
