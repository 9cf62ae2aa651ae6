//! The tables and rows that an operator has selected. A plan's parameter is a text, and never empty.

/// The value of `tables` that selects every table.
#[doc(hidden)]
pub const ALL_TABLES: &str = "*";
/// The value of `where` that selects every row.
#[doc(hidden)]
pub const ALL_ROWS: &str = "true";

/// Returns the names in a list with commas, or none for [`ALL_TABLES`].
pub(super) fn names(tables: &str) -> Vec<String> {
    if tables == ALL_TABLES { Vec::new() } else { tables.split(',').map(|name| name.trim().to_owned()).collect() }
}

/// Returns the condition, unless it selects every row.
pub(super) fn condition(text: Option<&str>) -> Option<&str> {
    text.filter(|text| *text != ALL_ROWS)
}
