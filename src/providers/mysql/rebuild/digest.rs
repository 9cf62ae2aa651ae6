//! A digest of a table's rows that does not depend on their order. The daemon and a server compute the same one.

use sha2::{Digest as _, Sha256};

/// So many hexadecimal digits of a row's hash are added up.
const DIGITS: usize = 15;
/// Stands for NULL among the hashes of a row's values.
const NULL: &str = "-";

/// Returns what `SHA2(value, 256)` does. It runs for every value of a copy, so it allocates nothing.
fn hex_hash(value: &[u8]) -> [u8; 64] {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    let mut text = [0; 64];
    for (index, byte) in Sha256::digest(value).into_iter().enumerate() {
        (text[2 * index], text[2 * index + 1]) = (HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]);
    }
    text
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) rows: u64,
    sum: u128,
}

impl Digest {
    /// Adds a row, in which `None` is NULL.
    pub(super) fn add(&mut self, row: &[Option<&[u8]>]) {
        let mut hash = Sha256::new();
        for value in row {
            match value {
                Some(value) => hash.update(hex_hash(value)),
                None => hash.update(NULL),
            }
        }
        let start = hash.finalize().iter().take(8).fold(0, |start, byte| (start << 8) | u64::from(*byte));
        self.rows += 1;
        self.sum = self.sum.wrapping_add(u128::from(start >> (64 - 4 * DIGITS)));
    }

    /// Returns the two aggregates with which a server computes it, for rows of these expressions.
    pub(super) fn aggregates(values: impl Iterator<Item = String>) -> String {
        let hashes: Vec<String> = values.map(|value| format!("IFNULL(SHA2({value}, 256), '{NULL}')")).collect();
        let hash = format!("LEFT(SHA2(CONCAT({}), 256), {DIGITS})", hashes.join(", "));
        format!("COUNT(*), IFNULL(SUM(CAST(CONV({hash}, 16, 10) AS UNSIGNED)), 0)")
    }

    /// Takes the results of [`Self::aggregates`].
    pub(super) fn parse(rows: &str, sum: &str) -> Option<Self> {
        Some(Self { rows: rows.parse().ok()?, sum: sum.parse().ok()? })
    }
}
