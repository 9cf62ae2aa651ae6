//! Runs one test, and merges what was expected with what happened into a timeline.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

use super::daemons::Setup;
use super::file::Test;
use super::history::History;
use super::model::Model;
use super::pages::CommandReader;
use super::player::Player;
use super::script::{Action, Claim, Expectation, When, lost_places};
use super::slice::settings_for;
use super::trace::{Kind, TraceEntry};
use super::verdict::{Verdict, check};
use super::world::MAX_TRACE_ENTRIES;
use kernel::model::{HumanDuration, ServiceName};

/// The interval at which a test without a length checks whether its result is certain.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// The result of an expectation, or of an event that did not go as written.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Check {
    pub(crate) line: usize,
    pub(crate) expected: String,
    pub(crate) actual: String,
    pub(crate) met: bool,
    pub(crate) at: HumanDuration,
}

/// The source of a line of the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Source {
    /// An event of the test.
    Given,
    /// A decision, a step or a page.
    Daemon,
    /// The start of a step, an informational notice, or anything about a service that no failed check concerns.
    Detail,
}

/// A line of the timeline.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Moment {
    pub(crate) at: HumanDuration,
    pub(crate) source: Source,
    pub(crate) text: String,
}

/// The result of a test.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct TestResult {
    pub(crate) name: String,
    pub(crate) line: usize,
    pub(crate) passed: bool,
    /// The virtual time that was played.
    pub(crate) length: HumanDuration,
    /// Sorted by time.
    pub(crate) checks: Vec<Check>,
    pub(crate) timeline: Vec<Moment>,
}

/// Plays a test against a configuration.
pub(crate) fn run(test: &Test, model: &Model, read_command: CommandReader) -> TestResult {
    let events = test.events();
    let settings = settings_for(model, &test.services, &lost_places(&events));
    let is_judged = test.expect.iter().any(|expect| matches!(expect.meaning.claim, Claim::Holds(_)))
        || events.iter().any(|event| matches!(event.action, Action::OnCall(_) | Action::Daemon(_)));
    let setup = if is_judged { Setup::complete(model) } else { Setup::default() };
    let mut player = Player::new(model, settings, &events, test.start, setup);
    if test.expect.iter().any(|expect| is_about_notices(&expect.meaning)) {
        player.announce_protection();
    }
    let mut history = if is_judged { History::judged(player, read_command) } else { History::unjudged(player) };
    let verdicts = play(test, &mut history);
    let player = &history.player;
    let mut checks = Vec::new();
    let mut fail = |line: usize, expected: &str, actual: String, at: Duration| {
        checks.push(Check { line, expected: expected.to_owned(), actual, met: false, at: at.into() });
    };
    let mishaps = player.mishaps.iter().map(|mishap| (&mishap.event, mishap.actual.clone(), mishap.at));
    let missed = player.waiting().iter().map(|event| (event, "its step never finishes".to_owned(), player.elapsed()));
    for (event, actual, at) in mishaps.chain(missed) {
        let given =
            test.given.iter().find(|given| given.meaning.when == event.when && given.meaning.text == event.text);
        given.into_iter().for_each(|given| fail(given.line, &given.text, actual.clone(), at));
    }
    if player.is_cut_short() {
        let actual = format!("it is cut short after {MAX_TRACE_ENTRIES} events; set a shorter `for`");
        fail(test.line, "the test runs to its end", actual, player.elapsed());
    }
    checks.extend(test.expect.iter().zip(&verdicts).map(|(expect, verdict)| Check {
        line: expect.line,
        expected: expect.text.clone(),
        actual: verdict.actual.clone(),
        met: verdict.is_met,
        at: verdict.at.into(),
    }));
    checks.sort_by_key(|check| check.at);
    let failed = verdicts.iter().filter(|verdict| !verdict.is_met);
    let focus: BTreeSet<&ServiceName> = failed.filter_map(|verdict| verdict.service.as_ref()).collect();
    TestResult {
        name: test.name.clone(),
        line: test.line,
        passed: checks.iter().all(|check| check.met),
        length: player.elapsed().into(),
        checks,
        timeline: player.trace().entries.iter().map(|entry| moment(entry, &focus)).collect(),
    }
}

fn is_about_notices(expectation: &Expectation) -> bool {
    matches!(&expectation.claim, Claim::Occurs(pattern) | Claim::Absent(pattern) if pattern.kinds.contains(&Kind::Paged))
}

/// Plays the test to its end, and returns a verdict for each expectation.
fn play(test: &Test, history: &mut History<'_>) -> Vec<Verdict> {
    let expectations = || test.expect.iter().map(|expect| &expect.meaning);
    let state_time = |expectation: &Expectation| match expectation.claim {
        Claim::State(_) => expectation.until,
        _ => None,
    };
    let mut states: Vec<Option<Verdict>> = vec![None; test.expect.len()];
    let times =
        test.given.iter().map(|given| if let When::At(at) = &given.meaning.when { *at } else { Duration::ZERO });
    let last_event = times.max().unwrap_or_default();
    let mut now = Duration::ZERO;
    loop {
        history.run_until(now);
        for (expectation, state) in expectations().zip(&mut states) {
            if state_time(expectation) == Some(now) {
                *state = Some(check(expectation, history));
            }
        }
        let is_certain = |(expectation, state): (&Expectation, &Option<Verdict>)| match &expectation.claim {
            Claim::State(_) => state.is_some(),
            Claim::Absent(_) | Claim::Stays(_) | Claim::Loses { .. } | Claim::Holds(_) => {
                expectation.until.is_some_and(|until| until <= now)
            }
            Claim::Occurs(_) | Claim::Moves(_) => check(expectation, history).is_met,
            // A later event may start another run, which counts too.
            Claim::InOrder { .. } | Claim::Back { .. } => {
                let verdict = check(expectation, history);
                verdict.is_met && verdict.at >= last_event
            }
        };
        let may_end = test.may_end_early && history.player.is_script_over();
        if now >= test.length
            || history.player.is_cut_short()
            || (may_end && expectations().zip(&states).all(is_certain))
        {
            break;
        }
        let next_state = expectations().filter_map(state_time).filter(|at| *at > now);
        now = next_state.fold(test.length.min(now + CHECK_INTERVAL), Duration::min);
    }
    let verdicts = expectations().zip(states);
    verdicts.map(|(expectation, state)| state.unwrap_or_else(|| check(expectation, history))).collect()
}

fn moment(entry: &TraceEntry, focus: &BTreeSet<&ServiceName>) -> Moment {
    let is_aside = !focus.is_empty() && entry.service.as_ref().is_some_and(|service| !focus.contains(service));
    let source = match entry.kind {
        Kind::Given => Source::Given,
        Kind::StepStarted | Kind::Notified => Source::Detail,
        Kind::Paged => Source::Daemon,
        _ if is_aside => Source::Detail,
        _ => Source::Daemon,
    };
    Moment { at: entry.at.into(), source, text: entry.text.clone() }
}
