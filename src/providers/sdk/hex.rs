//! Hexadecimal encoding.

/// Encodes `bytes` as lowercase hexadecimal.
pub(crate) fn encode(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the first `bytes` bytes of the SHA-256 of `data`, as lowercase hexadecimal.
pub(crate) fn sha256_prefix(data: impl AsRef<[u8]>, bytes: usize) -> String {
    encode(&<sha2::Sha256 as sha2::Digest>::digest(data)[..bytes])
}
