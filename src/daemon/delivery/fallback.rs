//! Finds the receiver that stands in for one that fails.

use crate::config::raw::File;
use kernel::model::{Audience, Importance, Notice};
use providers::notify::NotifyFrom;

/// The receiver that is notified too, while another one fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fallback {
    /// The owner has named it. It gets every notice.
    Named(String),
    /// It would be paged later, after a wait for people who cannot have heard. It gets only pages.
    NextLevel(String),
}

impl Fallback {
    pub(super) fn of(file: &File, name: &str) -> Option<Self> {
        match &file.notify.get(name)?.fallback {
            Some(named) => Some(Self::Named(named.clone())),
            None => next_level(file, name).map(|next| Self::NextLevel(next.clone())),
        }
    }

    pub(super) fn name(&self) -> &str {
        let (Self::Named(name) | Self::NextLevel(name)) = self;
        name
    }

    pub(super) fn takes(&self, notice: &Notice) -> bool {
        let Self::NextLevel(name) = self else { return true };
        let has_it = notice.routes.as_ref().is_none_or(|routes| routes.iter().any(|route| route.as_str() == name));
        notice.importance == Importance::Page && !has_it
    }
}

/// Returns the first receiver for operators that an escalation reaches after `name`. A channel that gets every notice
/// has none, because its failure is no reason to wake anybody.
fn next_level<'a>(file: &'a File, name: &str) -> Option<&'a String> {
    let for_operators =
        |name: &str| file.notify.get(name).filter(|own| own.audience() == Audience::Internal && !own.reports);
    if for_operators(name)?.from == Some(NotifyFrom::Info) {
        return None;
    }
    let is_in = |routes: &[String]| routes.iter().any(|route| route == name);
    file.severities.values().find_map(|severity| {
        let later = match severity.escalate.iter().position(|level| is_in(&level.routes)) {
            Some(own) => own + 1,
            None if severity.routes.as_deref().is_none_or(is_in) => 0,
            None => return None,
        };
        let mut others = severity.escalate[later..].iter().flat_map(|level| &level.routes);
        others.find(|other| *other != name && for_operators(other).is_some())
    })
}
