//! Selects and orders the choices that people are offered.
//!
//! The daemon takes the cheapest choice. A tired person runs the first command of a page, so that one must also do no
//! harm: while customers are served, it keeps the database to which they write, even if another choice is cheaper.

use crate::decide::placement::choices::{Choice, Obstacle};
use crate::decide::placement::decision::ServiceDecision;
use crate::decide::placement::service_state::{
    ACTIVE, Application, Data, Database, Fitness, Machines, MoveProgress, MoveStage, RegionId, ServiceState,
    Succession, Traffic, Writes,
};

/// The region whose databases the clients write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Serving {
    /// No region serves, or only from a database that has gone backwards or was replaced.
    Nowhere,
    From(RegionId),
    /// The evidence disagrees, and this region is the likeliest.
    Probably(RegionId),
}

/// What matters to a person's choice, and not to one that the daemon takes by itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Circumstances {
    pub(crate) serving: Serving,
    /// True if another region does not follow the active one, and a reprotect could make it.
    pub(crate) has_region_to_rejoin: bool,
    /// True while a reprotect overwrites a copy that was ahead of the active region.
    pub(crate) is_copy_being_overwritten: bool,
    /// True if the active database has no room for a commit.
    pub(crate) is_active_full: bool,
    /// True if this service is down, and the customers of another still write to one of its active databases.
    pub(crate) is_active_shared_with_served: bool,
    /// True if the active region would not work even without this daemon's fence.
    pub(crate) is_active_likely_to_fail: bool,
    /// True if the active database is silent behind a fence that does not hide it. It may only be restarting.
    pub(crate) is_active_silent: bool,
    /// True during a move if the active region still has most of its data.
    pub(crate) has_active_kept_most: bool,
    /// True if a move that was given up has left a process stopped in the active region: it still runs in another, or its
    /// start is pending.
    pub(crate) is_process_displaced: bool,
    /// True if a return to the active region is still at work, and is held up when the RTO has no time left. An order to stay
    /// would change nothing, and would keep people from the choices that do.
    pub(crate) has_return_run_out_of_time: bool,
    /// True if the first choice of the decision gives up more writes than the RPO. Its class does not say that for a former
    /// primary, for which any loss takes a person.
    pub(crate) is_best_choice_costly: bool,
}

/// What comes before the order of the decision.
#[derive(Clone, Copy)]
enum Precedence {
    None,
    Region(RegionId),
    /// Any move within the RPO, and any that would work if the cost of staying is unknown.
    Leaving,
}

/// Returns the choices to offer, the first command first.
pub(crate) fn offered_choices(
    member: &ServiceState,
    decision: &ServiceDecision,
    circumstances: Circumstances,
) -> Vec<Choice> {
    let precedence = precedence(circumstances);
    let mut choices = decision.choices.clone();
    choices.retain(|choice| is_advisable(member, circumstances, *choice));
    let is_no_worse = |choice: Choice| choice.obstacle.is_none() && decision.choice(ACTIVE).loss == Writes::Unknown;
    choices.sort_by_key(|choice| match precedence {
        Precedence::None => circumstances.is_best_choice_costly && !may_save_writes(member, *choice),
        Precedence::Region(first) => choice.region != first,
        Precedence::Leaving => choice.region == ACTIVE || !(choice.is_affordable() || is_no_worse(*choice)),
    });
    // An order for the target of the present move starts that anew, as a failover.
    let restart = choices.first().and_then(|first| better_target(member, decision, first.region));
    let needs_restart = member.current_move().filter(|current| current.has_target_restarted && !current.is_ending);
    let restart = restart.or(needs_restart.filter(|_| choices.is_empty()).map(|current| current.to));
    let restart = restart.map(|target| Choice { obstacle: None, ..decision.choice(target) });
    let has_command = |choice: &Choice| choice.region != ACTIVE || way_to_stay(member, circumstances).is_some();
    let mut offered: Vec<Choice> = restart.into_iter().chain(choices).filter(has_command).collect();
    // The page recommends none of them, but people take the first. An obstacle may pass, and a loss never does.
    if needs_comparison(&offered, circumstances) {
        offered.sort_by_key(|choice| choice.rank);
    }
    offered
}

/// True for a standby within the RPO against which only its health check speaks. It comes before a choice that gives up
/// more: the check may pass once the standby is promoted, and writes that were given up never return.
fn may_save_writes(member: &ServiceState, choice: Choice) -> bool {
    let region = member[choice.region];
    choice.region != ACTIVE
        && choice.obstacle == Some(Obstacle::Application)
        && choice.loss <= Writes::WithinRpo
        && region.database == Database::Standby
        && !region.was_tried
}

/// The command that keeps the service in its active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WayToStay {
    /// The active region serves, and another must only follow it. With `discard`, that overwrites a copy which is ahead.
    Reprotect { discard: bool },
    /// The active region must get its writes, its processes or its clients back.
    Failover,
}

/// Returns `None` if such a command would have nothing to do.
pub(crate) fn way_to_stay(member: &ServiceState, circumstances: Circumstances) -> Option<WayToStay> {
    let has_all_traffic = member.others().all(|id| member[id].traffic != Traffic::Here);
    if member.run.is_none() && has_all_traffic && circumstances.has_region_to_rejoin {
        return Some(WayToStay::Reprotect { discard: has_copy_ahead(member) });
    }
    (is_stay_contested(member) && !circumstances.has_return_run_out_of_time).then_some(WayToStay::Failover)
}

/// True if a command to stay in the active region has anything to do.
pub(crate) fn is_stay_contested(member: &ServiceState) -> bool {
    let competes = |id: RegionId| member[id].database == Database::Writable || member[id].traffic == Traffic::Here;
    !member[ACTIVE].database.can_serve()
        || member.current_move().is_some()
        || member.repair().is_some()
        || member.others().any(competes)
}

fn has_copy_ahead(member: &ServiceState) -> bool {
    member.others().any(|id| member[id].data == Data::AheadOfActive)
}

fn precedence(circumstances: Circumstances) -> Precedence {
    match circumstances.serving {
        Serving::From(ACTIVE) | Serving::Nowhere if circumstances.is_active_likely_to_fail => Precedence::Leaving,
        Serving::From(region) | Serving::Probably(region) => Precedence::Region(region),
        Serving::Nowhere => Precedence::None,
    }
}

fn is_advisable(member: &ServiceState, circumstances: Circumstances, choice: Choice) -> bool {
    let is_left_to_run = member.current_move().is_some_and(|current| {
        // A move away from a full database is the remedy, and any command would end it.
        let is_remedy =
            circumstances.is_active_full && current.progress == MoveProgress::Advancing && !current.is_ending;
        // The run has commands of its own unless it is ending, and one that has routed the traffic finishes.
        let has_own_commands = current.to == choice.region && !current.is_ending;
        let is_finishing = current.stage == MoveStage::Routed && member.serves(current.to);
        // To stay would end a move that advances, for a region whose failure our own fence only hides.
        let is_futile_stay = choice.region == ACTIVE
            && circumstances.is_active_likely_to_fail
            && (current.progress, current.is_ending) == (MoveProgress::Advancing, false)
            && member[current.to].database != Database::Down;
        // The move has taken nothing from that region yet, so to stay would give nothing back.
        let is_idle_stay = (choice.region, choice.obstacle) == (ACTIVE, Some(Obstacle::Application))
            && (current.stage, current.is_ending) == (MoveStage::Preparing, false)
            && member.others().all(|id| member[id].traffic != Traffic::Here);
        // A move has been given up in both regions. The pages would send people from one to the other, and back. That ends
        // once the application works in only one of them.
        let has_recovered =
            (member[choice.region].application, member[current.to].application) == (Application::Up, Application::Down);
        let is_circular = member[choice.region].was_tried
            && member[current.to].was_tried
            && member[current.to].database.answers()
            && !has_recovered
            && !current.is_ending;
        let is_needless_move = choice.region != ACTIVE && (has_own_commands || is_finishing || is_circular);
        is_remedy || is_futile_stay || is_idle_stay || is_needless_move
    });
    let is_harmless = !costs_served_customers(member, circumstances, choice)
        && (!has_copy_ahead(member) || is_harmless_beside_copy(member, circumstances, choice));
    // It would give up what a working database has, for a former primary whose application is not known to work either.
    let is_gamble = member[ACTIVE].database == Database::Writable
        && member[choice.region].succession != Succession::Current
        && !member.has_clients(choice.region)
        && (choice.obstacle, choice.loss) == (Some(Obstacle::Application), Writes::Unknown);
    // The application has not been started, so nothing shows that the writes of its database must be given up.
    let is_needless_loss = circumstances.is_process_displaced
        && member[ACTIVE].database == Database::Writable
        && member.run.is_none()
        && choice.region != ACTIVE
        && choice.loss > Writes::WithinRpo
        && !member.has_clients(choice.region);
    // The active database has lost its data during the move, and the target has it.
    let is_emptied = !circumstances.has_active_kept_most
        && member.current_move().is_some_and(|current| {
            current.stage >= MoveStage::Promoted && !current.is_ending && member[current.to].data == Data::AheadOfActive
        });
    let has_no_database = choice.region == ACTIVE && (circumstances.is_active_silent || is_emptied);
    // The move would only stop the application where it can still be started.
    let has_no_machines = member[choice.region].is_silent() && member[ACTIVE].machines == Machines::Answer;
    // Customers write to a database that only this daemon cannot reach. No order to stay could run there, so a move would be
    // the first command.
    let takes_serving_database = member.is_active_out_of_sight
        && member.run.is_none()
        && !member.is_down()
        && choice.region != ACTIVE
        && !member.has_clients(choice.region);
    let is_useless = is_gamble || is_needless_loss || has_no_database || has_no_machines || takes_serving_database;
    choice.is_offered() && !is_left_to_run && is_harmless && !is_useless && !gives_up_saved_writes(member, choice)
}

/// True for a move that gives up the writes of customers who are served, if no command to stay would come before it. They may be
/// those of another member. The databases work, so a standby can be brought up to date first.
fn costs_served_customers(member: &ServiceState, circumstances: Circumstances, choice: Choice) -> bool {
    let has_own_customers = member.serves(ACTIVE) && way_to_stay(member, circumstances).is_none();
    let has_writers = member.has_clients(choice.region) && member[choice.region].database.takes_writes();
    (has_own_customers || circumstances.is_active_shared_with_served)
        && !circumstances.is_active_full
        && member[ACTIVE].database == Database::Writable
        && choice.region != ACTIVE
        && choice.loss > Writes::WithinRpo
        && !has_writers
}

/// True for a former primary that lacks writes which the move under way has brought to its target. Its cost names only the
/// active region, so if that is lost, people would take those writes for lost in any case. A target whose application can be
/// repaired is the better way, and an operator can still order the other.
fn gives_up_saved_writes(member: &ServiceState, choice: Choice) -> bool {
    let has_saved_them = |target: RegionId| {
        (member[target].database, member[target].succession) == (Database::Writable, Succession::Current)
            && member[target].lacks <= Writes::WithinRpo
    };
    let region = member[choice.region];
    region.succession != Succession::Current
        && region.lacks > Writes::WithinRpo
        && !member.has_clients(choice.region)
        && member.current_move().is_some_and(|current| !current.is_ending && has_saved_them(current.to))
}

/// Judges a choice while the active database has lost data that another region still has.
fn is_harmless_beside_copy(member: &ServiceState, circumstances: Circumstances, choice: Choice) -> bool {
    let has_writers = matches!(circumstances.serving, Serving::From(ACTIVE) | Serving::Probably(ACTIVE));
    if member.serves(ACTIVE) && circumstances.is_copy_being_overwritten {
        // What the copy is worth shows only when its rejoin has ended.
        false
    } else if way_to_stay(member, circumstances).is_some() {
        true
    } else if circumstances.is_active_full && member[choice.region].can_take_over() {
        // Nobody can write where they are, and this standby has what they wrote there.
        true
    } else if has_writers {
        // A move would be the only command, and so the first. It would give up the database that serves.
        false
    } else {
        // A move comes first, so it must work, and bring the data back at no cost to the rest of the unit.
        let restores_data = member[choice.region].data == Data::AheadOfActive && choice.obstacle.is_none();
        !member.serves(ACTIVE) || (restores_data && choice.loss_of_others <= Writes::WithinRpo)
    }
}

/// True if no database has a claim to stay, and each of several choices gives up more than the RPO. No probe shows whose
/// writes matter more, so the page recommends none.
pub(crate) fn needs_comparison(offered: &[Choice], circumstances: Circumstances) -> bool {
    circumstances.serving == Serving::Nowhere
        && offered.len() > 1
        && offered.iter().all(|choice| choice.loss > Writes::WithinRpo)
}

/// Returns the target of the move, if the choice of `region` would end that move for something worse.
fn better_target(member: &ServiceState, decision: &ServiceDecision, region: RegionId) -> Option<RegionId> {
    let current = member.current_move().filter(|current| !current.is_ending && !member.serves(region))?;
    let (offered, target) = (decision.choice(region), decision.choice(current.to));
    let may_not_serve = offered.obstacle.is_some() || (region == ACTIVE && current.is_source_lost);
    let loses_more = offered.loss > Writes::WithinRpo && offered.loss >= target.loss;
    // The writes at the target show that the clients have arrived, whatever the router says. Their amount is unknown if
    // the old side has lost data since, and to go back would then give up the last copy of that too.
    let has_taken_over = current.stage >= MoveStage::Promoted
        && member[current.to].extra >= Writes::BeyondRpo
        && target.obstacle == Some(Obstacle::Router);
    let is_ready =
        member[current.to].fitness == Fitness::Ready && matches!(target.obstacle, None | Some(Obstacle::Stuck));
    let is_open = target.taken_down.is_none() && (is_ready || has_taken_over);
    (is_open && (loses_more || (may_not_serve && target.loss <= Writes::WithinRpo))).then_some(current.to)
}

/// The reason that the page about a stopped move offers another choice before the retry of its step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryObjection {
    ActiveServes,
    RouterFails,
    /// The retry would give up writes that the active region has taken meanwhile.
    ActiveHasMore,
    TargetFails(RegionId),
}

/// `first` is the region of the first choice that is offered.
pub(crate) fn objection_to_retry(
    member: &ServiceState,
    decision: &ServiceDecision,
    first: Option<RegionId>,
    may_have_promoted: bool,
) -> Option<RetryObjection> {
    let (to, stay) = (member.current_move()?.to, decision.choice(ACTIVE));
    let is_stay_best = decision.choices.first() == Some(&stay) && stay.obstacle.is_none();
    // The active region need not serve yet: its application may need longer to start than its database.
    let has_active_more = matches!(member[ACTIVE].database, Database::Writable | Database::Fenced)
        && member.has_clients(ACTIVE)
        && member[to].lacks > Writes::WithinRpo
        && stay.is_offered()
        && stay.loss <= decision.choice(to).loss;
    // With the old database gone, even a costly choice does more than a retry.
    let helps =
        |other: Choice| other.is_affordable() || (other.obstacle.is_none() && !member[ACTIVE].database.answers());
    let is_other_first = first.is_some_and(|first| first != to && helps(decision.choice(first)));
    let has_target_failed =
        member[to].database == Database::Down || (may_have_promoted && member[to].application == Application::Down);
    if is_stay_best && member.serves(ACTIVE) {
        Some(RetryObjection::ActiveServes)
    } else if is_stay_best && decision.choice(to).obstacle == Some(Obstacle::Router) {
        Some(RetryObjection::RouterFails)
    } else if has_active_more && first == Some(ACTIVE) {
        Some(RetryObjection::ActiveHasMore)
    } else if has_target_failed && is_other_first {
        Some(RetryObjection::TargetFails(to))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::placement::choices::own_choice;
    use crate::decide::placement::examples::{WEST, healthy};

    #[test]
    fn no_move_is_offered_from_a_database_that_only_this_daemon_misses() {
        let circumstances = Circumstances {
            serving: Serving::Nowhere,
            has_region_to_rejoin: false,
            is_copy_being_overwritten: false,
            is_active_full: false,
            is_active_shared_with_served: false,
            is_active_likely_to_fail: false,
            is_active_silent: false,
            has_active_kept_most: true,
            is_process_displaced: false,
            has_return_run_out_of_time: false,
            is_best_choice_costly: false,
        };
        let is_offered = |is_active_out_of_sight| {
            let mut member = ServiceState { is_active_out_of_sight, ..healthy() };
            member.regions[ACTIVE.0].database = Database::Down;
            is_advisable(&member, circumstances, own_choice(&member, WEST))
        };
        assert_eq!((is_offered(false), is_offered(true)), (true, false));
    }
}
