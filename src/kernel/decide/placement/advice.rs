//! Words the choices of a service for operators, each with its cost and its command. `offers` has selected and ordered
//! them.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::deadline::loss_near_rpo;
use crate::decide::guards::target::{data_loss_hold, member_loss_hold};
use crate::decide::placement::amount::Amount;
use crate::decide::placement::choices::{Choice, Obstacle};
use crate::decide::placement::conflict::Conflict;
use crate::decide::placement::observe::circumstances::circumstances;
use crate::decide::placement::observe::control::{MAX_EPOCH, other_daemon, unknown_epoch};
use crate::decide::placement::observe::evidence::{
    evidence, has_source_started_read_only, may_be_cached_at_target, stray_names,
};
use crate::decide::placement::observe::servers::missing_databases;
use crate::decide::placement::observe::serving::serving;
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::offers::{
    Circumstances, RetryObjection, Serving, WayToStay, is_stay_contested, needs_comparison, objection_to_retry,
    offered_choices, way_to_stay,
};
use crate::decide::placement::service_state::{
    ACTIVE, Database, Fitness, MoveKind, MoveProgress, MoveStage, OutageStage, RegionId, Replication, Router,
    ServiceState, Traffic, Writes,
};
use crate::decide::policy::effective_mode;
use crate::decide::regions::source::check_source;
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::decide::replication::replica_veto::replica_veto;
use crate::detect::replication::known_gap::allowance_for_gap;
use crate::event::Command;
use crate::journal::state::run::RunLedger;
use crate::model::time_format::{allowance_for, with_growth};
use crate::model::{Hold, HumanDuration, Mode, Now, RegionName, ServiceName, Settings};
use crate::report::view::ChoiceView;
use crate::wording::advice::{Advice, Caveat, CommandLine, Cost, Goal, Offer, Remedy, Suggestion};
use crate::wording::conflicts::{ConflictFact, ConflictReport};
use crate::wording::stops::{ReasonToStay, Stop};
use crate::wording::{About, Headline};

/// The allowance for a loss that is unknown, and the margin for one that still grows.
const OPEN_ALLOWANCE: Duration = Duration::from_hours(1);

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
        let command = match offer.remedy {
            Remedy::Reprotect { discard } => Command::Reprotect { service: service.clone(), region: None, discard },
            Remedy::Failover { allowance } => Command::Failover {
                scenario: format!("{}@{}", offer.service, offer.region).as_str().into(),
                allow_data_loss: allowance.map(HumanDuration),
            },
        };
        ChoiceView { service: service.clone(), sentence: offer.to_string(), region: offer.region, command }
    };
    offers(inputs, now, &assessment).into_iter().map(|(_, offer)| view(offer)).collect()
}

/// Returns the choices to end a page with.
pub(crate) fn advise(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> Advice {
    assess(inputs.settings, inputs, now, service)
        .filter(|assessment| takes_commands(inputs, assessment))
        .map(|assessment| list_offers(inputs, now, &assessment))
        .unwrap_or_default()
}

/// Adds the other choices to the remedy that carries out a failover in this direction.
pub(crate) fn with_other_choices(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    remedy: Vec<Suggestion>,
) -> Advice {
    let assessment = assess(inputs.settings, inputs, now, direction.service());
    let Some(assessment) = assessment.filter(|assessment| takes_commands(inputs, assessment)) else {
        return Advice(remedy);
    };
    let offers = offers(inputs, now, &assessment);
    let own = offers.iter().position(|(region, _)| Some(*region) == assessment.target_of(direction));
    let needs_other_member = own.is_some_and(|own| offers[own].1.service != *direction.service());
    let mut suggestions: Vec<Suggestion> = offers.into_iter().map(|(_, offer)| Suggestion::Choose(offer)).collect();
    // The remedy takes the place of the offer of its region, or else comes first.
    if !needs_other_member {
        suggestions.splice(own.map_or(0..0, |own| own..own + 1), remedy);
    }
    Advice(comparison(inputs, now, &assessment).into_iter().chain(suggestions).collect())
}

/// Returns the choices other than the failover in this direction, for which approval is requested.
pub(crate) fn other_choices(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Vec<Offer> {
    let Some(assessment) = assess(inputs.settings, inputs, now, direction.service()) else { return Vec::new() };
    let offers = offers(inputs, now, &assessment).into_iter();
    offers.filter(|(region, _)| Some(*region) != assessment.target_of(direction)).map(|(_, offer)| offer).collect()
}

/// Like [`advise`], for a page about a run. It is empty unless the run has left its service without a primary.
pub(crate) fn alternatives(inputs: Inputs<'_>, now: Now, run: &RunLedger) -> Advice {
    let assessment = assess(inputs.settings, inputs, now, &run.service);
    assessment.map(|assessment| alternatives_to(inputs, now, &assessment, run)).unwrap_or_default()
}

fn alternatives_to(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, run: &RunLedger) -> Advice {
    // To go on without a target would cause an outage.
    let is_target_down = Direction::named(inputs.settings, inputs, &run.scenario)
        .is_some_and(|direction| run.abort.is_none() && evidence(inputs, now, direction).target == Database::Down);
    let is_outage = is_target_down
        || run.has_begun_move()
        || inputs.ledger.open_incident(&run.scenario).is_some()
        || (run.abort.is_none() && assessment.member.is_down());
    // What follows a switchover that has undone itself is decided anew, and has its own pages.
    let is_undone = run.is_planned_switchover() && run.is_aborted_by_failure();
    let is_unfinished_move =
        run.counts() && !run.is_recovered() && is_outage && !is_undone && !only_awaits_record(&assessment.member, run);
    let is_awaited_rejoin =
        run.is_reprotect() && run.is_failing() && open_incident(inputs, &assessment.directions).is_some();
    // A return that has made way for a move is history. To offer it again would undo what a person has just ordered.
    let has_made_way = run.is_superseded() || assessment.decision.relocation.destination().is_some();
    let is_unfinished_return = run.is_reinstatement() && !has_made_way;
    if (is_unfinished_move || is_awaited_rejoin || is_unfinished_return) && takes_commands(inputs, assessment) {
        list_offers(inputs, now, assessment)
    } else {
        Advice::default()
    }
}

/// Nothing is quicker than such a move.
fn only_awaits_record(member: &ServiceState, run: &RunLedger) -> bool {
    member.current_move().is_some_and(|current| {
        (current.stage, current.progress) == (MoveStage::Routed, MoveProgress::Advancing)
            && run.has_routed()
            && !current.is_ending
            && member.router == Router::Works
            && member[current.to].fitness == Fitness::Ready
    })
}

/// Lets the page about a run of a declared service open with its outage, if customers are down. If the run only goes along
/// with the recovery of another member, that is the one whose customers wait for it.
pub(crate) fn with_outage(inputs: Inputs<'_>, now: Now, run: &RunLedger, subject: Headline) -> Headline {
    let lead = inputs.ledger.lead_of(run).filter(|lead| lead.has_outage());
    match [run].into_iter().chain(lead).find_map(|run| outage_of(inputs.settings, inputs, now, run)) {
        Some((about, region)) => subject.of_outage(about, region),
        None => subject,
    }
}

/// Returns the declared service of a run and the region of its clients, if they are down. It borrows only `settings`.
pub(crate) fn outage_of<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    run: &RunLedger,
) -> Option<(About<'a>, &'a RegionName)> {
    let scenario = Direction::named(settings, inputs, &run.scenario)?.scenario;
    if scenario.declared_direction().is_none() || run.is_drill() {
        return None;
    }
    let assessment = assess(settings, inputs, now, &run.service)?;
    let member = &assessment.member;
    member.is_down().then(|| (scenario.into(), assessment.name(member.region_of_outage())))
}

/// Returns the stop of a run with its alternatives. They come first if the move is no longer needed or cannot reach the
/// clients.
pub(crate) fn with_alternatives<'a>(inputs: Inputs<'_>, now: Now, run: &RunLedger, reason: &'a str) -> Stop<'a> {
    let assessment = assess(inputs.settings, inputs, now, &run.service);
    let alternatives = assessment.as_ref().map(|own| alternatives_to(inputs, now, own, run)).unwrap_or_default();
    let reason_to_stay = assessment.filter(|_| !alternatives.is_empty()).and_then(|assessment| {
        let (service, active) = (run.service.clone(), assessment.name(ACTIVE).clone());
        let first = first_offer(inputs, now, &assessment);
        Some(match objection_to_retry(&assessment.member, &assessment.decision, first, run.may_have_promoted())? {
            RetryObjection::ActiveServes => ReasonToStay::ActiveServes { service, active },
            RetryObjection::RouterFails => ReasonToStay::RouterFails { service, active },
            RetryObjection::ActiveHasMore => ReasonToStay::ActiveHasMore { service, active },
            // The run goes on by itself once its target works, and the side that it leaves is known not to.
            RetryObjection::TargetFails(to)
                if first == Some(ACTIVE)
                    && assessment.member[to].database.answers()
                    && circumstances(inputs, now, &assessment).is_active_likely_to_fail =>
            {
                return None;
            }
            RetryObjection::TargetFails(to) => {
                ReasonToStay::TargetFails { service, target: assessment.name(to).clone() }
            }
        })
    });
    Stop { reason, may_resume: false, commands: None, alternatives, reason_to_stay }
}

/// Returns a conflict that a region shows, with the choices that resolve it.
pub(crate) fn conflict_report(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    (conflict, region): (Conflict, RegionId),
) -> ConflictReport {
    let (service, member) = (assessment.service(), &assessment.member);
    let epoch = unknown_epoch(inputs.ledger, service).unwrap_or_default();
    let fact = match conflict {
        Conflict::OtherDaemon => ConflictFact::OtherDaemon {
            daemon: other_daemon(inputs.ledger, service).unwrap_or_default().to_owned(),
            label: match first_offer(inputs, now, assessment) {
                // As after a reboot that has left the active database held, or its process stopped.
                Some(ACTIVE) if !member[ACTIVE].database.can_serve() || member.repair().is_some() => {
                    Some(format!("{service}@{}", assessment.name(ACTIVE)))
                }
                None if member.all().all(|id| member[id].database == Database::Down) => None,
                _ => Some(assessment.direction(assessment.decision.target.unwrap_or(ACTIVE)).scenario.failover_name()),
            },
            second_primary: member
                .others()
                .find(|id| member[*id].database.takes_writes() && member[ACTIVE].database.takes_writes())
                .map(|id| assessment.name(id).clone()),
            costly_offer: offers(inputs, now, assessment)
                .into_iter()
                .map(|(_, offer)| offer)
                .next()
                .filter(|offer| match (member.outage, assessment.decision.target) {
                    (None, Some(target)) => {
                        is_stay_contested(member) && allowance(inputs, now, assessment, target).is_some()
                    }
                    _ => matches!(offer.remedy, Remedy::Failover { allowance: Some(_) }),
                })
                .map(|offer| offer.to_string()),
        },
        Conflict::UnknownEpoch if epoch > MAX_EPOCH => ConflictFact::DamagedEpoch { epoch },
        Conflict::UnknownEpoch if inputs.status.can_skip_epochs() => ConflictFact::UnknownEpoch { epoch },
        Conflict::UnknownEpoch => ConflictFact::UnknownEpochBeforeUpgrade { epoch },
        Conflict::TwoWritable if member.is_proven_test(region) => ConflictFact::TestCopy,
        Conflict::TwoWritable => {
            let with_clients = member.all().filter(|id| member[*id].traffic == Traffic::Here);
            let with_clients = with_clients.map(|id| assessment.name(id).clone()).collect();
            ConflictFact::TwoWritable { with_clients, is_in_window: member.is_in_window }
        }
        Conflict::ActiveLostData => ConflictFact::ActiveLostData,
        Conflict::MoveIsStuck => match (member[ACTIVE].database, member[region].database) {
            (Database::Down, Database::Down) => ConflictFact::BothAreLost,
            (_, Database::Down) => ConflictFact::TargetIsLost,
            (Database::Down, _) => ConflictFact::MoveIsStuckWithoutWayBack,
            (Database::Fenced, _) => ConflictFact::MoveIsStuck,
            _ if member.current_move().is_some_and(|current| current.has_stopped_workloads) => {
                ConflictFact::MoveIsStuck
            }
            _ => ConflictFact::MoveStalls,
        },
        Conflict::ActiveIsStandby => ConflictFact::ActiveIsStandby,
        Conflict::ActiveIsFenced => ConflictFact::ActiveIsFenced,
        Conflict::WritableStandby => ConflictFact::WritableStandby {
            can_reprotect: check_source(inputs, now, assessment.direction(region)).is_ok(),
        },
        Conflict::TrafficAtStandby => {
            ConflictFact::TrafficAtStandby { probes: stray_names(inputs, now, assessment.direction(region)) }
        }
        Conflict::OtherPrimaryIsLost => ConflictFact::OtherPrimaryIsLost,
        Conflict::ProcessStopped => ConflictFact::ProcessStopped,
        Conflict::TrafficUnknown => ConflictFact::TrafficUnknown,
    };
    let mut advice = if fact.names_remedy() { Advice::default() } else { list_offers(inputs, now, assessment) };
    if is_alert_only(inputs, assessment) && !advice.is_empty() {
        advice.0.insert(0, Suggestion::RaiseMode);
        if conflict == Conflict::ActiveIsFenced && has_source_started_read_only(inputs, now, assessment.directions[0]) {
            advice.0.insert(0, Suggestion::EndReadOnly);
        }
    }
    if inputs.ledger.paused.is_some() && !advice.is_empty() {
        advice.0.insert(0, Suggestion::EndPause);
    }
    let (active, other) = (assessment.name(ACTIVE).clone(), assessment.name(region).clone());
    ConflictReport { service: service.clone(), active, other, fact, advice }
}

/// Returns the region that a page offers first.
fn first_offer(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Option<RegionId> {
    let offered = offered_choices(&assessment.member, &assessment.decision, circumstances(inputs, now, assessment));
    offered.first().map(|choice| choice.region)
}

/// Returns the command that makes a region the primary, with the allowance that it needs.
pub(crate) fn failover_command<'a>(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'a>,
    region: RegionId,
) -> CommandLine<'a> {
    let remedy = failover(inputs, now, assessment, region);
    CommandLine { service: assessment.service(), region: assessment.name(region), remedy }
}

fn failover(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, region: RegionId) -> Remedy {
    Remedy::Failover { allowance: allowance(inputs, now, assessment, region) }
}

fn takes_commands(inputs: Inputs<'_>, assessment: &Assessment<'_>) -> bool {
    inputs.ledger.paused.is_none() && !is_alert_only(inputs, assessment)
}

fn is_alert_only(inputs: Inputs<'_>, assessment: &Assessment<'_>) -> bool {
    let mut directions = assessment.directions.iter();
    directions.any(|direction| effective_mode(inputs.settings, inputs.ledger, direction.scenario) == Mode::AlertOnly)
}

fn list_offers(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Advice {
    let offers = offers(inputs, now, assessment);
    if offers.is_empty() {
        return Advice(member_return_offer(inputs, now, assessment).into_iter().map(Suggestion::Choose).collect());
    }
    let is_unclear = offers.len() > 1 && matches!(serving(inputs, now, assessment), Serving::Probably(_));
    let look = is_unclear.then(|| Suggestion::LookFirst { service: assessment.service().clone() });
    let look = look.or_else(|| comparison(inputs, now, assessment));
    Advice(look.into_iter().chain(offers.into_iter().map(|(_, offer)| Suggestion::Choose(offer))).collect())
}

/// Returns the sentence that comes before the choices, if a person must compare them.
fn comparison(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Option<Suggestion> {
    let circumstances = circumstances(inputs, now, assessment);
    let offered = offered_choices(&assessment.member, &assessment.decision, circumstances);
    needs_comparison(&offered, circumstances).then(|| Suggestion::Compare { service: assessment.service().clone() })
}

/// Returns the choice that brings back the member which has left, if it has taken this one's clients along.
fn member_return_offer(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Option<Offer> {
    let (service, _) = assessment
        .unit
        .elsewhere
        .as_ref()
        .filter(|_| assessment.member.run.is_none() && !assessment.member.has_clients(ACTIVE))?;
    let offers = offers(inputs, now, &assess(inputs.settings, inputs, now, service)?);
    offers.into_iter().map(|(_, offer)| offer).find(|offer| offer.region == *assessment.name(ACTIVE))
}

/// Returns the choices that a command carries out, each with its region.
fn offers(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Vec<(RegionId, Offer)> {
    let (member, circumstances) = (&assessment.member, circumstances(inputs, now, assessment));
    let for_unit = |choice: Choice| {
        let own = || offer_of(inputs, now, assessment, circumstances, choice);
        (choice.region, offer_of_member_without_part(inputs, now, assessment, choice).unwrap_or_else(own))
    };
    offered_choices(member, &assessment.decision, circumstances).into_iter().map(for_unit).collect()
}

fn offer_of(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    circumstances: Circumstances,
    choice: Choice,
) -> Offer {
    let (member, Choice { region, obstacle, .. }) = (&assessment.member, choice);
    let caveat = obstacle.map(|obstacle| match obstacle {
        Obstacle::PartMissing => Caveat::DatabasesDown(missing_databases(inputs, assessment.direction(region))),
        _ => Caveat::ApplicationNotUp,
    });
    let caveat = caveat.or_else(|| {
        let is_alive = region != ACTIVE && replica_veto(inputs, now, assessment.direction(region).scenario).is_some();
        is_alive.then(|| Caveat::OldSideGoesOn(assessment.name(ACTIVE).clone()))
    });
    // The move's own stop or fence hides the fault for which it was started.
    let has_failed_before = region == ACTIVE
        && member.outage.is_some_and(|outage| {
            outage.stage == OutageStage::Confirmed
                && (outage.spares_databases || member[ACTIVE].database == Database::Absent)
        })
        && member.current_move().is_some_and(|current| matches!(current.kind, MoveKind::Failover | MoveKind::Lossless));
    let caveat = caveat.or(has_failed_before.then_some(Caveat::ApplicationHadFailed));
    let goal = match (region, member.router) {
        (ACTIVE, _) => Goal::Stay,
        (_, Router::LeadsElsewhere) => Goal::MoveAndOverwriteRecord,
        _ => Goal::Move,
    };
    let remedy = match (region, way_to_stay(member, circumstances)) {
        (ACTIVE, Some(WayToStay::Reprotect { discard })) => Remedy::Reprotect { discard },
        _ => failover(inputs, now, assessment, region),
    };
    let (service, name) = (assessment.service().clone(), assessment.name(region).clone());
    let holders = regions_taking_clients(inputs, now, assessment, region);
    let cost = match cost_of(inputs, now, assessment, region) {
        Cost::Nothing if !holders.is_empty() => Cost::NothingYet { holders },
        cost => cost,
    };
    Offer { service, region: name, goal, caveat, cost, remedy }
}

/// Returns the regions, other than the active and the chosen one, to whose databases clients write or soon will.
fn regions_taking_clients(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    chosen: RegionId,
) -> Vec<RegionName> {
    let member = &assessment.member;
    let is_routed_to =
        |id| member.current_move().is_some_and(|current| (current.to, current.stage) == (id, MoveStage::Routed));
    let takes_clients = |id: &RegionId| {
        member[*id].database == Database::Writable
            && (member.has_clients(*id)
                || is_routed_to(*id)
                || may_be_cached_at_target(inputs, now, assessment.direction(*id)))
    };
    member.others().filter(|id| *id != chosen).filter(takes_clients).map(|id| assessment.name(id).clone()).collect()
}

/// Returns another member's offer of the same region, if that one has lost a database there.
///
/// Only its own command goes without that database, and takes the rest of the unit along. Any other move would wait for the
/// promotion, and be given up.
fn offer_of_member_without_part(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    choice: Choice,
) -> Option<Offer> {
    let direction = assessment.direction(choice.region);
    if choice.region == ACTIVE || !missing_databases(inputs, direction).is_empty() {
        return None;
    }
    let other =
        direction.members_with_other_databases(inputs).find(|own| !missing_databases(inputs, *own).is_empty())?;
    let other = assess(inputs.settings, inputs, now, other.service())?;
    let region = other.member.others().find(|id| *other.name(*id) == direction.pair.to)?;
    let circumstances = circumstances(inputs, now, &other);
    let offered = offered_choices(&other.member, &other.decision, circumstances);
    let choice = offered.into_iter().find(|own| (own.region, own.obstacle) == (region, Some(Obstacle::PartMissing)))?;
    Some(offer_of(inputs, now, &other, circumstances, choice))
}

/// Returns whose writes the choice of a region gives up, and how many.
pub(crate) fn cost_of(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, region: RegionId) -> Cost {
    let holders = || assessment.member.all().filter(|id| assessment.amount_only_in(*id, region) != Amount::None);
    let amounts: Vec<_> =
        holders().flat_map(|holder| assessment.amounts_by_database(inputs, now, holder, region)).collect();
    let holders = holders().map(|id| assessment.name(id).clone()).collect();
    let of_database = |(probe, amount)| match amount {
        Amount::None => None,
        Amount::UpTo(span) => Some((probe, Some(span))),
        Amount::Unknown => Some((probe, None)),
    };
    // Only the daemon has lost the primary. A copy that does not follow it has fallen further behind since its last probe.
    let falls_behind_unseen = region != ACTIVE
        && assessment.member[region].replication == Replication::None
        && replica_veto(inputs, now, assessment.direction(region).scenario).is_some();
    match assessment.loss(region) {
        Amount::UpTo(_) if falls_behind_unseen => Cost::Unknown { holders },
        Amount::None => Cost::Nothing,
        // Otherwise the largest loss is that of another service of the unit.
        loss if amounts.iter().any(|(_, amount)| *amount >= loss) => {
            Cost::ByDatabase { holders, spans: amounts.into_iter().filter_map(of_database).collect() }
        }
        Amount::UpTo(span) => Cost::UpTo { holders, span },
        Amount::Unknown => Cost::Unknown { holders },
    }
}

/// Returns the loss that the command for a region must accept.
fn allowance(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, region: RegionId) -> Option<Duration> {
    let member = &assessment.member;
    let open_ended = |amount: Amount| match amount {
        Amount::UpTo(span) if span > OPEN_ALLOWANCE / 2 => allowance_for(span + OPEN_ALLOWANCE),
        _ => OPEN_ALLOWANCE,
    };
    // The writes of any region but the active one are given up only on a person's word, and may still grow.
    let elsewhere = member.others().map(|id| assessment.amount_only_in(id, region)).max().unwrap_or(Amount::None);
    if elsewhere != Amount::None
        || !regions_taking_clients(inputs, now, assessment, region).is_empty()
        || assessment.decision.choice(region).obstacle == Some(Obstacle::PartMissing)
    {
        return Some(open_ended(assessment.loss(region)));
    }
    if region == ACTIVE {
        return None;
    }
    // The command is admitted by what the other members' own probes predict. What was accepted for a move there does
    // not count for the one that replaces it.
    let loses_for_member = member_loss_hold(inputs, now, assessment.direction(region), None).is_some();
    if loses_for_member || assessment.decision.choice(region).loss_of_others > Writes::WithinRpo {
        return Some(open_ended(assessment.loss(region)));
    }
    let (scenario, takes_writes) =
        (assessment.direction(region).scenario, member[ACTIVE].database == Database::Writable);
    match data_loss_hold(inputs.monitor, scenario, now.mono, None) {
        Some(Hold::LagAboveRpo { predicted, .. }) if takes_writes => Some(open_ended(Amount::UpTo(predicted.get()))),
        Some(Hold::LagAboveRpo { predicted, .. }) if inputs.monitor.is_loss_growing(scenario, now.mono) => {
            Some(allowance_for(with_growth(predicted.get())))
        }
        Some(Hold::LagAboveRpo { predicted, .. }) => Some(allowance_for(predicted.get())),
        Some(_) => {
            let stated = Some(assessment.amount_only_in(ACTIVE, region)).filter(|amount| *amount != Amount::Unknown);
            let gap = allowance_for_gap(inputs.monitor, scenario, now.mono).map(Amount::UpTo);
            Some(open_ended(stated.max(gap).unwrap_or(Amount::Unknown)))
        }
        // A detached copy falls further behind with every write.
        None if takes_writes && member[region].replication == Replication::None => Some(open_ended(Amount::Unknown)),
        None => loss_near_rpo(inputs, now, scenario).map(|loss| allowance_for(with_growth(loss.get()))),
    }
}
