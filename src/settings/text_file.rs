//! Text files as people and their editors save them.

use std::io::{self, Read as _};
use std::path::Path;

/// No file of settings is longer.
const LONGEST: u64 = 64 << 20;

/// The text of a file in UTF-8 or, with its mark, in UTF-16, as Notepad and PowerShell write it. Without the mark.
///
/// # Errors
/// Those of reading, and [`io::ErrorKind::InvalidData`] with the cause.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if std::fs::File::open(path)?.take(LONGEST).read_to_end(&mut bytes)? as u64 == LONGEST {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "it is longer than 64 MiB"));
    }
    decode(&bytes).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
}

fn decode(bytes: &[u8]) -> Result<String, String> {
    let wide = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, odd) = rest.as_chunks();
        let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
        text.ok().filter(|_| odd.is_empty()).ok_or("it begins as UTF-16, and does not go on so: save it as UTF-8")
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes)?,
        _ => {
            let text = std::str::from_utf8(bytes).map_err(|error| {
                let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
                format!("line {line} is not UTF-8, and its code page cannot be guessed: save the file as UTF-8")
            });
            text?.replace('\u{feff}', "")
        }
    };
    if text.bytes().take(4).filter(|byte| *byte == 0).count() >= 2 {
        return Err("it looks like UTF-16 without a byte order mark, or UTF-32: save it as UTF-8".into());
    }
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_read_as_meant_or_the_cause_is_named() {
        let wide = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let marked = "\u{feff}a\né";
        for saved in [marked.into(), "a\ré".into(), wide(marked, u16::to_le_bytes), wide(marked, u16::to_be_bytes)] {
            assert_eq!(decode(&saved).as_deref(), Ok("a\né"));
        }
        assert!(decode(b"a\n\xe9").unwrap_err().starts_with("line 2 is not UTF-8"));
        assert!(decode(&wide("secret", u16::to_le_bytes)).unwrap_err().contains("UTF-16"));
    }
}
