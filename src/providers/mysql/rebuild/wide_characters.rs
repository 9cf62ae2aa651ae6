//! Restores the characters that `SHOW CREATE TABLE` turns into `?`.
//!
//! MariaDB shows a column's default and the labels of an `ENUM` or a `SET` in a character set that has no emoji. A copy would
//! store other values than its source, and no checksum of the rows shows that: they hold the numbers of the labels.

use std::io;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

use super::catalog::SYSTEM_SCHEMAS;
use super::exchange::answer;
use crate::mysql::client::{quote_identifier, setup};

/// Returns the statements that correct the tables of a copy, while they are still empty.
pub(super) async fn corrections(reader: &mut Conn) -> io::Result<Vec<u8>> {
    let suspects = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, DATA_TYPE, IFNULL(COLUMN_DEFAULT LIKE '''%', 0) \
         FROM information_schema.COLUMNS \
         WHERE TABLE_SCHEMA NOT IN {SYSTEM_SCHEMAS} AND CHARACTER_SET_NAME IN ('utf8mb4', 'utf16', 'utf16le', 'utf32') \
         AND (DATA_TYPE IN ('char', 'varchar') AND COLUMN_DEFAULT LIKE '''%?%''' OR COLUMN_TYPE LIKE '%?%') \
         AND (BINARY TABLE_SCHEMA, BINARY TABLE_NAME) NOT IN (SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.VIEWS)"
    );
    let suspects: Vec<(String, String, String, String, bool)> = answer(reader.query(suspects)).await?;
    if !suspects.is_empty() {
        // The temporary table must not reach the binary log.
        answer(reader.query_drop(setup::FOR_LOCAL_CHANGES)).await?;
    }
    let mut statements = String::new();
    for (schema, table, name, data_type, has_default) in suspects {
        let (schema, name) = (quote_identifier(&schema), quote_identifier(&name));
        let column = Column { table: format!("{schema}.{}", quote_identifier(&table)), schema, name, data_type };
        let default = if has_default { Some(column.read_default(reader).await?) } else { None };
        let change = if ["enum", "set"].contains(&column.data_type.as_str()) {
            column.correct_labels(reader, default).await?
        } else {
            let wide = default.filter(|default| default.is_wide);
            wide.map(|default| format!("ALTER COLUMN {} SET DEFAULT _utf8mb4 x'{}'", column.name, default.hex))
        };
        if let Some(change) = change {
            statements += &format!(
                "SET STATEMENT system_versioning_alter_history = KEEP FOR ALTER TABLE {} {change};\n",
                column.table
            );
        }
    }
    Ok(statements.into_bytes())
}

/// The names are quoted.
struct Column {
    schema: String,
    /// With its schema.
    table: String,
    name: String,
    data_type: String,
}

/// One value, or several with commas between them.
struct Values {
    hex: String,
    /// True if one of them has a character that MariaDB does not show.
    is_wide: bool,
}

fn is_wide(value: &str) -> String {
    format!("HEX(CONVERT({value} USING utf8mb4)) <> HEX(CONVERT({value} USING utf8mb3))")
}

impl Column {
    fn unreadable(&self) -> io::Error {
        io::Error::other(format!("the definition of the column {}.{} cannot be read", self.table, self.name))
    }

    async fn read(&self, reader: &mut Conn, query: String) -> io::Result<Values> {
        let (hex, is_wide) =
            answer(reader.query::<(String, bool), _>(query)).await?.pop().ok_or_else(|| self.unreadable())?;
        let is_hex = hex.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b',');
        if is_hex { Ok(Values { hex, is_wide }) } else { Err(self.unreadable()) }
    }

    /// Returns it in UTF-8. `DEFAULT()` needs a row, so one is inserted into a temporary table with the same column.
    async fn read_default(&self, reader: &mut Conn) -> io::Result<Values> {
        let (Self { schema, table, name, .. }, is_wide) = (self, is_wide(&self.name));
        let sample = format!("{schema}.failoverd_sample");
        let query = format!(
            "BEGIN NOT ATOMIC CREATE TEMPORARY TABLE {sample} (failoverd_row INT PRIMARY KEY DEFAULT 1) \
             SELECT {name} FROM {table} LIMIT 0; INSERT INTO {sample} () VALUES (); \
             SELECT IFNULL(HEX(CONVERT({name} USING utf8mb4)), ''), IFNULL({is_wide}, 0) FROM {sample}; \
             DROP TEMPORARY TABLE {sample}; END"
        );
        self.read(reader, query).await
    }

    /// Returns them in the column's character set. A variable of its type is given each number in turn, and one past the last
    /// label makes it 0.
    async fn read_labels(&self, reader: &mut Conn) -> io::Result<Values> {
        let (Self { table, name, .. }, is_wide) = (self, is_wide("label"));
        let number = if self.data_type == "set" { "1 << place" } else { "place + 1" };
        let query = format!(
            "BEGIN NOT ATOMIC DECLARE label TYPE OF {table}.{name}; DECLARE place, is_wide INT DEFAULT 0; \
             DECLARE labels LONGTEXT; SET label = {number}; WHILE label + 0 <> 0 DO \
             SET labels = CONCAT_WS(',', labels, HEX(CONCAT(label))), is_wide = is_wide OR {is_wide}, place = place + 1; \
             SET label = {number}; END WHILE; SELECT IFNULL(labels, ''), is_wide; END"
        );
        self.read(reader, query).await
    }

    /// Returns the clause that defines the column anew, unless its labels are shown as they are.
    async fn correct_labels(&self, reader: &mut Conn, default: Option<Values>) -> io::Result<Option<String>> {
        let labels = self.read_labels(reader).await?;
        if !labels.is_wide {
            return Ok(None);
        }
        let shown: Option<(Vec<u8>, Vec<u8>)> =
            answer(reader.query(format!("SHOW CREATE TABLE {}", self.table))).await?.pop();
        let start = format!("  {} {}(", self.name, self.data_type);
        let mut lines = shown.iter().flat_map(|(_, text)| text.split(|byte| *byte == b'\n'));
        let line = lines.find_map(|line| str::from_utf8(line.strip_prefix(start.as_bytes())?).ok());
        let default = default.map(|default| default.hex);
        let attributes = line.and_then(|line| attributes(line, default.as_deref())).ok_or_else(|| self.unreadable())?;
        let labels = labels.hex.replace(',', "',x'");
        Ok(Some(format!("MODIFY {} {}(x'{labels}'){attributes}", self.name, self.data_type)))
    }
}

/// Takes a column's line from its first label on. Returns what follows the labels, with another `default`.
fn attributes(mut line: &str, default: Option<&str>) -> Option<String> {
    while let Some(rest) = after_literal(line)?.strip_prefix(',') {
        line = rest;
    }
    let rest = after_literal(line)?.strip_prefix(')')?;
    let rest = rest.strip_suffix(',').unwrap_or(rest);
    let Some(default) = default else { return Some(rest.to_owned()) };
    let (before, shown) = rest.split_once(" DEFAULT ")?;
    Some(format!("{before} DEFAULT _utf8mb4 x'{default}'{}", after_literal(shown)?))
}

/// Returns what follows the string literal with which `text` begins.
fn after_literal(text: &str) -> Option<&str> {
    let mut rest = text.strip_prefix('\'')?;
    loop {
        let mut characters = rest.chars();
        match (characters.next()?, characters.clone().next()) {
            ('\\', _) | ('\'', Some('\'')) => rest = characters.as_str().get(1..)?,
            ('\'', _) => return Some(characters.as_str()),
            _ => rest = characters.as_str(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_labels_and_the_default_of_a_line_are_replaced() {
        let line = r"'?','it''s)','\\') NOT NULL DEFAULT 'it''s)' COMMENT ' DEFAULT ''x''',";
        let expected = " NOT NULL DEFAULT _utf8mb4 x'41' COMMENT ' DEFAULT ''x'''";
        assert_eq!(attributes(line, Some("41")).as_deref(), Some(expected));
        assert_eq!(attributes("'?') DEFAULT NULL", None).as_deref(), Some(" DEFAULT NULL"));
        for broken in ["", "'?", "'?',", r"'\", r"'\é')", "'?') NOT NULL"] {
            assert_eq!(attributes(broken, Some("41")), None, "{broken}");
        }
    }
}
