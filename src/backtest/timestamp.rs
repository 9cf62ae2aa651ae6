//! Parses the timestamps in CSV files and on the command line.

use kernel::model::parse_time;

/// A text that is not a usable timestamp. Each variant holds the text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TimestampError {
    #[error("`{0}` is a time that a spreadsheet has rounded: format the column as text before you save it")]
    Rounded(String),
    #[error("`{0}` is a spreadsheet's day number: format the column as text, in RFC 3339 (2026-07-30T03:12:44Z)")]
    DaySerial(String),
    #[error("`{0}` is not in seconds since 1970; are these milliseconds?")]
    TooLarge(String),
    #[error("`{0}` is not a Unix time")]
    NegativeOrNan(String),
    #[error("`{0}` is not a time; write RFC 3339 (2026-07-30T03:12:44Z) or seconds since 1970")]
    Syntax(String),
    #[error("`{0}` is before 1970")]
    BeforeEpoch(String),
}

/// Parses RFC 3339 or fractional Unix seconds into milliseconds since 1970.
pub(crate) fn parse_timestamp(text: &str) -> Result<i64, TimestampError> {
    /// The end of the year 9999. Larger values are probably milliseconds.
    const MAX_SECONDS: f64 = 253_402_300_799.0;
    let error = match text.parse::<f64>() {
        Ok(_) if text.contains(['e', 'E']) => TimestampError::Rounded,
        // Spreadsheet day serials for 1954 to 2119. Read as seconds, they would fall on one day in 1970.
        Ok(seconds) if text.contains('.') && (20_000.0..80_000.0).contains(&seconds) => TimestampError::DaySerial,
        Ok(seconds) if (0.0..=MAX_SECONDS).contains(&seconds) => return Ok((seconds * 1000.0).round() as i64),
        Ok(seconds) if seconds > MAX_SECONDS => TimestampError::TooLarge,
        Ok(_) => TimestampError::NegativeOrNan,
        Err(_) => match parse_time(text).map(jiff::Timestamp::as_millisecond) {
            Ok(milliseconds @ 0..) => return Ok(milliseconds),
            Ok(_) => TimestampError::BeforeEpoch,
            Err(_) => TimestampError::Syntax,
        },
    };
    Err(error(text.to_owned()))
}
