//! Reads CSV files as spreadsheets save them, by their headings. Errors name the file, line and column.

use std::io::{self, BufRead, Chain, Read, Take};

use super::{BacktestError, parse_timestamp};
use providers::sdk::config::diagnostics::suggest;

/// Maximum length of a row.
const MAX_LINE_BYTES: usize = 64 * 1024;

/// A field and its starting column, in characters from 1. Quotes are not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) text: String,
    pub(super) column: usize,
}

/// The input, with a final line break. It ends early rather than let one row fill the memory.
struct Source<R> {
    bytes: Take<Chain<R, &'static [u8]>>,
    is_at_end: bool,
}

impl<R: Read> Read for Source<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.bytes.read(buffer)?;
        self.is_at_end = count == 0;
        Ok(count)
    }
}

pub(super) struct Reader<R> {
    records: csv::Reader<Source<R>>,
    record: csv::ByteRecord,
    name: String,
    /// The line on which the last row began.
    line: usize,
    /// The field separator. Spreadsheets in many locales use `;`.
    separator: u8,
    /// The field index of each expected column.
    field_indices: Vec<Option<usize>>,
    width: usize,
}

/// A row whose fields are addressed by the index of the expected column.
pub(super) struct Row<'a> {
    name: &'a str,
    line: usize,
    fields: &'a [Field],
    field_indices: &'a [Option<usize>],
    /// True if the separator is not a comma, which indicates a spreadsheet export.
    is_spreadsheet_export: bool,
}

impl<R: BufRead> Reader<R> {
    /// Reads the header row. The `required` columns must be present and the `optional` ones may be, in any order.
    /// Other columns are ignored.
    pub(super) fn new(mut source: R, name: &str, required: &[&str], optional: &[&str]) -> Result<Self, BacktestError> {
        let start = source.fill_buf().map_err(|error| unreadable(name, &error))?;
        let separator =
            find_separator(start).map_err(|message| BacktestError::Given(format!("{name}:1:1: {message}")))?;
        // With this terminator the count of lines is exact. A carriage return is trimmed from the last field.
        let records = csv::ReaderBuilder::new()
            .delimiter(separator)
            .terminator(csv::Terminator::Any(b'\n'))
            .has_headers(false)
            .flexible(true)
            .from_reader(Source { bytes: source.chain(&b"\n"[..]).take(0), is_at_end: false });
        let mut reader = Self {
            records,
            record: csv::ByteRecord::new(),
            name: name.to_owned(),
            line: 0,
            separator,
            field_indices: Vec::new(),
            width: 0,
        };
        let mut fields = Vec::new();
        // Spreadsheets may declare the separator in a first line such as `sep=;`.
        if !reader.read_row(&mut fields)? || (fields[0].text.starts_with("sep=") && !reader.read_row(&mut fields)?) {
            return Err(BacktestError::Given(format!(
                "{name}: the file is empty; its first line must be {}",
                required.join(",")
            )));
        }
        let columns: Vec<&str> = required.iter().chain(optional).copied().collect();
        if !fields.iter().any(|field| columns.iter().any(|name| field.text.trim().eq_ignore_ascii_case(name))) {
            let message =
                format!("this line names no column: remove the lines above the headings, {}", required.join(","));
            return Err(reader.error_at(1, &message));
        }
        let mut field_indices = vec![None; columns.len()];
        for (index, field) in fields.iter().enumerate() {
            let heading = field.text.trim().to_ascii_lowercase().replace([' ', '-'], "_");
            if heading.is_empty() {
                continue;
            }
            let Some(column_index) = columns.iter().position(|columns| *columns == heading) else {
                let is_absent = |name: &&str| fields.iter().all(|other| !other.text.trim().eq_ignore_ascii_case(name));
                let Some(meant) = suggest::nearest(&heading, required.iter().copied().filter(is_absent)) else {
                    continue;
                };
                let fix = format!("did you mean `{meant}`?");
                return Err(
                    reader.error_at(field.column, &format!("there is no column `{}`: {fix}", field.text.trim()))
                );
            };
            if field_indices[column_index].replace(index).is_some() {
                return Err(reader.error_at(field.column, &format!("the column `{heading}` is there twice")));
            }
        }
        if let Some((missing, _)) = required.iter().zip(&field_indices).find(|(_, index)| index.is_none()) {
            let message = format!("the column `{missing}` is missing; the first line must name {}", required.join(","));
            return Err(reader.error_at(1, &message));
        }
        reader.width = fields.len();
        reader.field_indices = field_indices;
        Ok(reader)
    }

    /// Returns the next non-empty row, using `fields` as its buffer.
    pub(super) fn next_row<'a>(&'a mut self, fields: &'a mut Vec<Field>) -> Result<Option<Row<'a>>, BacktestError> {
        if !self.read_row(fields)? {
            return Ok(None);
        }
        if fields.len() != self.width {
            let (actual, expected) = (fields.len(), self.width);
            return Err(self.error_at(1, &format!("there are {actual} fields, and the first line has {expected}")));
        }
        let is_spreadsheet_export = self.separator != b',';
        Ok(Some(Row {
            name: &self.name,
            line: self.line,
            fields,
            field_indices: &self.field_indices,
            is_spreadsheet_export,
        }))
    }

    /// Reads the next row that is not empty into `fields`. Returns false at the end of the input.
    fn read_row(&mut self, fields: &mut Vec<Field>) -> Result<bool, BacktestError> {
        loop {
            self.records.get_mut().bytes.set_limit(2 * MAX_LINE_BYTES as u64);
            let has_row =
                self.records.read_byte_record(&mut self.record).map_err(|error| unreadable(&self.name, &error))?;
            let (source, bytes) = (self.records.get_ref(), self.record.as_slice());
            let line_breaks = bytes.iter().filter(|byte| **byte == b'\n').count() + usize::from(!source.is_at_end);
            self.line = (self.records.position().line() as usize).saturating_sub(line_breaks);
            if source.bytes.limit() == 0 || bytes.len() > MAX_LINE_BYTES {
                return Err(self.error_at(1, &format!("this line is longer than {MAX_LINE_BYTES} bytes")));
            }
            if !has_row {
                return Ok(false);
            }
            if source.is_at_end {
                return Err(self.error_at(1, "a quote on this line is never closed"));
            }
            // Spreadsheets write an empty row as separators only.
            if !bytes.trim_ascii().is_empty() {
                break;
            }
        }
        fields.resize_with(self.record.len(), Field::default);
        let mut column = 1;
        for (field, bytes) in fields.iter_mut().zip(&self.record) {
            let text = std::str::from_utf8(bytes).map_err(|_| self.error_at(1, "this line is not UTF-8"))?;
            // A quote after a blank is no part of CSV, but people type it.
            let unquoted = text.strip_prefix(" \"").and_then(|rest| rest.trim_end().strip_suffix('"'));
            unquoted.unwrap_or(text).clone_into(&mut field.text);
            field.column = column;
            column += text.chars().count() + 1;
        }
        Ok(true)
    }

    fn error_at(&self, column: usize, message: &str) -> BacktestError {
        BacktestError::Given(format!("{}:{}:{column}: {message}", self.name, self.line))
    }
}

impl Row<'_> {
    /// Returns the trimmed field of an expected column, or an empty string if the column is absent.
    pub(super) fn text(&self, column: usize) -> &str {
        self.field(column).map_or("", |field| field.text.trim())
    }

    fn field(&self, column: usize) -> Option<&Field> {
        self.field_indices.get(column).copied().flatten().and_then(|index| self.fields.get(index))
    }

    /// Creates an error located at the field of an expected column.
    pub(super) fn error_at(&self, column: usize, message: impl AsRef<str>) -> BacktestError {
        let position = self.field(column).map_or(1, |field| field.column);
        BacktestError::Given(format!("{}:{}:{position}: {}", self.name, self.line, message.as_ref()))
    }

    /// Parses the field as a timestamp.
    pub(super) fn time(&self, column: usize) -> Result<i64, BacktestError> {
        let hint = if self.is_spreadsheet_export {
            " (the fields are between `;`: a spreadsheet may have rewritten the times)"
        } else {
            ""
        };
        parse_timestamp(self.text(column)).map_err(|error| self.error_at(column, format!("{error}{hint}")))
    }

    /// Parses the field as a number. Accepts a decimal comma if the separator is not a comma.
    pub(super) fn number(&self, column: usize) -> Option<f64> {
        let text = self.text(column);
        let text = if self.is_spreadsheet_export { text.replace(',', ".") } else { text.to_owned() };
        text.parse().ok()
    }
}

fn unreadable(name: &str, error: &dyn std::fmt::Display) -> BacktestError {
    BacktestError::Given(format!("{name}: this cannot be read: {error}"))
}

/// Returns the separator that the first line has most often.
fn find_separator(start: &[u8]) -> Result<u8, &'static str> {
    let line = start.trim_ascii_start().split(|byte| *byte == b'\n').next().unwrap_or_default();
    if matches!(line, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, ..]) {
        return Err("this file is UTF-16: save it as \"CSV UTF-8\"");
    }
    if line.trim_ascii_end().contains(&b'\r') {
        return Err("its lines end with CR alone (\"CSV Macintosh\"): save it as \"CSV UTF-8\"");
    }
    let count = |separator: &u8| line.iter().filter(|byte| *byte == separator).count();
    Ok(b"\t;,".iter().copied().max_by_key(count).unwrap_or(b','))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_may_span_lines_beside_a_column_of_the_users_own() {
        let text = "from,Ticket,to,note\r\n1,T-1,2,\"a, \"\"b\"\"\nc\"\r\n";
        assert_eq!(read_rows(text).expect("good"), [["1", "2", "a, \"b\"\nc"]]);
        let error = read_rows(&format!("{text}3,T-2,4,\"open\n5,T-3,6,lost\n")).expect_err("a quote is open");
        assert_eq!(error.to_string(), "x.csv:4:1: a quote on this line is never closed");
    }

    #[test]
    fn parses_rfc3339_and_unix_seconds() {
        assert_eq!(parse_timestamp("2026-07-30T03:12:44.5Z"), Ok(1_785_381_164_500));
        assert_eq!(parse_timestamp("2026-07-30T05:12:44+02:00"), Ok(1_785_381_164_000));
        for printed in ["2026-07-30 03:12:44 UTC", "2026-07-30 05:12:44 +0200"] {
            assert_eq!(parse_timestamp(printed), Ok(1_785_381_164_000));
        }
        assert_eq!(parse_timestamp("1785381164.25"), Ok(1_785_381_164_250));
        assert!(parse_timestamp("1785381164250").expect_err("milliseconds").to_string().contains("milliseconds?"));
        for invalid in ["", "yesterday", "-5", "NaN", "inf", "1960-01-01T00:00:00Z"] {
            assert!(parse_timestamp(invalid).is_err(), "{invalid}");
        }
    }

    fn read_rows(text: &str) -> Result<Vec<Vec<String>>, BacktestError> {
        let mut reader = Reader::new(text.as_bytes(), "x.csv", &["from", "to"], &["note"])?;
        let (mut fields, mut rows) = (Vec::new(), Vec::new());
        while let Some(row) = reader.next_row(&mut fields)? {
            rows.push((0..3).map(|column| row.text(column).to_owned()).collect());
        }
        Ok(rows)
    }

    #[test]
    fn reads_spreadsheet_exports() {
        let expected = [["1", "2", "a"]];
        for text in [
            "from;to;note\r\n1;2;a\r\n",
            "sep=;\r\nfrom;to;note\n1;2;a\n",
            "from\tto\tnote\n1\t2\ta\n",
            "from,to,note,\n1,2,a,\n",
        ] {
            assert_eq!(read_rows(text).expect("good"), expected, "{text:?}");
        }
        assert!(parse_timestamp("1.78539E+09").expect_err("rounded").to_string().contains("spreadsheet has rounded"));
        assert!(parse_timestamp("46233.20833").expect_err("a day").to_string().contains("day number"));
    }

    #[test]
    fn headers_may_be_in_any_order_and_errors_name_them() {
        let rows = read_rows("\u{feff}to, From\r\n\r\n2,1\r\n").expect("good");
        assert_eq!(rows, [["1", "2", ""]]);
        let error_of = |text: &str| read_rows(text).expect_err("wrong").to_string();
        assert_eq!(error_of("to,fromm\n"), "x.csv:1:4: there is no column `fromm`: did you mean `from`?");
        assert_eq!(error_of("from,note\n"), "x.csv:1:1: the column `to` is missing; the first line must name from,to");
        assert_eq!(error_of("from,to,from\n"), "x.csv:1:9: the column `from` is there twice");
        assert_eq!(error_of("from,to\n1,2\n1\n"), "x.csv:3:1: there are 1 fields, and the first line has 2");
        assert!(error_of("Outages of July\nfrom,to\n").contains("remove the lines above the headings"));
        assert!(error_of("from,to\r1,2\r").contains("CR alone"));
        assert!(error_of("f\0r\0").contains("UTF-16"));
        assert!(error_of("from,to\n,,,\n1\n").starts_with("x.csv:3:"), "an empty row is none");
        assert!(error_of("").contains("the file is empty"));
        assert!(error_of(&format!("from,to\n{}\n", "x".repeat(70_000))).contains("x.csv:2:1: this line is longer"));
    }
}
