//! The events of a history that was drawn, which can be played again and printed as a test.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use crate::simulation::daemons::Setup;
use crate::simulation::history::History;
use crate::simulation::model::Model;
use crate::simulation::pages::CommandReader;
use crate::simulation::player::{DEFAULT_START, Player};
use crate::simulation::rules::Rule;
use crate::simulation::script::{Action, DatabaseEvent, ScriptEvent, When, lost_places};
use crate::simulation::slice::settings_for;
use kernel::model::ServiceName;

#[derive(Clone, Debug, Default)]
pub(in crate::simulation) struct Script {
    /// The only services that are simulated; none means all.
    pub(in crate::simulation) services: Vec<ServiceName>,
    /// In the order of their times.
    pub(in crate::simulation) events: Vec<ScriptEvent>,
}

pub(super) fn time_of(event: &ScriptEvent) -> Duration {
    if let When::At(at) = event.when { at } else { Duration::ZERO }
}

/// Returns an event's sentence without names and numbers, unless most histories have that event.
pub(super) fn form(event: &ScriptEvent, model: &Model) -> Option<String> {
    let regions = model.regions();
    let is_name = |word: &str| {
        word.contains(|c: char| c.is_ascii_digit() || c == '-')
            || regions.contains(word)
            || model.settings.service(&word.into()).is_some()
    };
    match event.action {
        Action::OnCall(_)
        | Action::StepTime(_)
        | Action::CallTime(_)
        | Action::TryProtection
        | Action::Repair
        | Action::Database(_, DatabaseEvent::Managed { .. }) => None,
        Action::Command { .. } => event.text.split(' ').next().map(str::to_owned),
        _ => Some(Vec::from_iter(event.text.split(' ').filter(|word| !is_name(word))).join(" ")),
    }
}

/// Formats a time without rounding it.
fn exact(time: Duration) -> String {
    let parts = [(time.as_secs() / 60, "m"), (time.as_secs() % 60, "s"), (time.subsec_millis().into(), "ms")];
    parts.iter().filter(|(count, _)| *count > 0).map(|(count, unit)| format!("{count}{unit}")).collect()
}

impl Script {
    /// Starts a daemon that outlives the `lost` places.
    pub(in crate::simulation) fn begin<'a>(
        &self,
        model: &'a Model,
        lost: &[&str],
        read_command: CommandReader,
    ) -> History<'a> {
        let settings = settings_for(model, &self.services, lost);
        History::judged(Player::new(model, settings, &self.events, DEFAULT_START, Setup::complete(model)), read_command)
    }

    /// Plays the events as a test does, until the history is steady or wrong.
    pub(in crate::simulation) fn play<'a>(&self, model: &'a Model, read_command: CommandReader) -> History<'a> {
        let mut history = self.begin(model, &lost_places(&self.events), read_command);
        history.run_until_steady();
        history
    }

    /// Returns the forms of its faults and commands.
    pub(in crate::simulation) fn forms(&self, model: &Model) -> BTreeSet<String> {
        self.events.iter().filter_map(|event| form(event, model)).collect()
    }

    /// Returns a `[[test]]` that lasts beyond the time `at`, and expects the rule to hold.
    pub(super) fn to_test(&self, name: &str, rule: Rule, at: Duration) -> String {
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let mut text = format!("[[test]]\nname = {}\nfor = \"{}m\"\n", quoted(name), at.as_secs() / 60 + 1);
        if !self.services.is_empty() {
            let names: Vec<String> = self.services.iter().map(|service| quoted(service.as_str())).collect();
            let _infallible = writeln!(text, "services = [{}]", names.join(", "));
        }
        text.push_str("given = [\n");
        for event in &self.events {
            let time = if time_of(event).is_zero() { String::new() } else { format!("{}: ", exact(time_of(event))) };
            let _infallible = writeln!(text, "  {},", quoted(&format!("{time}{}", event.text)));
        }
        text + &format!("]\nexpect = [\"rule {} holds\"]\n", rule.name())
    }
}
