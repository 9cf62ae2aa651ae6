//! Parses the performance data of a monitoring plugin: `'label'=value[UOM];[warn];[crit];[min];[max]`.
//!
//! Thresholds and limits are ignored, because the exit code carries the plugin's own assessment.

use model::Measurement;

/// Maximum number of measurements that are retained.
const MAX_MEASUREMENTS: usize = 32;

/// Maximum length of a label or unit, in characters. Measurements that exceed it are dropped.
const MAX_LABEL_CHARS: usize = 64;

/// Parses the measurements in a plugin's output: those after the `|` of the first line, and everything after the first
/// `|` of the remaining lines. Malformed entries are skipped.
pub(crate) fn parse_perfdata(output: &str) -> Vec<Measurement> {
    let (first, rest) = output.split_once('\n').unwrap_or((output, ""));
    let mut measurements = Vec::new();
    for part in [first, rest] {
        if let Some((_, data)) = part.split_once('|') {
            parse_section(data, &mut measurements);
        }
    }
    measurements
}

fn parse_section(mut data: &str, measurements: &mut Vec<Measurement>) {
    while measurements.len() < MAX_MEASUREMENTS {
        data = data.trim_start();
        let Some((label, rest)) = parse_label(data) else { return };
        let value = rest.trim_start();
        let end = value.find(char::is_whitespace).unwrap_or(value.len());
        // If a value is missing, the next token is the next label.
        let (rest, end) = if value[..end].contains('=') { (rest, 0) } else { (value, end) };
        measurements.extend(parse_measurement(label, &rest[..end]));
        data = &rest[end..];
    }
}

/// Splits off the label before `=` and returns it with the remaining input. A label that contains spaces is
/// single-quoted, with inner quotes doubled. Words without `=` are skipped.
fn parse_label(data: &str) -> Option<(String, &str)> {
    if let Some(quoted) = data.strip_prefix('\'') {
        let mut label = String::new();
        let mut rest = quoted;
        loop {
            let (part, after) = rest.split_once('\'')?;
            label.push_str(part);
            match after.strip_prefix('\'') {
                Some(unescaped) => {
                    label.push('\'');
                    rest = unescaped;
                }
                None => return Some((label, after.trim_start().strip_prefix('=')?)),
            }
        }
    }
    let (label, rest) = data.split_once('=')?;
    // Text before the last space is not part of the label.
    let label = label.trim_end().rsplit(char::is_whitespace).next().unwrap_or_default();
    Some((label.to_owned(), rest))
}

/// Parses `value[UOM];…`. The value `U` means that the plugin could not determine it.
fn parse_measurement(label: String, text: &str) -> Option<Measurement> {
    // Strip commas that separate measurements.
    let value = text.split(';').next().unwrap_or_default().trim_end_matches(',');
    // Some locales write 6,05 for 6.05.
    let (integer, fraction) = value.split_once(',').unwrap_or((value, ""));
    let is_decimal = fraction.starts_with(|c: char| c.is_ascii_digit()) && number_length(integer) == integer.len();
    let value = &if is_decimal { format!("{integer}.{fraction}") } else { value.to_owned() };
    let (number, unit) = value.split_at(number_length(value));
    let value: f64 = number.parse().ok()?;
    let is_acceptable = |text: &str| text.chars().count() <= MAX_LABEL_CHARS && !text.contains(char::is_control);
    let is_valid = !label.is_empty() && value.is_finite() && is_acceptable(&label) && is_acceptable(unit);
    is_valid.then(|| Measurement { name: label, value, unit: unit.to_owned() })
}

/// Returns the length of the leading number, such as `-1.5` or `1e-5`, which some plugins write.
fn number_length(text: &str) -> usize {
    let digits = |text: &str| text.find(|c: char| !matches!(c, '0'..='9' | '.')).unwrap_or(text.len());
    let sign = |text: &str| usize::from(text.starts_with(['-', '+']));
    let signed = |text: &str| sign(text) + digits(&text[sign(text)..]);
    let length = signed(text);
    let Some(exponent) = text[length..].strip_prefix(['e', 'E']) else { return length };
    let exponent_length = signed(exponent);
    if exponent[sign(exponent)..].starts_with(|c: char| c.is_ascii_digit()) {
        length + 1 + exponent_length
    } else {
        length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(output: &str) -> Vec<(String, f64, String)> {
        parse_perfdata(output).into_iter().map(|figure| (figure.name, figure.value, figure.unit)).collect()
    }

    fn entry(name: &str, value: f64, unit: &str) -> (String, f64, String) {
        (name.into(), value, unit.into())
    }

    #[test]
    fn parses_real_world_output() {
        assert_eq!(
            parse("OK |time=6,049175s;;;0,0 size=555B"),
            [entry("time", 6.049_175, "s"), entry("size", 555.0, "B")]
        );
        assert_eq!(parse("OK |a=0, b=8926, c=6"), [entry("a", 0.0, ""), entry("b", 8926.0, ""), entry("c", 6.0, "")]);
        let spaced = parse("OK | 'CPU Utilization' = 11.11%;10;20 load = 3 users=5");
        assert_eq!(spaced, [entry("CPU Utilization", 11.11, "%"), entry("load", 3.0, ""), entry("users", 5.0, "")]);
        assert_eq!(parse("OK | a= b=3"), [entry("b", 3.0, "")]);
    }

    #[test]
    fn parses_guideline_examples() {
        let output = "DISK OK - free space: / 3326 MB (56%); | /=2643MB;5948;5958;0;5968\n\
            / 15272 MB (77%);\n/boot 68 MB (69%); | /boot=68MB;88;93;0;98\n/home=69357MB;253404;253409;0;253414";
        assert_eq!(
            parse(output),
            [entry("/", 2643.0, "MB"), entry("/boot", 68.0, "MB"), entry("/home", 69357.0, "MB")]
        );
        assert_eq!(
            parse("OK | 'C:\\ a b'=12% 'it''s'=-1.5s;;;; time=0.001s"),
            [entry("C:\\ a b", 12.0, "%"), entry("it's", -1.5, "s"), entry("time", 0.001, "s")]
        );
    }

    #[test]
    fn skips_malformed_entries() {
        assert_eq!(parse("OK"), []);
        assert_eq!(parse("OK | a=U;1;2 =5 b= c=1e5 'open=1 d"), [entry("c", 100_000.0, "")]);
        assert_eq!(parse(&format!("OK | {}=1 b=2", "x".repeat(65))), [entry("b", 2.0, "")]);
        let many: String = (0..1000).map(|n| format!("l{n}={n} ")).collect();
        assert_eq!(parse(&format!("OK | {many}")).len(), 32);
    }
}
