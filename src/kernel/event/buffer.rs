//! The queue of effects that handling an event produces.

use crate::event::EngineEffect;
use crate::model::{JournalRecord, Notice};

/// The pending effects, in the order in which the caller must execute them.
#[derive(Debug, Default)]
pub(crate) struct Effects(Vec<EngineEffect>);

impl Effects {
    pub(crate) fn push(&mut self, effect: EngineEffect) {
        self.0.push(effect);
    }

    pub(crate) fn notify(&mut self, notice: Notice) {
        self.push(EngineEffect::Notify(notice));
    }

    /// Queues a record for the journal. Consecutive records share one fsync.
    pub(crate) fn append_record(&mut self, record: JournalRecord) {
        match self.0.last_mut() {
            Some(EngineEffect::Journal(records)) => records.push(record),
            _ => self.push(EngineEffect::Journal(vec![record])),
        }
    }

    pub(crate) fn notices(&self) -> impl Iterator<Item = &Notice> {
        self.0.iter().filter_map(|effect| match effect {
            EngineEffect::Notify(notice) => Some(notice),
            _ => None,
        })
    }

    pub(crate) fn withdraw_notices(&mut self, is_withdrawn: impl Fn(&Notice) -> bool) {
        self.0.retain(|effect| !matches!(effect, EngineEffect::Notify(notice) if is_withdrawn(notice)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn take(&mut self) -> Vec<EngineEffect> {
        std::mem::take(&mut self.0)
    }
}

impl Extend<EngineEffect> for Effects {
    fn extend<I: IntoIterator<Item = EngineEffect>>(&mut self, effects: I) {
        self.0.extend(effects);
    }
}
