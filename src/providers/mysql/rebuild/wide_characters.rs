//! Finds the characters that `SHOW CREATE TABLE` turns into `?`.
//!
//! MariaDB shows a column's default and the labels of an `ENUM` or a `SET` in a character set that has no emoji. A copy would
//! store other values than its source, and no checksum of the rows shows that: they hold the numbers of the labels.

use std::io;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

use super::catalog::SYSTEM_SCHEMAS;
use super::exchange::answer;
use crate::mysql::client::{quote_identifier, setup};

/// Returns the statements that correct the defaults of a copy. Fails for a label, which only a new definition could correct.
pub(super) async fn corrections(reader: &mut Conn) -> io::Result<Vec<u8>> {
    let suspects = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, DATA_TYPE FROM information_schema.COLUMNS \
         WHERE TABLE_SCHEMA NOT IN {SYSTEM_SCHEMAS} AND CHARACTER_SET_NAME IN ('utf8mb4', 'utf16', 'utf16le', 'utf32') \
         AND (DATA_TYPE IN ('char', 'varchar') AND COLUMN_DEFAULT LIKE '''%?%''' OR COLUMN_TYPE LIKE '%?%') \
         AND (BINARY TABLE_SCHEMA, BINARY TABLE_NAME) NOT IN (SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.VIEWS)"
    );
    let suspects: Vec<(String, String, String, String)> = answer(reader.query(suspects)).await?;
    if !suspects.is_empty() {
        // The temporary table must not reach the binary log.
        answer(reader.query_drop(setup::FOR_LOCAL_CHANGES)).await?;
    }
    let mut statements = String::new();
    for (schema, table, column, data_type) in suspects {
        let name = format!("{schema}.{table}.{column}");
        let (schema, column) = (quote_identifier(&schema), quote_identifier(&column));
        let table = format!("{schema}.{}", quote_identifier(&table));
        let has_labels = ["enum", "set"].contains(&data_type.as_str());
        let query =
            if has_labels { wide_label(&table, &column, &data_type) } else { wide_default(&schema, &table, &column) };
        match answer(reader.query::<Option<String>, _>(query)).await?.pop().flatten() {
            Some(_) if has_labels => {
                return Err(io::Error::other(format!(
                    "a label of the column {name} has a character that MariaDB cannot dump, such as an emoji; make it a \
                     VARCHAR, or use mariadb-backup"
                )));
            }
            Some(hex) if hex.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
                statements += &format!("ALTER TABLE {table} ALTER COLUMN {column} SET DEFAULT _utf8mb4 x'{hex}';\n");
            }
            Some(_) => return Err(io::Error::other(format!("the default of the column {name} cannot be read"))),
            None => {}
        }
    }
    Ok(statements.into_bytes())
}

/// Returns an expression for `value` in hexadecimal UTF-8, which is NULL unless it has such a character.
fn hex_if_wide(value: &str) -> String {
    format!("NULLIF(HEX(CONVERT({value} USING utf8mb4)), HEX(CONVERT({value} USING utf8mb3)))")
}

/// `DEFAULT()` needs a row, so one is inserted into a temporary table with the same column.
fn wide_default(schema: &str, table: &str, column: &str) -> String {
    let sample = format!("{schema}.failoverd_sample");
    format!(
        "BEGIN NOT ATOMIC CREATE TEMPORARY TABLE {sample} (failoverd_row INT PRIMARY KEY DEFAULT 1) \
         SELECT {column} FROM {table} LIMIT 0; INSERT INTO {sample} () VALUES (); \
         SELECT {} FROM {sample}; DROP TEMPORARY TABLE {sample}; END",
        hex_if_wide(column)
    )
}

/// A variable of the column's type is given each label in turn. A number past the last one makes it 0.
fn wide_label(table: &str, column: &str, data_type: &str) -> String {
    let (next, last) = if data_type == "set" { ("1 << place", 63) } else { ("place + 1", 65_534) };
    format!(
        "BEGIN NOT ATOMIC DECLARE label TYPE OF {table}.{column}; DECLARE place INT DEFAULT 0; DECLARE wide TEXT; \
         REPEAT SET label = {next}, wide = {}, place = place + 1; \
         UNTIL wide IS NOT NULL OR label + 0 = 0 OR place > {last} END REPEAT; SELECT wide; END",
        hex_if_wide("label")
    )
}
