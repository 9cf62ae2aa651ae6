//! The sentinel value that records which epoch last wrote a record: `epoch=7 run=RUN-20261101-001`. Route 53's sentinel
//! holds the same value in quotes.

use crate::sdk::traits::ActionContext;
use model::RunId;

/// Formats the sentinel value for a context.
pub(crate) fn format_sentinel(context: &ActionContext) -> String {
    // Generated run IDs have no quotes, but any other ID must not break out of the quoting.
    let run: String = context
        .run
        .as_ref()
        .map_or("none", RunId::as_str)
        .chars()
        .filter(|c| c.is_ascii_graphic() && !matches!(c, '"' | '\\'))
        .take(100)
        .collect();
    format!("epoch={} run={run}", context.epoch)
}

/// Parses the epoch from a sentinel value. Returns `None` if failoverd did not write it.
pub(crate) fn parse_epoch(text: &str) -> Option<u64> {
    let mut words = text.trim().trim_matches('"').split_ascii_whitespace();
    let epoch = words.next()?.strip_prefix("epoch=")?.parse().ok()?;
    words.next()?.strip_prefix("run=")?;
    Some(epoch)
}

#[cfg(test)]
mod tests {
    use super::parse_epoch;

    #[test]
    fn parses_only_failoverd_sentinels() {
        assert_eq!(parse_epoch("epoch=7 run=RUN-20261101-001"), Some(7));
        assert_eq!(parse_epoch("\"epoch=7 run=none\""), Some(7));
        for text in ["", "epoch=7", "epoch=x run=y", "v=spf1 -all", "run=y epoch=7"] {
            assert_eq!(parse_epoch(text), None, "{text}");
        }
    }
}
