//! Scales to match another region's capacity. The capacity is measured continuously and stored on disk, since that
//! region is unreachable during the run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::count::{Autoscaled, Count, Like, Share};
use super::phases::{READ_TIMEOUT, call_deadline, percent_of, run_blocking};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::hex;
use crate::sdk::host::private_file;
use crate::sdk::traits::{Action, ActionContext, AnyAction, Denied, ParameterError, ReadyContext};

use model::{Applied, Aspect, Finding, Observed, Verified};

/// Timeout for reading, during a run, a region that was never measured.
const FALLBACK_READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for reading, during a run, a region that was measured before and may be lost.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// The parameters of a scaling action.
pub trait Scaling: Send + Sync + 'static {
    /// Builds the action that scales to `count`.
    fn action(&self, count: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String>;

    /// Builds the action for [`Count::Autoscaled`].
    ///
    /// # Errors
    /// Fails if the parameters contradict each other, or the resource cannot have an autoscaler.
    fn autoscaled(&self, _at_least: i32, _clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        Err("this resource has no autoscaler".to_owned())
    }

    /// Returns a human-readable name of the measured resource, unique per resource.
    fn source(&self, like: &Like) -> String;

    /// Returns the reference by which a step in another region would measure the resource that this one scales.
    fn as_source(&self) -> Option<Like> {
        None
    }

    /// Fetches the current desired count of the measured resource.
    fn wanted_there<'a>(
        &'a self,
        like: &'a Like,
        clients: &'a Arc<Clients>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<i32, Failure>>;
}

/// Builds the action that scales to `count`.
pub fn build_scaling_action(
    count: Count,
    scaling: impl Scaling,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    let build = |count| scaling.action(count, &clients).map_err(|reason| ParameterError::Provider(reason.into()));
    let checked = |count: u32| i32::try_from(count).map_err(|_| ParameterError::CountTooLarge(count.into()));
    match count {
        Count::Fixed(count) => build(checked(count)?),
        Count::Share(Share { percent, of }) => build(checked(of.saturating_mul(percent).div_ceil(100))?),
        Count::Autoscaled(Autoscaled { autoscaled_from }) => scaling
            .autoscaled(checked(autoscaled_from)?, &clients)
            .map_err(|reason| ParameterError::Provider(reason.into())),
        Count::Like(like) => {
            Ok(Box::new(MirroredCapacity { prototype: build(1)?, like: *like, scaling: Box::new(scaling), clients }))
        }
    }
}

/// The peak count per hour since the Unix epoch, for the 24 hours up to the newest entry.
type Peaks = BTreeMap<i64, i32>;

fn current_hour() -> i64 {
    Timestamp::now().as_second() / 3600
}

fn record_peak(peaks: &mut Peaks, hour: i64, count: i32) {
    let peak = peaks.entry(hour).or_default();
    *peak = count.max(*peak);
    peaks.retain(|entry_hour, _| (hour - 24..=hour).contains(entry_hour));
}

/// Loads the stored peaks. An unreadable file counts as never measured.
fn load_peaks(file: &std::path::Path) -> Peaks {
    std::fs::read(file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// The growth of a region that took over from another one.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Takeover {
    hour: i64,
    /// The size of the other region.
    base: i32,
    /// The size that the step set.
    count: i32,
    /// The region's load in percent of its normal one, while it carries a part of a drained region's.
    #[serde(skip_serializing_if = "Option::is_none")]
    load_percent: Option<u32>,
}

impl Takeover {
    /// Returns the peak of this region for a step in the other direction, given its measured peak and the hour of its
    /// last measurement. The measurements may have missed the growth. Capacity that was added only for another region's
    /// load does not count, or the sizes would multiply with each round.
    fn adjust(self, measured: Option<(i32, i64)>) -> (i32, i64) {
        if let Some(((peak, hour), percent)) = measured.zip(self.load_percent) {
            let normal = (u64::from(peak.unsigned_abs()) * 100).div_ceil(percent.max(100).into());
            let base = if peak > self.count { i32::try_from(normal).unwrap_or(peak) } else { self.base };
            return (base, hour.max(self.hour));
        }
        match measured {
            Some((peak, hour)) if peak > self.count || hour > self.hour + 24 => (peak, hour),
            Some((_, hour)) => (self.base, hour.max(self.hour)),
            None => (self.base, self.hour),
        }
    }
}

fn takeover_file(peaks_file: &std::path::Path) -> PathBuf {
    peaks_file.with_extension("takeover")
}

fn load_takeover(peaks_file: &std::path::Path) -> Option<Takeover> {
    serde_json::from_slice(&std::fs::read(takeover_file(peaks_file)).ok()?).ok()
}

fn name_of(scaling: &dyn Scaling, like: &Like, clients: &Clients) -> String {
    let identity = clients.role().map(|role| format!(" as {}", role.name())).unwrap_or_default();
    format!("capacity of {}{identity}", scaling.source(like))
}

fn peaks_file(scaling: &dyn Scaling, like: &Like, clients: &Clients) -> Option<PathBuf> {
    let hash = hex::sha256_prefix(name_of(scaling, like, clients), 12);
    Some(clients.home().capacity.as_ref()?.join(format!("{hash}.json")))
}

/// Returns the size that a resource had as the active one: that which it took over, or else its own peak.
#[cfg(any(feature = "autoscaling", feature = "ecs"))]
pub(crate) async fn size_when_active(scaling: &dyn Scaling, clients: &Clients, deadline: Instant) -> Option<i32> {
    let file = peaks_file(scaling, &scaling.as_source()?, clients)?;
    let load = move || load_takeover(&file).map(|own| own.base).or_else(|| load_peaks(&file).into_values().max());
    run_blocking(deadline, load).await.ok()?
}

struct MirroredCapacity {
    like: Like,
    scaling: Box<dyn Scaling>,
    /// An instance of the action for the methods that do not depend on the count.
    prototype: Box<dyn AnyAction>,
    clients: Arc<Clients>,
}

impl MirroredCapacity {
    fn name(&self) -> String {
        name_of(&*self.scaling, &self.like, &self.clients)
    }

    fn peaks_file(&self, like: &Like) -> Option<PathBuf> {
        peaks_file(&*self.scaling, like, &self.clients)
    }

    /// Fetches the source's current count. Zero is an error, since a fenced region says nothing about demand.
    async fn fetch_count(&self, deadline: Instant) -> Result<i32, Failure> {
        let count = self.scaling.wanted_there(&self.like, &self.clients, deadline).await?;
        if count > 0 { Ok(count) } else { Err(Failure::refused("nothing runs there")) }
    }

    /// Returns the peak and the hour of the last measurement.
    async fn peak(&self, context: &ActionContext) -> Result<(i32, i64), Failure> {
        let (file, both_ways) = (self.peaks_file(&self.like), self.like.both_ways);
        let load = move || {
            let file = file?;
            let peaks = load_peaks(&file);
            let measured = peaks.values().max().copied().zip(peaks.keys().max().copied());
            Some((measured, both_ways.then(|| load_takeover(&file)).flatten()))
        };
        let (mut measured, takeover) =
            run_blocking(call_deadline(context, FALLBACK_READ_TIMEOUT), load).await?.unwrap_or_default();
        if both_ways
            && context.run.is_some()
            && (measured.is_some() || takeover.is_some())
            && let Ok(count) = self.fetch_count(call_deadline(context, REFRESH_TIMEOUT)).await
        {
            measured = Some((measured.map_or(count, |(peak, _)| peak.max(count)), current_hour()));
        }
        if let Some(peak) = takeover.map(|takeover| takeover.adjust(measured)).or(measured) {
            return Ok(peak);
        }
        self.fetch_count(call_deadline(context, FALLBACK_READ_TIMEOUT))
            .await
            .map(|count| (count, current_hour()))
            .map_err(|failure| {
                Failure::new(
                    failure.kind,
                    format!(
                        "the {} was never measured (`at_least` gives a number for this case): {failure}",
                        self.name()
                    ),
                )
            })
    }

    /// Returns the target's own peak if it is stopped. A move that was given up has then left no other size to copy.
    async fn peak_before_stop(&self, context: &ActionContext) -> Option<i32> {
        let own = self.scaling.as_source()?;
        if !self.like.both_ways || context.run.is_none() {
            return None;
        }
        let (file, deadline) = (self.peaks_file(&own)?, call_deadline(context, FALLBACK_READ_TIMEOUT));
        let peak = run_blocking(deadline, move || load_peaks(&file).into_values().max()).await.ok()??;
        (self.scaling.wanted_there(&own, &self.clients, deadline).await.ok()? == 0).then_some(peak)
    }

    /// Stores the growth for a step in the other direction. Without it, that step still has the measurements.
    async fn record_takeover(&self, context: &ActionContext, base: i32, count: i32) {
        let Some(file) = self.scaling.as_source().and_then(|own| self.peaks_file(&own)) else { return };
        let is_own_source = self.peaks_file(&self.like).as_ref() == Some(&file);
        let load_percent = self.like.percent.filter(|percent| is_own_source && *percent > 100);
        let store = move || {
            // The peaks still contain an earlier, larger growth from the same size, or the load of a drained region.
            let earlier = match load_takeover(&file) {
                Some(earlier) if earlier.load_percent.is_some() => {
                    load_peaks(&file).into_values().fold(earlier.count, Ord::max)
                }
                Some(earlier) if earlier.base == base => earlier.count,
                _ => 0,
            };
            let takeover = Takeover { hour: current_hour(), base, count: earlier.max(count), load_percent };
            file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            private_file::replace(&takeover_file(&file), &serde_json::to_vec(&takeover)?)
        };
        if !matches!(run_blocking(call_deadline(context, REFRESH_TIMEOUT), store).await, Ok(Ok(()))) {
            tracing::warn!("the {} could not be stored for a failover in the other direction", self.name());
        }
    }

    /// True if a size that cannot be read counts as a growth that has stalled. A failover then goes on with the size that
    /// the standby has, once its application is healthy, and pages. A planned move goes on waiting for the size.
    fn may_keep_size(&self, context: &ActionContext) -> bool {
        self.like.both_ways && context.run.is_some()
    }

    async fn resolve_action(&self, context: &ActionContext) -> Result<Box<dyn AnyAction>, Failure> {
        // A step keeps its count while measurements continue.
        let key = context.run.as_ref().map(|run| format!("capacity {run} {}", context.step));
        let count = match key.as_ref().and_then(|key| self.clients.last_change(key)?.parse().ok()) {
            Some(remembered) => remembered,
            None => {
                let peak = self.peak(context).await.map(|(peak, _)| peak);
                let peak = match peak {
                    Ok(peak) => peak,
                    Err(failure) => {
                        self.peak_before_stop(context).await.or(self.like.at_least.map(|_| 0)).ok_or(failure)?
                    }
                };
                let count = scaled_count(&self.like, peak);
                if self.like.both_ways && context.run.is_some() && peak > 0 {
                    self.record_takeover(context, peak, count).await;
                }
                count
            }
        };
        if let Some(key) = key {
            self.clients.remember_change(&key, &count.to_string());
        }
        self.scaling.action(count, &self.clients).map_err(Failure::refused)
    }
}

fn scaled_count(like: &Like, peak: i32) -> i32 {
    let scaled = percent_of(peak, like.percent.unwrap_or(100));
    i32::try_from(scaled.max(like.at_least.unwrap_or(1).into())).unwrap_or(i32::MAX)
}

impl Action for MirroredCapacity {
    async fn measure(&self) -> Result<(), String> {
        /// Several steps may mirror the same source.
        static WRITE_LOCK: Mutex<()> = Mutex::new(());
        let Some(file) = self.peaks_file(&self.like) else { return Ok(()) };
        let describe_error =
            |reason: &dyn std::fmt::Display| format!("the {} cannot be measured: {reason}", self.name());
        let count =
            self.fetch_count(Instant::now() + READ_TIMEOUT).await.map_err(|failure| describe_error(&failure))?;
        let store = move || {
            let _guard = WRITE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
            let stored = load_peaks(&file);
            let mut peaks = stored.clone();
            record_peak(&mut peaks, current_hour(), count);
            if peaks == stored {
                return Ok(());
            }
            file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            private_file::replace(&file, &serde_json::to_vec(&peaks)?)
        };
        run_blocking(Instant::now() + READ_TIMEOUT, store)
            .await
            .map_err(|failure| describe_error(&failure))?
            .map_err(|error| describe_error(&error))
    }

    async fn ready(&self, ready_context: &ReadyContext) -> Vec<Finding> {
        let mut findings = vec![match self.peak(&ready_context.context).await {
            Ok((peak, last_hour)) if current_hour().saturating_sub(last_hour) > 1 => Finding::unknown(
                self.name(),
                Aspect::Fresh,
                format!(
                    "it was last measured {} h ago, with a peak of {peak}; the log says why",
                    current_hour().saturating_sub(last_hour)
                ),
            ),
            Ok((peak, _)) => Finding::ready(self.name(), Aspect::Fresh).with_measurement("peak", peak),
            Err(failure) if self.like.at_least.is_some() => {
                Finding::unknown(self.name(), Aspect::Fresh, failure.reason)
            }
            Err(failure) => return vec![Finding::from_observed(&self.name(), failure.into_observed())],
        }];
        match self.resolve_action(&ready_context.context).await {
            Ok(action) => findings.extend(action.ready(ready_context).await),
            Err(failure) => findings.push(Finding::from_observed(&self.name(), failure.into_observed())),
        }
        findings
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        match self.resolve_action(context).await {
            Ok(action) => action.observe(context).await,
            Err(failure) if self.may_keep_size(context) => Observed::InProgress { evidence: failure.reason },
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        match self.resolve_action(context).await {
            Ok(action) => action.apply(context, before).await,
            Err(failure) => Ok(failure.into_not_sent()),
        }
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.resolve_action(context).await {
            Ok(action) => action.verify(context).await,
            Err(failure) if self.may_keep_size(context) => context.stalled(&failure.reason, "it keeps its own size"),
            Err(failure) => failure.into_verified(),
        }
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        match self.resolve_action(context).await {
            Ok(action) => action.compensate(context, before).await,
            Err(failure) => Ok(failure.into_not_sent()),
        }
    }

    async fn warm(&self) {
        self.prototype.warm().await;
    }

    fn verify_interval(&self) -> Duration {
        self.prototype.verify_interval()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takeover_replaces_measurements_up_to_its_count_for_a_day() {
        let takeover = Takeover { hour: 100, base: 4, count: 8, load_percent: None };
        for (measured, peak) in
            [(None, 4), (Some((1, 100)), 4), (Some((8, 110)), 4), (Some((9, 110)), 9), (Some((2, 125)), 2)]
        {
            assert_eq!(takeover.adjust(measured).0, peak, "{measured:?}");
        }
    }

    #[test]
    fn load_of_a_drained_region_never_counts_as_the_normal_load() {
        let takeover = Takeover { hour: 100, base: 4, count: 6, load_percent: Some(150) };
        for (measured, peak) in [((6, 101), 4), ((6, 200), 4), ((9, 101), 6)] {
            assert_eq!(takeover.adjust(Some(measured)).0, peak, "{measured:?}");
        }
    }

    #[test]
    fn peak_expires_after_a_day() {
        let mut peaks = Peaks::new();
        for (hour, count, peak) in [(100, 9, 9), (100, 2, 9), (124, 3, 9), (125, 1, 3), (50, 2, 2)] {
            record_peak(&mut peaks, hour, count);
            assert_eq!(peaks.values().max(), Some(&peak), "at {hour}");
        }
    }
}
