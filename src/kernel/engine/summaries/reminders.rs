//! Merges the reminders of services that are down without an incident, such as behind a record that was set wrongly. One
//! cause can take hundreds down, and no regional event groups them.

use std::collections::BTreeMap;

use super::notices::{Inputs, muted};
use crate::decide::placement::alert_state::MIN_REMINDER_INTERVAL;
use crate::model::{MonoTime, Notice, RouteName, ServiceName};
use crate::wording::Addition;

/// The last reminder to each set of receivers, and its service.
#[derive(Debug, Default)]
pub(super) struct Reminders(BTreeMap<Option<Vec<RouteName>>, (MonoTime, ServiceName)>);

impl Reminders {
    pub(super) fn filter(&mut self, inputs: Inputs<'_>, service: &ServiceName, notice: Notice) -> Notice {
        let (now, last) = (inputs.now.mono, self.0.get(&notice.routes));
        if last.is_some_and(|(at, other)| other != service && now.since(*at) < MIN_REMINDER_INTERVAL) {
            return muted(notice);
        }
        self.0.insert(notice.routes.clone(), (now, service.clone()));
        match inputs.settings.services.len() {
            0 | 1 => notice,
            _ => Notice { subject: Addition::OthersMayBeDown.after(&notice.subject), ..notice },
        }
    }
}
