//! "Did you mean" suggestions for misspelled names.

pub use crate::sdk::config::path::is_plain_name;

/// Returns the candidate closest to `input`, if one is close enough.
pub fn nearest<'a>(input: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let normalize = |text: &str| text.to_lowercase().replace(['-', '.', ' '], "_");
    let input = normalize(input);
    let distance = |candidate: &str| match normalize(candidate) {
        // `RTO` means `rto`, which must come before `rpo`.
        normalized if normalized == input => 0,
        // A prefix counts as close, however long the candidate is.
        normalized if input.len() >= 3 && normalized.starts_with(&input) => 1,
        normalized => strsim::damerau_levenshtein(&input, &normalized),
    };
    candidates
        .into_iter()
        .map(|candidate| (distance(candidate), candidate))
        // Allow a third of the characters to differ. A higher limit matches unrelated names.
        .filter(|(distance, candidate)| *distance <= input.chars().count().max(candidate.chars().count()).div_ceil(3))
        .min()
        .map(|(_, candidate)| candidate)
}

/// Returns the fix for an unknown name: the closest candidate, or else the list of all candidates.
pub fn fix<'a>(input: &str, kind: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    let mut candidates: Vec<&str> = candidates.into_iter().collect();
    candidates.sort_unstable();
    candidates.dedup();
    match nearest(input, candidates.iter().copied()) {
        Some(suggestion) => format!("did you mean `{suggestion}`?"),
        None if candidates.is_empty() => format!("there is no {kind} yet"),
        None if candidates.len() == 1 => format!("write `{}`", candidates[0]),
        None => format!("write one of {}", format_alternatives(&candidates)),
    }
}

/// Formats names as `` `a`, `b` or `c` ``.
pub fn format_alternatives(names: &[&str]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    match quoted.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} or {last}", others.join(", ")),
        None => "nothing".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_only_close_matches() {
        let names = ["interval", "timeout", "region"];
        assert_eq!(nearest("intervall", names), Some("interval"));
        assert_eq!(nearest("time-out", names), Some("timeout"));
        assert_eq!(nearest("regoin", names), Some("region"));
        assert_eq!(nearest("frequency", names), None);
        assert_eq!(fix("frequency", "key", names), "write one of `interval`, `region` or `timeout`");
    }

    #[test]
    fn same_name_in_another_spelling_comes_first() {
        assert_eq!(nearest("RTO", ["rpo", "rto"]), Some("rto"));
        assert_eq!(nearest("Shop-B", ["shop_a", "shop_b"]), Some("shop_b"));
    }

    #[test]
    fn names_need_no_quoting() {
        assert!(is_plain_name("db-1.us_west"));
        assert!(!is_plain_name("a b"));
        assert!(!is_plain_name(""));
        assert!(!is_plain_name("datenbänke"));
    }
}
