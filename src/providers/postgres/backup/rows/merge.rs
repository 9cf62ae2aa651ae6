//! Builds the SQL that merges the staged rows of one table into the live table.

use super::catalog::Column;
use crate::postgres::backup::settings::RowMode;

/// The changes to one table. In the SQL, the live table is `l` and the staged rows are `s`.
pub(super) struct Merge {
    /// The quoted name.
    pub(super) table: String,
    /// The table without those that inherit from it, in the live database.
    pub(super) own_rows: String,
    /// The temporary table with the rows of the copy.
    pub(super) staged: String,
    /// The columns that both sides have.
    pub(super) columns: Vec<Column>,
    pub(super) condition: String,
    pub(super) mode: RowMode,
}

impl Merge {
    pub(super) fn has_key(&self) -> bool {
        self.columns.iter().any(|column| column.is_key)
    }

    fn list(&self, prefix: &str, includes: impl Fn(&Column) -> bool) -> String {
        let columns = self.columns.iter().filter(|column| includes(column));
        columns.map(|column| format!("{prefix}{}", column.sql)).collect::<Vec<_>>().join(", ")
    }

    pub(super) fn column_list(&self) -> String {
        self.list("", |_| true)
    }

    pub(super) fn create_staged(&self) -> String {
        let columns: Vec<_> =
            self.columns.iter().map(|column| format!("{} {}", column.sql, column.data_type)).collect();
        format!("CREATE TEMPORARY TABLE {} ({}) ON COMMIT DROP", self.staged, columns.join(", "))
    }

    fn same_key(&self) -> String {
        format!("({}) = ({})", self.list("l.", |column| column.is_key), self.list("s.", |column| column.is_key))
    }

    fn updatable(&self, prefix: &str) -> String {
        self.list(prefix, |column| !column.is_key && !column.is_fixed)
    }

    /// Returns the condition for the live rows that are deleted.
    fn surplus(&self) -> Option<String> {
        let Self { condition, staged, .. } = self;
        (self.mode == RowMode::Replace).then(|| match self.has_key() {
            true => format!("{condition} AND NOT EXISTS (SELECT FROM {staged} s WHERE {})", self.same_key()),
            false => condition.clone(),
        })
    }

    /// Returns the condition for the pairs of rows that differ. They are compared as text, since not every type has `=`.
    fn unequal_pairs(&self) -> Option<String> {
        let (live, staged) = (self.updatable("l."), self.updatable("s."));
        (self.has_key() && !live.is_empty())
            .then(|| format!("{} AND ROW({live})::text <> ROW({staged})::text", self.same_key()))
    }

    /// Returns the condition for the pairs of rows that are updated.
    fn differing(&self) -> Option<String> {
        if self.mode == RowMode::Missing { None } else { self.unequal_pairs() }
    }

    /// Returns the query that counts the rows which differ and are not updated.
    pub(super) fn count_left_different(&self) -> Option<String> {
        let Self { own_rows, staged, .. } = self;
        let pairs = if self.mode == RowMode::Missing { self.unequal_pairs() } else { None };
        pairs.map(|pairs| format!("SELECT count(*) FROM {own_rows} l, {staged} s WHERE {pairs}"))
    }

    /// Returns the queries for the live rows that are deleted or changed.
    pub(super) fn replaced_rows(&self) -> Vec<String> {
        let Self { own_rows, staged, .. } = self;
        let deleted = self.surplus().map(|surplus| format!("SELECT l.* FROM {own_rows} l WHERE {surplus}"));
        let changed = self.differing().map(|pairs| format!("SELECT l.* FROM {own_rows} l, {staged} s WHERE {pairs}"));
        deleted.into_iter().chain(changed).collect()
    }

    /// Returns the statements that delete, update and insert. Each returns a row for each row that it changes.
    pub(super) fn statements(&self) -> [String; 3] {
        let (Self { table, own_rows, staged, .. }, columns) = (self, self.column_list());
        let delete = self.surplus().map(|surplus| format!("DELETE FROM {own_rows} l WHERE {surplus}"));
        let update = self.differing().map(|pairs| {
            let (targets, values) = (self.updatable(""), self.updatable("s."));
            format!("UPDATE {own_rows} l SET ({targets}) = ROW({values}) FROM {staged} s WHERE {pairs}")
        });
        let missing = match (self.has_key(), self.mode) {
            (true, _) => format!("{staged} s WHERE NOT EXISTS (SELECT FROM {own_rows} l WHERE {})", self.same_key()),
            (false, RowMode::Replace) => staged.clone(),
            // This is `EXCEPT ALL` by text, since not every type has `=`.
            (false, _) => {
                let numbered = format!(
                    "ROW({columns})::text AS failoverd_text, row_number() OVER (PARTITION BY ROW({columns})::text) AS failoverd_number"
                );
                format!(
                    "(SELECT {columns}, {numbered} FROM {staged}) s WHERE NOT EXISTS (SELECT FROM (SELECT {numbered} FROM {own_rows}) l \
                     WHERE l.failoverd_text = s.failoverd_text AND l.failoverd_number = s.failoverd_number)"
                )
            }
        };
        let insert = format!("INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE SELECT {columns} FROM {missing}");
        [delete, update, Some(insert)]
            .map(|change| change.map_or_else(|| "SELECT WHERE false".into(), |change| format!("{change} RETURNING 1")))
    }
}
