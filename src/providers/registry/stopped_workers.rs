//! Leaves a worker stopped in a move, if the team had stopped it while the service was healthy.
//!
//! Readiness keeps a note for each region's worker, since the active region may be lost when it is needed. A worker that
//! wrongly stays stopped harms the service, so without a recent note that proves the team's stop, it is started.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::expansion::touches;
use crate::sdk::action::phases::{call_deadline, run_blocking};
use crate::sdk::clients::Clients;
use crate::sdk::hex;
use crate::sdk::host::private_file;
use crate::sdk::readiness::workload::{Activity, Sides};
use crate::sdk::traits::{Action, ActionContext, AnyAction, Denied, ReadyContext};
use model::{ActionSpec, Applied, EffectKind, Finding, Observed, StepName, Verified};

/// A stop that no check has seen for this long is not known any more.
const MAX_AGE: SignedDuration = SignedDuration::from_hours(24);
const DISK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Note {
    /// It ran in the active region, and failoverd has not changed it since.
    Running,
    /// The team has stopped it in `region`. `step` would start it.
    Stopped { step: StepName, region: String, seen: Timestamp },
    /// It is a standby, and stays stopped for as long as the note in this file says so.
    Follows(PathBuf),
}

fn note_file(spec: &ActionSpec, clients: &Clients) -> Option<PathBuf> {
    let directory = clients.home().capacity.as_ref()?;
    let hash = hex::sha256_prefix(format!("{:?} {:?}", touches(spec, &[]), spec.role), 12);
    Some(directory.join(format!("{hash}.worker")))
}

fn load(file: &Path) -> Option<Note> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

/// Returns the step that would start the worker and the region in which the team has stopped it.
fn load_stop(file: &Path, now: Timestamp) -> Option<(StepName, String)> {
    let note = match load(file)? {
        Note::Follows(active) => load(&active)?,
        own => own,
    };
    match note {
        Note::Stopped { step, region, seen } if now.duration_since(seen) < MAX_AGE => Some((step, region)),
        _ => None,
    }
}

fn store(file: &Path, note: Option<&Note>) -> std::io::Result<()> {
    match note {
        _ if load(file).as_ref() == note => Ok(()),
        Some(note) => {
            file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            private_file::replace(file, &serde_json::to_vec(note)?)
        }
        None => std::fs::remove_file(file),
    }
}

/// A worker in the active region, seen outside an outage and a run.
pub(super) struct Sighting {
    pub(super) step: StepName,
    pub(super) region: String,
    pub(super) activity: Activity,
    pub(super) has_moved: bool,
}

fn update(files: &Sides<PathBuf>, seen: Sighting, now: Timestamp) -> std::io::Result<()> {
    let earlier = load_stop(&files.active, now).map(|(_, region)| region);
    let is_teams = match seen.activity {
        Activity::Running | Activity::Idle => false,
        // After a move it may never have started, and then nobody has stopped it.
        Activity::StoppedByOthers if !seen.has_moved => true,
        Activity::StoppedByOthers | Activity::Stopped => {
            earlier.is_some() || load(&files.active) == Some(Note::Running)
        }
    };
    let note = match seen.activity {
        _ if is_teams => Some(Note::Stopped { step: seen.step, region: earlier.unwrap_or(seen.region), seen: now }),
        Activity::Running => Some(Note::Running),
        _ => None,
    };
    store(&files.active, note.as_ref())?;
    store(&files.standby, is_teams.then(|| Note::Follows(files.active.clone())).as_ref())
}

/// Notes whether a move is to start the worker that these steps start.
pub(super) async fn record(sides: Sides<&ActionSpec>, seen: Sighting, clients: &Clients, deadline: Instant) {
    let Some((active, standby)) = note_file(sides.active, clients).zip(note_file(sides.standby, clients)) else {
        return;
    };
    let work = move || update(&Sides { active, standby }, seen, Timestamp::now());
    if !matches!(run_blocking(deadline, work).await, Ok(Ok(()))) {
        tracing::warn!("whether {} was stopped on purpose could not be stored", sides.active.target);
    }
}

/// Wraps an action that may start or stop a worker.
pub(super) fn respecting_stops(
    action: Box<dyn AnyAction>,
    spec: &ActionSpec,
    clients: &Arc<Clients>,
) -> Box<dyn AnyAction> {
    let is_for_workload =
        spec.effect == EffectKind::Scale || matches!(spec.kind.as_str(), "kubernetes.suspend" | "kubernetes.resume");
    if !is_for_workload || clients.home().capacity.is_none() {
        return action;
    }
    Box::new(Worker { action, spec: spec.clone(), clients: Arc::clone(clients) })
}

struct Worker {
    action: Box<dyn AnyAction>,
    spec: ActionSpec,
    clients: Arc<Clients>,
}

impl Worker {
    /// Runs `work` on the worker's note, in a run.
    async fn with_note<T: Send + 'static>(
        &self,
        context: &ActionContext,
        work: impl FnOnce(&Path) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        context.run.as_ref()?;
        let file = note_file(&self.spec, &self.clients)?;
        run_blocking(call_deadline(context, DISK_TIMEOUT), move || work(&file)).await.ok()?
    }

    /// Returns the evidence of a step that leaves the worker stopped.
    async fn left_stopped(&self, context: &ActionContext) -> Option<String> {
        let (step, region) = self.with_note(context, |file| load_stop(file, Timestamp::now())).await?;
        (step == context.step).then(|| format!("it is left stopped, because your team had stopped it in {region}"))
    }
}

impl Action for Worker {
    async fn observe(&self, context: &ActionContext) -> Observed {
        match self.left_stopped(context).await {
            Some(evidence) => Observed::Done { evidence },
            None => self.action.observe(context).await,
        }
    }

    async fn apply(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        // What failoverd stops has been running, and must not look stopped by the team afterwards.
        self.with_note(context, |file| store(file, None).ok()).await;
        self.action.apply(context, before).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.left_stopped(context).await {
            Some(evidence) => Verified::yes(evidence),
            None => self.action.verify(context).await,
        }
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        self.action.compensate(context, before).await
    }

    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        self.action.ready(context).await
    }

    async fn warm(&self) {
        self.action.warm().await;
    }

    async fn measure(&self) -> Result<(), String> {
        self.action.measure().await
    }

    fn verify_interval(&self) -> Duration {
        self.action.verify_interval()
    }

    fn is_paced(&self) -> bool {
        self.action.is_paced()
    }
}

#[cfg(test)]
mod tests {
    use super::Activity::*;
    use super::*;

    /// Returns whether the standby would stay stopped, `hours` after these sightings in a region that has taken over.
    fn stays_stopped(sightings: &[Activity], hours: i64) -> bool {
        let (directory, now) = (tempfile::tempdir().unwrap(), Timestamp::UNIX_EPOCH);
        let files = Sides { active: directory.path().join("west"), standby: directory.path().join("east") };
        for &activity in sightings {
            let seen = Sighting { step: "grow".into(), region: "west".into(), activity, has_moved: true };
            update(&files, seen, now).unwrap();
        }
        load_stop(&files.standby, now + SignedDuration::from_hours(hours)).is_some()
    }

    #[test]
    fn only_a_recent_stop_of_a_running_worker_is_kept() {
        assert!(stays_stopped(&[Running, Stopped, Stopped], 23));
        assert!(!stays_stopped(&[Running, Stopped], 24));
        assert!(!stays_stopped(&[StoppedByOthers], 0), "its start may have failed");
        assert!(!stays_stopped(&[Running, Idle], 0));
        assert!(!stays_stopped(&[Running, Stopped, Running], 0));
    }
}
