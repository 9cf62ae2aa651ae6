//! What the probes show about the two regions of a direction, as plain values.
//!
//! The state of a member has the classes that the decision needs. Whatever acts, tells or guards a step needs some more,
//! such as times, and finds them here. All of them get the same value until a probe or the journal changes, so a page
//! cannot say one thing while a run acts on another.

use crate::decide::context::Inputs;
use crate::decide::placement::evidence::Evidence;
use crate::decide::placement::observe::servers::{Freshness, Observed};
use crate::decide::regions::stored::Direction;
use crate::model::{MonoTime, Now, ProbeName, Symptom};

pub(crate) fn evidence(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Evidence {
    let (seq, decided) = (inputs.ledger.seq, &inputs.decider.decided);
    let known = decided.borrow_mut().evidence(now.mono, seq, direction.index);
    known.unwrap_or_else(|| {
        let evidence = read(Observed::new(inputs, now, direction), direction);
        decided.borrow_mut().insert_evidence(seq, direction.index, evidence.clone());
        evidence
    })
}

fn read(observed: Observed<'_>, Direction { pair, .. }: Direction<'_>) -> Evidence {
    let names = observed.names();
    Evidence {
        source: observed.source(),
        source_reported_at: observed.sources().map(|source| source.facts_at).min(),
        is_source_failing: observed.is_source_failing(),
        is_source_lost: observed.is_source_lost(),
        is_source_unanswered: observed.is_source_unanswered(),
        is_source_emptied: observed.is_source_emptied(),
        may_source_be_cut_off: observed.may_source_be_cut_off(),
        source_before_run: observed.source_before_run(),
        target: observed.target(),
        target_follows: observed.target_follows(),
        was_target_primary: observed.was_target_primary(),
        is_target_responding: observed.is_target_responding(),
        target_failed_at: observed.target_failed_at(),
        target_steady_since: observed.target_steady_since(),
        target_epoch: observed.target_epoch(),
        awaits_results: observed.awaits_results(),
        source_application: names.application(&pair.from),
        target_application: names.application(&pair.to),
        source_traffic: names.traffic(&pair.from),
        target_traffic: names.traffic(&pair.to),
        has_any_name_left: names.has_any_left(),
        is_database_name_astray: names.is_database_name_astray(),
        serving_standby: names.serving_standby().cloned(),
        is_routing_unavailable: names.is_routing_unavailable(),
        has_router_no_answer: names.has_no_answer(),
        router_silent_since: names.router_silent_since(),
    }
}

// What follows is needed too seldom to be read for each change.

/// Returns the probes of the traffic in both regions.
pub(crate) fn traffic_probes(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Vec<ProbeName> {
    Observed::new(inputs, now, direction).names().probes().map(|probe| probe.settings.name.clone()).collect()
}

/// Returns the probes that show a name at the direction's `to`, if the service has several.
pub(crate) fn stray_names(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Vec<ProbeName> {
    Observed::new(inputs, now, direction).names().astray()
}

/// Returns the probes of the traffic that have had no answer since the daemon started, each with whether it has tried.
pub(crate) fn unanswered_names(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Vec<(ProbeName, bool)> {
    let probes = Observed::new(inputs, now, direction).names().unanswered_probes();
    probes.map(|probe| (probe.settings.name.clone(), probe.attempted_at().is_some())).collect()
}

/// True if the service has left the direction's `to` so recently that resolvers may still send clients there.
pub(crate) fn may_be_cached_at_target(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    Observed::new(inputs, now, direction).names().may_be_cached_at_target()
}

/// True if no probe gets a connection to the databases in `from`, or to their agents and providers.
pub(crate) fn is_source_out_of_reach(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    Observed::new(inputs, now, direction).is_source_out_of_reach()
}

/// True if a database in `from` has restarted read-only by its own setting, and not by an agent's hold.
pub(crate) fn has_source_started_read_only(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let mut sources = Observed::new(inputs, now, direction).sources();
    sources.any(|source| source.has(Symptom::Held) && !source.has(Symptom::HeldByAgent))
}

/// Returns the probe of a database in `to` that takes writes.
pub(crate) fn writable_target(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<ProbeName> {
    Observed::new(inputs, now, direction).writable_target().map(|target| target.settings.name.clone())
}

/// Returns what a database in `to` has last reported about the failure of its replication.
pub(crate) fn replication_error(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<String> {
    Observed::new(inputs, now, direction)
        .targets()
        .find_map(|standby| standby.facts.as_ref()?.replication_error.clone())
}

/// Returns what must be probed again, after this time, before it is certain that `to` does not serve.
pub(crate) fn freshness(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, since: MonoTime) -> Freshness {
    Observed::new(inputs, now, direction).freshness(since)
}
