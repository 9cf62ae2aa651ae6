//! Translates entries between the earlier formats and the working types.

use super::changes::{
    ChangeOfEvent, MaintenanceChange, ResizeChange, RoleChange, TokenChange, command_entry, decode_change,
};
use super::entry::Entry;
use super::messages::{decode_abort, decode_newer_epoch, decode_request_reason, encode_abort, encode_request_reason};
use crate::{HumanDuration, JournalEntry};

/// The name under which a cluster pauses itself after a member's standalone mode.
const CLUSTER: &str = "the cluster (a member led without it)";

/// Returns what an entry of an earlier format means.
#[doc(hidden)]
pub fn decode(entry: Entry) -> Result<JournalEntry, serde_json::Error> {
    Ok(decode_change(&entry)?.unwrap_or_else(|| entry.into()))
}

// A command record may hold a change, which can fail to parse. So use `decode`, and not `into`.
crate::released_view! {
    Entry of JournalEntry;
    same {
        DaemonStarted { version },
        LeaderChanged { member, term, epoch, more },
        ModeSet { mode, by, bound },
        Resumed { by },
        ExtentSeen { incident, extent },
        ReplicationSeen { incident, replication },
        IncidentAcknowledged { incident, by },
        Decided { incident, decision, choice, outlook },
        ApprovalAnswered { incident, by, approved, plan_hash, epoch, allow_data_loss, loss_shown, predicted },
        Escalated { incident, after, to },
        Unanswered { incident, within },
        DutiesTaken { incident, duties },
        DutyReminded { incident, duty },
        DutyDone { incident, duty, by, note },
        IncidentGraded { incident, grade, by, note },
        IncidentClosed { incident, why },
        StepIntent { run, step, attempt, epoch, promotes, before },
        StepApplied { run, step, attempt, outcome },
        StepUnparked { run, step, by, accepted },
        StepEnded { run, step, end, took },
        CompensationIntent { run, step, epoch },
        CompensationEnded { run, step, outcome },
        RunEnded { run, result },
        LossMeasured { run, divergence, underpredicted },
        DrillJudged { run, verdict, took },
        RunPaused { run, by },
        RunResumed { run, by },
        RunSetAside { run, by },
        RunTakenUp { run, epoch },
        DrillMissed { plan, target, due, why },
        BudgetChanged { scenario, fits, budget, rto },
    }
    to_view {
        JournalEntry::IncidentOpened {
            incident, scenario, severity, outage_start, votes, replication, extent, objectives, declared, replaces: _,
        } => Entry::IncidentOpened {
            incident, scenario, severity, outage_start, votes, replication, extent, objectives, declared,
        },
        JournalEntry::Paused { after_standalone: true, .. } => Entry::Paused { by: CLUSTER.to_owned() },
        JournalEntry::Paused { by, after_standalone: false } => Entry::Paused { by },
        JournalEntry::ApprovalAsked { incident, plan_hash, epoch, until, reason } => {
            let without_quorum = reason.map(encode_request_reason);
            Entry::ApprovalAsked { incident, plan_hash, epoch, until, without_quorum }
        }
        JournalEntry::StatusUpdated { incident, after, late, missed } => {
            Entry::StatusUpdated { incident, after, late, missed, told: None }
        }
        JournalEntry::CustomersNotified { incident, stage, last_update } => {
            let late = HumanDuration::ZERO;
            Entry::StatusUpdated { incident, after: last_update, late, missed: 0, told: Some(stage) }
        }
        JournalEntry::RunStarted {
            purpose, run, incident, scenario, service, epoch, votes, outage_start, rto, predicted_loss,
            predicted_writes, replication, plan_hash, plan, run_kind,
        } => Entry::RunStarted {
            trigger: purpose.into(), run, incident, scenario, service, epoch, votes, outage_start, rto,
            predicted_loss, predicted_writes, replication, plan_hash, plan, run_kind,
        },
        JournalEntry::RunAborting { run, cause, compensate } => {
            Entry::RunAborting { run, by: encode_abort(&cause), compensate }
        }
        JournalEntry::StepParked { run, step, reason, guard, recheck, newer_epoch: _ } => {
            Entry::StepParked { run, step, reason, guard, recheck }
        }
        JournalEntry::Command { by, command, result, orders: _ } => command_entry(by, command, result),
        JournalEntry::RolesChanged { service, roles } => {
            RoleChange::Roles { service, roles: Box::new((*roles).into()) }.into_entry()
        }
        JournalEntry::ResizesChanged { service, pending } => ResizeChange { service, pending }.into_entry(),
        JournalEntry::IncidentRetargeted { incident, scenario, plan } => {
            RoleChange::Retargeted { incident, scenario, plan }.into_entry()
        }
        JournalEntry::StrandedWritesChecked { incident, summary } => {
            RoleChange::Stranded { incident, summary }.into_entry()
        }
        JournalEntry::TargetReset { role } => RoleChange::TargetReset { role }.into_entry(),
        JournalEntry::EpochsSkipped { through } => RoleChange::EpochsSkipped { through }.into_entry(),
        JournalEntry::MaintenanceStarted { by, window, .. } => MaintenanceChange::Started(window).into_entry(by),
        JournalEntry::MaintenanceEnded { by, scope, .. } => MaintenanceChange::Ended(scope).into_entry(by),
        JournalEntry::EventChanged { by, event, change } => ChangeOfEvent { event, change }.into_entry(by),
        JournalEntry::TokenCreated { by, token } => TokenChange::Created(token).into_entry(by),
        JournalEntry::TokenRevoked { by, name } => TokenChange::Revoked(name).into_entry(by),
        JournalEntry::SignedOut { by, session, until } => TokenChange::SignedOut { session, until }.into_entry(by),
    }
    from_view {
        Entry::IncidentOpened {
            incident, scenario, severity, outage_start, votes, replication, extent, objectives, declared,
        } => JournalEntry::IncidentOpened {
            incident, scenario, severity, outage_start, votes, replication, extent, objectives, declared, replaces: None,
        },
        Entry::Paused { by } => JournalEntry::Paused { after_standalone: by == CLUSTER, by },
        Entry::ApprovalAsked { incident, plan_hash, epoch, until, without_quorum } => {
            let reason = without_quorum.map(decode_request_reason);
            JournalEntry::ApprovalAsked { incident, plan_hash, epoch, until, reason }
        }
        Entry::StatusUpdated { incident, after, told: Some(stage), .. } => {
            JournalEntry::CustomersNotified { incident, stage, last_update: after }
        }
        Entry::StatusUpdated { incident, after, late, missed, told: None } => {
            JournalEntry::StatusUpdated { incident, after, late, missed }
        }
        Entry::RunStarted {
            trigger, run, incident, scenario, service, epoch, votes, outage_start, rto, predicted_loss,
            predicted_writes, replication, plan_hash, plan, run_kind,
        } => JournalEntry::RunStarted {
            purpose: trigger.decode(&plan.name), run, incident, scenario, service, epoch, votes, outage_start, rto,
            predicted_loss, predicted_writes, replication, plan_hash, plan, run_kind,
        },
        Entry::RunAborting { run, by, compensate } => {
            JournalEntry::RunAborting { run, cause: decode_abort(&by), compensate }
        }
        Entry::StepParked { run, step, reason, guard, recheck } => {
            JournalEntry::StepParked { newer_epoch: decode_newer_epoch(&reason), run, step, reason, guard, recheck }
        }
        Entry::Command { by, command, result } => JournalEntry::Command { by, command, result, orders: Vec::new() },
    }
}
