//! Makes a wrong history as short as it can be while it breaks its rule in the same way.

use std::collections::BTreeSet;
use std::time::Duration;

use super::script::{Script, form, time_of};
use crate::simulation::history::History;
use crate::simulation::model::Model;
use crate::simulation::pages::CommandReader;
use crate::simulation::rules::{Breach, Finding};
use crate::simulation::script::{Action, DatabaseEvent, When};

/// A history with the first rule that it breaks.
#[derive(Clone, Debug)]
pub(crate) struct Wrong {
    pub(in crate::simulation) script: Script,
    pub(in crate::simulation) finding: Finding,
    /// The time of the finding since the start.
    at: Duration,
}

/// What wrong histories of one kind have in common: they break a rule in one way, and need the same forms of event.
#[derive(Debug)]
pub(in crate::simulation) struct Signature {
    breach: Breach,
    forms: BTreeSet<String>,
}

impl Wrong {
    pub(in crate::simulation) fn signature(&self, model: &Model) -> Signature {
        Signature { breach: self.finding.breach, forms: self.script.forms(model) }
    }

    /// Returns the index of the first signature that this history has. If there is none, it is now shrunk.
    pub(in crate::simulation) fn classify(
        &mut self,
        known: &[Signature],
        model: &Model,
        read_command: CommandReader,
    ) -> Option<usize> {
        let matches =
            |own: &Signature, other: &Signature| own.breach == other.breach && other.forms.is_subset(&own.forms);
        // One try with only the events of a known kind is much cheaper than to shrink.
        let own = self.signature(model);
        if let Some(index) = known.iter().position(|other| matches(&own, other)) {
            let mut script = self.script.clone();
            script.events.retain(|event| form(event, model).is_none_or(|form| known[index].forms.contains(&form)));
            if self.try_script(script, model, read_command) {
                return Some(index);
            }
        }
        self.shrink(model, read_command);
        let own = self.signature(model);
        known.iter().position(|other| matches(&own, other))
    }

    pub(in crate::simulation) fn of(mut script: Script, history: &History<'_>) -> Option<Self> {
        let finding = history.findings().first()?.clone();
        let at = finding.at.since(history.player.origin);
        script.events.retain(|event| time_of(event) <= at);
        Some(Self { script, finding, at })
    }

    /// Returns the history as a `[[test]]` that fails.
    pub(in crate::simulation) fn to_test(&self, name: &str) -> String {
        self.script.to_test(name, self.finding.breach.rule(), self.at)
    }

    /// Takes the other script if it is wrong in the same way.
    fn try_script(&mut self, script: Script, model: &Model, read_command: CommandReader) -> bool {
        let history = script.play(model, read_command);
        let alike = Self::of(script, &history).filter(|other| other.finding.breach == self.finding.breach);
        alike.map(|other| *self = other).is_some()
    }

    /// Leaves out every event that is not needed, and then rounds the times.
    pub(in crate::simulation) fn shrink(&mut self, model: &Model, read_command: CommandReader) {
        let mut length = usize::MAX;
        while self.script.events.len() < length {
            length = self.script.events.len();
            for index in (0..length).rev() {
                let mut script = self.script.clone();
                // Without this, the daemon would see more of a database than it really does.
                let is_fixed = |action: &Action| matches!(action, Action::Database(_, DatabaseEvent::Managed { .. }));
                if script.events.get(index).is_some_and(|event| !is_fixed(&event.action)) {
                    script.events.remove(index);
                    self.try_script(script, model, read_command);
                }
            }
        }
        for seconds in [10, 1] {
            if self.try_script(rounded(self.script.clone(), seconds), model, read_command) {
                break;
            }
        }
    }
}

/// Moves the first event to the start, and rounds the time between any two up to a multiple of `seconds`.
fn rounded(mut script: Script, seconds: u64) -> Script {
    let (mut previous, mut now) = (None, 0);
    for event in script.events.iter_mut().filter(|event| !time_of(event).is_zero()) {
        let time = time_of(event);
        let gap = previous.replace(time).map_or(Duration::from_secs(seconds), |previous| time - previous);
        now += (gap.as_secs() + u64::from(gap.subsec_millis() > 0)).next_multiple_of(seconds);
        event.when = When::At(Duration::from_secs(now));
    }
    script
}
