//! Words the choices of a service for operators: the cheapest first, each with its cost and its command.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::deadline::loss_near_rpo;
use crate::decide::guards::target::data_loss_hold;
use crate::decide::placement::amount::Amount;
use crate::decide::placement::choices::{Choice, Obstacle, choice, choices};
use crate::decide::placement::decision::Conflict;
use crate::decide::placement::observe::control::{other_daemon, unknown_epoch};
use crate::decide::placement::observe::servers::missing_databases;
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::situation::{
    ACTIVE, Data, Database, Move, MoveStage, RegionId, Replication, Router, Situation, Traffic, Writes,
};
use crate::decide::policy::effective_mode;
use crate::decide::regions::source::check_source;
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::event::Command;
use crate::journal::state::run::RunLedger;
use crate::model::time_format::{allowance_for, format_span, with_growth};
use crate::model::{Hold, HumanDuration, Mode, Now, ServiceName};
use crate::report::view::ChoiceView;

/// The allowance for a loss that is unknown, and the margin for one that still grows.
const OPEN_ALLOWANCE: Duration = Duration::from_hours(1);

/// A choice that a command carries out.
struct Offer {
    region: RegionId,
    /// The region and the cost, as the beginning of a sentence.
    summary: String,
    remedy: Remedy,
}

#[derive(Clone, Copy)]
enum Remedy {
    Failover { allowance: Option<Duration> },
    Reprotect { discard: bool },
}

impl Remedy {
    fn command_line(self, assessment: &Assessment<'_>, region: RegionId) -> String {
        let service = assessment.service();
        match self {
            Self::Reprotect { discard } => {
                format!("`failoverd reprotect {service}{}`", if discard { " --discard" } else { "" })
            }
            Self::Failover { allowance } => {
                let option = match allowance.map(|loss| loss.as_secs()) {
                    None => String::new(),
                    Some(seconds @ 0..60) => format!(" --allow-data-loss {seconds}s"),
                    Some(seconds) if seconds % 3_600 == 0 => format!(" --allow-data-loss {}h", seconds / 3_600),
                    Some(seconds) => format!(" --allow-data-loss {}m", seconds / 60),
                };
                format!("`failoverd failover {service}@{}{option}`", assessment.name(region))
            }
        }
    }
}

impl Offer {
    fn sentence(&self, assessment: &Assessment<'_>) -> String {
        format!("{}: {}", self.summary, self.remedy.command_line(assessment, self.region))
    }
}

/// Returns the choices of a service that is down, in conflict or being moved.
pub(crate) fn choice_views(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> Vec<ChoiceView> {
    let directions = active_directions(inputs.settings, inputs, service);
    let is_in_question = inputs.ledger.roles.get(service).is_some_and(|roles| roles.conflict.is_some())
        || open_incident(inputs, &directions).is_some()
        || inputs.ledger.active_run_of(service).is_some_and(RunLedger::is_parked);
    let assessment = is_in_question.then(|| assess(inputs.settings, inputs, now, service)).flatten();
    let Some(assessment) = assessment.filter(|assessment| takes_commands(inputs, assessment)) else {
        return Vec::new();
    };
    let view = |offer: Offer| {
        let region = assessment.name(offer.region).clone();
        let command = match offer.remedy {
            Remedy::Reprotect { discard } => Command::Reprotect { service: service.clone(), region: None, discard },
            Remedy::Failover { allowance } => Command::Failover {
                scenario: format!("{service}@{region}").as_str().into(),
                allow_data_loss: allowance.map(HumanDuration),
            },
        };
        ChoiceView { service: service.clone(), region, sentence: offer.sentence(&assessment), command }
    };
    offers(inputs, now, &assessment).into_iter().map(view).collect()
}

/// Returns the sentences on the choices, each after a full stop, to end a page with.
pub(crate) fn describe_choices(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> String {
    assess(inputs.settings, inputs, now, service)
        .filter(|assessment| takes_commands(inputs, assessment))
        .map(|assessment| list_offers(inputs, now, &assessment))
        .unwrap_or_default()
}

/// Adds the other choices to the sentence with the command that carries out a failover in this direction.
pub(crate) fn with_other_choices(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, remedy: String) -> String {
    let assessment = assess(inputs.settings, inputs, now, direction.service());
    let Some(assessment) = assessment.filter(|assessment| takes_commands(inputs, assessment)) else {
        return format!(". {remedy}");
    };
    let offers = offers(inputs, now, &assessment);
    let is_own = |offer: &Offer| Some(offer.region) == assessment.target_of(direction);
    let unlisted = (!offers.iter().any(is_own)).then(|| remedy.clone());
    let listed = offers.iter().map(|offer| if is_own(offer) { remedy.clone() } else { offer.sentence(&assessment) });
    unlisted.into_iter().chain(listed).flat_map(|sentence| [". ".to_owned(), sentence]).collect()
}

/// Returns the sentences on the choices other than the failover in this direction, for which approval is requested.
pub(crate) fn other_choices(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Vec<String> {
    let Some(assessment) = assess(inputs.settings, inputs, now, direction.service()) else { return Vec::new() };
    let offers = offers(inputs, now, &assessment).into_iter();
    let others = offers.filter(|offer| Some(offer.region) != assessment.target_of(direction));
    others.map(|offer| offer.sentence(&assessment)).collect()
}

/// Like [`describe_choices`], for a page about a run. It is empty unless the run has left its service without a
/// primary.
pub(crate) fn describe_alternatives(inputs: Inputs<'_>, now: Now, run: &RunLedger) -> String {
    let is_outage = run.has_begun_move() || inputs.ledger.open_incident(&run.scenario).is_some();
    // What follows a switchover that has undone itself is decided anew, and has its own pages.
    let is_undone = run.is_planned_switchover() && run.is_aborted_by_failure();
    if run.is_reinstatement() || (run.counts() && !run.is_recovered() && is_outage && !is_undone) {
        describe_choices(inputs, now, &run.service)
    } else {
        String::new()
    }
}

/// Adds the alternatives to the text about a stopped run, which names the run's own commands. Someone in a hurry runs
/// the first command, so the alternatives come first if the move is no longer needed or cannot reach the clients.
pub(crate) fn with_alternatives(inputs: Inputs<'_>, now: Now, run: &RunLedger, stop: &str) -> String {
    let (alternatives, service) = (describe_alternatives(inputs, now, run), &run.service);
    let assessment = assess(inputs.settings, inputs, now, service).filter(|_| !alternatives.is_empty());
    let summary = assessment.and_then(|assessment| {
        let (situation, active) = (&assessment.situation, assessment.name(ACTIVE));
        let to = situation.current_move()?.to;
        match choices(situation).first()? {
            best if best.region != ACTIVE || best.obstacle.is_some() => None,
            _ if situation.serves(ACTIVE) => Some(format!("{service} serves in {active}")),
            _ if choice(situation, to).obstacle == Some(Obstacle::Router) => {
                Some(format!("the clients of {service} cannot be moved from {active}"))
            }
            _ => None,
        }
    });
    match summary {
        Some(summary) => format!("{summary}{alternatives}. What has stopped the run: {stop}"),
        None => format!("{stop}{alternatives}"),
    }
}

/// Describes a conflict that a region shows, with the choices that resolve it.
pub(crate) fn describe_conflict(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    (conflict, region): (Conflict, RegionId),
) -> String {
    let (service, active, other) = (assessment.service(), assessment.name(ACTIVE), assessment.name(region));
    let epoch = unknown_epoch(inputs.ledger, service).unwrap_or_default();
    let problem = match conflict {
        Conflict::OtherDaemon => {
            return format!(
                "another daemon, {}, manages the same database with a state of its own, so this one changes nothing. \
                 Stop one of them, or make them members of one cluster. If it was lost with its region: `failoverd \
                 failover {}`",
                other_daemon(inputs.ledger, service).unwrap_or_default(),
                assessment.direction(region).scenario.label()
            );
        }
        Conflict::UnknownEpoch if !inputs.status.can_skip_epochs() => {
            return format!(
                "a target holds epoch {epoch}, so the state is older than the servers. It cannot be adopted until \
                 every member of the cluster is upgraded"
            );
        }
        Conflict::WritableStandby => {
            return format!(
                "two servers accept writes: the standby in {other} is not read-only, and what is written there is \
                 missing in {active}. Make it read-only, or run `failoverd reprotect {service}`"
            );
        }
        Conflict::TrafficUnknown => {
            return format!(
                "{other} is not made a standby, because its traffic probes do not show that clients go to {active}. If \
                 they do, run `failoverd reprotect {service}`"
            );
        }
        Conflict::UnknownEpoch => format!(
            "a target holds epoch {epoch}, so the state is older than the servers. Nothing is changed until every \
             database answers, one takes writes, and the traffic agrees"
        ),
        Conflict::ActiveLostData => format!(
            "the database in {active} is empty, older or another one: {other} has data that it lacks, and is not \
             overwritten"
        ),
        Conflict::MoveIsStuck => format!("{active} is fenced, and its clients cannot be moved to {other}"),
        Conflict::ActiveIsStandby => {
            format!("the database in the active region {active} is a standby and accepts no writes")
        }
        Conflict::ActiveIsFenced => {
            format!("the database in the active region {active} is fenced and accepts no writes")
        }
        Conflict::TwoWritable => {
            let situation = &assessment.situation;
            let with_traffic = situation.all().filter(|id| situation[*id].traffic == Traffic::Here);
            let names: Vec<&str> = with_traffic.map(|id| assessment.name(id).as_str()).collect();
            let clients =
                if names.is_empty() { String::new() } else { format!(". Clients go to {}", names.join(" and ")) };
            let why =
                if situation.is_in_window { "A maintenance window is open" } else { "Nothing proves which one serves" };
            format!(
                "the database in {other} accepts writes, but the active region is {active}. {why}, so neither is \
                 fenced{clients}"
            )
        }
        Conflict::TrafficAtStandby => format!("traffic goes to {other}, but the active region is {active}"),
    };
    problem + &list_offers(inputs, now, assessment)
}

/// Returns the region that a page offers first.
pub(crate) fn first_offer(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Option<RegionId> {
    offers(inputs, now, assessment).first().map(|offer| offer.region)
}

/// True if a command to stay in the active region has anything to do.
pub(crate) fn is_stay_contested(situation: &Situation) -> bool {
    let is_rival =
        |id: RegionId| situation[id].database == Database::Writable || situation[id].traffic == Traffic::Here;
    !situation[ACTIVE].database.can_serve() || situation.current_move().is_some() || situation.others().any(is_rival)
}

/// Returns the command that makes a region the primary, with the allowance that it needs.
pub(crate) fn failover_command(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, region: RegionId) -> String {
    failover(inputs, now, assessment, region).command_line(assessment, region)
}

fn failover(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, region: RegionId) -> Remedy {
    Remedy::Failover { allowance: allowance(inputs, now, assessment, region) }
}

fn takes_commands(inputs: Inputs<'_>, assessment: &Assessment<'_>) -> bool {
    let acts = |direction: &Direction<'_>| {
        effective_mode(inputs.settings, inputs.ledger, direction.scenario) != Mode::AlertOnly
    };
    inputs.ledger.paused.is_none() && assessment.directions.iter().all(acts)
}

fn list_offers(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> String {
    offers(inputs, now, assessment).iter().flat_map(|offer| [". ".to_owned(), offer.sentence(assessment)]).collect()
}

fn offers(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Vec<Offer> {
    let situation = &assessment.situation;
    let offer = |Choice { region, obstacle, .. }: Choice| {
        let (name, cost) = (assessment.name(region), describe_cost(assessment, region));
        let caveat = match obstacle {
            Some(Obstacle::PartMissing) => format!(" although {} is down", missing_names(inputs, assessment, region)),
            Some(_) => " although its application is not up".to_owned(),
            None => String::new(),
        };
        // The run has commands of its own, and one that has routed the traffic finishes.
        let is_left_to_run = |current: Move| {
            current.to == region || (current.stage == MoveStage::Routed && situation.serves(current.to))
        };
        let (summary, remedy) = if region == ACTIVE {
            (format!("To stay in {name}{caveat}, {cost}"), stay_remedy(inputs, now, assessment)?)
        } else if situation.current_move().is_some_and(is_left_to_run) {
            return None;
        } else {
            let record = if situation.router == Router::LeadsElsewhere { " and overwrite the record" } else { "" };
            (format!("To run in {name}{record}{caveat}, {cost}"), failover(inputs, now, assessment, region))
        };
        Some(Offer { region, summary, remedy })
    };
    choices(situation).into_iter().filter(|choice| choice.is_offered()).filter_map(offer).collect()
}

fn missing_names(inputs: Inputs<'_>, assessment: &Assessment<'_>, region: RegionId) -> String {
    let missing = missing_databases(inputs, assessment.direction(region));
    missing.iter().map(|probe| probe.as_str()).collect::<Vec<_>>().join(" and ")
}

/// Says whose writes the choice of a region gives up, and how many.
pub(crate) fn describe_cost(assessment: &Assessment<'_>, region: RegionId) -> String {
    let holders = assessment.situation.all().filter(|id| assessment.amount_only_in(*id, region) != Amount::None);
    let names = holders.map(|id| assessment.name(id).as_str()).collect::<Vec<_>>().join(" or ");
    match assessment.loss(region) {
        Amount::None => "which loses nothing".to_owned(),
        Amount::UpTo(span) => format!("without the writes that only {names} has (up to {} so far)", format_span(span)),
        Amount::Unknown => format!("without the writes that only {names} has (an unknown amount)"),
    }
}

/// Returns `reprotect` if the active region serves and another must only follow it, and otherwise `failover`.
fn stay_remedy(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Option<Remedy> {
    let situation = &assessment.situation;
    let can_rejoin = |id: RegionId| {
        let region = situation[id];
        let is_apart =
            region.database.takes_writes() || region.data == Data::Fuller || region.replication == Replication::None;
        let direction = assessment.direction(id);
        is_apart
            && region.database.answers()
            && direction.pair.reprotect.is_some()
            && check_source(inputs, now, direction).is_ok()
    };
    let has_all_traffic = situation.others().all(|id| situation[id].traffic != Traffic::Here);
    if situation.run.is_none() && has_all_traffic && situation.others().any(can_rejoin) {
        let has_lost_data = situation.others().any(|id| situation[id].data == Data::Fuller);
        return Some(Remedy::Reprotect { discard: has_lost_data });
    }
    is_stay_contested(situation).then(|| failover(inputs, now, assessment, ACTIVE))
}

/// Returns the loss that the command for a region must accept.
fn allowance(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, region: RegionId) -> Option<Duration> {
    let situation = &assessment.situation;
    let open_ended = |amount: Amount| match amount {
        Amount::UpTo(span) if span > OPEN_ALLOWANCE / 2 => allowance_for(span + OPEN_ALLOWANCE),
        _ => OPEN_ALLOWANCE,
    };
    // The writes of any region but the active one are given up only on a person's word, and may still grow.
    let is_taken =
        |id: RegionId| id != region && situation[id].database == Database::Writable && situation.has_clients(id);
    let elsewhere = situation.others().map(|id| assessment.amount_only_in(id, region)).max().unwrap_or(Amount::None);
    if elsewhere != Amount::None
        || situation.others().any(is_taken)
        || choice(situation, region).obstacle == Some(Obstacle::PartMissing)
    {
        return Some(open_ended(assessment.loss(region)));
    }
    if region == ACTIVE {
        return None;
    }
    if situation[region].lacks_of_members > Writes::WithinRpo {
        return Some(open_ended(assessment.loss(region)));
    }
    let (scenario, takes_writes) =
        (assessment.direction(region).scenario, situation[ACTIVE].database == Database::Writable);
    match data_loss_hold(inputs.monitor, scenario, now.mono, None) {
        Some(Hold::LagAboveRpo { predicted, .. }) if takes_writes => Some(open_ended(Amount::UpTo(predicted.get()))),
        Some(Hold::LagAboveRpo { predicted, .. }) if inputs.monitor.is_loss_growing(scenario, now.mono) => {
            Some(allowance_for(with_growth(predicted.get())))
        }
        Some(Hold::LagAboveRpo { predicted, .. }) => Some(allowance_for(predicted.get())),
        Some(_) => Some(open_ended(Amount::Unknown)),
        // A detached copy falls further behind with every write.
        None if takes_writes && situation[region].replication == Replication::None => Some(open_ended(Amount::Unknown)),
        None => loss_near_rpo(inputs, now, scenario).map(|loss| allowance_for(with_growth(loss.get()))),
    }
}
