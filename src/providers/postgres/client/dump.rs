//! Detects the format of a PostgreSQL dump and decompresses gzipped dumps.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use flate2::read::{GzDecoder, MultiGzDecoder};

use crate::sdk::clients::Failure;

/// Number of leading bytes needed to detect the format, even of a compressed dump.
pub const HEAD_BYTES: usize = 1024;

/// How a dump is stored, which determines the program that restores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DumpFormat {
    /// The archive format of `pg_dump --format=custom`, restored with `pg_restore`.
    Custom,
    /// SQL statements, the default of `pg_dump`, restored with `psql`.
    Plain,
}

/// The detected format and compression of a dump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dump {
    /// The format.
    pub form: DumpFormat,
    /// True if the dump was compressed with gzip afterwards.
    pub is_packed: bool,
}

/// The reason that a file cannot be restored, as a fragment to append to its name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DumpError {
    /// The file is empty.
    #[error("is empty")]
    Empty,
    /// The decompressed content cannot be restored.
    #[error("is packed by gzip, and what is in it {0}")]
    Compressed(Box<DumpError>),
    /// The file is compressed with zstd, xz or bzip2.
    #[error("is compressed by another program than gzip: unpack it, or keep it as `pg_dump --format=custom` writes it")]
    UnsupportedCompression,
    /// The file was written by `pg_dumpall`.
    #[error(
        "is of a whole server: `pg_dumpall` goes from database to database; make one of this database with `pg_dump`"
    )]
    WholeCluster,
    /// The file is encoded as UTF-16.
    #[error("was saved as UTF-16, as `>` does in PowerShell: make it with `pg_dump --file`")]
    Utf16,
    /// The file has no known header.
    #[error("is not a dump of `pg_dump`")]
    UnknownFormat,
}

impl Dump {
    /// Detects the format from the leading bytes.
    ///
    /// # Errors
    /// Returns the reason that the dump cannot be restored.
    pub fn detect(head: &[u8]) -> Result<Self, DumpError> {
        match head {
            [] => Err(DumpError::Empty),
            [0x1f, 0x8b, ..] => {
                let mut decompressed = Vec::new();
                // The head of a compressed file ends prematurely, so the error is expected.
                let _truncated = GzDecoder::new(head).take(HEAD_BYTES as u64).read_to_end(&mut decompressed);
                let form =
                    Self::detect_format(&decompressed).map_err(|error| DumpError::Compressed(Box::new(error)))?;
                Ok(Self { form, is_packed: true })
            }
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0xfd, b'7', b'z', ..] | [b'B', b'Z', b'h', ..] => {
                Err(DumpError::UnsupportedCompression)
            }
            _ => Ok(Self { form: Self::detect_format(head)?, is_packed: false }),
        }
    }

    fn detect_format(head: &[u8]) -> Result<DumpFormat, DumpError> {
        let contains = |marker: &[u8]| head.windows(marker.len()).any(|window| window == marker);
        if head.starts_with(b"PGDMP") {
            return Ok(DumpFormat::Custom);
        }
        // `pg_dump` and `pg_dumpall` write different headers.
        if contains(b"-- PostgreSQL database dump") {
            return Ok(DumpFormat::Plain);
        }
        Err(match head {
            _ if contains(b"-- PostgreSQL database cluster dump") => DumpError::WholeCluster,
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => DumpError::Utf16,
            _ => DumpError::UnknownFormat,
        })
    }

    /// Detects the format of a file.
    pub fn detect_file(path: &Path) -> Result<Self, Failure> {
        let refused = |reason: String| Failure::refused(format!("the dump {} {reason}", path.display()));
        let read_error = |error: std::io::Error| refused(format!("cannot be read: {error}"));
        let mut head = Vec::new();
        File::open(path).map_err(read_error)?.take(HEAD_BYTES as u64).read_to_end(&mut head).map_err(read_error)?;
        Self::detect(&head).map_err(|error| refused(error.to_string()))
    }
}

/// A decompressed copy next to the dump, deleted on drop.
#[derive(Debug)]
pub struct Unpacked(pub PathBuf);

impl Drop for Unpacked {
    fn drop(&mut self) {
        let _removed = std::fs::remove_file(&self.0);
    }
}

/// Decompresses a dump into a sibling file that only the owner can read.
///
/// # Errors
/// Returns a `Refused` failure with the reason. No file is left behind.
pub fn unpack(path: &Path, deadline: Instant) -> Result<Unpacked, Failure> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".failoverd-unpacked");
    let unpacked = Unpacked(path.with_file_name(name));
    let refused = |error: std::io::Error| {
        Failure::refused(format!("the dump {} cannot be unpacked beside itself: {error}", path.display()))
    };
    let mut decoder = MultiGzDecoder::new(std::io::BufReader::new(File::open(path).map_err(refused)?));
    // Remove any leftover from a crash instead of overwriting it: it may have been replaced with a symlink.
    let _removed = std::fs::remove_file(&unpacked.0);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unpacked.0).map_err(refused)?;
    let mut buffer = vec![0; 1 << 20];
    loop {
        match decoder.read(&mut buffer).map_err(refused)? {
            0 => return Ok(unpacked),
            length => file.write_all(&buffer[..length]).map_err(refused)?,
        }
        if Instant::now() >= deadline {
            return Err(Failure::refused(format!("the dump {} was not unpacked in time", path.display())));
        }
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn detects_format_from_leading_bytes() {
        let custom: Vec<u8> = b"PGDMP".iter().copied().chain((0..200_000_u32).flat_map(u32::to_le_bytes)).collect();
        let plain = format!("--\n-- PostgreSQL database dump\n--\n\n{}", "SELECT 1;\n".repeat(20_000)).into_bytes();
        for (dump, form) in [(&custom, DumpFormat::Custom), (&plain, DumpFormat::Plain)] {
            assert_eq!(Dump::detect(&dump[..HEAD_BYTES]), Ok(Dump { form, is_packed: false }));
            assert_eq!(
                Dump::detect(&gzip(dump)[..HEAD_BYTES.min(gzip(dump).len())]),
                Ok(Dump { form, is_packed: true })
            );
        }
        let utf_16: Vec<u8> = "\u{feff}-- PostgreSQL database dump".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (head, reason) in [
            (Vec::new(), "is empty"),
            (b"--\n-- PostgreSQL database cluster dump\n--".to_vec(), "of a whole server"),
            (utf_16, "saved as UTF-16"),
            (b"-- MySQL dump 10.13".to_vec(), "not a dump of `pg_dump`"),
            (gzip(b"CREATE TABLE a ();"), "packed by gzip, and what is in it is not a dump"),
            (vec![0x28, 0xb5, 0x2f, 0xfd, 0], "another program than gzip"),
            (vec![0x1f, 0x8b], "packed by gzip, and what is in it is not a dump"),
        ] {
            let message = Dump::detect(&head).unwrap_err().to_string();
            assert!(message.contains(reason), "{message}");
        }
    }

    #[test]
    fn unpacks_to_sibling_file_and_cleans_up() {
        let dir = tempfile::tempdir().unwrap();
        let dump = dir.path().join("shop.dump.gz");
        let deadline = Instant::now() + std::time::Duration::from_secs(60);
        // Two gzip members in one file, as `cat` and parallel compressors produce.
        std::fs::write(&dump, [gzip(b"PGDMP one "), gzip(b"and two")].concat()).unwrap();
        let unpacked = unpack(&dump, deadline).unwrap();
        assert_eq!(std::fs::read(&unpacked.0).unwrap(), b"PGDMP one and two");
        drop(unpacked);
        let compressed = gzip(&vec![7; 100_000]);
        std::fs::write(&dump, &compressed[..compressed.len() - 20]).unwrap();
        assert!(unpack(&dump, deadline).unwrap_err().reason.contains("cannot be unpacked"), "cut off");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
