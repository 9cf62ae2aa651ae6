//! Route flap damping (RFC 2439) for probes: a probe whose health keeps changing is suppressed until it is stable, and
//! is announced once.
//!
//! Only verdict changes between Up and Down count; an inconclusive verdict in between is not a change. The state does
//! not survive a restart, which the start-up grace period covers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{FlapDamping, Health, MonoTime};

/// The penalty for one change.
const PENALTY: f64 = 1000.0;

/// The flap damping state of one probe.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FlapState {
    /// The last conclusive verdict.
    health: Option<Health>,
    /// The time since which that verdict has been uninterrupted.
    since: MonoTime,
    is_interrupted: bool,
    /// The penalty as of `at`.
    #[serde(with = "crate::model::serde_helpers::bits")]
    penalty: f64,
    at: MonoTime,
    is_suppressed: bool,
}

impl FlapState {
    /// Records the current verdict.
    pub(crate) fn record(&mut self, now: MonoTime, health: Health, damping: &FlapDamping) {
        if health == Health::Unknown {
            self.is_interrupted = true;
            return;
        }
        let interrupted = std::mem::take(&mut self.is_interrupted);
        if self.health == Some(health) {
            if interrupted {
                self.since = now;
            }
            return;
        }
        self.is_suppressed = self.suppressed_until(now, damping).is_some();
        self.since = now;
        if self.health.replace(health).is_some() {
            self.penalty = (self.penalty_at(now, damping) + PENALTY).min(damping.ceiling());
            self.at = now;
            self.is_suppressed |= self.penalty > f64::from(damping.suppress);
        }
    }

    fn penalty_at(&self, now: MonoTime, damping: &FlapDamping) -> f64 {
        self.penalty * (-halvings(now.since(self.at), damping)).exp2()
    }

    /// Returns the end of the suppression if nothing changes again, or `None` if the probe is not suppressed.
    pub(crate) fn suppressed_until(&self, now: MonoTime, damping: &FlapDamping) -> Option<MonoTime> {
        if !self.is_suppressed {
            return None;
        }
        let halvings = (self.penalty / f64::from(damping.reuse)).log2().max(0.0);
        let decays_for = Duration::try_from_secs_f64(damping.half_life.get().as_secs_f64() * halvings);
        let reused = self.at + decays_for.unwrap_or(Duration::MAX).min(damping.max_suppress.get());
        // An outage that starts with flapping is still an outage.
        let steady = (self.health == Some(Health::Down)).then(|| self.since + damping.steady_for.get());
        steady.into_iter().chain([reused]).min().filter(|until| now < *until)
    }
}

fn halvings(elapsed: Duration, damping: &FlapDamping) -> f64 {
    elapsed.as_secs_f64() / damping.half_life.get().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::HumanDuration;

    const DAMPING: FlapDamping = FlapDamping {
        half_life: HumanDuration::secs(300),
        suppress: 3500,
        reuse: 1500,
        max_suppress: HumanDuration::secs(900),
        steady_for: HumanDuration::secs(60),
    };

    fn at(seconds: u64) -> MonoTime {
        MonoTime(seconds * 1_000_000_000)
    }

    /// Changes every ten seconds, starting Up.
    fn flapped(changes: u64) -> FlapState {
        let mut flap = FlapState::default();
        for change in 0..=changes {
            flap.record(at(change * 10), if change % 2 == 0 { Health::Up } else { Health::Down }, &DAMPING);
        }
        flap
    }

    fn release_second(flap: &FlapState, now: u64) -> Option<u64> {
        flap.suppressed_until(at(now), &DAMPING).map(|until| until.0 / 1_000_000_000)
    }

    #[test]
    fn fourth_change_starts_suppression() {
        assert_eq!(release_second(&flapped(3), 30), None, "down, up, down");
        assert!(release_second(&flapped(4), 40).is_some());
    }

    #[test]
    fn penalty_at_threshold_is_not_suppressed() {
        let mut flap = FlapState::default();
        let damping = FlapDamping { suppress: 2000, ..DAMPING };
        for (health, is_suppressed) in
            [(Health::Up, false), (Health::Down, false), (Health::Up, false), (Health::Down, true)]
        {
            flap.record(at(10), health, &damping);
            assert_eq!(flap.suppressed_until(at(10), &damping).is_some(), is_suppressed, "{}", flap.penalty);
        }
    }

    #[test]
    fn steady_down_ends_suppression() {
        let flap = flapped(5);
        assert_eq!(
            (release_second(&flap, 50), release_second(&flap, 109), release_second(&flap, 110)),
            (Some(110), Some(110), None)
        );
    }

    #[test]
    fn penalty_decays_and_is_capped() {
        let flap = flapped(4);
        // A penalty of 3.87 changes takes 1.37 half-lives to decay to 1500.
        let until = release_second(&flap, 40).unwrap();
        assert!((440..460).contains(&until), "{until}");
        assert_eq!(release_second(&flap, until + 1), None);
        let forever = flapped(1000);
        assert_eq!(release_second(&forever, 10_000), Some(10_900), "max_suppress after the last change");
    }

    #[test]
    fn suppression_lasts_until_reuse_threshold() {
        let mut flap = flapped(4);
        assert!(release_second(&flap, 300).is_some(), "below suppress, above reuse");
        flap.record(at(400), Health::Down, &DAMPING);
        assert!(release_second(&flap, 400).is_some());
        let mut stable = flapped(4);
        stable.record(at(2000), Health::Down, &DAMPING);
        assert_eq!(release_second(&stable, 2000), None, "released long ago, one change is one");
    }

    #[test]
    fn unknown_adds_no_penalty_but_restarts_steady_timer() {
        let mut flap = flapped(5);
        flap.record(at(100), Health::Unknown, &DAMPING);
        flap.record(at(105), Health::Down, &DAMPING);
        assert_eq!(release_second(&flap, 110), Some(165));
        let mut stable = FlapState::default();
        for second in 0..100 {
            stable.record(at(second), if second % 2 == 0 { Health::Up } else { Health::Unknown }, &DAMPING);
        }
        assert_eq!(release_second(&stable, 100), None);
    }
}
