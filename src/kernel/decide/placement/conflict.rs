//! Describes a conflict for the operator, with a command and a cost for each choice.

use crate::decide::context::Inputs;
use crate::decide::placement::choices::{describe_stay, primary_command, rival_of_active};
use crate::decide::placement::control::{other_daemon, unknown_epoch};
use crate::decide::placement::next_move::Conflict;
use crate::decide::placement::state::{Database, Traffic};
use crate::decide::regions::observed::Observed;
use crate::decide::regions::source::check_source;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::model::Now;

pub(crate) fn describe_conflict(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, conflict: Conflict) -> String {
    let (service, from, to) = (direction.service(), &direction.pair.from, &direction.pair.to);
    let choices = |option: &str| describe_both_ways(inputs, now, direction, option);
    match conflict {
        Conflict::OtherDaemon => format!(
            "another daemon, {}, manages the same database with a state of its own, so this one changes nothing. Stop \
             one of them, or make them members of one cluster. If it was lost with its region: `failoverd failover {}`",
            other_daemon(inputs.ledger, service).unwrap_or_default(),
            direction.scenario.label()
        ),
        Conflict::UnknownEpoch if !inputs.status.can_skip_epochs() => format!(
            "a target holds epoch {}, so the state is older than the servers. It cannot be adopted until every member \
             of the cluster is upgraded",
            unknown_epoch(inputs.ledger, service).unwrap_or_default()
        ),
        Conflict::UnknownEpoch => format!(
            "a target holds epoch {}, so the state is older than the servers. Nothing is changed until every database \
             answers, one takes writes, and the traffic agrees{}",
            unknown_epoch(inputs.ledger, service).unwrap_or_default(),
            describe_both_ways(inputs, now, rival(inputs, now, direction), "")
        ),
        Conflict::ActiveLostData => format!(
            "the database in {from} is empty, older or another one: {to} has data that it lacks, and is not \
             overwritten{}",
            choices(" --discard")
        ),
        Conflict::ActiveIsStandby => {
            format!("the database in the active region {from} is a standby and accepts no writes{}", choices(""))
        }
        Conflict::ActiveIsFenced => {
            format!("the database in the active region {from} is fenced and accepts no writes{}", choices(""))
        }
        Conflict::TwoWritable => format!(
            "the database in {to} accepts writes, but the active region is {from}. Nothing proves which one serves, so \
             neither is fenced{}",
            choices("")
        ),
        Conflict::WritableStandby => format!(
            "two servers accept writes: the standby in {to} is not read-only, and what is written there is missing in \
             {from}. Make it read-only, or run `failoverd reprotect {service}`"
        ),
        Conflict::TrafficAtStandby => {
            format!("traffic goes to {to}, but the active region is {from}{}", choices(""))
        }
        Conflict::TrafficUnknown => format!(
            "{to} is not made a standby, because its traffic probes do not show that clients go to {from}. If they do, \
             run `failoverd reprotect {service}`"
        ),
    }
}

/// Returns the direction to the region that is in use, which has writes that the others lack. If there is none, it is
/// `direction`.
fn rival<'a>(inputs: Inputs<'a>, now: Now, direction: Direction<'a>) -> Direction<'a> {
    let idleness = |direction: &Direction<'_>| {
        let observed = Observed::new(inputs, now, *direction);
        (!observed.target().takes_writes(), observed.traffic(&direction.pair.to) != Traffic::Here)
    };
    std::iter::once(direction)
        .chain(active_directions(inputs.settings, inputs, direction.service()))
        .min_by_key(idleness)
        .unwrap_or(direction)
}

/// Returns the sentences on leaving the active region and on staying. They name no amount, because a conflict is
/// announced again whenever its text changes.
fn describe_both_ways(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, reprotect_option: &str) -> String {
    let (service, from) = (direction.service(), &direction.pair.from);
    let mut text = String::new();
    let mut directions = std::iter::once(direction).chain(active_directions(inputs.settings, inputs, service));
    if let Some(to) = directions
        .find(|direction| Observed::new(inputs, now, *direction).target().answers())
        .map(|direction| &direction.pair.to)
    {
        let command = primary_command(service, to, Some("1h"));
        text += &format!(". To run in {to}, without the writes that only {from} has: {command}");
    }
    let observed = Observed::new(inputs, now, direction);
    let to = &direction.pair.to;
    // Someone in a hurry runs the first command, so that must keep what the clients have written.
    let has_clients = observed.traffic(from) == Traffic::Here && observed.traffic(to) == Traffic::Elsewhere;
    if check_source(inputs, now, direction).is_ok() && observed.target().answers() {
        let command = format!("`failoverd reprotect {service}{reprotect_option}`");
        if has_clients && observed.source() == Database::Writable && reprotect_option.is_empty() {
            return format!(
                ". Clients go to {from}. To stay in {from}, without the writes that only {to} has: {command}{text}"
            );
        }
        text += &format!(". To stay in {from}, without those that only {to} has: {command}");
    } else if let Some(stay) = describe_stay(inputs, now, service) {
        let loses_nothing =
            rival_of_active(inputs, now, &active_directions(inputs.settings, inputs, service)).is_none();
        if has_clients && loses_nothing {
            return format!(". {stay}{text}");
        }
        text += &format!(". {stay}");
    }
    text
}
