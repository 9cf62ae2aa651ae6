//! Replays the current configuration and its variants in parallel and builds the report.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde::Serialize;

use super::BacktestError;
use super::history::History;
use super::labels::Outage;
use super::replay::{PhaseOffset, play_with_offset, settings as stage};
use super::score::{Score, evaluate};
use super::sweep::Variant;
use crate::config::{LoadOptions, load};
use kernel::model::{Health, HumanDuration, ProbeName, Settings, WallTime};
use providers::sdk::config::{Diagnostics, Level};

#[doc(hidden)]
pub use crate::compat::backtest::report::*;

/// Maximum number of probe attempts across all variants. More would take most of an hour.
const MAX_ATTEMPTS: f64 = 400_000_000.0;

/// A summary of one probe's recorded history.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ProbeHistory {
    /// The probe that is summarized.
    pub probe: ProbeName,
    /// The number of samples.
    pub looks: usize,
    /// The median interval between samples.
    pub interval: HumanDuration,
    /// The total time for which the target was up.
    pub up: HumanDuration,
    /// The total time for which the target was down.
    pub down: HumanDuration,
    /// The total time for which the health was unknown or not recorded.
    pub unknown: HumanDuration,
}

/// The result for one variant.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct VariantResult {
    /// The display name, such as `as configured` or `fall 3, interval 2s`.
    pub name: String,
    /// The TOML that applies the variant. Empty for the current configuration.
    pub toml: String,
    /// The error with which `failoverd check` rejects the variant. A rejected variant is not replayed.
    pub refused: Option<String>,
    /// The variant's score, if it was replayed.
    pub score: Option<Score>,
}

/// The recommendation of a backtest.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Advice {
    /// The index of the recommended variant.
    Take(usize),
    /// No variant is recommended, for this reason.
    None(String),
}

/// The results of a backtest.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    /// The time of the first sample.
    pub from: WallTime,
    /// The time of the last sample.
    pub to: WallTime,
    /// A summary of each probe's history.
    pub probes: Vec<ProbeHistory>,
    /// The labelled outages within the history. `None` if no labels were given.
    pub outages: Option<Vec<Outage>>,
    /// Assumptions and other remarks.
    pub notes: Vec<String>,
    /// The results for the current configuration, followed by those of the variants.
    pub tried: Vec<VariantResult>,
    /// The recommendation.
    pub advice: Advice,
}

impl Report {
    /// Returns the recommended variant, if any.
    pub fn best(&self) -> Option<&VariantResult> {
        match self.advice {
            Advice::Take(index) => self.tried.get(index),
            Advice::None(_) => None,
        }
    }
}

/// The inputs of a backtest.
pub struct Job<'a> {
    /// The options with which the variants are loaded.
    pub options: &'a LoadOptions,
    /// The current configuration.
    pub settings: &'a Settings,
    /// The recorded history.
    pub history: &'a History,
    /// The labels within the history, and the number outside it.
    pub labels: Option<(Vec<Outage>, usize)>,
    /// The variants to try.
    pub variants: Vec<Variant>,
    /// The number of start offsets to replay for each variant. The worst result counts.
    pub phases: u32,
    /// Remarks about the history's source.
    pub notes: Vec<String>,
}

/// Replays all variants on all processors, calling `progress` after each.
///
/// # Errors
/// Returns [`BacktestError`] if the backtest would take too long.
pub fn run(job: Job<'_>, progress: &(dyn Fn() + Sync)) -> Result<Report, BacktestError> {
    let variants: Vec<Option<&Variant>> = std::iter::once(None).chain(job.variants.iter().map(Some)).collect();
    // Load each variant separately: shared names would make all threads contend on one reference count.
    let settings = parallel_map(variants.len(), |index| match variants[index] {
        None => Ok(job.settings.clone()),
        Some(variant) => load_variant(job.options, variant),
    });
    let minutes = job.history.span().as_secs_f64() / 60.0;
    let attempts: f64 = settings.iter().flatten().map(|settings| stage::attempts_per_minute(settings) * minutes).sum();
    let attempts = attempts * f64::from(job.phases);
    if attempts > MAX_ATTEMPTS {
        return Err(BacktestError::Given(format!(
            "that would be {:.0} million checks, and the limit is {:.0} million: use a shorter time (--from, --to), \
             fewer variants or phases, or longer intervals",
            attempts / 1e6,
            MAX_ATTEMPTS / 1e6
        )));
    }
    let outages = job.labels.as_ref().map(|(outages, _)| outages.as_slice());
    let scores = parallel_map(variants.len(), |index| {
        let score = settings[index].as_ref().ok().map(|settings| {
            let offsets = (0..job.phases.max(1)).map(|number| PhaseOffset { number, of: job.phases.max(1) });
            let scores = offsets.map(|offset| {
                evaluate(settings, job.history, outages, &play_with_offset(job.history, settings, offset))
            });
            // On a tie keep the first, which is the default offset.
            scores.reduce(|worst, next| if next.is_worse_than(&worst) { next } else { worst }).unwrap_or_default()
        });
        progress();
        score
    });
    let results: Vec<VariantResult> = variants
        .iter()
        .zip(settings.iter().zip(scores))
        .map(|(variant, (settings, score))| VariantResult {
            name: variant.map_or_else(|| "as configured".to_owned(), |variant| variant.name.clone()),
            toml: variant.map(Variant::toml).unwrap_or_default(),
            refused: settings.as_ref().err().map(first_error),
            score,
        })
        .collect();
    Ok(Report {
        from: WallTime(job.history.from),
        to: WallTime(job.history.to),
        probes: job.history.series.keys().map(|probe| summarize_probe(probe, job.history)).collect(),
        notes: collect_notes(&job, &results),
        advice: advise(&results, outages),
        outages: job.labels.map(|(outages, _)| outages),
        tried: results,
    })
}

/// Loads and validates the configuration with a variant's overrides, as `failoverd check` does.
fn load_variant(options: &LoadOptions, variant: &Variant) -> Result<Settings, Diagnostics> {
    Ok(load(&LoadOptions { overrides: variant.override_strings(), ..options.clone() })?.settings)
}

fn first_error(diagnostics: &Diagnostics) -> String {
    let first = diagnostics.iter().find(|diagnostic| diagnostic.level == Level::Error);
    first.map_or_else(|| "it cannot be loaded".to_owned(), |diagnostic| diagnostic.message.clone())
}

fn summarize_probe(probe: &ProbeName, history: &History) -> ProbeHistory {
    let series = &history.series[probe];
    let spans = series.health_spans(history.from, history.to);
    let sum = |target: Health| {
        let matching = spans.iter().filter(|(_, _, health)| *health == target);
        HumanDuration::millis(matching.map(|(from, to, _)| u64::try_from(to - from).unwrap_or(0)).sum())
    };
    ProbeHistory {
        probe: probe.clone(),
        looks: series.points.len(),
        interval: HumanDuration(series.interval),
        up: sum(Health::Up),
        down: sum(Health::Down),
        unknown: sum(Health::Unknown),
    }
}

fn collect_notes(job: &Job<'_>, results: &[VariantResult]) -> Vec<String> {
    let mut notes = job.notes.clone();
    notes.extend(stage::assumptions(job.settings, job.history));
    if job.phases > 1 {
        notes.push(format!(
            "Each setting was replayed with {} starts of each interval; the worst is shown.",
            job.phases
        ));
    }
    if let Some((_, outside @ 1..)) = &job.labels {
        let are = if *outside == 1 { "label is" } else { "labels are" };
        notes.push(format!("{outside} {are} outside the recorded time, and ignored."));
    }
    if results.iter().filter_map(|entry| entry.score.as_ref()).any(|score| score.finer_than_recorded) {
        notes.push(
            "~ marks settings that check more often than was recorded: one recorded check counts as several, so one \
             failure may look like an outage."
                .to_owned(),
        );
    }
    if let Some((entry, reason)) =
        results.iter().find_map(|entry| Some((entry, entry.score.as_ref()?.cut_short.as_ref()?)))
    {
        notes.push(format!("The replay of `{}` was ended early: {reason}.", entry.name));
    }
    notes
}

/// Recommends the cheapest variant that meets the RTO with no false failover and no missed outage. Ties go to the
/// fastest.
fn advise(results: &[VariantResult], outages: Option<&[Outage]>) -> Advice {
    let none = |reason: String| Advice::None(reason);
    let outages = match outages {
        None => {
            return none(
                "without labelled outages (--outages), false failovers cannot be distinguished from true ones".into(),
            );
        }
        Some([]) => return none("no labelled outage lies within what was recorded".into()),
        Some(outages) => outages,
    };
    let scored = results.iter().enumerate().filter_map(|(index, entry)| Some((index, entry.score.as_ref()?)));
    let best = scored.filter(|(_, score)| score.is_good()).min_by(|(_, a), (_, b)| {
        let act = |score: &Score| score.act.map(|act| (act.median, act.p99));
        a.probes_per_minute.total_cmp(&b.probes_per_minute).then_with(|| act(a).cmp(&act(b)))
    });
    if let Some((index, _)) = best {
        return Advice::Take(index);
    }
    let scores = || results.iter().filter_map(|entry| entry.score.as_ref());
    let count = |description: &str, number: usize| (number > 0).then(|| format!("{number} {description}"));
    let parts = [
        count("fail over where there was no outage", scores().filter(|entry| entry.false_trips > Some(0)).count()),
        count("miss an outage", scores().filter(|entry| entry.missed > Some(0)).count()),
        count(
            "act too late for the RTO",
            scores().filter(|entry| entry.missed == Some(0) && entry.meets_rto == Some(false)).count(),
        ),
        count("were ended early", scores().filter(|entry| entry.cut_short.is_some()).count()),
        count("are refused by `failoverd check`", results.iter().filter(|entry| entry.refused.is_some()).count()),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    let mut why = format!("of {} settings {}", results.len(), parts.join(", "));
    // An outage that every variant misses is not a matter of detection settings.
    let missed_by_all = (0..outages.len()).find_map(|index| {
        let mut reasons = scores().map(|score| score.outages.get(index).and_then(|entry| entry.missed.clone()));
        let first = reasons.next()??;
        reasons.all(|reason| reason.is_some()).then_some((index, first))
    });
    if let Some((index, reason)) = missed_by_all {
        why.push_str(&format!("; all of them miss the outage of {}: {reason}", outages[index].from));
    }
    none(why)
}

/// Calls `work` for each index below `count` on all processors and returns the results in order.
fn parallel_map<T: Send>(count: usize, work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(count.max(1));
    let (next, results) = (AtomicUsize::new(0), Mutex::new(Vec::with_capacity(count)));
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    if index >= count {
                        break;
                    }
                    let result = work(index);
                    results.lock().unwrap_or_else(std::sync::PoisonError::into_inner).push((index, result));
                }
            });
        }
    });
    let mut results = results.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::super::score::Spread;
    use super::*;

    fn variant_result(cost: f64, act: u64, false_trips: usize, missed: usize) -> VariantResult {
        let spread = Spread { median: HumanDuration::secs(act), p99: HumanDuration::secs(act) };
        let score = Score {
            probes_per_minute: cost,
            false_trips: Some(false_trips),
            missed: Some(missed),
            meets_rto: Some(missed == 0),
            act: Some(spread),
            ..Score::default()
        };
        VariantResult { name: format!("{cost} {act}"), toml: String::new(), refused: None, score: Some(score) }
    }

    fn outage() -> Outage {
        Outage { from: WallTime(0), to: WallTime(1), scenario: "x".into(), note: String::new() }
    }

    #[test]
    fn recommends_cheapest_then_fastest() {
        let variants = [
            variant_result(1.0, 5, 1, 0),
            variant_result(2.0, 30, 0, 0),
            variant_result(2.0, 20, 0, 0),
            variant_result(9.0, 1, 0, 0),
        ];
        assert_eq!(advise(&variants, Some(&[outage()])), Advice::Take(2));
    }

    #[test]
    fn explains_why_nothing_is_recommended() {
        let mut rejected = variant_result(1.0, 1, 0, 0);
        (rejected.score, rejected.refused) = (None, Some("the RTO cannot be met".into()));
        let variants = [variant_result(1.0, 5, 1, 0), variant_result(2.0, 30, 0, 1), rejected];
        let Advice::None(reason) = advise(&variants, Some(&[outage()])) else { panic!("one was taken") };
        assert_eq!(
            reason,
            "of 3 settings 1 fail over where there was no outage, 1 miss an outage, 1 are refused by `failoverd check`"
        );
        assert_matches!(advise(&variants, None), Advice::None(reason) if reason.contains("--outages"));
        assert_matches!(advise(&variants, Some(&[])), Advice::None(reason) if reason.contains("within what was recorded"));
    }

    #[test]
    fn parallel_map_preserves_order() {
        let slow_first = |index: usize| {
            let mut hash = 0_u64;
            (0..(20 - index) * 10_000).for_each(|n| hash = hash.wrapping_mul(31).wrapping_add(n as u64));
            (index, std::hint::black_box(hash)).0
        };
        assert_eq!(parallel_map(20, slow_first), (0..20).collect::<Vec<_>>());
        assert!(parallel_map(0, |index| index).is_empty());
    }
}
