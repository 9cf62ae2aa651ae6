//! Turns the lines of an incident's timeline into plain sentences. The lines are stored, and programs read them, so
//! their wording cannot change; that of earlier releases is still in the journal's snapshots.

use self::Kind::{Detail, Note, Problem, Progress, Success};

/// The meaning of a line for someone who skims the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Problem,
    Progress,
    Success,
    Note,
    /// Only a report shows it.
    Detail,
}

/// The first pattern that matches gives the sentence. `*` matches any text, and `$1` is the first such text.
const RULES: &[(&str, Kind, &str)] = &[
    ("first failed check", Problem, "A check failed for the first time"),
    ("first bad observation", Problem, "A check failed for the first time"),
    ("start of the incident", Problem, "The incident began"),
    ("it began", Problem, "The incident began"),
    ("incident opened: *, severity *, declared by *", Problem, "$3 declared a $2 incident"),
    ("incident opened: *, severity *", Problem, "The incident was opened"),
    ("incident closed: it holds no longer: *", Success, "The outage is over, and the incident is closed"),
    ("incident closed: *", Success, "The incident is closed: $1"),
    ("extent: *", Detail, "The extent of the outage: $1"),
    ("decision: act*", Detail, "The daemon decided to fail over$1"),
    ("decision: waiting for approval until *", Detail, "The failover waits for an approval until $1"),
    ("decision: alert only*", Note, "It would fail over now, but the mode is alert-only"),
    ("decision: blocked: denied by *", Detail, "The failover is blocked, because $1 denied it"),
    ("decision: blocked: *", Problem, "The failover is blocked: $1"),
    ("decision: running: *", Detail, "The failover is under way: $1"),
    ("decision: no action: *", Detail, "Nothing more is done: $1"),
    ("decision: *: *", Detail, "The failover waits: $2"),
    ("approval * for plan * until *, without a quorum: *", Note, "The approvers were asked, without a quorum: $4"),
    ("approval * for plan * until *", Note, "The approvers were asked"),
    ("acknowledged by *", Note, "$1 acknowledged"),
    ("approved by *, shown a loss of *, allowing the loss of *", Progress, "$1 approved, and accepted losing $3"),
    ("approved by *, allowing the loss of *", Progress, "$1 approved, and accepted losing $2"),
    ("approved by *, shown a loss of *", Progress, "$1 approved the failover"),
    ("approved by *", Progress, "$1 approved the failover"),
    ("denied by *, shown a loss of *", Problem, "$1 denied the failover"),
    ("denied by *", Problem, "$1 denied the failover"),
    ("step *: applying, attempt *", Detail, "Step $1 began attempt $2"),
    ("step *: done: *", Success, "Step $1 is done"),
    ("step *: stopped: *", Problem, "Step $1 stopped: $2"),
    ("step *: parked: *", Problem, "Step $1 stopped: $2"),
    ("step *: failed: *", Note, "Step $1 failed: $2"),
    ("step *: guard overruled by *", Progress, "$2 overruled the guard of step $1"),
    ("step *: retried by *", Progress, "$2 retried step $1"),
    ("step *: tried again by *", Progress, "$2 retried step $1"),
    ("step *: skipped by *", Note, "$2 skipped step $1"),
    ("step *: undoing", Note, "Step $1 is being undone"),
    ("run * started, automatic, epoch *", Progress, "The run started automatically"),
    ("run * started, approved by *, epoch *", Progress, "The run started"),
    ("run * started, *, epoch *", Progress, "The run started ($2)"),
    ("run * ended: done", Success, "The run finished"),
    ("run * ended: aborted", Problem, "The run was aborted"),
    ("aborting: *", Problem, "The run is being aborted: $1"),
    ("escalated to *", Note, "The incident was escalated to $1"),
    ("not acknowledged within *", Problem, "Nobody acknowledged within $1"),
    ("status update *", Detail, "Status update $1 was sent"),
    ("* votes * is *", Detail, "$1 found that $2 is $3"),
];

/// Returns the texts that the wildcards stand for, if the line matches. Each but the last is as short as possible.
fn captures<'a>(pattern: &str, line: &'a str) -> Option<Vec<&'a str>> {
    let mut literals = pattern.split('*').peekable();
    let mut rest = line.strip_prefix(literals.next()?)?;
    let mut captured = Vec::new();
    while let Some(literal) = literals.next() {
        let (text, after) =
            if literals.peek().is_some() { rest.split_once(literal)? } else { (rest.strip_suffix(literal)?, "") };
        // Only the last wildcard may hold a server's own words, which could otherwise imitate another line.
        if literals.peek().is_some() && pattern.starts_with("step ") && text.contains(' ') {
            return None;
        }
        captured.push(text);
        rest = after;
    }
    rest.is_empty().then_some(captured)
}

fn fill(template: &str, captured: &[&str]) -> String {
    let mut pieces = template.split('$');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for (number, rest) in pieces.filter_map(|piece| piece.split_at_checked(1)) {
        let value = number.parse::<usize>().ok().and_then(|number| captured.get(number.checked_sub(1)?));
        text.extend([value.copied().unwrap_or_default(), rest]);
    }
    text
}

/// Removes the details that identify a credential, as in `ann (oidc:sre) [subject 1f]`.
pub(crate) fn without_credentials(text: &str) -> String {
    let mut pieces = text.split(" [");
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_credential = ["program", "hash ", "subject ", "key "].iter().any(|label| piece.starts_with(label));
        let credential = if is_credential { piece.split_once(']') } else { None };
        match credential {
            Some((_, rest)) => plain.push_str(rest),
            None => plain.extend([" [", piece]),
        }
    }
    plain
}

/// What a reprotect has found on a former primary.
#[derive(PartialEq)]
pub(crate) enum Stranded<'a> {
    Nothing,
    /// The line that describes them.
    Writes(&'a str),
}

/// Returns `None` for a line about anything else.
pub(crate) fn stranded(line: &str) -> Option<Stranded<'_>> {
    let found = captures("Writes that only * had: * (run *)", line)?;
    Some(if found[1] == "none" { Stranded::Nothing } else { Stranded::Writes(line) })
}

/// Returns the sentence for a line. A line without a rule is only capitalized. `title` gives the title of a step's ID.
pub(crate) fn sentence(line: &str, title: impl Fn(&str) -> Option<String>) -> (Kind, String) {
    let by_rule = RULES.iter().find_map(|(pattern, kind, template)| {
        let mut captured = captures(pattern, line)?;
        let step = captured.first().filter(|_| pattern.starts_with("step "));
        let title = step.and_then(|id| title(id).filter(|title| title != id)).map(|title| format!("\"{title}\""));
        if let Some(title) = &title {
            captured[0] = title;
        }
        Some((*kind, fill(template, &captured)))
    });
    let (kind, text) = by_rule.unwrap_or_else(|| {
        let mut letters = line.chars();
        (Note, letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect())
    });
    (kind, without_credentials(text.trim_end_matches('.')) + ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sentence(line: &str) -> (Kind, String) {
        super::sentence(line, |id| (id == "stop-ecs").then(|| "stop worker in east".to_owned()))
    }

    #[test]
    fn step_is_called_by_its_title() {
        assert_eq!(sentence("step stop-ecs: done: 0 tasks").1, "Step \"stop worker in east\" is done.");
    }

    #[test]
    fn every_line_of_the_sample_journal_has_a_rule() {
        for (_, line) in crate::report::sample::report("x").timeline {
            assert!(RULES.iter().any(|(pattern, ..)| captures(pattern, &line).is_some()), "{line}");
        }
    }

    #[test]
    fn lines_become_sentences() {
        for (line, expected) in [
            ("approved by ann (oidc:sre) [subject 1f], shown a loss of 1 s", "ann (oidc:sre) approved the failover."),
            ("step scale: parked: $1 [quota].", "Step scale stopped: $1 [quota]."),
            ("step scale: stopped: step x: done: y", "Step scale stopped: step x: done: y."),
            ("run RUN-1 started, by hand: bob, epoch 3", "The run started (by hand: bob)."),
            ("ähnlich, but new", "Ähnlich, but new."),
        ] {
            assert_eq!(sentence(line).1, expected);
        }
    }
}
