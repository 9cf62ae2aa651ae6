//! Evaluates conditions against the current verdicts.

use std::time::Duration;

use crate::detect::monitor::Monitor;
use crate::model::{
    Condition, ExpectedState, Health, Hold, Inconclusive, MonoTime, Now, ProbeName, ScenarioSettings, Subject, Truth,
    Verdict, VoteEvidence,
};

impl Monitor {
    /// Returns the current truth of `condition`.
    pub(crate) fn truth(&self, condition: &Condition, now: MonoTime) -> Truth {
        condition.evaluate(&mut |subject| self.evaluate_subject(subject, now))
    }

    /// Like [`Self::truth`], but a probe that has just answered is not down, even before it has risen.
    pub(crate) fn truth_by_newest_results(&self, condition: &Condition, now: MonoTime) -> Truth {
        condition.evaluate(&mut |subject| match self.detector(&subject.probe) {
            Some(detector) if subject.is == ExpectedState::Down && detector.is_responding() => Truth::False,
            _ => self.evaluate_subject(subject, now),
        })
    }

    pub(crate) fn evaluate_subject(&self, subject: &Subject, now: MonoTime) -> Truth {
        let Some(&index) = self.index.get(&subject.probe) else { return Truth::Unknown };
        let health = self.verdict(index, now).health();
        match (health, subject.is) {
            (Health::Unknown, ExpectedState::Unknown) => Truth::True,
            (Health::Unknown, _) => Truth::Unknown,
            (Health::Up, ExpectedState::Degraded) if self.is_degraded(index, now) => Truth::True,
            (health, expected) if ExpectedState::from(health) == expected => Truth::True,
            _ => Truth::False,
        }
    }

    /// Lists the condition's inconclusive probes with their reasons.
    pub(crate) fn describe_unknown(&self, condition: &Condition, now: MonoTime) -> String {
        let mut parts: Vec<String> = condition
            .subjects()
            .iter()
            .filter_map(|subject| self.index.get(&subject.probe))
            .filter_map(|index| match self.verdict(*index, now) {
                Verdict::Inconclusive(reason) => {
                    let reason = self.describe_inconclusive(*index, reason, now);
                    Some(format!("{} ({reason})", self.detectors[*index].settings.name))
                }
                Verdict::Up | Verdict::Down { .. } => None,
            })
            .collect();
        parts.dedup();
        parts.join(", ")
    }

    /// Returns the time that the slowest of these probes without a vote needs for its first one. Zero if all have voted.
    pub(crate) fn warm_up<'a>(&self, probes: impl Iterator<Item = &'a ProbeName>, now: MonoTime) -> Duration {
        let indexes = probes.filter_map(|probe| self.index_of(probe));
        let waiting = indexes.filter(|index| self.verdict(*index, now) == Verdict::Inconclusive(Inconclusive::NotYet));
        let first_vote = |index: usize| {
            let probe = &self.detectors[index].settings;
            probe.interval.get().max(probe.timeout.get()).saturating_mul(probe.rise.max(probe.fall).saturating_add(1))
        };
        waiting.map(first_vote).max().unwrap_or_default()
    }

    /// Returns the earliest failed observation among the probes that the condition requires to be down.
    pub(crate) fn outage_start(&self, condition: &Condition, now: MonoTime) -> Option<MonoTime> {
        condition
            .subjects()
            .iter()
            .filter(|subject| subject.is == ExpectedState::Down)
            .filter_map(|subject| self.index.get(&subject.probe))
            .filter_map(|index| self.down_since(*index, now))
            .min()
    }

    /// Returns the last time at which this vantage saw all the condition's probes up that are down now.
    pub(crate) fn last_up_before_outage(&self, condition: &Condition, now: MonoTime) -> Option<MonoTime> {
        let probes = condition.down_probes();
        let indexes = probes.iter().filter_map(|probe| self.index.get(probe));
        let down = indexes.filter(|index| self.down_since(**index, now).is_some());
        down.map(|index| self.detectors[*index].last_up).min()?
    }

    /// Returns the fresh votes on the condition's probes, for the journal.
    pub(crate) fn evidence(&self, condition: &Condition, now: Now) -> Vec<VoteEvidence> {
        let mut evidence = Vec::new();
        for subject in condition.subjects() {
            let Some(&index) = self.index.get(&subject.probe) else { continue };
            let detector = &self.detectors[index];
            if let Some(vote) = detector.vote()
                && detector.is_fresh(now.mono)
            {
                evidence.push(VoteEvidence {
                    probe: subject.probe.clone(),
                    vantage: self.settings.name.clone(),
                    domain: self.settings.domain.clone(),
                    health: vote.health,
                    seen: now.wall_of(vote.seen),
                    cause: vote.cause,
                });
            }
            let fresh = self.peers[index].iter().filter(|peer| peer.is_fresh(now.mono, detector.settings.max_age));
            evidence.extend(fresh.map(|peer| VoteEvidence {
                probe: subject.probe.clone(),
                vantage: peer.vantage.clone(),
                domain: peer.domain.clone(),
                health: peer.health,
                seen: now.wall_of(peer.seen),
                cause: peer.cause.clone(),
            }));
        }
        evidence
    }

    /// True if an `unless` condition of the scenario is met. An unknown condition does not rule it out.
    pub(crate) fn is_ruled_out(&self, scenario: &ScenarioSettings, now: MonoTime) -> bool {
        scenario.unless.iter().any(|veto| self.truth(veto, now) == Truth::True)
    }

    /// Returns the flapping probe without which the condition would not be met, and the end of its suppression.
    pub(crate) fn flapping_probe(&self, now: MonoTime, scenario: &ScenarioSettings) -> Option<(ProbeName, MonoTime)> {
        self.settings.flap_damping?;
        let until = |probe: &ProbeName| self.flapping_until(*self.index.get(probe)?, now);
        let suppressed = scenario.when.down_probes().into_iter().filter_map(|probe| Some((until(&probe)?, probe)));
        let (latest_until, probe) = suppressed.max()?;
        let without = scenario.when.evaluate(&mut |subject: &Subject| match subject.is {
            ExpectedState::Down if until(&subject.probe).is_some() => Truth::Unknown,
            _ => self.evaluate_subject(subject, now),
        });
        (without != Truth::True).then_some((probe, latest_until))
    }

    pub(crate) fn flap_hold(&self, now: Now, scenario: &ScenarioSettings) -> Option<(Hold, MonoTime)> {
        let (probe, until) = self.flapping_probe(now.mono, scenario)?;
        Some((Hold::Flapping { probe, until: now.wall_of(until) }, until))
    }
}
