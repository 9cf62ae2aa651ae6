//! Handles quorum loss with two regions and no third vantage. If a region fails together with its vantages, the rest
//! are not a quorum, and an operator's approval can replace one. The daemon never acts on such an outage without
//! approval (S4).

use std::collections::BTreeSet;
use std::time::Duration;

use crate::detect::monitor::Monitor;
use crate::detect::voting::quorum;
use crate::detect::voting::quorum::QuorumParams;
use crate::model::{
    Condition, ExpectedState, FailureDomain, Health, Inconclusive, MonoTime, OnSilentWitnesses, Subject, Truth,
    VantageId, Verdict, WitnessSettings,
};
use crate::wording::detection::{MissingQuorum, NoVerdict};

/// The evaluation of a scenario's condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) truth: Truth,
    /// True if the condition is met only without a quorum, so an operator must decide.
    pub(crate) lacks_quorum: bool,
}

impl Monitor {
    /// Returns the time of the last ballot or vote from `witness`.
    pub(crate) fn last_contact(&self, witness: &VantageId) -> Option<MonoTime> {
        let votes = self.peers.iter().flatten().filter(|vote| vote.vantage == *witness).map(|vote| vote.seen);
        self.last_ballot_at.get(witness).copied().into_iter().chain(votes).max()
    }

    fn is_silent(&self, witness: &WitnessSettings, longer_than: Duration, now: MonoTime) -> bool {
        now > self.last_contact(&witness.name).unwrap_or(self.started.mono) + longer_than
    }

    /// Returns the witnesses that have been silent for longer than `longer_than`.
    pub(crate) fn silent_witnesses(&self, longer_than: Duration, now: MonoTime) -> Vec<&WitnessSettings> {
        let witnesses = self.settings.witnesses.iter();
        witnesses.filter(|witness| self.is_silent(witness, longer_than, now)).collect()
    }

    /// Returns the remote failure domain whose witnesses are all silent while all other witnesses respond. Applies only
    /// if approval may replace its vote, and anchors are configured to rule out local isolation.
    fn failed_domain(&self, longer_than: Duration, now: MonoTime) -> Option<&FailureDomain> {
        let allows_approval = self.settings.on_silent_witnesses == OnSilentWitnesses::Approve;
        if !allows_approval || self.settings.anchors.is_empty() || self.settings.quorum <= 1 {
            return None;
        }
        let silent = self.silent_witnesses(longer_than, now);
        let domain = &silent.first()?.domain;
        let domain_size = self.settings.witnesses.iter().filter(|witness| witness.domain == *domain).count();
        let all_silent = silent.len() == domain_size && silent.iter().all(|witness| witness.domain == *domain);
        (all_silent && *domain != self.settings.domain).then_some(domain)
    }

    /// Returns the outage start of a probe whose quorum lacks only the vantages in its own failed region. The local
    /// vote and all remaining votes must be Down.
    fn presumed_down(&self, index: usize, now: MonoTime) -> Option<MonoTime> {
        let detector = &self.detectors[index];
        let max_age = detector.settings.max_age;
        let failed = self.failed_domain(max_age.get(), now)?;
        let in_failed_domain =
            detector.settings.region.as_ref().is_some_and(|region| region.as_str() == failed.as_str());
        let is_down_locally = detector.health() == Some(Health::Down) && detector.is_fresh(now);
        let first_bad = detector.first_bad().filter(|first_bad| !self.is_isolated_since(*first_bad))?;
        let fresh: Vec<_> = self.peers[index].iter().filter(|vote| vote.is_fresh(now, max_age)).collect();
        let has_voted = |witness: &WitnessSettings| fresh.iter().any(|vote| vote.vantage == witness.name);
        let others_vote = self.settings.witnesses.iter().all(|witness| witness.domain == *failed || has_voted(witness));
        let agree = others_vote && fresh.iter().all(|vote| vote.health == Health::Down && vote.domain != *failed);
        let mut domains: Vec<_> = fresh.iter().map(|vote| &vote.domain).chain([&self.settings.domain]).collect();
        domains.sort_unstable();
        domains.dedup();
        let enough = domains.len() + 1 >= self.settings.quorum as usize;
        let first = fresh.iter().filter_map(|vote| vote.first_bad).chain([first_bad]).min();
        if in_failed_domain && is_down_locally && agree && enough && !self.is_tilted(now) { first } else { None }
    }

    /// Returns the outage start of a probe that is down according to a quorum or to the remaining vantages.
    pub(crate) fn down_since(&self, index: usize, now: MonoTime) -> Option<MonoTime> {
        match self.verdict(index, now) {
            Verdict::Down { outage_start } => Some(outage_start),
            Verdict::Up => None,
            Verdict::Inconclusive(_) => self.presumed_down(index, now),
        }
    }

    /// Evaluates a scenario's condition, and reports whether it is met only without a quorum.
    pub(crate) fn outage(&self, condition: &Condition, now: MonoTime) -> Outage {
        let truth = self.truth(condition, now);
        if truth != Truth::Unknown || self.settings.witnesses.is_empty() {
            return Outage { truth, lacks_quorum: false };
        }
        let presumed =
            condition.evaluate(&mut |subject: &Subject| match (subject.is, self.index.get(&subject.probe)) {
                (ExpectedState::Down, Some(index)) if self.down_since(*index, now).is_some() => Truth::True,
                (ExpectedState::Up, _) => self.evaluate_with_survivors(subject, now),
                _ => self.evaluate_subject(subject, now),
            });
        let lacks_quorum = presumed == Truth::True;
        Outage { truth: if lacks_quorum { Truth::True } else { truth }, lacks_quorum }
    }

    /// Evaluates a condition using only the remaining vantages, for decisions by an operator who knows that some are
    /// missing.
    pub(crate) fn truth_without_quorum(&self, condition: &Condition, now: MonoTime) -> Truth {
        condition.evaluate(&mut |subject| match self.evaluate_with_survivors(subject, now) {
            Truth::Unknown => self.evaluate_with_responders(subject, now),
            truth => truth,
        })
    }

    /// Evaluates a subject using all vantages that respond, even if that is only the local one. When most vantages are
    /// lost, only an operator can act.
    fn evaluate_with_responders(&self, subject: &Subject, now: MonoTime) -> Truth {
        let Some(&index) = self.index.get(&subject.probe) else { return Truth::Unknown };
        let silent = self.silent_witnesses(self.detectors[index].settings.max_age.get(), now);
        if subject.is == ExpectedState::Degraded || silent.is_empty() {
            return Truth::Unknown;
        }
        let responders =
            self.settings.witnesses.iter().filter(|witness| !silent.iter().any(|absent| absent.name == witness.name));
        let domains: BTreeSet<_> = responders.map(|witness| &witness.domain).chain([&self.settings.domain]).collect();
        self.evaluate_with_quorum(subject, index, u32::try_from(domains.len()).unwrap_or(u32::MAX), now)
    }

    fn evaluate_with_survivors(&self, subject: &Subject, now: MonoTime) -> Truth {
        let Some(&index) = self.index.get(&subject.probe) else { return Truth::Unknown };
        let detector = &self.detectors[index];
        if subject.is == ExpectedState::Degraded || self.failed_domain(detector.settings.max_age.get(), now).is_none() {
            return self.evaluate_subject(subject, now);
        }
        self.evaluate_with_quorum(subject, index, self.quorum_params(index, now).required.saturating_sub(1).max(1), now)
    }

    /// Evaluates a subject with a quorum of `domains` failure domains, or the configured quorum if that is smaller.
    fn evaluate_with_quorum(&self, subject: &Subject, index: usize, domains: u32, now: MonoTime) -> Truth {
        let (detector, params) = (&self.detectors[index], self.quorum_params(index, now));
        let params = QuorumParams { required: params.required.min(domains), ..params };
        match quorum::verdict(&params, detector, &self.peers[index]).health() {
            health if ExpectedState::from(health) == subject.is => Truth::True,
            Health::Unknown => Truth::Unknown,
            Health::Up | Health::Down => Truth::False,
        }
    }

    /// Explains the missing quorum that an approval would replace.
    pub(crate) fn describe_no_quorum(&self, condition: &Condition, now: MonoTime) -> String {
        let down = condition.down_probes();
        let failed = down.iter().filter_map(|probe| self.index.get(probe)).find_map(|index| {
            self.presumed_down(*index, now)?;
            self.failed_domain(self.detectors[*index].settings.max_age.get(), now)
        });
        let Some(failed) = failed else { return MissingQuorum::WitnessesSilent.to_string() };
        let members = self.settings.witnesses.iter().filter(|witness| witness.domain == *failed);
        let names: Vec<&str> = members.map(|witness| witness.name.as_str()).collect();
        MissingQuorum::DomainFailed { domain: failed, witnesses: &names }.to_string()
    }

    /// Explains an inconclusive verdict, naming the silent witnesses if they are the reason, and the local cause.
    pub(crate) fn describe_inconclusive(&self, index: usize, reason: Inconclusive, now: MonoTime) -> String {
        let silent = match reason {
            Inconclusive::TooFewVotes | Inconclusive::NoWitness | Inconclusive::Expired => {
                self.silent_witnesses(self.detectors[index].settings.max_age.get(), now)
            }
            Inconclusive::NotYet | Inconclusive::Split | Inconclusive::Isolated | Inconclusive::Tilt => Vec::new(),
        };
        let names: Vec<&str> = silent.iter().map(|witness| witness.name.as_str()).collect();
        // A witness that has started with this probe votes on it before its votes could expire.
        let max_age = self.detectors[index].settings.max_age.get();
        let lacks_probe = |witness: &&WitnessSettings| {
            let has_voted = self.peers[index].iter().any(|vote| vote.vantage == witness.name);
            !has_voted && !self.is_silent(witness, max_age, now)
        };
        let is_due = reason == Inconclusive::TooFewVotes && now > self.started.mono + max_age;
        let witnesses = self.settings.witnesses.iter().filter(|witness| is_due && lacks_probe(witness));
        let without_probe: Vec<&str> = witnesses.map(|witness| witness.name.as_str()).collect();
        let verdict = NoVerdict { reason, silent: &names, without_probe: &without_probe, cause: None };
        // Include the local cause, which the operator may be able to fix.
        let detector = &self.detectors[index];
        let Some((latest, cause)) = detector.latest.as_ref().and_then(|latest| Some((latest, latest.cause.as_ref()?)))
        else {
            return verdict.to_string();
        };
        // A probe that keeps failing on this side casts no new vote. Its cause says more than the expiry.
        let is_current = now.since(latest.started) <= detector.settings.max_age.get();
        if reason == Inconclusive::Expired && silent.is_empty() && is_current {
            cause.to_string()
        } else {
            NoVerdict { cause: Some(cause), ..verdict }.to_string()
        }
    }
}
