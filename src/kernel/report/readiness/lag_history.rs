//! Compares a standby's recent lag with the RPO.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{Aspect, Finding, HumanDuration, Lag};

/// Maximum number of lag samples per standby: an hour at one every ten seconds.
pub(super) const MAX_LAG_SAMPLES: usize = 360;
/// Five percent of an hour. Among the few samples after a start, a single spike would be the p95.
const MIN_SAMPLES_ABOVE_RPO: usize = MAX_LAG_SAMPLES / 20;

/// The lag of one standby over the last hour.
#[derive(Clone, Debug, Default)]
pub struct LagHistory(VecDeque<Option<Duration>>);

impl LagHistory {
    /// How the subject of its finding begins.
    #[doc(hidden)]
    pub const SUBJECT: &str = "lag of ";

    /// Records a sample; `None` means that the lag is unknown.
    pub fn sample(&mut self, lag: Option<Lag>) {
        if self.0.len() == MAX_LAG_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(lag.map(|lag| lag.time));
    }

    /// Checks that the standby's current lag and its p95 over the last hour are within the RPO.
    pub fn evaluate(&self, standby: &str, rpo: HumanDuration) -> Finding {
        let subject = format!("{}{standby}", Self::SUBJECT);
        let Some(Some(latest)) = self.0.back().copied() else {
            return Finding::unknown(subject, Aspect::Fresh, "the lag is unknown");
        };
        let mut samples: Vec<Duration> = self.0.iter().flatten().copied().collect();
        samples.sort_unstable();
        let p95 = samples[(samples.len() * 95 / 100).min(samples.len() - 1)];
        let max = samples[samples.len() - 1];
        let samples_above_rpo = samples.iter().filter(|lag| **lag > rpo.get()).count();
        let problem = if latest > rpo.get() {
            Some(format!("it lags by {}, and the RPO is {rpo}", HumanDuration(latest)))
        } else if samples_above_rpo >= MIN_SAMPLES_ABOVE_RPO {
            Some(format!("within the last hour it lagged by {} (p95), and the RPO is {rpo}", HumanDuration(p95)))
        } else {
            None
        };
        Finding::from_problem(subject, Aspect::Fresh, problem)
            .with("RPO", rpo)
            .with_measurement("now", HumanDuration(latest))
            .with_measurement("p95 of the last hour", HumanDuration(p95))
            .with_measurement("most in the last hour", HumanDuration(max))
    }
}
