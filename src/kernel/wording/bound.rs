//! Words an upper bound, such as that of a loss.

use std::time::Duration;

use crate::model::time_format::format_span;

/// Like [`format_span`], which drops the seconds of an hour or more, and the minutes of a day. Here they are rounded up.
pub(super) fn format_bound(span: Duration) -> String {
    let unit = match span.as_secs() {
        0..3600 => return format_span(span),
        3600..86_400 => 60,
        _ => 3600,
    };
    format_span(Duration::from_secs(span.as_secs().div_ceil(unit).saturating_mul(unit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_bound_is_never_shortened() {
        let bounds = [59, 3600, 3620, 86_401].map(|seconds| format_bound(Duration::from_secs(seconds)));
        assert_eq!(bounds, ["59 s", "1 h", "1 h 1 min", "1 d 1 h"]);
    }
}
