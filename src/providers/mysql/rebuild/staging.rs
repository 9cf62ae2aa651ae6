//! Loads the rows of a table whose generated columns depend on the time zone.
//!
//! `DATE(paid_at)` of a `TIMESTAMP` is computed in the zone of the client that writes the row, and no statement can set
//! it. So the rows go into a temporary table first, with the stored values beside the expressions. Each row is then
//! inserted in the first zone in which the two agree (`mariadb_is_copied_and_saved_exactly`).

use super::table::Table;
use crate::mysql::client::quote_identifier;

/// `ER_UNKNOWN_TIME_ZONE`: the server that loads the dump may lack the source's zone.
const UNKNOWN_ZONE: u16 = 1298;
/// The offsets from UTC that MariaDB accepts, in quarters of an hour.
const QUARTERS: std::ops::RangeInclusive<i32> = -51..=52;

/// The statements for one table.
pub(super) struct Staging {
    /// The temporary table.
    pub(super) name: String,
    /// Its columns for the values of [`Table::stored`].
    pub(super) columns: Vec<String>,
    pub(super) create: String,
    /// Moves its rows to the real table.
    pub(super) drain: String,
    pub(super) drop: String,
}

/// Returns the zones to try as literals. The default of the source comes first, since most clients keep it.
fn zones(default_zone: &str) -> Vec<String> {
    let offset = |quarters: i32| {
        let sign = if quarters < 0 { '-' } else { '+' };
        format!("'{sign}{:02}:{:02}'", quarters.abs() / 4, quarters.abs() % 4 * 15)
    };
    let name: String = default_zone.chars().filter(|c| c.is_ascii_alphanumeric() || "+-:/_".contains(*c)).collect();
    [format!("'{name}'"), offset(0)].into_iter().chain(QUARTERS.map(offset)).collect()
}

impl Staging {
    pub(super) fn new(table: &Table, default_zone: &str) -> Self {
        let (real, name) = (table.quoted(), format!("{}.failoverd_staging", quote_identifier(&table.schema)));
        let (mut columns, mut selected, mut plain, mut matches) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        // Only these are there twice. A long text would exceed the size of a row.
        let dependent = table.zone_dependent();
        for (index, column) in table.stored().enumerate() {
            let alias = if dependent.contains(&column.name.as_str()) {
                matches.push(format!("CAST({} AS BINARY) <=> CAST(failoverd_stored_{index} AS BINARY)", column.name));
                format!("failoverd_stored_{index}")
            } else {
                if column.generated.is_none() {
                    plain.push(column.name.as_str());
                }
                column.name.clone()
            };
            selected.push(format!("{} AS {alias}", column.name));
            columns.push(alias);
        }
        let mut computed = Vec::new();
        for column in &table.columns {
            if let Some(generated) = &column.generated
                && (!generated.is_stored || dependent.contains(&column.name.as_str()))
            {
                computed
                    .push(format!("ADD {} {} AS ({}) VIRTUAL", column.name, generated.sql_type, generated.expression));
            }
        }
        // With `innodb_force_primary_key`, it needs a key.
        let create = format!(
            "CREATE TEMPORARY TABLE {name} (failoverd_row BIGINT AUTO_INCREMENT PRIMARY KEY) \
             SELECT {} FROM {real} LIMIT 0;\nALTER TABLE {name} {};\n",
            selected.join(", "),
            computed.join(", ")
        );
        let (zones, plain) = (zones(default_zone), plain.join(", "));
        let condition = if matches.is_empty() { "TRUE".to_owned() } else { matches.join(" AND ") };
        let transfer = |condition: &str| {
            format!(
                "INSERT INTO {real} ({plain}) SELECT {plain} FROM {name} WHERE {condition}; \
                 DELETE FROM {name} WHERE {condition};"
            )
        };
        // A row that fits no zone is loaded too, and the comparison with the snapshot then names the table.
        let drain = format!(
            "DELIMITER ;;\nBEGIN NOT ATOMIC DECLARE failoverd_zone INT DEFAULT 1; \
             DECLARE CONTINUE HANDLER FOR {UNKNOWN_ZONE} BEGIN END; \
             WHILE failoverd_zone <= {} AND EXISTS (SELECT 1 FROM {name}) DO SET time_zone = ELT(failoverd_zone, {}); {} \
             SET failoverd_zone = failoverd_zone + 1; END WHILE; SET time_zone = '+00:00'; {} END;;\nDELIMITER ;\n",
            zones.len(),
            zones.join(","),
            transfer(&condition),
            transfer("TRUE"),
        );
        Self { drop: format!("DROP TEMPORARY TABLE {name};\n"), name, columns, create, drain }
    }
}
