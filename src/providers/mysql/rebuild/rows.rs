//! Writes the rows of a MariaDB table as statements that store the same bytes again.
//!
//! `mariadb-dump` cannot do that. It reads a `FLOAT` as the six digits that the server prints, so 12345.67 returns as
//! 12345.7. And it writes a row as one statement of twice the row's size, which the server may refuse to load.

use crate::mysql::client::quote_identifier;

/// Sets up the session that loads the statements. The source may hold rows that its own rules would refuse today, such as
/// a zero in an `AUTO_INCREMENT` column or the 30th of February, and the copy must hold them too.
pub(super) const LOAD_SETTINGS: &str = "SET NAMES utf8mb4;\nSET SESSION time_zone = '+00:00', \
    sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', foreign_key_checks = 0, check_constraint_checks = 0;\n";

/// A statement ends when it has this size. Each costs the loader a round trip.
const STATEMENT_BYTES: usize = 1 << 20;
/// A row with more bytes is sent in pieces of this size. In hexadecimal they are twice as long.
const PIECE_BYTES: usize = 1 << 20;
/// The values of such a row that are shorter stay in its statement.
const SHORT_VALUE_BYTES: usize = 256;

/// How the values of a column are read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// Integers and decimals, which the server prints in full.
    Digits,
    /// Read as a `DOUBLE` without a scale, which the server prints with all its digits. Every `FLOAT` is one exactly.
    Double,
    /// Read as the number that is stored: the labels of `ENUM` and `SET` can be ambiguous.
    Bits,
    /// Dates, addresses and UTF-8, which stay readable in a saved copy.
    Text,
    /// Like [`Self::Text`] where a value is ASCII, and otherwise like [`Self::Bytes`].
    Ascii,
    /// Written in hexadecimal, which the server stores without converting it to the column's character set.
    Bytes,
}

/// A column whose values are stored, and not generated.
#[derive(Debug)]
pub(super) struct Column {
    name: String,
    encoding: Encoding,
}

impl Column {
    /// Takes the values of `information_schema.COLUMNS`.
    pub(super) fn new(name: &str, data_type: &str, character_set: &str) -> Self {
        let encoding = match data_type {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" => Encoding::Digits,
            "float" | "double" => Encoding::Double,
            "bit" | "enum" | "set" => Encoding::Bits,
            "date" | "time" | "datetime" | "timestamp" | "year" | "inet4" | "inet6" | "uuid" => Encoding::Text,
            _ if character_set.starts_with("utf8") => Encoding::Text,
            // These agree with UTF-8 only in ASCII.
            _ if ["ascii", "latin1"].contains(&character_set) => Encoding::Ascii,
            _ => Encoding::Bytes,
        };
        Self { name: quote_identifier(name), encoding }
    }

    fn selected(&self) -> String {
        match self.encoding {
            Encoding::Double => format!("CAST({} AS DOUBLE)", self.name),
            Encoding::Bits => format!("CAST({} AS UNSIGNED)", self.name),
            _ => self.name.clone(),
        }
    }

    fn write_literal(&self, value: &[u8], out: &mut Vec<u8>) {
        match self.encoding {
            // A server that sends anything else as a number must not write our statements.
            Encoding::Digits | Encoding::Bits if is_number(value) => out.extend_from_slice(value),
            Encoding::Double | Encoding::Text if str::from_utf8(value).is_ok() => write_text(value, out),
            Encoding::Ascii if value.is_ascii() => write_text(value, out),
            _ => write_hex(value, out),
        }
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

/// A table, and its stored columns in their order.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
}

impl Table {
    fn quoted(&self) -> String {
        format!("{}.{}", quote_identifier(&self.schema), quote_identifier(&self.name))
    }

    /// Returns the query for all rows. Its session must send them unconverted, and times in UTC.
    pub(super) fn select(&self) -> String {
        let columns: Vec<String> = self.columns.iter().map(Column::selected).collect();
        format!("SELECT SQL_NO_CACHE {} FROM {}", columns.join(", "), self.quoted())
    }
}

/// Turns the rows of [`Table::select`] into `INSERT` statements.
pub(super) struct Inserts<'a> {
    table: &'a Table,
    head: String,
    /// The statement that has not ended yet.
    open: Vec<u8>,
}

impl<'a> Inserts<'a> {
    pub(super) fn new(table: &'a Table) -> Self {
        let columns: Vec<&str> = table.columns.iter().map(|column| column.name.as_str()).collect();
        Self {
            table,
            head: format!("INSERT INTO {} ({}) VALUES\n", table.quoted(), columns.join(", ")),
            open: Vec::new(),
        }
    }

    /// Adds a row, in which `None` is NULL. Returns the statements that are complete.
    pub(super) fn add(&mut self, row: &[Option<&[u8]>]) -> Vec<u8> {
        let is_large = row.iter().flatten().map(|value| value.len()).sum::<usize>() > PIECE_BYTES;
        let mut complete = if is_large { self.finish() } else { Vec::new() };
        self.open.extend_from_slice(if self.open.is_empty() { self.head.as_bytes() } else { b",\n" });
        for (index, (column, value)) in self.table.columns.iter().zip(row).enumerate() {
            self.open.push(if index == 0 { b'(' } else { b',' });
            match value {
                None => self.open.extend_from_slice(b"NULL"),
                Some(value) if is_large && value.len() > SHORT_VALUE_BYTES => {
                    let variable = format!("@value{index}");
                    write_in_pieces(&variable, value, &mut complete);
                    self.open.extend_from_slice(variable.as_bytes());
                }
                Some(value) => column.write_literal(value, &mut self.open),
            }
        }
        self.open.push(b')');
        // The next large row uses the same variables.
        if is_large || self.open.len() >= STATEMENT_BYTES {
            complete.append(&mut self.finish());
        }
        complete
    }

    /// Ends the open statement, and returns it.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        if !self.open.is_empty() {
            self.open.extend_from_slice(b";\n");
        }
        std::mem::take(&mut self.open)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(columns: &[(&str, &str)]) -> Table {
        let columns = columns.iter().map(|(data_type, character_set)| Column::new(data_type, data_type, character_set));
        Table { schema: "sh`op".into(), name: "t".into(), columns: columns.collect() }
    }

    #[test]
    fn values_of_a_server_stay_values() {
        let table = table(&[("int", ""), ("text", "utf8mb4"), ("char", "latin1")]);
        let mut inserts = Inserts::new(&table);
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
        let statements = Inserts::new(&table).add(&[Some(b"1"), Some(&value)]);
        assert!(statements.split(|byte| *byte == b'\n').all(|line| line.len() < 2 * PIECE_BYTES + 100));
        assert!(statements.ends_with(b"(1,@value1);\n"));
    }
}
