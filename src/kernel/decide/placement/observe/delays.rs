//! The time that a move would take beyond its plan, as the probes have measured it.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::model::{Plan, ProbeFacts, ProbeName, ScenarioSettings};

/// The TTL of most records that are made for failover, and of every alias of a load balancer.
const USUAL_TTL: Duration = Duration::from_secs(60);

/// A time, and the probe that has reported it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delay<'a> {
    pub(crate) probe: &'a ProbeName,
    pub(crate) time: Duration,
}

/// What clients would wait for in a scenario's failover, beside its steps.
#[derive(Clone, Copy)]
pub(crate) struct Delays<'a> {
    inputs: Inputs<'a>,
    /// The longest backlog of a standby, which its promotion replays first.
    pub(crate) replay: Option<Delay<'a>>,
    /// The longest TTL that a record of the service has.
    ttl: Option<Delay<'a>>,
}

impl<'a> Delays<'a> {
    pub(crate) fn of(inputs: Inputs<'a>, scenario: &'a ScenarioSettings) -> Self {
        let standbys = scenario.replication.iter().map(|pair| &pair.standby);
        let names = &inputs.decider.parts().of(&scenario.service).names;
        let records = names.iter().filter_map(|name| name.probes.get(&scenario.regions.as_ref()?.from));
        Self {
            inputs,
            replay: longest(inputs, standbys, |facts| facts.replay_time),
            ttl: longest(inputs, records, |facts| facts.ttl),
        }
    }

    /// Returns the sum of what was measured.
    pub(crate) fn observed(self) -> Duration {
        self.replay_time().saturating_add(self.ttl.map(|ttl| ttl.time).unwrap_or_default())
    }

    /// Like [`Self::observed`], with the TTL that the plan declares if none was read.
    pub(crate) fn expected(self, plan: &Plan) -> Duration {
        self.replay_time().saturating_add(self.cache_time(plan))
    }

    /// Returns the time after the plan for which resolvers may still send clients to the old address.
    pub(crate) fn cache_time(self, plan: &Plan) -> Duration {
        self.ttl.map_or_else(|| self.inputs.decider.cache_time(&plan.name), |ttl| ttl.time)
    }

    /// Returns the TTL that was read, if it is longer than usual and than the one with which `check` has counted.
    pub(crate) fn undeclared_ttl(self, plan: &Plan) -> Option<Delay<'a>> {
        self.ttl.filter(|ttl| ttl.time > USUAL_TTL && ttl.time > self.inputs.decider.declared_ttl(&plan.name))
    }

    fn replay_time(self) -> Duration {
        self.replay.map(|replay| replay.time).unwrap_or_default()
    }
}

fn longest<'a>(
    inputs: Inputs<'_>,
    probes: impl Iterator<Item = &'a ProbeName>,
    fact: fn(&ProbeFacts) -> Option<Duration>,
) -> Option<Delay<'a>> {
    let delay = |probe| Some(Delay { probe, time: fact(inputs.monitor.detector(probe)?.facts.as_deref()?)? });
    probes.filter_map(delay).max_by_key(|delay| delay.time)
}
