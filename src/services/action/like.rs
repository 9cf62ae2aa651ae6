//! Capacity like another region's: measured all day and kept on disk, since that region does not answer in the run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use jiff::Timestamp;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::count::{Count, Like};
use super::phases::{LOOK, on_disk, until};
use crate::clients::{Clients, Failure, private_file};
use crate::ports::{Action, ActionContext, AnyAction, Denied, ReadyContext};

use kernel::model::{Applied, Aspect, Finding, Observed, Verified};

/// How long a run waits for a region of which nothing was measured.
const LAST_TRY: Duration = Duration::from_secs(3);

/// The parameters of an action that scales.
pub trait Scaling: Send + Sync + 'static {
    /// The action for this number.
    ///
    /// # Errors
    /// Where the parameters contradict each other.
    fn action(&self, count: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String>;

    /// What is measured, for people. Different things have different names.
    fn source(&self, like: &Like) -> String;

    /// How many are wanted there now.
    fn wanted_there<'a>(
        &'a self,
        like: &'a Like,
        clients: &'a Arc<Clients>,
        until: Instant,
    ) -> BoxFuture<'a, Result<i32, Failure>>;
}

/// The action that scales to this count.
///
/// # Errors
/// Where the parameters contradict each other.
pub fn scaled(count: Count, scaling: impl Scaling, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    match count {
        Count::Fixed(count) => {
            scaling.action(i32::try_from(count).map_err(|_| format!("{count} is too many"))?, &clients)
        }
        Count::Like(like) => Ok(Box::new(Alike {
            sample: scaling.action(1, &clients)?,
            like: *like,
            scaling: Box::new(scaling),
            clients,
        })),
    }
}

/// The most of each hour since 1970, for one day up to the newest.
type Peaks = BTreeMap<i64, i32>;

fn hour() -> i64 {
    Timestamp::now().as_second() / 3600
}

fn note(peaks: &mut Peaks, hour: i64, count: i32) {
    let peak = peaks.entry(hour).or_default();
    *peak = count.max(*peak);
    peaks.retain(|at, _| (hour - 24..=hour).contains(at));
}

/// What cannot be read was not measured.
fn read(file: &std::path::Path) -> Peaks {
    std::fs::read(file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

struct Alike {
    like: Like,
    scaling: Box<dyn Scaling>,
    /// For what does not depend on the number.
    sample: Box<dyn AnyAction>,
    clients: Arc<Clients>,
}

impl Alike {
    fn name(&self) -> String {
        let whose = self.clients.role().map(|role| format!(" as {}", role.name())).unwrap_or_default();
        format!("capacity of {}{whose}", self.scaling.source(&self.like))
    }

    fn file(&self) -> Option<PathBuf> {
        let hash: String = Sha256::digest(self.name()).iter().take(12).map(|byte| format!("{byte:02x}")).collect();
        Some(self.clients.home().capacity.as_ref()?.join(format!("{hash}.json")))
    }

    /// A region that was fenced says nothing of what its users need.
    async fn now(&self, until: Instant) -> Result<i32, Failure> {
        let count = self.scaling.wanted_there(&self.like, &self.clients, until).await?;
        if count > 0 { Ok(count) } else { Err(Failure::refused("nothing runs there")) }
    }

    /// The peak, and the hour in which it was last measured.
    async fn peak(&self, context: &ActionContext) -> Result<(i32, i64), Failure> {
        let file = self.file();
        let peaks = on_disk(until(context, LAST_TRY), move || file.as_deref().map(read).unwrap_or_default()).await?;
        if let Some((most, last)) = peaks.values().max().zip(peaks.keys().max()) {
            return Ok((*most, *last));
        }
        self.now(until(context, LAST_TRY)).await.map(|count| (count, hour())).map_err(|failure| {
            Failure::new(
                failure.kind,
                format!("the {} was never measured (`at_least` gives a number for this case): {failure}", self.name()),
            )
        })
    }

    async fn action(&self, context: &ActionContext) -> Result<Box<dyn AnyAction>, Failure> {
        // A step keeps its number while the measuring goes on.
        let key = context.run.as_ref().map(|run| format!("capacity {run} {}", context.step));
        let count = match key.as_ref().and_then(|key| self.clients.last_change(key)?.parse().ok()) {
            Some(kept) => kept,
            None => share(
                &self.like,
                self.peak(context)
                    .await
                    .map(|(peak, _)| peak)
                    .or_else(|failure| self.like.at_least.map(|_| 0).ok_or(failure))?,
            ),
        };
        if let Some(key) = key {
            self.clients.remember_change(&key, &count.to_string());
        }
        self.scaling.action(count, &self.clients).map_err(Failure::refused)
    }
}

fn share(like: &Like, peak: i32) -> i32 {
    let share = (u64::from(peak.unsigned_abs()) * u64::from(like.percent.unwrap_or(100))).div_ceil(100);
    i32::try_from(share.max(like.at_least.unwrap_or(1).into())).unwrap_or(i32::MAX)
}

impl Action for Alike {
    async fn measure(&self) -> Result<(), String> {
        /// Several steps may follow one source.
        static WRITING: Mutex<()> = Mutex::new(());
        let Some(file) = self.file() else { return Ok(()) };
        let told = |why: &dyn std::fmt::Display| format!("the {} cannot be measured: {why}", self.name());
        let count = self.now(Instant::now() + LOOK).await.map_err(|failure| told(&failure))?;
        let keep = move || {
            let _alone = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
            let known = read(&file);
            let mut peaks = known.clone();
            note(&mut peaks, hour(), count);
            if peaks == known {
                return Ok(());
            }
            file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            private_file::replace(&file, &serde_json::to_vec(&peaks)?)
        };
        on_disk(Instant::now() + LOOK, keep).await.map_err(|failure| told(&failure))?.map_err(|error| told(&error))
    }

    async fn ready(&self, look: &ReadyContext) -> Vec<Finding> {
        let mut findings = vec![match self.peak(&look.context).await {
            Ok((peak, last)) if hour().saturating_sub(last) > 1 => Finding::unknown(
                self.name(),
                Aspect::Fresh,
                format!(
                    "it was last measured {} hours ago, with a peak of {peak}; the log says why",
                    hour().saturating_sub(last)
                ),
            ),
            Ok((peak, _)) => Finding::ready(self.name(), Aspect::Fresh).measuring("peak", peak),
            Err(failure) if self.like.at_least.is_some() => {
                Finding::unknown(self.name(), Aspect::Fresh, failure.reason)
            }
            Err(failure) => return vec![Finding::observed(&self.name(), failure.observed())],
        }];
        match self.action(&look.context).await {
            Ok(action) => findings.extend(action.ready(look).await),
            Err(failure) => findings.push(Finding::observed(&self.name(), failure.observed())),
        }
        findings
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        match self.action(context).await {
            Ok(action) => action.observe(context).await,
            Err(failure) => failure.observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        match self.action(context).await {
            Ok(action) => action.apply(context, before).await,
            Err(failure) => Ok(failure.not_sent()),
        }
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.action(context).await {
            Ok(action) => action.verify(context).await,
            Err(failure) => failure.verified(),
        }
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        match self.action(context).await {
            Ok(action) => action.compensate(context, before).await,
            Err(failure) => Ok(failure.not_sent()),
        }
    }

    async fn warm(&self) {
        self.sample.warm().await;
    }

    fn verify_interval(&self) -> Duration {
        self.sample.verify_interval()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peak_counts_for_a_day() {
        let mut peaks = Peaks::new();
        for (hour, count, peak) in [(100, 9, 9), (100, 2, 9), (124, 3, 9), (125, 1, 3), (50, 2, 2)] {
            note(&mut peaks, hour, count);
            assert_eq!(peaks.values().max(), Some(&peak), "at {hour}");
        }
    }
}
