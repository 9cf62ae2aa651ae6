//! The permission table for commands, and proof types that show it was consulted. The engine supplies the conditions
//! that depend on the current state.

use std::fmt;

use super::{OperatorCommand, Refusal, RefusalCode, refuse};
use crate::model::access::{Role, display_name, is_program, is_same_person};
use crate::model::response::order::QueuedMove;

pub use crate::compat::command::{RULES, rule_for};

/// The permissions that a command requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The command's name in the API.
    pub command: &'static str,
    /// The minimum role.
    pub least: Role,
    /// The condition under which the approver role is required anyway; empty if never.
    pub approver_if: &'static str,
    /// The condition under which `approvals` distinct approvers are required; empty if never.
    pub persons_if: &'static str,
}

const fn rule(
    command: &'static str,
    min_role: Role,
    approver_if: &'static str,
    multi_approval_if: &'static str,
) -> Rule {
    Rule { command, least: min_role, approver_if, persons_if: multi_approval_if }
}

const AFFECTS_GUARDED_SCENARIO: &str = "it changes what a scenario with `approvals` changes";

/// The rules of all commands. Operators may restrain the daemon and report completed work; commands that could lead to
/// an action require an approver.
///
/// A new rule goes to the end, because [`RULES`] is the start of this list.
pub(crate) const ALL_RULES: &[Rule] = &[
    rule("pause", Role::Operator, "", ""),
    rule(
        "resume",
        Role::Operator,
        "somebody else paused, and the daemon could then act without approval, or continue a run",
        "somebody else paused, and a scenario with `approvals` could then act without approval",
    ),
    rule("pause_run", Role::Operator, "", ""),
    rule("resume_run", Role::Operator, "somebody else paused the run", ""),
    rule("start_maintenance", Role::Operator, "it shortens a window that somebody else set", ""),
    rule("end_maintenance", Role::Operator, "somebody else set the window", ""),
    rule(
        "mode",
        Role::Operator,
        "the mode is less strict than the one in force",
        "a scenario with `approvals` could then act without approval, or sooner",
    ),
    rule("ack", Role::Operator, "", ""),
    rule("declare", Role::Operator, "", ""),
    rule("close", Role::Operator, "", ""),
    rule("approve", Role::Approver, "", "its scenario has `approvals`, or changes what one with `approvals` changes"),
    rule("answer_many", Role::Approver, "", "as for `approve`"),
    rule("deny", Role::Approver, "", ""),
    rule("ack_event", Role::Operator, "", ""),
    rule("approve_event", Role::Approver, "", "as for `approve`, for each service"),
    rule("deny_event", Role::Approver, "", ""),
    rule("retry_steps", Role::Operator, "", ""),
    rule("skip_steps", Role::Approver, "", ""),
    rule("approve_steps", Role::Approver, "", ""),
    rule("resume_runs", Role::Operator, "somebody else paused one of the runs", ""),
    rule("failover", Role::Approver, "", AFFECTS_GUARDED_SCENARIO),
    rule("failback", Role::Approver, "", AFFECTS_GUARDED_SCENARIO),
    rule("switchover", Role::Approver, "", AFFECTS_GUARDED_SCENARIO),
    rule("reprotect", Role::Approver, "", AFFECTS_GUARDED_SCENARIO),
    rule("execute", Role::Approver, "", AFFECTS_GUARDED_SCENARIO),
    rule("drill", Role::Approver, "", ""),
    rule("abort", Role::Operator, "", ""),
    rule("step_retry", Role::Operator, "", ""),
    rule("step_skip", Role::Approver, "", ""),
    rule("step_approve", Role::Approver, "", ""),
    rule("step_done", Role::Operator, "", ""),
    rule("duty_done", Role::Operator, "", ""),
    rule("grade", Role::Operator, "", ""),
    rule("hand_over", Role::Operator, "", ""),
    rule("lead_without_cluster", Role::Approver, "", "a run of a scenario with `approvals` would continue"),
    rule("token_create", Role::Operator, "the token is for an approver", ""),
    rule("token_revoke", Role::Operator, "", ""),
    rule("sign_in", Role::Viewer, "", ""),
    rule("sign_out", Role::Viewer, "", ""),
    rule("deny_orders", Role::Approver, "", ""),
    rule("move_after", Role::Approver, "", AFFECTS_GUARDED_SCENARIO),
];

#[doc(hidden)]
impl OperatorCommand {
    /// Returns the rule for `command`. A command that is not in the table requires an approver.
    pub fn rule(&self) -> Rule {
        let name = self.name();
        ALL_RULES.iter().copied().find(|rule| rule.command == name).unwrap_or(rule(name, Role::Approver, "", ""))
    }
}

/// The user who has issued a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'a> {
    /// The identity that the journal records, such as `ann (uid 1000)`.
    pub(crate) by: &'a str,
    pub(crate) role: Role,
}

/// Proof that a user may issue a command. The functions that execute commands require it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Authorized<'a> {
    by: &'a str,
    role: Role,
    /// True if `by` names all the approvers that the command needs.
    is_quorum: bool,
}

impl<'a> Authorized<'a> {
    /// Acts for the approvers of a move whose turn has come.
    pub(crate) fn by_approvers_of(queued: &'a QueuedMove) -> Self {
        Self { by: &queued.by, role: Role::Approver, is_quorum: true }
    }

    /// Checks the role against the table. `elevation_reason` is set if the command could lead to an unapproved action,
    /// which requires an approver.
    ///
    /// # Errors
    /// Fails if the role is insufficient.
    pub(crate) fn check(
        Caller { by, role }: Caller<'a>,
        command: &OperatorCommand,
        elevation_reason: Option<&str>,
    ) -> Result<Self, Refusal> {
        let needed = if elevation_reason.is_some() { Role::Approver } else { command.rule().least };
        if role >= needed {
            return Ok(Self { by, role, is_quorum: false });
        }
        let reason = elevation_reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        let fix = format!("ask one, or have the name added to `{}` under [control] and reload", needed.list());
        let by = display_name(by);
        Err(refuse(RefusalCode::Role, format!("{by} is {role}; this needs {needed}{reason}; {fix}")))
    }

    /// Returns the user's name, for messages.
    pub(crate) fn name(self) -> &'a str {
        display_name(self.by)
    }

    /// Returns the user's name with the details of the credential, for records by which approvals are counted.
    pub(crate) fn identity(self) -> &'a str {
        self.by
    }

    /// Checks that the user can be one of `required` approvers of `change`.
    ///
    /// # Errors
    /// Fails for a program's token if more than one approver is required.
    pub(crate) fn require_person(self, required: u32, change: &str) -> Result<(), Refusal> {
        if required <= 1 || !is_program(self.by) {
            return Ok(());
        }
        let message = format!(
            "{change} needs {required} approvers, and {self} is a program's token, which does not count: sign in, use \
             your signed link, or use a token from `failoverd token create --for NAME`"
        );
        Err(refuse(RefusalCode::Guard, message))
    }

    /// Returns the user's role.
    pub(crate) fn role(self) -> Role {
        self.role
    }
}

impl fmt::Display for Authorized<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Proof that enough distinct users requested the same action. Every manual run requires it.
#[derive(Debug)]
pub(crate) struct ApprovalQuorum(String);

impl ApprovalQuorum {
    /// Returns `None` if fewer than `required` distinct users agree. `earlier` lists the users who requested the action
    /// before `user`.
    pub(crate) fn try_new(user: Authorized<'_>, earlier: &[&str], required: u32) -> Option<Self> {
        let mut distinct: Vec<&str> = Vec::new();
        for name in earlier.iter().copied().chain([user.by]) {
            if !distinct.iter().any(|other| is_same_person(other, name)) {
                distinct.push(name);
            }
        }
        let names: Vec<&str> = distinct.into_iter().map(display_name).collect();
        (user.is_quorum || names.len() >= required as usize).then(|| Self(join_names(&names)))
    }

    /// Returns the users' names, for the journal.
    pub(crate) fn into_names(self) -> String {
        self.0
    }
}

/// Formats names as `ann`, `ann and bob` or `ann, bob and cid`.
pub(crate) fn join_names(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [name] => (*name).to_owned(),
        [init @ .., last] => format!("{} and {last}", init.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insufficient_role_is_rejected() {
        let viewer = Authorized::check(Caller { by: "ann", role: Role::Viewer }, &OperatorCommand::Pause, None);
        assert!(viewer.is_err_and(|reason| reason.code == "role" && reason.message.contains("`operators`")));
        let operator = Caller { by: "ann", role: Role::Operator };
        assert!(Authorized::check(operator, &OperatorCommand::Resume, None).is_ok());
        let elevated = Authorized::check(operator, &OperatorCommand::Resume, Some("bob paused"));
        assert!(elevated.is_err_and(|reason| reason.message.contains("needs approver: bob paused")));
    }

    #[test]
    fn same_person_counts_once() {
        let ann = Authorized::check(Caller { by: "ann (uid 1)", role: Role::Approver }, &OperatorCommand::Pause, None)
            .expect("she may");
        assert!(ApprovalQuorum::try_new(ann, &["Ann (signed link)"], 2).is_none());
        assert_eq!(
            ApprovalQuorum::try_new(ann, &["bob"], 2).map(ApprovalQuorum::into_names).as_deref(),
            Some("bob and ann (uid 1)")
        );
    }
}
