//! Replies about the daemon as a whole: its leadership, its mode and its journal.

use std::fmt;

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::{Internal, NotLeading, NotNow, State};
use crate::model::{Mode, RefusalCode, RunId, VantageId};
use crate::wording::list_names;
use crate::wording::worded::Worded;

/// Why this daemon cannot take a command, or cannot give up or take the lead.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DaemonRefusal<'a> {
    NoCluster,
    HandOverWithoutStore,
    ChangeInFlight {
        run: &'a RunId,
    },
    JournalNotWritable,
    /// The command's record does not follow from the journal's state.
    RecordRejected {
        reason: &'a dyn Worded,
    },
    FollowerCannotWrite,
    StoreAnswers,
    /// Unlike other commands, this one is refused while it waits, because an answer would make the daemon lead.
    LeadNeedsMoreApprovers {
        state: &'a dyn Worded,
    },
    OtherLeads {
        member: &'a VantageId,
        leader: &'a VantageId,
    },
    NoLeaderWithoutStore {
        member: &'a VantageId,
    },
    NoLeaderYet {
        member: &'a VantageId,
    },
}

impl RefusalFact for DaemonRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::NoCluster => {
                (NotNow, "this daemon is not in a cluster: there is no member to hand over to".to_owned())
            }
            Self::HandOverWithoutStore => (NotNow, "the lead cannot be handed over until etcd is back".to_owned()),
            Self::ChangeInFlight { run } => {
                (NotNow, format!("a step of run {run} is being applied: try again when it is done"))
            }
            Self::JournalNotWritable => (State, "the journal cannot be written; see `failoverd status`".to_owned()),
            Self::RecordRejected { reason } => (NotNow, format!("the command does not apply now: {reason}")),
            Self::FollowerCannotWrite => (NotLeading, "this member is not the leader".to_owned()),
            Self::StoreAnswers => {
                (NotNow, "etcd answered a moment ago: repeat the command after `etcd.ttl`".to_owned())
            }
            Self::LeadNeedsMoreApprovers { state } => (NotNow, state.to_string()),
            Self::OtherLeads { member, leader } => {
                (NotLeading, format!("{member} does not lead; {leader} is the leader: send the command there"))
            }
            Self::NoLeaderWithoutStore { member } => (
                NotLeading,
                format!(
                    "{member} does not lead; there is no leader, because etcd cannot be used: `failoverd failover \
                     SERVICE --without-cluster` works without it"
                ),
            ),
            Self::NoLeaderYet { member } => (
                NotLeading,
                format!(
                    "{member} does not lead; there is no leader: wait for the election, or see `failoverd members`"
                ),
            ),
        }
    }
}

/// The result of a command to this daemon.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DaemonAnswer<'a> {
    AlreadyLeads { member: &'a VantageId },
    StepsDown { member: &'a VantageId, successor: Option<&'a VantageId> },
    ModeSet { mode: Option<Mode>, configured: Mode, unapproved: &'a [&'a str], runs: &'a RunsInAlertOnly<'a> },
    LeadsWithoutCluster { member: &'a VantageId, by: &'a str },
}

impl AnswerFact for DaemonAnswer<'_> {}

impl fmt::Display for DaemonAnswer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::AlreadyLeads { member } => write!(f, "{member} leads already"),
            Self::StepsDown { member, successor } => {
                write!(f, "{member} steps down; {} takes over", successor.map_or("another member", VantageId::as_str))
            }
            Self::ModeSet { mode, configured, unapproved, runs } => {
                match mode {
                    Some(mode) => {
                        write!(f, "mode is {mode} until it is set again; a scenario's own mode can only be stricter")?
                    }
                    None => write!(f, "mode is the configuration's again: {configured}")?,
                }
                if !unapproved.is_empty() {
                    write!(f, "; this does not approve an open request: failoverd approve {}", unapproved.join(", "))?;
                }
                write!(f, "{runs}")
            }
            Self::LeadsWithoutCluster { member, by } => write!(f, "{member} leads without the cluster, for {by}"),
        }
    }
}

/// The handler that has received another command than its own, which is a bug.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WrongHandler {
    ApproveEvent,
    Declare,
    Failover,
    Execute,
    Reprotect,
}

impl RefusalFact for WrongHandler {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::ApproveEvent => (Internal, "the command does not approve an event".to_owned()),
            Self::Declare => (Internal, "nothing is declared".to_owned()),
            Self::Failover => (Internal, "no failover".to_owned()),
            Self::Execute => (Internal, "no plan to run".to_owned()),
            Self::Reprotect => (Internal, "no reprotect".to_owned()),
        }
    }
}

/// What mode alert-only does to the active runs. It is shown in lines that follow the answer.
#[derive(Debug, Default)]
pub(crate) struct RunsInAlertOnly<'a> {
    pub(crate) stopping: Vec<&'a str>,
    pub(crate) continuing: Vec<&'a str>,
}

impl fmt::Display for RunsInAlertOnly<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stopping, continuing } = self;
        if stopping.is_empty() && continuing.is_empty() {
            return Ok(());
        }
        if !stopping.is_empty() {
            write!(
                f,
                "\nRuns that stop before they fence, promote or route: {}",
                list_names(stopping.iter().copied())
            )?;
        }
        if !continuing.is_empty() {
            write!(f, "\nRuns that have begun and continue: {}", list_names(continuing.iter().copied()))?;
        }
        f.write_str("\n`failoverd abort --all` ends those that are not past their point of no return")
    }
}
