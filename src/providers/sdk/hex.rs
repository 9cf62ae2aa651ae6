//! Hexadecimal encoding.

use std::fmt::Write;

/// Encodes `bytes` as lowercase hexadecimal.
pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    bytes.iter().fold(String::with_capacity(2 * bytes.len()), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

/// Returns the first `bytes` bytes of the SHA-256 of `data`, as lowercase hexadecimal.
pub(crate) fn sha256_prefix(data: impl AsRef<[u8]>, bytes: usize) -> String {
    encode(&<sha2::Sha256 as sha2::Digest>::digest(data)[..bytes])
}
