//! Finds the requests that a real move or a drill has sent with success. That proves a step which no check can try.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use kernel::journal::state::ledger::Ledger;
use kernel::journal::state::run::StepState;
use kernel::model::{ActionSpec, EffectKind, RunId, StepEnd, WallTime};

/// The newest runs that are searched after a start.
const MAX_RUNS: usize = 2000;

/// Identifies a call by all its settings, so that a run proves nothing once they have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Request(u64);

impl Request {
    pub(super) fn of(spec: &ActionSpec) -> Self {
        let mut hasher = DefaultHasher::new();
        (spec.kind.as_str(), spec.params.to_string(), format!("{:?}", spec.role)).hash(&mut hasher);
        Self(hasher.finish())
    }
}

#[derive(Default)]
pub(super) struct Rehearsals {
    /// The position of the journal at the last update.
    seq: u64,
    /// All runs before this one had ended by then.
    oldest_open: Option<RunId>,
    done: HashMap<Request, (RunId, WallTime)>,
}

impl Rehearsals {
    /// Returns the last run that has sent this request, and when.
    pub(super) fn last(&mut self, ledger: &Ledger, request: Request) -> Option<&(RunId, WallTime)> {
        if std::mem::replace(&mut self.seq, ledger.seq) != ledger.seq {
            self.update(ledger);
        }
        self.done.get(&request)
    }

    fn update(&mut self, ledger: &Ledger) {
        let until = self.oldest_open.take();
        for run in ledger.runs.newest(None).take(MAX_RUNS) {
            if self.oldest_open.is_none() || run.ended.is_none() {
                self.oldest_open = Some(run.id.clone());
            }
            for (step, record) in run.plan.steps.iter().zip(&run.steps) {
                // A step that found its goal met, as all do in a drill that only observes, has sent nothing.
                let spec = step.work.action().filter(|spec| record.attempts > 0 || spec.effect == EffectKind::Verify);
                if let (Some(spec), StepState::Ended(StepEnd::Done { .. })) = (spec, &record.state) {
                    let (request, at) = (Request::of(spec), record.changed.unwrap_or(run.started));
                    if self.done.get(&request).is_none_or(|(_, last)| *last < at) {
                        self.done.insert(request, (run.id.clone(), at));
                    }
                }
            }
            if until.as_ref() == Some(&run.id) {
                break;
            }
        }
    }
}
