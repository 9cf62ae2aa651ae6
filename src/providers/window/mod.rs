//! The window probe, which aggregates other probes over a period to detect latency and failures that a single check
//! does not show.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_at_least_one, validate_nonzero};
use crate::sdk::probe::causes::{degraded, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters};
use model::{BurnRate, CauseKind, HumanDuration, LatencyLimit, WindowSettings};

/// Default minimum number of checks. Fewer are not statistically meaningful.
const DEFAULT_MIN_CHECKS: u32 = 20;

/// Detects gray failure: targets that answer, but too slowly, or not always. The window evaluates the results of other
/// probes over a period and sends no requests itself. It is degraded if a limit is exceeded; the cause shows the value,
/// the limit and the number of attempts.
///
/// All probes in `of` are evaluated together. A successful attempt counts with its latency, a failed one as an error.
/// Attempts with the result unknown do not count, and neither do failures during which the `[anchors]` did not answer.
/// Percentiles cover successful attempts only and are accurate to 5 %. With fewer than `at_least` checks, or while one
/// of the probes is unknown, the window is unknown, never down. After a stall or a clock jump it starts again, empty.
///
/// To treat gray failure as an outage, set `causes = { slow_window = "down" }`. Old failures count until they leave the
/// window, even if the target works again, and the last check before a run evaluates the window, not the target. To
/// prevent a needless failover, use the mode `approve`, or add one of the probes to the condition: `when = { all =
/// ["checkout", "api is degraded"] }`.
///
/// `interval` is the time between two evaluations. Default: the shortest `interval` of its probes. `fall` and `rise`
/// work as for every probe; `timeout` and `fast_interval` have no effect. With several daemons, each evaluates its own
/// attempts and votes on the result. <https://sre.google/workbook/alerting-on-slos/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WindowProbe {
    /// Probes to evaluate. Windows and `[anchors]` are not allowed.
    pub of: Vec<String>,
    /// Length of the window for percentiles and `error_ratio`. Default: `5m`.
    #[serde(default = "five_minutes")]
    pub over: HumanDuration,
    /// Limit of the median latency. Default: none.
    pub p50: Option<HumanDuration>,
    /// Limit of the 90th percentile of the latency. Default: none.
    pub p90: Option<HumanDuration>,
    /// Limit of the 95th percentile of the latency. Default: none.
    pub p95: Option<HumanDuration>,
    /// Limit of the 99th percentile of the latency. Default: none.
    pub p99: Option<HumanDuration>,
    /// Limit of the share of failed attempts, above 0 and below 1. For example, 0.02 is 2 %. Default: none.
    pub error_ratio: Option<f64>,
    /// Limit of the rate at which the error budget is used up. It is exceeded only if the rate is too high in both
    /// windows, the short and the long one. Default: none.
    pub burn_rate: Option<WindowBurnRate>,
    /// Minimum number of attempts; with fewer, the window is unknown. Default: 20, or more if a single failed or slow
    /// attempt could exceed a limit: 100 for `p99`, 50 for an `error_ratio` of 0.02.
    pub at_least: Option<u32>,
}

/// A limit on the burn rate of an error budget. The limit is exceeded only if the rate is too high in both the long and
/// the short window. Time before the start of the daemon counts as free of errors.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WindowBurnRate {
    /// Share of attempts that must succeed, for example 0.999.
    pub slo: f64,
    /// Burn rate that must not be exceeded. At 1, the budget is used up exactly at the end of its period; at 14.4,
    /// a budget for 30 days in two days. Default: 14.4.
    #[serde(default = "page")]
    pub above: f64,
    /// Length of the short window. Default: `5m`.
    #[serde(default = "five_minutes")]
    pub short: HumanDuration,
    /// Length of the long window. Default: `1h`.
    #[serde(default = "an_hour")]
    pub long: HumanDuration,
}

fn five_minutes() -> HumanDuration {
    HumanDuration::secs(300)
}

fn an_hour() -> HumanDuration {
    HumanDuration::secs(3600)
}

/// The SRE workbook's paging threshold: 2 % of a 30-day budget within an hour.
fn page() -> f64 {
    14.4
}

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    degraded(CauseKind::SlowWindow, "a percentile of the latency exceeds its limit"),
    degraded(CauseKind::ErrorRatio, "the share of failed attempts exceeds `error_ratio`"),
    degraded(CauseKind::BurnRate, "the error budget burns faster than `burn_rate` allows, in both windows"),
    unknown(CauseKind::NoData, "there are too few attempts, or one of the probes is unknown"),
    unknown(CauseKind::Stalled, "failoverd itself stalled, and there are too few attempts since then"),
];

impl WindowProbe {
    /// Returns each latency limit with its key and percentile.
    fn percentiles(&self) -> [(&'static str, u8, Option<HumanDuration>); 4] {
        [("p50", 50, self.p50), ("p90", 90, self.p90), ("p95", 95, self.p95), ("p99", 99, self.p99)]
    }

    /// Converts the parameters to the engine's window settings.
    pub fn settings(&self) -> WindowSettings {
        let limit = |(_, percentile, at_most): (_, _, Option<_>)| Some(LatencyLimit { percentile, at_most: at_most? });
        let mut settings = WindowSettings {
            of: self.of.iter().map(|name| name.as_str().into()).collect(),
            over: self.over,
            at_least: DEFAULT_MIN_CHECKS,
            latency: self.percentiles().into_iter().filter_map(limit).collect(),
            error_ratio: self.error_ratio,
            burn_rate: self.burn_rate.as_ref().map(|burn| BurnRate {
                slo: burn.slo,
                above: burn.above,
                short: burn.short,
                long: burn.long,
            }),
        };
        // An invalid ratio has already been reported by validation.
        let needed = Some(settings.required_samples())
            .filter(|needed| (1.0..1e6).contains(needed))
            .map_or(DEFAULT_MIN_CHECKS, |count| count as u32);
        settings.at_least = self.at_least.unwrap_or(needed.max(DEFAULT_MIN_CHECKS));
        settings
    }
}

impl ProbeParameters for WindowProbe {
    const ABOUT: &'static str = "Evaluates the latency and the failures of other probes over a period (gray failure).";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES];

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        validate_nonzero(report, &at.key("over"), Some(self.over));
        validate_at_least_one(report, &at.key("at_least"), self.at_least);
        let limits = self.percentiles();
        if limits.iter().all(|(.., limit)| limit.is_none()) && self.error_ratio.is_none() && self.burn_rate.is_none() {
            report.error(
                "no_threshold",
                at,
                "there is no threshold: set one of `p50`, `p90`, `p95`, `p99`, `error_ratio`, `burn_rate`",
                "add one, for example `p99 = \"800ms\"`",
            );
        }
        for (key, _, limit) in limits {
            validate_nonzero(report, &at.key(key), limit);
        }
        if let Some(ratio) = self.error_ratio {
            check_open_share(report, &at.key("error_ratio"), ratio, "0.02");
        }
        if let Some(burn) = &self.burn_rate {
            burn.check(&at.key("burn_rate"), report);
        }
        let needed = self.settings().required_samples();
        if let Some(configured) = self.at_least
            && configured > 0
            && needed.is_finite()
            && f64::from(configured) < needed
        {
            report.warn(
                "one_look_decides",
                &at.key("at_least"),
                format!("with {configured} checks, a single failure crosses a limit"),
                format!("write {needed} or more, or leave it out"),
            );
        }
    }

    fn build(&self, _context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Err(ProbeBuildError::new("window", "a window makes no checks: the engine computes it"))
    }
}

impl WindowBurnRate {
    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_open_share(report, &at.key("slo"), self.slo, "0.999");
        validate_nonzero(report, &at.key("short"), Some(self.short));
        if self.short >= self.long {
            report.error(
                "bad_window",
                &at.key("long"),
                format!("the long window ({}) is not longer than the short one ({})", self.long, self.short),
                "write for example short = \"5m\", long = \"1h\"",
            );
        }
        let max_rate = 1.0 / (1.0 - self.slo);
        if self.above.is_nan() || self.above <= 0.0 {
            report.error("bad_burn_rate", &at.key("above"), "a burn rate is above 0", "write for example 14.4");
        } else if self.slo > 0.0 && self.slo < 1.0 && self.above >= max_rate {
            report.error(
                "never_crossed",
                &at.key("above"),
                format!(
                    "even if all checks fail, the budget of {} burns at {max_rate:.1}, never above {}",
                    self.slo, self.above
                ),
                "write a smaller `above`",
            );
        }
    }
}

/// Requires a share strictly between 0 and 1, so that it can be crossed in both directions.
fn check_open_share(report: &mut Report<'_>, at: &Path, share: f64, example: &str) {
    if !(share > 0.0 && share < 1.0) {
        report.error("bad_share", at, "this share is above 0 and below 1", format!("write for example {example}"));
    }
}
