//! Selects and orders the choices that people are offered.
//!
//! The daemon takes the cheapest choice. A tired person runs the first command of a page, so that one must also do no
//! harm: while customers are served, it keeps the database to which they write, even if another choice is cheaper.

use crate::decide::placement::choices::{Choice, Obstacle};
use crate::decide::placement::decision::ServiceDecision;
use crate::decide::placement::service_state::{
    ACTIVE, Clients, Data, Database, Fitness, MoveProgress, MoveStage, RegionId, ServiceState, Writes,
};

/// The region whose databases the clients write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Serving {
    /// No region serves, or only from a database that has gone backwards or was replaced.
    Nowhere,
    From(RegionId),
    /// The evidence disagrees, and this region is the likeliest.
    Probably(RegionId),
}

/// What matters to a person's choice, and not to one that the daemon takes by itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Circumstances {
    pub(super) serving: Serving,
    /// True if a command that keeps the active region has anything to do.
    pub(super) has_command_to_stay: bool,
    /// True while a reprotect overwrites a copy that was ahead of the active region.
    pub(super) is_copy_being_overwritten: bool,
    /// True if the active database has no room for a commit.
    pub(super) is_active_full: bool,
    /// True if the active region would not work even without this daemon's fence.
    pub(super) is_active_likely_to_fail: bool,
}

/// What comes before the order of the decision.
#[derive(Clone, Copy)]
enum Precedence {
    None,
    Region(RegionId),
    /// Any move within the RPO.
    Leaving,
}

/// Returns the choices to offer, the first command first.
pub(super) fn offered_choices(
    member: &ServiceState,
    decision: &ServiceDecision,
    circumstances: Circumstances,
) -> Vec<Choice> {
    let precedence = precedence(member, decision, circumstances);
    let mut choices = decision.choices.clone();
    choices.retain(|choice| is_advisable(member, circumstances, *choice));
    choices.sort_by_key(|choice| match precedence {
        Precedence::None => false,
        Precedence::Region(first) => choice.region != first,
        Precedence::Leaving => choice.region == ACTIVE || !choice.is_affordable(),
    });
    // An order for the target of the present move starts that anew, as a failover.
    let restart = choices.first().and_then(|first| better_target(member, decision, first.region));
    restart.map(|target| Choice { obstacle: None, ..decision.choice(target) }).into_iter().chain(choices).collect()
}

fn has_copy_ahead(member: &ServiceState) -> bool {
    member.others().any(|id| member[id].data == Data::AheadOfActive)
}

fn precedence(member: &ServiceState, decision: &ServiceDecision, circumstances: Circumstances) -> Precedence {
    match circumstances.serving {
        Serving::From(ACTIVE) | Serving::Nowhere if circumstances.is_active_likely_to_fail => Precedence::Leaving,
        Serving::From(region) | Serving::Probably(region) => Precedence::Region(region),
        Serving::Nowhere if !has_copy_ahead(member) && is_stay_likeliest(member, decision) => {
            Precedence::Region(ACTIVE)
        }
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
        is_remedy || (choice.region != ACTIVE && (has_own_commands || is_finishing))
    });
    let is_harmless = !has_copy_ahead(member) || is_harmless_beside_copy(member, circumstances, choice);
    choice.is_offered() && !is_left_to_run && is_harmless
}

/// Judges a choice while the active database has lost data that another region still has.
fn is_harmless_beside_copy(member: &ServiceState, circumstances: Circumstances, choice: Choice) -> bool {
    let has_writers = matches!(circumstances.serving, Serving::From(ACTIVE) | Serving::Probably(ACTIVE));
    if member.serves(ACTIVE) && circumstances.is_copy_being_overwritten {
        // What the copy is worth shows only when its rejoin has ended.
        false
    } else if circumstances.has_command_to_stay {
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

/// True if every choice gives up writes, and the active region has the names and only needs a repair. The writes
/// elsewhere are then less likely to be the clients'.
fn is_stay_likeliest(member: &ServiceState, decision: &ServiceDecision) -> bool {
    member.current_move().is_none()
        && decision.choice(ACTIVE).obstacle.is_none()
        && member.others().all(|id| member.clients(id) == Clients::AtActive)
        && member.others().all(|id| member[id].extra <= Writes::WithinRpo || member[id].lacks > Writes::WithinRpo)
        && !decision.choices.iter().any(|choice| choice.is_affordable())
        && (member[ACTIVE].database == Database::Writable || member.is_fenced_by_daemon())
}

/// Returns the target of the move, if the choice of `region` would end that move for something worse.
fn better_target(member: &ServiceState, decision: &ServiceDecision, region: RegionId) -> Option<RegionId> {
    let current = member.current_move().filter(|current| !current.is_ending && !member.serves(region))?;
    let (offered, target) = (decision.choice(region), decision.choice(current.to));
    let may_not_serve = offered.obstacle.is_some() || (region == ACTIVE && current.is_source_lost);
    let loses_more = offered.loss > Writes::WithinRpo && offered.loss >= target.loss;
    // The writes at the target show that the clients have arrived, whatever the router says.
    let has_taken_over = current.stage >= MoveStage::Promoted
        && member[current.to].extra == Writes::BeyondRpo
        && target.obstacle == Some(Obstacle::Router);
    let is_ready =
        member[current.to].fitness == Fitness::Ready && matches!(target.obstacle, None | Some(Obstacle::Stuck));
    let is_open = target.stranded.is_none() && (is_ready || has_taken_over);
    (is_open && (loses_more || (may_not_serve && target.loss <= Writes::WithinRpo))).then_some(current.to)
}
