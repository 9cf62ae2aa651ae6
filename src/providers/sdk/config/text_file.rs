//! Reads text files in the encodings that editors commonly produce.

use std::io::{self, Read as _};
use std::path::Path;

/// Maximum size of a settings file.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// Reads a file as UTF-8, or as UTF-16 if it has that byte order mark, as Notepad and PowerShell write it. The mark is
/// removed.
///
/// # Errors
/// Returns I/O errors, or [`io::ErrorKind::InvalidData`] with the cause if the file cannot be decoded.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if std::fs::File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)? as u64 == MAX_FILE_BYTES {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "it is longer than 64 MiB"));
    }
    decode(&bytes).map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum DecodeError {
    #[error("it begins as UTF-16, and does not go on so: save it as UTF-8")]
    InvalidUtf16,
    #[error("line {line} is not UTF-8, and its code page cannot be guessed: save the file as UTF-8")]
    InvalidUtf8 { line: usize },
    #[error("it looks like UTF-16 without a byte order mark, or UTF-32: save it as UTF-8")]
    UnmarkedWideEncoding,
}

fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, remainder) = rest.as_chunks();
        let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
        match text {
            Ok(text) if remainder.is_empty() => Ok(text),
            _ => Err(DecodeError::InvalidUtf16),
        }
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        _ => {
            let text = std::str::from_utf8(bytes).map_err(|error| {
                let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
                DecodeError::InvalidUtf8 { line }
            });
            text?.replace('\u{feff}', "")
        }
    };
    if text.bytes().take(4).filter(|byte| *byte == 0).count() >= 2 {
        return Err(DecodeError::UnmarkedWideEncoding);
    }
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_supported_encodings_and_explains_others() {
        let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let with_bom = "\u{feff}a\né";
        for encoded in
            [with_bom.into(), "a\ré".into(), utf16(with_bom, u16::to_le_bytes), utf16(with_bom, u16::to_be_bytes)]
        {
            assert_eq!(decode(&encoded).as_deref(), Ok("a\né"));
        }
        assert!(decode(b"a\n\xe9").unwrap_err().to_string().starts_with("line 2 is not UTF-8"));
        assert!(decode(&utf16("secret", u16::to_le_bytes)).unwrap_err().to_string().contains("UTF-16"));
    }
}
