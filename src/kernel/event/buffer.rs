//! The queue of effects that handling an event produces.

use crate::event::Effect;
use crate::model::{Notice, Record};

/// The pending effects, in the order in which the caller must execute them.
#[derive(Debug, Default)]
pub(crate) struct Effects(Vec<Effect>);

impl Effects {
    pub(crate) fn push(&mut self, effect: Effect) {
        self.0.push(effect);
    }

    pub(crate) fn notify(&mut self, notice: Notice) {
        self.push(Effect::Notify(notice));
    }

    /// Queues a record for the journal. Consecutive records share one fsync.
    pub(crate) fn append_record(&mut self, record: Record) {
        match self.0.last_mut() {
            Some(Effect::Journal(records)) => records.push(record),
            _ => self.push(Effect::Journal(vec![record])),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn take(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.0)
    }
}

impl Extend<Effect> for Effects {
    fn extend<I: IntoIterator<Item = Effect>>(&mut self, effects: I) {
        self.0.extend(effects);
    }
}
