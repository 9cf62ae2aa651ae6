//! Who may command what: the one table, and the proofs that it was asked. What depends on the moment is told by the
//! brain.

use std::fmt;

use super::{Command, Refusal, refuse};
use crate::model::access::{Role, is_same_person};

/// What a command takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The command, as the API names it.
    pub command: &'static str,
    /// Below this role it is always refused.
    pub least: Role,
    /// When it takes an approver all the same; empty: never.
    pub approver_if: &'static str,
    /// When it takes as many persons as `approvals` says; empty: never.
    pub persons_if: &'static str,
}

const fn rule(command: &'static str, least: Role, approver_if: &'static str, persons_if: &'static str) -> Rule {
    Rule { command, least, approver_if, persons_if }
}

const CHANGES: &str = "it changes what a scenario with `approvals` changes";

/// Every command. What holds the daemon back, or says what was done, is for operators; what could lead to an act is
/// for approvers.
pub const RULES: [Rule; 26] = [
    rule("pause", Role::Operator, "", ""),
    rule(
        "resume",
        Role::Operator,
        "somebody else paused, and the daemon could then act without an answer, or go on with a run",
        "somebody else paused, and a scenario with `approvals` could then act without an answer",
    ),
    rule("pause_run", Role::Operator, "", ""),
    rule("resume_run", Role::Operator, "somebody else paused the run", ""),
    rule(
        "mode",
        Role::Operator,
        "the mode is freer than the one in force",
        "a scenario with `approvals` could then act without an answer, or sooner",
    ),
    rule("ack", Role::Operator, "", ""),
    rule("declare", Role::Operator, "", ""),
    rule("close", Role::Operator, "", ""),
    rule("approve", Role::Approver, "", "its scenario has `approvals`, or changes what one with `approvals` changes"),
    rule("answer_many", Role::Approver, "", "as for `approve`"),
    rule("deny", Role::Approver, "", ""),
    rule("failover", Role::Approver, "", CHANGES),
    rule("failback", Role::Approver, "", CHANGES),
    rule("execute", Role::Approver, "", CHANGES),
    rule("drill", Role::Approver, "", ""),
    rule("abort", Role::Operator, "", ""),
    rule("step_retry", Role::Operator, "", ""),
    rule("step_skip", Role::Approver, "", ""),
    rule("step_approve", Role::Approver, "", ""),
    rule("step_done", Role::Operator, "", ""),
    rule("duty_done", Role::Operator, "", ""),
    rule("grade", Role::Operator, "", ""),
    rule("hand_over", Role::Operator, "", ""),
    rule("lead_without_cluster", Role::Approver, "", "a run of a scenario with `approvals` would go on"),
    rule("token_create", Role::Operator, "the token is for an approver", ""),
    rule("token_revoke", Role::Operator, "", ""),
];

/// The rule of a command. One that is not in the table is for approvers.
pub fn rule_of(command: &Command) -> Rule {
    let name = command.name();
    RULES.into_iter().find(|rule| rule.command == name).unwrap_or(rule(name, Role::Approver, "", ""))
}

/// Proof that somebody may give a command: what carries one out cannot be called without it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowed<'a> {
    by: &'a str,
    role: Role,
}

impl<'a> Allowed<'a> {
    /// Asks the table. `frees`: why the command could lead to an act that nobody approves.
    ///
    /// # Errors
    /// Where the role is not enough.
    pub(crate) fn of((by, role): (&'a str, Role), command: &Command, frees: Option<&str>) -> Result<Self, Refusal> {
        let needed = if frees.is_some() { Role::Approver } else { rule_of(command).least };
        if role >= needed {
            return Ok(Self { by, role });
        }
        let why = frees.map(|why| format!(": {why}")).unwrap_or_default();
        let fix = format!("ask one, or have the name added to `{}` under [control] and reload", needed.list());
        Err(refuse("role", format!("{by} is {role}; this needs {needed}{why}; {fix}")))
    }

    /// Who it is.
    pub(crate) fn name(self) -> &'a str {
        self.by
    }

    /// What they may do.
    pub(crate) fn role(self) -> Role {
        self.role
    }
}

impl fmt::Display for Allowed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.by)
    }
}

/// Proof that as many persons want the same as it takes: no run is started by hand without it.
#[derive(Debug)]
pub(crate) struct Agreed(String);

impl Agreed {
    /// `None` where some are missing. `before`: who wanted it before this one; one person counts once.
    pub(crate) fn of(who: Allowed<'_>, before: &[&str], persons: u32) -> Option<Self> {
        let mut all: Vec<&str> = Vec::new();
        for name in before.iter().copied().chain([who.by]) {
            if !all.iter().any(|known| is_same_person(known, name)) {
                all.push(name);
            }
        }
        (all.len() >= persons as usize).then(|| Self(joined(&all)))
    }

    /// Who they are, for the journal.
    pub(crate) fn names(self) -> String {
        self.0
    }
}

/// `ann`, `ann and bob`, `ann, bob and cid`.
pub(crate) fn joined(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [all @ .., last] => format!("{} and {last}", all.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_may_not_gets_no_proof() {
        let viewer = Allowed::of(("ann", Role::Viewer), &Command::Pause, None);
        assert!(viewer.is_err_and(|why| why.code == "role" && why.message.contains("`operators`")));
        let operator = ("ann", Role::Operator);
        assert!(Allowed::of(operator, &Command::Resume, None).is_ok());
        let freed = Allowed::of(operator, &Command::Resume, Some("bob paused"));
        assert!(freed.is_err_and(|why| why.message.contains("needs approver: bob paused")));
    }

    #[test]
    fn one_person_agrees_once() {
        let ann = Allowed::of(("ann (uid 1)", Role::Approver), &Command::Pause, None).expect("she may");
        assert!(Agreed::of(ann, &["Ann (signed link)"], 2).is_none());
        assert_eq!(Agreed::of(ann, &["bob"], 2).map(Agreed::names).as_deref(), Some("bob and ann (uid 1)"));
    }
}
