//! Matches the lines of a runbook (`runbook.txt`) with the marks in the configuration that name their counterparts
//! (`# runbook: 3.1, 3.2 (a remark)`). The table in the example's README is generated from both.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use failoverd::config::Loaded;
use kernel::model::{PlanName, StepName, Work};

use crate::coverage::{Coverage, execute_all};
use crate::{example_dir, load_example};

const TABLE_MARKER: &str = "<!-- made of runbook.txt and the marks in failoverd.toml -->";
const MARK_PREFIX: &str = "# runbook:";
/// The prefix of the reason that a runbook line stays manual.
const MANUAL_PREFIX: &str = "people:";

/// One paraphrased line of a runbook.
struct RunbookLine {
    number: String,
    text: String,
    manual_reason: Option<String>,
}

/// The counterpart of runbook lines: a table of the configuration, or one of its keys.
struct Mark {
    numbers: Vec<String>,
    path: Vec<String>,
    remark: String,
}

fn read_runbook(example: &str) -> Vec<RunbookLine> {
    let text = std::fs::read_to_string(example_dir(example).join("runbook.txt")).expect("runbook.txt");
    let line = |line: &str| {
        let mut parts = line.splitn(3, '|').map(str::trim);
        let (number, description) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        assert!(!number.is_empty() && !description.is_empty(), "{example}: {line}");
        let manual_reason = parts.next().map(|rest| {
            let reason = rest
                .strip_prefix(MANUAL_PREFIX)
                .unwrap_or_else(|| panic!("{example}: {line}: not `{MANUAL_PREFIX} …`"));
            reason.trim().to_owned()
        });
        RunbookLine { number: number.to_owned(), text: description.to_owned(), manual_reason }
    };
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(line).collect()
}

/// Splits a table name such as `plans.a.steps."b.c"` into its keys.
fn split_key(name: &str) -> Vec<String> {
    let key = toml::from_str::<toml::Table>(&format!("{name} = 0")).unwrap_or_else(|error| panic!("{name}: {error}"));
    let mut parts = Vec::new();
    let mut table = Some(&key);
    while let Some((name, value)) = table.and_then(|table| table.iter().next()) {
        parts.push(name.clone());
        table = value.as_table();
    }
    parts
}

fn read_marks(example: &str) -> Vec<Mark> {
    let text = std::fs::read_to_string(example_dir(example).join("failoverd.toml")).expect("failoverd.toml");
    let (mut marks, mut table, mut pending) = (Vec::new(), Vec::new(), Vec::<String>::new());
    for line in text.lines() {
        let (code, mark) = match line.split_once(MARK_PREFIX) {
            Some((code, mark)) => (code.trim(), Some(mark.trim().to_owned())),
            None => (line.trim(), None),
        };
        pending.extend(mark);
        if code.is_empty() || code.starts_with('#') {
            continue;
        }
        let mut path = table.clone();
        let header = code.strip_prefix("[[").or_else(|| code.strip_prefix('['));
        if let Some(name) = header.and_then(|code| code.split_once(']')) {
            table = split_key(name.0);
            path = table.clone();
        } else if let Some((key, _)) = code.split_once('=').filter(|_| !pending.is_empty()) {
            path.extend(split_key(key.trim()));
        }
        for mark in pending.drain(..) {
            let (numbers, remark) = mark.split_once('(').unwrap_or((&mark, ""));
            marks.push(Mark {
                numbers: numbers.split(',').map(|number| number.trim().to_owned()).collect(),
                path: path.clone(),
                remark: remark.trim_end_matches(')').to_owned(),
            });
        }
    }
    assert!(pending.is_empty(), "{example}: a mark at the end stands for nothing");
    marks
}

/// The `run_plan` calls as written, before inlining: (calling plan, step, called plan).
type PlanCalls = Vec<(String, String, String)>;

fn read_plan_calls(example: &str) -> PlanCalls {
    let text = std::fs::read_to_string(example_dir(example).join("failoverd.toml")).expect("failoverd.toml");
    let file: toml::Table = toml::from_str(&text).expect("it was loaded");
    let plans = file.get("plans").and_then(toml::Value::as_table).into_iter().flatten();
    let runs = |(plan, table): (&String, &toml::Value)| {
        let steps = table.get("steps").and_then(toml::Value::as_table).into_iter().flatten();
        let run = steps.filter_map(|(step, step_table)| {
            let inner = step_table.get("run_plan")?.get("plan")?.as_str()?;
            Some((plan.clone(), step.clone(), inner.to_owned()))
        });
        run.collect::<Vec<_>>()
    };
    plans.flat_map(runs).collect()
}

/// Returns a step's names in its own plan and in each plan that runs it, such as `new.restore` for `restore`.
fn inlined_names(plan_calls: &PlanCalls, plan: &str, step: &str) -> Vec<(PlanName, StepName)> {
    let mut names = vec![(plan.to_owned(), step.to_owned())];
    let mut next = 0;
    while let Some((plan, step)) = names.get(next).cloned() {
        let runs = plan_calls.iter().filter(|(.., inner)| *inner == plan);
        names.extend(runs.map(|(plan_calls, name, _)| (plan_calls.clone(), format!("{name}.{step}"))));
        next += 1;
    }
    names.into_iter().map(|(plan, step)| (plan.as_str().into(), step.as_str().into())).collect()
}

/// Returns the reason that a mark's counterpart is never exercised, or `None` if it is.
fn unexercised_reason(loaded: &Loaded, plan_calls: &PlanCalls, coverage: &Coverage, path: &[String]) -> Option<String> {
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    match path.as_slice() {
        ["plans", plan, "drills", drill, ..] => {
            let passed = coverage.drills.contains(&((*plan).to_owned(), (*drill).to_owned()));
            (!passed).then(|| format!("drill {drill} of {plan} does not pass"))
        }
        ["plans", plan, "steps", step, ..] => {
            let was_executed = |name: &StepName| {
                let prefix = format!("{name}.");
                coverage.steps.iter().any(|(_, done)| done == name || done.as_str().starts_with(&prefix))
            };
            let done = inlined_names(plan_calls, plan, step).iter().any(|(_, name)| was_executed(name));
            (!done).then(|| format!("step {step} of plan {plan} is never done"))
        }
        ["probes", probe, ..] => {
            let mentions_probe =
                |of: &kernel::model::Condition| of.subjects().iter().any(|of| of.probe.as_str() == *probe);
            let scenarios = loaded.settings.scenarios.iter();
            let is_watched = scenarios
                .flat_map(|of| std::iter::once(&of.when).chain(&of.requires).chain(&of.unless))
                .any(mentions_probe);
            let steps = loaded.settings.plans.iter().flat_map(|plan| &plan.steps);
            let is_verified = steps
                .into_iter()
                .any(|step| matches!(&step.work, Work::VerifyProbe { probe: of, .. } if of.as_str() == *probe));
            (!is_watched && !is_verified).then(|| format!("nothing asks probe {probe}"))
        }
        _ => None,
    }
}

/// Returns the display name of a counterpart and a description of its trigger.
fn describe_counterpart(loaded: &Loaded, plan_calls: &PlanCalls, path: &[String]) -> (String, String) {
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    let plan_trigger = |plan: &str| {
        let runs = |name: &str| {
            let scenarios = loaded.settings.scenarios.iter();
            scenarios
                .filter(|of| of.plan.as_ref().is_some_and(|of| of.as_str() == name))
                .map(|of| of.name.to_string())
                .next()
        };
        let callers = inlined_names(plan_calls, plan, "x");
        let callers: Vec<&str> = callers.iter().map(|(plan, _)| plan.as_str()).collect();
        match callers.iter().find_map(|plan| runs(plan)) {
            Some(scenario) => format!("scenario `{scenario}`"),
            None => format!("`failoverd execute {}`", callers.last().copied().unwrap_or(plan)),
        }
    };
    let automatic = || "by itself".to_owned();
    match path.as_slice() {
        ["plans", plan, "steps", step, ..] => (format!("plan `{plan}`, step `{step}`"), plan_trigger(plan)),
        ["plans", plan, "drills", drill, ..] => (format!("drill `{drill}` of plan `{plan}`"), automatic()),
        ["plans", plan] => (format!("plan `{plan}`"), plan_trigger(plan)),
        ["plans", plan, key, ..] => (format!("plan `{plan}`, `{key}`"), plan_trigger(plan)),
        ["scenarios", name] => (format!("scenario `{name}`"), automatic()),
        ["probes", name, ..] => (format!("probe `{name}`"), automatic()),
        ["notify", name, ..] => (format!("route `{name}`"), automatic()),
        ["severities", name] => (format!("severity `{name}`"), automatic()),
        [table, name, rest @ ..] if matches!(*table, "severities" | "scenarios") => {
            (format!("`{}` of `{name}`", rest.join(".")), automatic())
        }
        _ => (format!("`[{}]`", path.join(".")), automatic()),
    }
}

fn render_table(example: &str, loaded: &Loaded) -> String {
    let (lines, marks, plan_calls) = (read_runbook(example), read_marks(example), read_plan_calls(example));
    let mut text = format!("{TABLE_MARKER}\n\n");
    let manual_count = lines.iter().filter(|line| line.manual_reason.is_some()).count();
    let is_task = |mark: &&Mark| {
        matches!(mark.path.as_slice(), [_, plan, steps, step, ..] if steps == "steps"
            && loaded.file.plans.get(plan).and_then(|plan| plan.steps.get(step)).is_some_and(|step| step.task.is_some()))
    };
    let marks_of =
        |line: &RunbookLine| marks.iter().filter(|mark| mark.numbers.contains(&line.number)).collect::<Vec<_>>();
    let tasks = lines.iter().filter(|line| marks_of(line).first().is_some_and(is_task)).count();
    let _ = writeln!(
        text,
        "{} lines. Carried out or watched: {}; tasks that failoverd gives to a person and follows up: {tasks}; people's \
         alone: {manual_count}.\n",
        lines.len(),
        lines.len() - manual_count - tasks
    );
    text.push_str("| | runbook | here | how it starts |\n|---|---|---|---|\n");
    for line in &lines {
        let (mut counterparts, mut triggers) = (Vec::new(), Vec::new());
        for mark in marks_of(line) {
            let (name, start) = describe_counterpart(loaded, &plan_calls, &mark.path);
            let remark = if mark.remark.is_empty() { String::new() } else { format!(": {}", mark.remark) };
            counterparts.push(format!("{name}{remark}"));
            if !triggers.contains(&start) {
                triggers.push(start);
            }
        }
        if let Some(reason) = &line.manual_reason {
            counterparts.push(format!("people: {reason}"));
            triggers.push("by hand".into());
        }
        let cells = [line.number.clone(), line.text.clone(), counterparts.join("<br>"), triggers.join(", ")];
        let _ = writeln!(text, "| {} |", cells.map(|cell| cell.replace('|', "\\|")).join(" | "));
    }
    let is_mentioned = |plan: &str| text.contains(&format!("`{plan}`"));
    let others: Vec<String> =
        loaded.file.plans.keys().filter(|plan| !is_mentioned(plan)).map(|plan| format!("`{plan}`")).collect();
    if !others.is_empty() {
        let _ = writeln!(text, "\nPlans that the runbook does not have: {}.", others.join(", "));
    }
    text
}

/// Checks the configuration against the runbook, executes everything, and checks or regenerates the README's table.
pub fn check(example: &str) {
    let loaded = load_example(example);
    let (lines, marks) = (read_runbook(example), read_marks(example));
    let numbers: BTreeMap<&str, &RunbookLine> = lines.iter().map(|line| (line.number.as_str(), line)).collect();
    assert_eq!(numbers.len(), lines.len(), "{example}: a number is there twice");
    let mut problems = Vec::new();
    for mark in &marks {
        let unknown = mark.numbers.iter().filter(|number| !numbers.contains_key(number.as_str()));
        problems.extend(unknown.map(|number| format!("{}: there is no line {number}", mark.path.join("."))));
    }
    for line in &lines {
        let has_mark = marks.iter().any(|mark| mark.numbers.contains(&line.number));
        if has_mark == line.manual_reason.is_some() {
            problems.push(format!(
                "{} ({}): needs a mark, or `{MANUAL_PREFIX}` with the reason; and not both",
                line.number, line.text
            ));
        }
    }
    let (coverage, plan_calls) = (execute_all(&loaded), read_plan_calls(example));
    problems.extend(marks.iter().filter_map(|mark| unexercised_reason(&loaded, &plan_calls, &coverage, &mark.path)));
    assert!(problems.is_empty(), "{example}:\n{}", problems.join("\n"));

    let path = example_dir(example).join("README.md");
    let readme = std::fs::read_to_string(&path).expect("README.md");
    let (head, _) =
        readme.split_once(TABLE_MARKER).unwrap_or_else(|| panic!("{example}: README.md has no line {TABLE_MARKER}"));
    let expected = format!("{head}{}", render_table(example, &loaded));
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(&path, expected).expect("README.md");
    } else {
        assert!(readme == expected, "{example}: README.md is old: UPDATE_REFERENCE=1 cargo test --test runbooks");
    }
}
