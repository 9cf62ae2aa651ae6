//! Generates the end of an example's README: what is automatic, what needs a person, and what is not covered.

use std::fmt::Write as _;

use kernel::model::Plan;

use crate::claims::drill_steps;
use crate::coverage::is_generated;
use crate::example::Example;
use crate::handling::{self, Handling};
use crate::runbook::Item;

const MARKER: &str = "<!-- generated from runbook.txt and failoverd.toml -->";

const HANDLINGS: [(Handling, &str); 4] = [
    (Handling::Automatic, "watched, enforced or done without a person"),
    (Handling::Approval, "done after an approval"),
    (Handling::Command, "done after a person's command"),
    (Handling::Task, "done by a person, whom failoverd asks and reminds"),
];

/// Compares the README with the generated text, or writes it if `UPDATE_REFERENCE` is set.
pub fn check(example: &Example, items: &[Item]) {
    let readme = example.read("README.md");
    let (head, _) = readme.split_once(MARKER).unwrap_or_else(|| panic!("README.md has no line {MARKER}"));
    let expected = format!("{head}{MARKER}\n{}{}{}", plans(example), coverage(example, items), gaps(items));
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(example.dir.join("README.md"), expected).expect("README.md");
    } else {
        assert!(readme == expected, "README.md is old: UPDATE_REFERENCE=1 cargo test --test runbooks");
    }
}

fn code_list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = names.map(|name| format!("`{name}`")).collect();
    if names.is_empty() { "–".to_owned() } else { names.join(", ") }
}

fn describe_start(example: &Example, plan: &Plan) -> String {
    let (starters, mut ways) = (handling::starters(example, plan), Vec::new());
    for (handling, words) in [(Handling::Automatic, "automatically"), (Handling::Approval, "after an approval")] {
        let scenarios: Vec<&str> = starters.iter().filter(|(_, own)| *own == handling).map(|(name, _)| *name).collect();
        if !scenarios.is_empty() {
            ways.push(format!("{words}, on {}", code_list(scenarios.into_iter())));
        }
    }
    if example.loaded.settings.drills.scheduled_plans.contains_key(&plan.name) {
        ways.push("on a schedule".to_owned());
    }
    let mut callers: Vec<&str> =
        example.uses_of(plan.name.as_str()).into_iter().skip(1).map(|(caller, _)| caller.name.as_str()).collect();
    callers.dedup();
    if callers.extract_if(.., |caller| is_generated(&example.loaded, &(*caller).into())).count() > 0 {
        ways.push("in each move between the regions".to_owned());
    }
    if !callers.is_empty() {
        ways.push(format!("as part of {}", code_list(callers.into_iter())));
    }
    if ways.is_empty() { "by command".to_owned() } else { ways.join("; ") }
}

fn plans(example: &Example) -> String {
    let settings = &example.loaded.settings;
    let mut text = "\n## Plans\n\n| plan | starts | approvals and tasks in it |\n|---|---|---|\n".to_owned();
    for plan in settings.plans.iter().filter(|plan| !is_generated(&example.loaded, &plan.name)) {
        let people = plan.steps.iter().filter(|step| handling::needs_person(step)).map(|step| step.name.as_str());
        let _ = writeln!(text, "| `{}` | {} | {} |", plan.name, describe_start(example, plan), code_list(people));
    }
    let alerts = settings.scenarios.iter().filter(|scenario| scenario.plan.is_none());
    if alerts.clone().next().is_some() {
        let names = code_list(alerts.map(|scenario| scenario.name.as_str()));
        let _ = writeln!(text, "\nThese scenarios only alert: {names}.");
    }
    for drill in settings.drills.all.iter() {
        let (rehearsed, skipped) = drill_steps(drill);
        let (count, total) = (rehearsed.len(), rehearsed.len() + skipped.len());
        let start = if drill.schedule.is_some() { "on a schedule" } else { "by command" };
        let (plan, target) = (&drill.plan.name, &drill.terms.target);
        let _ = writeln!(text, "\nThe drill `{target}` of `{plan}` starts {start} and runs {count} of {total} steps.");
    }
    text
}

fn coverage(example: &Example, items: &[Item]) -> String {
    let mut text = format!(
        "\n## Coverage\n\n[runbook.txt](runbook.txt) lists the runbook's {} items and what covers each.\n\n\
         | | count | items |\n|---|---|---|\n",
        items.len()
    );
    let mut add_row = |words: &str, belongs: &dyn Fn(&Item) -> bool| {
        let ids: Vec<&str> = items.iter().filter(|item| belongs(item)).map(|item| item.id.as_str()).collect();
        if !ids.is_empty() {
            let _ = writeln!(text, "| {words} | {} | {} |", ids.len(), ids.join(", "));
        }
    };
    for (handling, words) in HANDLINGS {
        add_row(words, &|item| item.gap.is_none() && handling::of_item(example, items, item) == Some(handling));
    }
    add_row("partly covered", &|item| item.gap.is_some() && !item.claims.is_empty());
    add_row("not covered", &|item| item.claims.is_empty());
    text
}

fn gaps(items: &[Item]) -> String {
    let mut text = String::new();
    for (title, has_claims) in [("Partly covered", true), ("Not covered", false)] {
        let mut heading = format!("\n## {title}\n\n| | item | why |\n|---|---|---|\n");
        for item in items.iter().filter(|item| item.claims.is_empty() != has_claims) {
            if let Some(reason) = &item.gap {
                let _ = writeln!(text, "{}| {} | {} | {reason} |", std::mem::take(&mut heading), item.id, item.text);
            }
        }
    }
    text
}
