//! A MariaDB table, and how the values of its columns are read.

use super::digest::Digest;
use crate::mysql::client::quote_identifier;

/// How the values of a column are read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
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

/// How a generated column is computed.
#[derive(Debug)]
pub(super) struct Generated {
    /// The column's type, with its collation.
    pub(super) sql_type: String,
    pub(super) expression: String,
    pub(super) is_stored: bool,
}

#[derive(Debug)]
pub(super) struct Column {
    /// Quoted.
    pub(super) name: String,
    pub(super) encoding: Encoding,
    pub(super) generated: Option<Generated>,
    is_timestamp: bool,
}

impl Column {
    /// Takes the values of `information_schema.COLUMNS`.
    pub(super) fn new(name: &str, data_type: &str, character_set: &str, generated: Option<Generated>) -> Self {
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
        Self { name: quote_identifier(name), encoding, generated, is_timestamp: data_type == "timestamp" }
    }

    fn selected(&self) -> String {
        match self.encoding {
            // As a string, it has the same digits in a result and in a digest.
            Encoding::Double => format!("CONCAT(CAST({} AS DOUBLE))", self.name),
            Encoding::Bits => format!("CAST({} AS UNSIGNED)", self.name),
            _ => self.name.clone(),
        }
    }
}

const ZONE_FUNCTIONS: [&str; 2] = ["unix_timestamp(", "from_unixtime("];

/// True if an expression has the name of a column, with its quotes or without.
fn has_name(expression: &str, quoted: &str) -> bool {
    let (expression, quoted) = (expression.to_lowercase(), quoted.to_lowercase());
    let mut words = expression.split(|c: char| !(c.is_alphanumeric() || c == '_' || c == '$'));
    expression.contains(&quoted) || words.any(|word| word == quoted.trim_matches('`'))
}

/// A table, and its columns in their order.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
}

impl Table {
    pub(super) fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    pub(super) fn quoted(&self) -> String {
        format!("{}.{}", quote_identifier(&self.schema), quote_identifier(&self.name))
    }

    /// Returns all columns but the virtual ones.
    pub(super) fn stored(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.generated.as_ref().is_none_or(|generated| generated.is_stored))
    }

    /// Returns the names of the generated columns that may have another value when their row is written in another time
    /// zone. An expression can name only the generated columns before it.
    pub(super) fn zone_dependent(&self) -> Vec<&str> {
        let mut dependent: Vec<&str> = Vec::new();
        for column in &self.columns {
            let Some(Generated { expression, .. }) = &column.generated else { continue };
            let timestamps = self.columns.iter().filter(|other| other.is_timestamp).map(|other| other.name.as_str());
            let uses_one = timestamps.chain(dependent.iter().copied()).any(|name| has_name(expression, name));
            if uses_one || column.is_timestamp || ZONE_FUNCTIONS.iter().any(|function| expression.contains(function)) {
                dependent.push(&column.name);
            }
        }
        dependent
    }

    /// Returns the query for all rows. Its session must send them unconverted, and times in UTC.
    pub(super) fn select(&self) -> String {
        let columns: Vec<String> = self.stored().map(Column::selected).collect();
        format!("SELECT SQL_NO_CACHE {} FROM {}", columns.join(", "), self.quoted())
    }

    /// Returns the query for `label` and the digest of those rows.
    pub(super) fn select_digest(&self, label: usize) -> String {
        format!("SELECT {label}, {} FROM {}", Digest::aggregates(self.stored().map(Column::selected)), self.quoted())
    }
}
