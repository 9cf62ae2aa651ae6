//! The line `synchronous_standby_names`, which a fence, a promotion and a new standby each change in turn.

use super::entries::{Configuration, Visibility};
use super::lines::{STANDBY_NAMES, SUSPENDED_NAMES};

/// The standby for which the commits of a fenced primary wait.
pub(crate) const FENCE_NAME: &str = "failoverd_fence";

/// Takes a line for ours that has no record: that of an earlier release, and the one by which the manual lifts a fence.
pub(super) fn recognize(configuration: &mut Configuration) {
    let is_ours = match configuration.altered(STANDBY_NAMES) {
        Some(FENCE_NAME) => true,
        Some("") if configuration.has_record(STANDBY_NAMES) => configuration.has_written(STANDBY_NAMES, FENCE_NAME),
        Some("") => configuration.altered(SUSPENDED_NAMES).is_some_and(|names| !names.is_empty()),
        _ => false,
    };
    if is_ours && !configuration.is_ours(STANDBY_NAMES) {
        configuration.adopt(STANDBY_NAMES);
    }
}

/// Returns the value that the server would have without a fence. It comes from the files, because the owner may have
/// changed them since the server has read them. `loaded` is that value as the server has it.
fn without_fence(configuration: &Configuration, loaded: &str) -> String {
    if configuration.hides_change(STANDBY_NAMES) {
        return configuration.owners_value(STANDBY_NAMES).unwrap_or_default();
    }
    match configuration.value(STANDBY_NAMES) {
        Some(FENCE_NAME) => configuration.altered(SUSPENDED_NAMES).unwrap_or_default().to_owned(),
        Some(names) => names.to_owned(),
        None if configuration.is_complete() => String::new(),
        None => loaded.to_owned(),
    }
}

/// Gives the setting the value `names`. If that suspends another value, the other is kept.
pub(crate) fn set(configuration: &mut Configuration, names: &str, loaded: &str) {
    recognize(configuration);
    let before = without_fence(configuration, loaded);
    let suspended = match names {
        "" if before.is_empty() && configuration.is_complete() => {
            configuration.owners_value(STANDBY_NAMES).unwrap_or_default()
        }
        "" | FENCE_NAME => before,
        _ => String::new(),
    };
    // In this order, an interruption never loses the value to which the setting returns.
    if !suspended.is_empty() {
        configuration.set(SUSPENDED_NAMES, &suspended);
    }
    configuration.ensure(STANDBY_NAMES, names);
    if suspended.is_empty() && (configuration.visibility != Visibility::Nothing || !names.is_empty()) {
        configuration.delete(SUSPENDED_NAMES);
    }
}

/// Ends the wait of a fence or a hold, also of one that was written and never loaded.
pub(crate) fn lift(configuration: &mut Configuration, loaded: &str) {
    recognize(configuration);
    if configuration.altered(STANDBY_NAMES) == Some(FENCE_NAME) || configuration.visibility == Visibility::Nothing {
        set(configuration, &without_fence(configuration, loaded), loaded);
    }
}

/// Removes our line once the owner has changed the setting, or once it says no more than the owner's. A fence stays.
pub(super) fn tidy(configuration: &mut Configuration) {
    recognize(configuration);
    let names = configuration.value(STANDBY_NAMES).unwrap_or_default().to_owned();
    if names == FENCE_NAME {
        return;
    }
    let is_replaced_by_owner = configuration.has_record(STANDBY_NAMES) && !configuration.is_ours(STANDBY_NAMES);
    let has_owner_decided = is_replaced_by_owner || configuration.hides_change(STANDBY_NAMES);
    if has_owner_decided || configuration.owners_value(STANDBY_NAMES).unwrap_or_default() == names {
        configuration.take_back(STANDBY_NAMES);
    }
    if has_owner_decided || !names.is_empty() {
        configuration.delete(SUSPENDED_NAMES);
    }
}
