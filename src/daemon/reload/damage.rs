//! Recognizes files that are valid, but that a full disk, a failed template or a failed copy has cut short. A reload and a
//! start make the same checks.

use std::path::{Path, PathBuf};

use crate::config::load::SourceTexts;

/// The reason that a valid configuration is rejected. Each says how to confirm that it is meant.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Damage {
    #[error("{} has become empty; if this is intended, delete it or write a comment into it", .0.display())]
    Emptied(PathBuf),
    #[error("{} looks truncated, and an incident is open; if this is intended, add a comment at its end", .0.display())]
    TruncatedInOutage(PathBuf),
    #[error(
        "{} looks truncated, and it has no scenario any more; if this is intended, add a comment at its end, and restart failoverd",
        .0.display()
    )]
    TruncatedToNothing(PathBuf),
}

/// Returns the files that are now only the beginning of what they were, with their present texts.
pub(super) fn truncated_files<'a>(
    previous: &'a SourceTexts,
    current: &'a SourceTexts,
) -> impl Iterator<Item = (&'a Path, &'a str)> {
    let is_truncated = |path: &PathBuf, text: &str| {
        // A template that renders nothing may still write a line break.
        let text = text.trim_end();
        previous.iter().any(|(old_path, old)| old_path == path && old.trim_end() != text && old.starts_with(text))
    };
    let truncated = current.iter().filter(move |(path, text)| is_truncated(path, text));
    truncated.map(|(path, text)| (path.as_path(), text.as_str()))
}

/// Judges a configuration whose settings differ from those of the `previous` files.
///
/// People also remove the last table of a file on purpose. So a file that still has content counts as damaged only where
/// a mistake would cost most: if nothing is left to watch, or during an outage.
pub(super) fn find_damage(
    (previous, current): (&SourceTexts, &SourceTexts),
    loses_last_scenario: bool,
    is_in_outage: impl FnOnce() -> bool,
) -> Option<Damage> {
    let truncated: Vec<_> = truncated_files(previous, current).collect();
    let emptied = truncated.iter().find(|(_, text)| text.trim().is_empty());
    let path = emptied.or(truncated.first())?.0.to_owned();
    if emptied.is_some() {
        Some(Damage::Emptied(path))
    } else if loses_last_scenario {
        Some(Damage::TruncatedToNothing(path))
    } else {
        is_in_outage().then_some(Damage::TruncatedInOutage(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_file_is_always_damaged_and_a_shorter_one_where_it_matters() {
        let path = || PathBuf::from("shop.toml");
        let files = |text: &str| vec![("empty.toml".into(), String::new()), (path(), text.to_owned())];
        for (text, loses_last_scenario, is_in_outage, expected) in [
            ("", false, false, Some(Damage::Emptied(path()))),
            (" \n", true, false, Some(Damage::Emptied(path()))),
            ("# none\n", true, true, None),
            ("a = 1\n", false, false, None),
            ("a = 1\n\n", true, false, Some(Damage::TruncatedToNothing(path()))),
            ("a = 1\n", false, true, Some(Damage::TruncatedInOutage(path()))),
            ("a = 1\n# meant\n", true, true, None),
            ("a = 1\nb = 2", true, true, None),
        ] {
            let found = find_damage((&files("a = 1\nb = 2\n"), &files(text)), loses_last_scenario, || is_in_outage);
            assert_eq!(found, expected, "{text:?}");
        }
    }
}
