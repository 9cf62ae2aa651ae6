//! Writes the rows of a MariaDB table as statements that store the same bytes again, and reads them back.
//!
//! `mariadb-dump` cannot do that. It reads a `FLOAT` as the six digits that the server prints, so 12345.67 returns as
//! 12345.7. And it writes a row as one statement of twice the row's size, which the server may refuse to load.

use std::collections::BTreeMap;

use super::digest::Digest;
use super::staging::Staging;
use super::table::{Encoding, Table};

/// A statement of several rows stays below this size, and so fits a `max_allowed_packet` of 1 MiB beside its table's definition.
/// Each costs the loader a round trip.
const STATEMENT_BYTES: usize = 960 << 10;
/// A row with more bytes is sent in pieces of this size. In hexadecimal they are twice as long.
const PIECE_BYTES: usize = 1 << 20;
/// The values of such a row that are shorter stay in its statement.
const SHORT_VALUE_BYTES: usize = 256;

fn write_literal(encoding: Encoding, value: &[u8], out: &mut Vec<u8>) {
    match encoding {
        // A server that sends anything else as a number must not write our statements.
        Encoding::Digits | Encoding::Bits if is_number(value) => out.extend_from_slice(value),
        Encoding::Double | Encoding::Text if str::from_utf8(value).is_ok() => write_text(value, out),
        Encoding::Ascii if value.is_ascii() => write_text(value, out),
        _ => write_hex(value, out),
    }
}

fn is_number(value: &[u8]) -> bool {
    let digits = value.strip_prefix(b"-").unwrap_or(value);
    !digits.is_empty() && digits.iter().all(|byte| byte.is_ascii_digit() || *byte == b'.')
}

/// See <https://mariadb.com/kb/en/string-literals/>.
fn write_text(value: &[u8], out: &mut Vec<u8>) {
    out.push(b'\'');
    for &byte in value {
        match byte {
            b'\0' => out.extend_from_slice(b"\\0"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\'' | b'\\' => out.extend_from_slice(&[b'\\', byte]),
            _ => out.push(byte),
        }
    }
    out.push(b'\'');
}

fn write_hex(value: &[u8], out: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    out.extend_from_slice(b"x'");
    for &byte in value {
        out.extend_from_slice(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    }
    out.push(b'\'');
}

/// Writes statements that collect `value` in a variable.
fn write_in_pieces(variable: &str, value: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("SET {variable} = x'';\n").as_bytes());
    for piece in value.chunks(PIECE_BYTES) {
        out.extend_from_slice(format!("SET {variable} = CONCAT({variable}, ").as_bytes());
        write_hex(piece, out);
        out.extend_from_slice(b");\n");
    }
    // Past `max_allowed_packet`, CONCAT returns NULL with a mere warning, and the row would be stored without its value.
    let length = value.len();
    let check = format!(
        "EXECUTE IMMEDIATE IF(LENGTH({variable}) <=> {length}, 'DO 0', 'SIGNAL SQLSTATE ''45000'' \
         SET MESSAGE_TEXT = ''a value has {length} bytes: raise max_allowed_packet of this server''');\n"
    );
    out.extend_from_slice(check.as_bytes());
}

/// Turns the rows of [`Table::select`] into `INSERT` statements, with one row on each line. The server ignores the values
/// of generated columns, but a saved copy should show them.
pub(super) struct Inserts<'a> {
    table: &'a Table,
    staging: Option<Staging>,
    head: String,
    /// The statement that has not ended yet.
    open: Vec<u8>,
}

impl<'a> Inserts<'a> {
    /// `default_zone` is the source's `time_zone`.
    pub(super) fn new(table: &'a Table, default_zone: &str) -> Self {
        let staging = (!table.zone_dependent().is_empty()).then(|| Staging::new(table, default_zone));
        let (name, columns) = match &staging {
            Some(staging) => (staging.name.clone(), staging.columns.clone()),
            None => (table.quoted(), table.stored().map(|column| column.name.clone()).collect()),
        };
        Self { table, staging, head: format!("INSERT INTO {name} ({}) VALUES\n", columns.join(", ")), open: Vec::new() }
    }

    /// Returns the statements that come before the first row.
    pub(super) fn begin(&self) -> Vec<u8> {
        self.staging.as_ref().map(|staging| staging.create.clone().into_bytes()).unwrap_or_default()
    }

    /// Adds a row, in which `None` is NULL. Returns the statements that are complete.
    pub(super) fn add(&mut self, row: &[Option<&[u8]>]) -> Vec<u8> {
        let is_large = row.iter().flatten().map(|value| value.len()).sum::<usize>() > PIECE_BYTES;
        let mut complete = if is_large { self.end_statement() } else { Vec::new() };
        let mut values = Vec::new();
        for (index, (column, value)) in self.table.stored().zip(row).enumerate() {
            values.push(if index == 0 { b'(' } else { b',' });
            match value {
                None => values.extend_from_slice(b"NULL"),
                Some(value) if is_large && value.len() > SHORT_VALUE_BYTES => {
                    let variable = format!("@value{index}");
                    write_in_pieces(&variable, value, &mut complete);
                    values.extend_from_slice(variable.as_bytes());
                }
                Some(value) => write_literal(column.encoding, value, &mut values),
            }
        }
        values.push(b')');
        if self.open.len() + values.len() > STATEMENT_BYTES {
            complete.append(&mut self.end_statement());
        }
        self.open.extend_from_slice(if self.open.is_empty() { self.head.as_bytes() } else { b",\n" });
        self.open.append(&mut values);
        // The next large row uses the same variables.
        if is_large {
            complete.append(&mut self.end_statement());
        }
        complete
    }

    /// Ends the open statement, and returns it.
    fn end_statement(&mut self) -> Vec<u8> {
        if !self.open.is_empty() {
            self.open.extend_from_slice(b";\n");
            self.open.extend(self.staging.iter().flat_map(|staging| staging.drain.bytes()));
        }
        std::mem::take(&mut self.open)
    }

    /// Returns the last statements.
    pub(super) fn finish(mut self) -> Vec<u8> {
        let mut statements = self.end_statement();
        statements.extend(self.staging.iter().flat_map(|staging| staging.drop.bytes()));
        statements
    }
}

/// Reads the statements of [`Inserts`] for one table, and adds up the rows that a server would find in them.
#[derive(Default)]
pub(super) struct Decoder {
    pub(super) digest: Digest,
    /// The values that were sent in pieces.
    variables: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Decoder {
    /// A line that is neither a row nor a piece of a value adds nothing.
    pub(super) fn add_line(&mut self, line: &[u8]) {
        if let Some(assignment) = line.strip_prefix(b"SET ") {
            self.add_piece(assignment);
        } else if let Some(row) = line.strip_prefix(b"(").and_then(|values| self.read_row(values)) {
            self.digest.add(&row.iter().map(Option::as_deref).collect::<Vec<_>>());
        }
    }

    fn add_piece(&mut self, assignment: &[u8]) -> Option<()> {
        let (name, rest) = split_before(assignment, b" ")?;
        let value = self.variables.entry(name.to_vec()).or_default();
        if rest.starts_with(b" = x''") {
            value.clear();
        } else {
            value.extend(read_hex(split_before(rest, b"'")?.1.get(1..)?)?.0);
        }
        Some(())
    }

    fn read_row(&self, mut rest: &[u8]) -> Option<Vec<Option<Vec<u8>>>> {
        let mut row = Vec::new();
        loop {
            let (value, after) = match rest {
                [b'\'', text @ ..] => read_text(text).map(|(value, after)| (Some(value), after))?,
                [b'x', b'\'', digits @ ..] => read_hex(digits).map(|(value, after)| (Some(value), after))?,
                _ => match split_before(rest, b",)")? {
                    (b"NULL", after) => (None, after),
                    (number, after) if is_number(number) => (Some(number.to_vec()), after),
                    (variable, after) => (Some(self.variables.get(variable)?.clone()), after),
                },
            };
            row.push(value);
            if matches!(after, b"),\n" | b");\n") {
                return Some(row);
            }
            rest = after.strip_prefix(b",")?;
        }
    }
}

/// Splits `text` before the first of the bytes `ends`.
fn split_before<'a>(text: &'a [u8], ends: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    Some(text.split_at(text.iter().position(|byte| ends.contains(byte))?))
}

/// Reads what [`write_text`] writes after its first quote. Returns the value and the rest.
fn read_text(mut text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut value = Vec::new();
    loop {
        let (byte, rest) = match text {
            [b'\'', rest @ ..] => return Some((value, rest)),
            [b'\\', b'0', rest @ ..] => (b'\0', rest),
            [b'\\', b'n', rest @ ..] => (b'\n', rest),
            [b'\\', b'r', rest @ ..] => (b'\r', rest),
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (*byte, rest),
            [] => return None,
        };
        value.push(byte);
        text = rest;
    }
}

/// The same for [`write_hex`].
fn read_hex(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (digits, rest) = split_before(text, b"'")?;
    let digit = |byte: &u8| u8::try_from(char::from(*byte).to_digit(16)?).ok();
    let value = digits.chunks(2).map(|pair| Some((digit(pair.first()?)? << 4) | digit(pair.get(1)?)?));
    Some((value.collect::<Option<_>>()?, rest.get(1..)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mysql::rebuild::table::Column;

    fn table(columns: &[(&str, &str)]) -> Table {
        let columns =
            columns.iter().map(|(data_type, character_set)| Column::new(data_type, data_type, character_set, None));
        Table { schema: "sh`op".into(), name: "t".into(), columns: columns.collect() }
    }

    #[test]
    fn values_of_a_server_stay_values() {
        let table = table(&[("int", ""), ("text", "utf8mb4"), ("char", "latin1")]);
        let mut inserts = Inserts::new(&table, "SYSTEM");
        assert!(inserts.add(&[Some(b"-1"), Some(b"a'; \\\n"), Some(b"\xe9")]).is_empty());
        assert!(inserts.add(&[Some(b"1); DO (1"), Some(b"\xff'"), None]).is_empty());
        assert_eq!(
            String::from_utf8(inserts.finish()).unwrap(),
            "INSERT INTO `sh``op`.`t` (`int`, `text`, `char`) VALUES\n(-1,'a\\'; \\\\\\n',x'E9'),\n\
             (x'31293B20444F202831',x'FF27',NULL);\n"
        );
    }

    #[test]
    fn no_statement_grows_with_its_row() {
        let (table, value) = (table(&[("int", ""), ("longblob", "")]), vec![0; 3 * PIECE_BYTES]);
        let statements = Inserts::new(&table, "SYSTEM").add(&[Some(b"1"), Some(&value)]);
        assert!(statements.split(|byte| *byte == b'\n').all(|line| line.len() < 2 * PIECE_BYTES + 100));
        assert!(statements.ends_with(b"(1,@value1);\n"));
    }

    #[test]
    fn statements_read_back_as_their_rows_unless_a_byte_has_changed() {
        let (table, large) = (table(&[("int", ""), ("text", "utf8mb4"), ("blob", "")]), vec![7; PIECE_BYTES + 9]);
        let rows: [[Option<&[u8]>; 3]; 4] = [
            [Some(b"-1"), Some(b"a'),\n(\\\0\r"), Some(b"")],
            [Some(b"2"), None, Some(&large)],
            [None, Some(b"NULL"), Some(&large)],
            [Some(b"41"), Some(b""), Some(b"\xff")],
        ];
        let (mut inserts, mut expected, mut text) = (Inserts::new(&table, "SYSTEM"), Digest::default(), Vec::new());
        for row in &rows {
            expected.add(row);
            text.extend(inserts.add(row));
        }
        text.extend(inserts.finish());
        let read = |text: &str| {
            let mut decoder = Decoder::default();
            text.split_inclusive('\n').for_each(|line| decoder.add_line(line.as_bytes()));
            decoder.digest
        };
        let text = String::from_utf8(text).unwrap();
        assert_eq!(read(&text), expected);
        for (from, to) in [("(41", "(42"), ("0707'", "0708'"), ("'NULL'", "NULL"), ("x'FF');", "x'FF'")] {
            assert_ne!(read(&text.replacen(from, to, 1)), expected, "{from}");
        }
    }
}
