//! May this person command this now? Freedom is compared with what is in force: whoever may not let the daemon act may
//! not remove what keeps it from acting either.

use crate::brain::Brain;
use crate::brain::second::Matter;
use crate::event::rights::Allowed;
use crate::event::{Answer, Command, Refusal};
use crate::model::access::{Role, is_same_person};
use crate::model::{Entry, Mode, Now, OnNoAnswer, ScenarioSettings};

/// How soon a scenario acts without an answer; 0: never.
fn freedom(scenario: &ScenarioSettings, daemon: Mode) -> u8 {
    match daemon.max(scenario.mode) {
        _ if scenario.plan.is_none() => 0,
        Mode::Auto => 2,
        Mode::Approve if scenario.on_no_answer == OnNoAnswer::Failover => 1,
        Mode::Approve | Mode::AlertOnly => 0,
    }
}

impl Brain {
    /// `Ok(Err)`: another person has to want it too.
    ///
    /// # Errors
    /// Where the role is not enough.
    pub(crate) fn permit<'a>(
        &mut self,
        now: Now,
        who: (&'a str, Role),
        command: &Command,
    ) -> Result<Result<Allowed<'a>, Answer>, Refusal> {
        let who = Allowed::of(who, command, self.frees(who.0, command).as_deref())?;
        let persons = self.persons_to_free(who.name(), command);
        let matter = Matter { persons, what: "that the daemon acts without an answer".to_owned(), of: None };
        Ok(self.second(now, who, &matter, command)?.map(|_| who))
    }

    /// Why it could lead to an act that nobody approves; `None` where it cannot.
    fn frees(&self, by: &str, command: &Command) -> Option<String> {
        let (journal, settings) = (&self.decider.journal, &self.decider.monitor.settings);
        match command {
            Command::Mode { mode } => {
                let (wanted, current) = (mode.unwrap_or(settings.mode), journal.daemon_mode());
                (wanted < current).then(|| format!("mode {wanted} is freer than {current}, which is in force"))
            }
            Command::Resume => {
                let who = journal.ledger.paused.as_ref().filter(|who| !is_same_person(who, by))?;
                let mode = journal.daemon_mode();
                let acts = settings.scenarios.iter().any(|scenario| freedom(scenario, mode) > 0);
                let acts = acts || journal.ledger.active_runs().next().is_some();
                acts.then(|| format!("{who} paused, and without the pause the daemon may act by itself"))
            }
            Command::TokenCreate { role: Role::Approver, .. } => Some("the token is for an approver".to_owned()),
            Command::ResumeRun { run } => {
                let who = journal.ledger.runs.get(run)?.paused.as_ref().filter(|who| !is_same_person(who, by))?;
                Some(format!("{who} paused run {run}"))
            }
            _ => None,
        }
    }

    /// So many persons it takes to let scenarios act without an answer, or sooner than now.
    fn persons_to_free(&self, by: &str, command: &Command) -> u32 {
        let journal = &self.decider.journal;
        let current = journal.daemon_mode();
        let (wanted, is_held) = match command {
            Command::Mode { mode } => (mode.unwrap_or(journal.settings.mode), false),
            Command::Resume => (current, journal.ledger.paused.as_ref().is_some_and(|who| !is_same_person(who, by))),
            _ => return 1,
        };
        let freed = journal.settings.scenarios.iter().filter(|scenario| {
            let before = if is_held { 0 } else { freedom(scenario, current) };
            freedom(scenario, wanted) > before
        });
        freed.map(|scenario| self.decider.approvals(scenario)).max().unwrap_or(1)
    }

    pub(crate) fn set_mode(&mut self, now: Now, by: Allowed<'_>, mode: Option<Mode>) -> Answer {
        let journal = &mut self.decider.journal;
        // Where the configuration becomes more careful later, an operator's word does not stand against it.
        let bound = by.role() < Role::Approver && mode.is_some_and(|mode| mode >= journal.settings.mode);
        journal.commit(now, Entry::ModeSet { mode, by: by.to_string(), bound });
        let mut text = match mode {
            Some(mode) => {
                format!("mode is {mode} until it is set again; a scenario's own mode can only be more careful")
            }
            None => format!("mode is the configuration's again: {}", journal.settings.mode),
        };
        let open = self.decider.journal.ledger.open_incidents();
        let open = open.filter(|incident| self.decider.journal.is_asked(incident) && incident.answered.is_none());
        let open: Vec<&str> = open.map(|incident| incident.id.as_str()).collect();
        if !open.is_empty() && self.decider.journal.daemon_mode() == Mode::Auto {
            text.push_str(&format!("; this answers no question that is open: failoverd approve {}", open.join(", ")));
        }
        Answer { text, run: None }
    }
}
