//! Replies to the commands for services with several regions: `failover SERVICE@REGION`, `switchover` and `reprotect`.

use std::fmt;
use std::time::Duration;

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::{BadParameters, CallInFlight, Guard, Internal, NotFound, NotNow};
use crate::model::{Hold, PlanName, ProbeName, RefusalCode, RegionName, RunId, ScenarioName, ServiceName};
use crate::wording::advice::{Advice, CommandLine, Cost};
use crate::wording::bound::format_bound;
use crate::wording::conflicts::UnsafeSource;
use crate::wording::guards::NotAdmitted;
use crate::wording::headline::optional;
use crate::wording::placement::{StandbyFact, SwitchoverObstacle};

/// Why a command that moves or reprotects a service is refused.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MoveRefusal<'a> {
    RegionIsActive {
        service: &'a str,
        region: &'a RegionName,
    },
    NoSuchRegion {
        service: &'a str,
        region: &'a RegionName,
        standbys: &'a [&'a str],
    },
    RegionNotNamed {
        service: &'a str,
    },
    DoesNotRunThere {
        service: &'a ServiceName,
        region: &'a RegionName,
    },
    ReprotectPlanRunDirectly {
        plan: &'a PlanName,
        service: &'a ServiceName,
    },
    FencesLastWriter {
        plan: &'a PlanName,
        service: &'a ServiceName,
        from: &'a RegionName,
        to: &'a RegionName,
    },
    ActiveRegionDown {
        service: &'a ServiceName,
        region: &'a RegionName,
        choices: &'a Advice,
    },
    NoPromotingPlan {
        service: &'a ServiceName,
        region: &'a RegionName,
    },
    NoActiveRegion {
        service: &'a ServiceName,
    },
    LeavesWritesBehind {
        holder: &'a RegionName,
        chosen: &'a RegionName,
        loss: Option<Duration>,
        command: CommandLine<'a>,
    },
    ForeignDatabase {
        service: &'a ServiceName,
        to: &'a RegionName,
    },
    BeingOverwritten {
        service: &'a ServiceName,
        to: &'a RegionName,
    },
    DatabaseDown {
        probe: &'a ProbeName,
        to: &'a RegionName,
        command: CommandLine<'a>,
    },
    ReplacedRunInCall {
        run: &'a RunId,
    },
    ReplacedRunEnding {
        run: &'a RunId,
    },
    StandbyAbsent {
        standby: &'a RegionName,
        state: StandbyFact<'a>,
    },
    NoReprotectPlan {
        standby: &'a RegionName,
        scenario: &'a ScenarioName,
    },
    ReprotectNotAdmitted {
        standby: &'a RegionName,
        reason: &'a NotAdmitted,
    },
    ReprotectUnsafe {
        standby: &'a RegionName,
        reason: &'a UnsafeSource,
    },
    ServiceOrRegionNeeded,
    NoStandbyRegion,
    CannotSwitchOver {
        service: &'a ServiceName,
        to: &'a RegionName,
        obstacle: &'a SwitchoverObstacle<'a>,
    },
    SharesWithExcepted {
        service: &'a ServiceName,
        other: &'a ServiceName,
        shared: &'a str,
    },
    RegionCannotBeLeft {
        refusals: &'a [String],
    },
    NoServiceInRegion {
        region: &'a RegionName,
    },
}

impl RefusalFact for MoveRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::RegionIsActive { service, region } => (NotNow, format!("{region} is the active region of {service}")),
            Self::NoSuchRegion { service, region, standbys } => (
                NotFound,
                format!("{service} has no region {region}; its standby regions are: {}", standbys.join(", ")),
            ),
            Self::RegionNotNamed { service } => (BadParameters, format!("name the region too: {service}@REGION")),
            Self::DoesNotRunThere { service, region } => {
                (Guard, format!("{service} does not run in {region}; see `failoverd services`"))
            }
            Self::ReprotectPlanRunDirectly { plan, service } => (
                Guard,
                format!("plan {plan} overwrites a region of {service}; run it with `failoverd reprotect {service}`"),
            ),
            Self::FencesLastWriter { plan, service, from, to } => (
                Guard,
                format!(
                    "plan {plan} would stop the writes of {service} in {to}, and {from} does not serve in its \
                     place. To move the service, run `failoverd switchover {service}`"
                ),
            ),
            Self::ActiveRegionDown { service, region, choices } => {
                (Guard, format!("{service} does not answer in {region}{choices}"))
            }
            Self::NoPromotingPlan { service, region } => {
                (Guard, format!("no scenario of {service} has a plan that promotes {region}; add one"))
            }
            Self::NoActiveRegion { service } => {
                (NotFound, format!("{service} has no active region; see `failoverd services`"))
            }
            Self::LeavesWritesBehind { holder, chosen, loss, command } => {
                let amount = match loss {
                    Some(span) => format!("up to {} of them", format_bound(span)),
                    None => "a loss of unknown size".to_owned(),
                };
                (Guard, format!("{holder} may have writes that {chosen} lacks. To accept {amount}: {command}"))
            }
            Self::ForeignDatabase { service, to } => (
                Guard,
                format!("the database in {to} is not a copy of that of {service}: it belongs to another cluster"),
            ),
            Self::BeingOverwritten { service, to } => (
                NotNow,
                format!(
                    "{service} cannot run in {to} while a reprotect overwrites a database there. Repeat the command when that has ended; `failoverd status` shows its progress"
                ),
            ),
            Self::DatabaseDown { probe, to, command } => {
                (Guard, format!("{probe} is down. To run in {to} without that database and its data: {command}"))
            }
            Self::ReplacedRunInCall { run } => (
                CallInFlight,
                format!("run {run} waits for the outcome of a call; repeat the command when it has ended"),
            ),
            Self::ReplacedRunEnding { run } => {
                (NotNow, format!("run {run} has been aborted and is ending; repeat the command when it has ended"))
            }
            Self::StandbyAbsent { standby, state } => {
                (NotNow, format!("{state}; `--region {standby}` starts the reprotect anyway"))
            }
            Self::NoReprotectPlan { standby, scenario } => {
                (Guard, format!("{standby} cannot be reprotected: scenario {scenario} has no usable `reprotect` plan"))
            }
            Self::ReprotectNotAdmitted { standby, reason: NotAdmitted::Hold(Hold::RunActive { run }) } => (
                Guard,
                format!(
                    "{standby} cannot be reprotected: run {run} is active. Repeat the command when it has ended; \
                     `failoverd runs {run}` shows its progress"
                ),
            ),
            Self::ReprotectNotAdmitted { standby, reason } => {
                (Guard, format!("{standby} cannot be reprotected: {reason}"))
            }
            Self::ReprotectUnsafe { standby, reason } => (Guard, format!("{standby} cannot be reprotected: {reason}")),
            Self::ServiceOrRegionNeeded => (BadParameters, "name either a service or a region".to_owned()),
            Self::NoStandbyRegion => (Internal, "the service has no standby region".to_owned()),
            Self::CannotSwitchOver { service, to, obstacle } => {
                (Guard, format!("{service} cannot be switched over to {to}: {obstacle}"))
            }
            Self::SharesWithExcepted { service, other, shared } => {
                (Guard, format!("{service} cannot move without {other}, which shares its {shared}"))
            }
            Self::RegionCannotBeLeft { refusals } => (
                Guard,
                format!(
                    "nothing was moved, because {}. To leave a service out, add `--except SERVICE`",
                    abbreviate(refusals, "; ")
                ),
            ),
            Self::NoServiceInRegion { region } => {
                (NotFound, format!("no service with `regions` runs in {region}; see `failoverd services`"))
            }
        }
    }
}

/// The result of a command that moves or reprotects a service.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MoveAnswer<'a> {
    AlreadyPrimary {
        service: &'a ServiceName,
        region: &'a RegionName,
    },
    AlreadyReturning {
        run: &'a RunId,
        region: &'a RegionName,
    },
    TakesAlongAgain {
        run: &'a RunId,
        region: &'a RegionName,
        services: &'a [&'a str],
    },
    Stays {
        run: &'a RunId,
        service: &'a ServiceName,
        region: &'a RegionName,
        cost: &'a Cost,
    },
    AllStandbys {
        service: &'a ServiceName,
    },
    Reprotecting {
        run: &'a RunId,
        standby: &'a RegionName,
        active: &'a RegionName,
        then: &'a [&'a str],
    },
    AlreadyThere {
        service: &'a ServiceName,
        to: &'a RegionName,
    },
    SwitchingOver {
        run: &'a RunId,
        service: &'a ServiceName,
        from: &'a RegionName,
        to: &'a RegionName,
        others: &'a [&'a str],
    },
    LeavingRegion {
        region: &'a RegionName,
        moves: &'a [(&'a ServiceName, &'a RegionName)],
    },
}

impl AnswerFact for MoveAnswer<'_> {}

impl fmt::Display for MoveAnswer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::AlreadyPrimary { service, region } => write!(f, "{region} is the primary of {service} already"),
            Self::AlreadyReturning { run, region } => write!(f, "run {run} is making {region} the primary already"),
            Self::TakesAlongAgain { run, region, services } => {
                let (names, go) = (abbreviate(services, ", "), if services.len() == 1 { "goes" } else { "go" });
                write!(f, "run {run} is making {region} the primary, and {names} {go} along again")
            }
            Self::Stays { run, service, region, cost } => {
                write!(f, "run {run} started: {service} stays in {region}, {cost}")
            }
            Self::AllStandbys { service } => write!(f, "every other region of {service} is a standby already"),
            Self::Reprotecting { run, standby, active, then } => {
                write!(f, "run {run} started: {standby} becomes a standby of {active}")?;
                then.iter().try_for_each(|region| write!(f, ", then {region}"))
            }
            Self::AlreadyThere { service, to } => write!(f, "{service} already runs in {to}"),
            Self::SwitchingOver { run, service, from, to, others } => {
                let others = (!others.is_empty()).then(|| abbreviate(others, ", "));
                write!(
                    f,
                    "run {run} started: {service} moves from {from} to {to}{}",
                    optional(", together with ", others, "")
                )
            }
            Self::LeavingRegion { region, moves } => {
                let moves: Vec<String> = moves.iter().map(|(service, to)| format!("{service} to {to}")).collect();
                write!(f, "moving out of {region}, dependencies first: {}", abbreviate(&moves, ", "))
            }
        }
    }
}

/// Maximum number of services that a reply names.
const MAX_LISTED_SERVICES: usize = 10;

fn abbreviate(items: &[impl fmt::Display], separator: &str) -> String {
    let listed: Vec<String> = items.iter().take(MAX_LISTED_SERVICES).map(ToString::to_string).collect();
    match items.len().saturating_sub(MAX_LISTED_SERVICES) {
        0 => listed.join(separator),
        more => format!("{}{separator}and {more} more", listed.join(separator)),
    }
}
