//! What releases up to 0.5.0 have left in `postgresql.auto.conf`. They emptied a line in place of removing it, and kept no
//! record of the others.

use std::collections::BTreeMap;

use super::entries::{Configuration, SettingLine, digest};
use super::lines;

/// The lines that an earlier release or the owner may have written: the digests of their values, by name.
pub(crate) type DoubtfulLines = BTreeMap<String, String>;

/// A rejoin has emptied the list of timelines, and each later entry was added after a space.
fn was_rejoined(configuration: &Configuration) -> bool {
    configuration.altered(lines::OWN_TIMELINES).is_some_and(|list| list.is_empty() || list.starts_with(' '))
}

/// Removes the lines that have no effect, and would only hide a later change.
pub(super) fn remove_empty_lines(configuration: &mut Configuration, is_standby: bool) {
    let is_rejoined = was_rejoined(configuration);
    let has_held = configuration.altered(lines::HELD) == Some("off");
    let has_suspended = configuration.altered(lines::SUSPENDED_NAMES) == Some("");
    let repeated = [
        (lines::STANDBY_NAMES, has_held || has_suspended),
        (lines::SLOT, is_rejoined),
        (lines::SOURCE, !is_standby && configuration.is_complete()),
    ];
    for (line, was_written) in repeated {
        let is_repeated = configuration.altered(line) == Some(configuration.hidden(line).unwrap_or_default());
        if was_written && is_repeated && !configuration.is_ours(line) {
            configuration.delete(line);
        }
    }
    if let Some(list) = configuration.altered(lines::OWN_TIMELINES).map(|list| list.trim_start().to_owned()) {
        configuration.set(lines::OWN_TIMELINES, &list);
    }
    for (line, ended) in
        [(lines::HELD, "off"), (lines::LEAVING, ""), (lines::SUSPENDED_NAMES, ""), (lines::OWN_TIMELINES, "")]
    {
        if configuration.altered(line) == Some(ended) {
            configuration.delete(line);
        }
    }
}

/// Returns the lines that cannot be told from the owner's, as long as the marks of an earlier release show that it has
/// written any. `may_be_copied` selects the settings that a first standby has got from its primary.
pub(crate) fn doubtful_lines(
    configuration: &Configuration,
    may_be_copied: impl Fn(&SettingLine) -> bool,
) -> DoubtfulLines {
    let is_rejoined = was_rejoined(configuration);
    let has_restored_names =
        configuration.altered(lines::HELD) == Some("off") || configuration.altered(lines::SUSPENDED_NAMES) == Some("");
    let is_doubtful = |entry: &&SettingLine| {
        let has_record = lines::ALL.iter().any(|line| line.name() == entry.name && configuration.is_ours(*line));
        let may_be_ours = if entry.name == lines::STANDBY_NAMES.name() {
            has_restored_names && entry.value != super::standby_names::FENCE_NAME
        } else {
            is_rejoined && may_be_copied(entry)
        };
        entry.is_altered() && may_be_ours && !has_record
    };
    configuration.entries.iter().filter(is_doubtful).map(|entry| (entry.name.clone(), digest(&entry.value))).collect()
}

/// For a server that this release sees for the first time. Each move of an earlier one has left its epoch, and may have left
/// `synchronous_standby_names` without any other mark. That line is removed if it has no effect, and returned otherwise.
pub(crate) fn examine(configuration: &mut Configuration) -> DoubtfulLines {
    let line = lines::STANDBY_NAMES;
    let has_moved = configuration.entries.iter().any(|entry| entry.name.starts_with(lines::EPOCH.name()));
    super::standby_names::recognize(configuration);
    let names = configuration.altered(line).filter(|_| has_moved && !configuration.is_ours(line)).map(str::to_owned);
    let Some(names) = names else { return DoubtfulLines::new() };
    if configuration.is_complete() && names == configuration.hidden(line).unwrap_or_default() {
        configuration.delete(line);
        return DoubtfulLines::new();
    }
    DoubtfulLines::from([(line.name().to_owned(), digest(&names))])
}

/// Returns the owner's lines that a doubtful one, still unchanged, keeps from taking effect.
pub(crate) fn hidden_by<'a>(configuration: &'a Configuration, doubtful: &DoubtfulLines) -> Vec<&'a SettingLine> {
    let hidden = |(name, value): (&String, &String)| {
        let altered = configuration.last(name, true).filter(|altered| digest(&altered.value) == *value)?;
        configuration.last(name, false).filter(|hidden| hidden.value != altered.value)
    };
    doubtful.iter().filter_map(hidden).collect()
}
