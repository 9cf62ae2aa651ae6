//! Describes a conflict for the operator, with a command and a cost for each choice.

use crate::decide::context::Inputs;
use crate::decide::placement::control::{other_daemon, unknown_epoch};
use crate::decide::placement::next_move::Conflict;
use crate::decide::roles::stored::Leg;

pub(crate) fn describe_conflict(inputs: Inputs<'_>, leg: Leg<'_>, conflict: Conflict) -> String {
    let (service, from, to) = (leg.service(), &leg.pair.from, &leg.pair.to);
    let leave = format!(
        "To run in {to}, without the writes that only {from} has: `failoverd failover {} --allow-data-loss 1h`",
        leg.scenario.name
    );
    let choices = |option: &str| {
        format!("{leave}. To stay in {from}, without those that only {to} has: `failoverd reprotect {service}{option}`")
    };
    match conflict {
        Conflict::OtherDaemon => format!(
            "another daemon, {}, manages the same database with a state of its own, so this one changes nothing. Stop \
             one of them, or make them members of one cluster. If it was lost with its region: `failoverd failover {}`",
            other_daemon(inputs.ledger, service).unwrap_or_default(),
            leg.scenario.name
        ),
        Conflict::UnknownEpoch if !inputs.status.can_skip_epochs() => format!(
            "a target holds epoch {}, so the state is older than the servers. It cannot be adopted until every member \
             of the cluster is upgraded",
            unknown_epoch(inputs.ledger, service).unwrap_or_default()
        ),
        Conflict::UnknownEpoch => format!(
            "a target holds epoch {}, so the state is older than the servers. Nothing is changed until every database \
             answers, one takes writes, and the traffic agrees. {}",
            unknown_epoch(inputs.ledger, service).unwrap_or_default(),
            choices("")
        ),
        Conflict::ActiveLostData => format!(
            "the database in {from} is empty, older or another one: {to} has data that it lacks, and is not \
             overwritten. {}",
            choices(" --discard")
        ),
        Conflict::ActiveIsStandby => {
            format!("the database in the active region {from} is a standby and accepts no writes. {leave}")
        }
        Conflict::ActiveIsFenced => {
            format!("the database in the active region {from} is fenced and accepts no writes. {leave}")
        }
        Conflict::TwoWritable => format!(
            "the database in {to} accepts writes, but the active region is {from}. Nothing proves which one serves, so \
             neither is fenced. {}",
            choices("")
        ),
        Conflict::WritableStandby => format!(
            "two servers accept writes: the standby in {to} is not read-only, and what is written there is missing in \
             {from}. Make it read-only, or run `failoverd reprotect {service}`"
        ),
        Conflict::TrafficAtStandby => {
            format!(
                "traffic goes to {to}, but the active region is {from}. Move the traffic back, or complete the move"
            )
        }
        Conflict::TrafficUnknown => format!(
            "{to} is not made a standby, because its traffic probes do not show that clients go to {from}. If they do, \
             run `failoverd reprotect {service}`"
        ),
    }
}
