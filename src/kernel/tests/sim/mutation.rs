//! Mutations of the engine's inputs and effects. The checker must detect each one.

use failoverd_kernel::model::*;
use failoverd_kernel::{EngineEffect, EngineEvent};

use crate::setup::{Case, NARROW, OutagePattern};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// No mutation.
    None,
    /// The journal loses the intents.
    LoseIntents,
    /// The call goes out before its intent is on disk.
    CallBeforeIntent,
    /// Targets accept calls of any epoch.
    WorldIgnoresEpochs,
    /// Calls are sent under the preceding epoch.
    StaleEpoch,
    /// The engine accepts one vote where two are required.
    QuorumOfOne,
    /// The engine acts on one vote where an approval would have to replace the other.
    ActsAlone,
    /// Votes never expire.
    StaleVotes,
    /// The engine is never notified of a clock jump.
    NoTilt,
    /// The condition needs no confirmation.
    NoConfirmation,
    /// The replication lag is ignored.
    NoRpo,
    NoCoolDown,
    NoLimit,
    /// The engine is never notified that its state is in doubt.
    NoDoubt,
    /// A restart forgets the newest records.
    ShortJournal,
    /// The observation after an unknown outcome becomes an apply.
    BlindRetry,
    /// Calls differ from the plan pinned at the start of the run.
    OtherPlan,
    /// All notices are dropped.
    NoPages,
    /// The engine receives no Down observations.
    IgnoreFailures,
    /// The anchors are ignored.
    NoAnchors,
    /// The primary always appears down in the precheck.
    NoPrecheck,
    /// The journaled replication state claims that nothing can be lost.
    ForgedEvidence,
    /// The broad scenarios become alert-only, so they suppress no other scenario.
    NoCorrelation,
    /// Lower layers get no grace period to recover.
    NoGrace,
    /// A restore can be detected only from the copies of running members.
    RestoreUndetected,
}

impl Mutation {
    /// Each mutation, with the promises of which at least one must be reported as violated.
    pub const ALL: [(Self, &[&str]); 24] = [
        (Self::LoseIntents, &["S2", "S12"]),
        (Self::CallBeforeIntent, &["S2"]),
        (Self::WorldIgnoresEpochs, &["S3"]),
        (Self::StaleEpoch, &["S3"]),
        (Self::QuorumOfOne, &["S4"]),
        (Self::ActsAlone, &["S4"]),
        (Self::StaleVotes, &["S4", "S5"]),
        (Self::NoTilt, &["S11", "S4", "S5"]),
        (Self::NoConfirmation, &["S4"]),
        (Self::NoRpo, &["S5"]),
        (Self::NoCoolDown, &["S10"]),
        (Self::NoLimit, &["S10"]),
        (Self::NoDoubt, &["S11"]),
        (Self::ShortJournal, &["S12", "S3"]),
        (Self::BlindRetry, &["S8", "S2"]),
        (Self::OtherPlan, &["S9"]),
        (Self::NoPages, &["L2"]),
        (Self::IgnoreFailures, &["L1"]),
        (Self::NoAnchors, &["S4"]),
        (Self::NoPrecheck, &["S4"]),
        (Self::ForgedEvidence, &["S5"]),
        (Self::NoCorrelation, &["correlation"]),
        (Self::NoGrace, &["grace"]),
        (Self::RestoreUndetected, &["S1"]),
    ];

    /// Returns the seed at which the search begins. It wraps around, so a number that is out of date only costs time.
    pub fn first_seed(self) -> u64 {
        match self {
            // Few histories reach the limit, and the search from 0 takes minutes. The test prints the seed that it finds.
            Self::NoLimit => 9417,
            _ => 0,
        }
    }

    /// Returns true if the mutation can have an effect in this case. Other cases are not run.
    pub fn applies_to(self, case: &Case) -> bool {
        match self {
            Self::WorldIgnoresEpochs => case.faults.call > 100 && case.faults.operator > 0,
            // The primary fails, and observations stop before the outage is confirmed.
            Self::StaleVotes => match (&case.outages, case.silence) {
                (OutagePattern::Outage(down, _), Some((from, _))) => {
                    (4_000..13_000).contains(&from.saturating_sub(*down))
                }
                _ => false,
            },
            // With synchronous commit, the journaled replication state is already wrong before a run starts.
            Self::NoAnchors => {
                case.isolation.is_some() && case.settings.anchors_at_least > 0 && case.synchronous_until.is_none()
            }
            Self::NoPrecheck => matches!(case.outages, OutagePattern::Flaps(_)) && case.synchronous_until.is_none(),
            Self::NoTilt => case.faults.clock > 0,
            Self::NoDoubt => case.doubt_at.is_some(),
            Self::ShortJournal => case.faults.crash > 0 && case.members == 1,
            Self::BlindRetry => case.faults.call > 0,
            Self::QuorumOfOne => case.settings.quorum > 1 && case.synchronous_until.is_none(),
            Self::NoCorrelation => case.settings.scenario(&NARROW.into()).is_some() && !case.only_db,
            Self::NoGrace => case.settings.scenarios.iter().any(|scenario| scenario.local_failover_first.is_some()),
            Self::ActsAlone => case.witness_in_primary && case.synchronous_until.is_none(),
            Self::RestoreUndetected => case.store_faults.as_ref().is_some_and(|store_faults| store_faults.loses_a_run),
            Self::IgnoreFailures => case.must_fail_over(),
            _ => true,
        }
    }

    /// Returns the settings that the engine gets in place of those that the checker uses.
    pub fn mutate_settings(self, mut settings: Settings) -> Settings {
        match self {
            Self::QuorumOfOne | Self::ActsAlone => settings.quorum = 1,
            Self::StaleVotes => settings.probes.iter_mut().for_each(|probe| probe.max_age = HumanDuration::secs(3600)),
            Self::NoConfirmation => {
                settings.scenarios.iter_mut().for_each(|scenario| scenario.confirm_for = HumanDuration::ZERO);
            }
            Self::NoRpo => settings.scenarios.iter_mut().for_each(|scenario| scenario.rpo = None),
            Self::NoCoolDown => settings.cool_down = HumanDuration::ZERO,
            Self::NoLimit => settings.failover_limit = 99,
            Self::NoAnchors => settings.anchors_at_least = 0,
            Self::NoCorrelation => {
                let broad = settings.scenarios.iter_mut().filter(|scenario| scenario.name.as_str() != NARROW);
                broad.for_each(|scenario| scenario.mode = Mode::AlertOnly);
            }
            Self::NoGrace => settings.scenarios.iter_mut().for_each(|scenario| scenario.local_failover_first = None),
            _ => {}
        }
        settings
    }

    /// Returns the event that the engine receives in place of `event`, or `None` to drop it. `in_precheck` is true if a
    /// run is active and the event is an observation of the primary.
    pub fn mutate_event(self, event: EngineEvent, in_precheck: bool) -> Option<EngineEvent> {
        match (self, event) {
            (Self::NoTilt, EngineEvent::Stalled { .. }) | (Self::NoDoubt, EngineEvent::StateInDoubt { .. }) => None,
            (Self::IgnoreFailures, EngineEvent::Probed { observation: ProbeObservation::Down { .. }, .. }) => None,
            (Self::NoPrecheck, EngineEvent::Probed { probe, started, .. }) if in_precheck => {
                let observation = ProbeObservation::down(CauseKind::Timeout, "");
                Some(EngineEvent::Probed { probe, started, observation })
            }
            (_, EngineEvent::Reload(settings)) => Some(EngineEvent::Reload(Box::new(self.mutate_settings(*settings)))),
            (_, event) => Some(event),
        }
    }

    /// Rewrites the engine's effects before they are executed.
    pub fn mutate_effects(self, effects: &mut Vec<EngineEffect>) {
        match self {
            Self::LoseIntents => effects.retain_mut(|effect| {
                let EngineEffect::Journal(records) = effect else { return true };
                records.retain(|record| !matches!(record.entry, JournalEntry::StepIntent { .. }));
                !records.is_empty()
            }),
            Self::ForgedEvidence => effects.iter_mut().for_each(|effect| {
                let EngineEffect::Journal(records) = effect else { return };
                for record in records {
                    if let JournalEntry::IncidentOpened { replication, outage_start, .. } = &mut record.entry {
                        for state in replication {
                            (state.synchronous, state.down_since) = (true, Some(*outage_start));
                        }
                    }
                }
            }),
            // Calls do not wait for the slow journal.
            Self::CallBeforeIntent => effects.sort_by_key(|effect| !matches!(effect, EngineEffect::Call(_))),
            Self::NoPages => effects.retain(|effect| !matches!(effect, EngineEffect::Notify(_))),
            _ => {}
        }
        for effect in effects {
            let EngineEffect::Call(call) = effect else { continue };
            match self {
                Self::StaleEpoch => call.epoch = Epoch(call.epoch.0.saturating_sub(1)),
                Self::BlindRetry if call.phase == Phase::Observe && call.attempt > 0 => call.phase = Phase::Apply,
                Self::OtherPlan => call.spec.target.push('!'),
                _ => {}
            }
        }
    }
}
