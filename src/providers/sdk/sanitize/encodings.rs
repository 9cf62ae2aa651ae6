//! The encodings in which a secret can appear, and the unescaping needed to find it.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};

/// Minimum length of a Base64 fragment. Shorter fragments match by chance.
const MIN_FRAGMENT_LEN: usize = 4;
/// Maximum number of nested escape levels that are decoded.
const MAX_UNESCAPE_ROUNDS: usize = 3;

/// Returns the byte patterns that reveal `secret`. The flag is true if a match extends over adjacent bytes of the same
/// encoding.
pub(super) fn encodings(secret: &str) -> Vec<(Vec<u8>, bool)> {
    let bytes = secret.as_bytes();
    let mut patterns = vec![(bytes.to_vec(), false)];
    patterns.push((Unescaped::levels(secret).last().map_or_else(|| bytes.to_vec(), |view| view.bytes.clone()), false));
    patterns.push((secret.split_whitespace().collect::<Vec<_>>().join(" ").into_bytes(), false));
    patterns.push((secret.replace(' ', "+").into_bytes(), false));
    for offset in 0..3 {
        patterns.extend(base64_fragments(bytes, offset).map(|fragment| (fragment, true)));
    }
    let hex = crate::sdk::hex::encode(bytes);
    patterns.push((hex.to_uppercase().into_bytes(), true));
    patterns.push((hex.into_bytes(), true));
    patterns.sort();
    patterns.dedup_by(|a, b| a.0 == b.0);
    patterns
}

/// Returns the fragments that appear in the Base64 of any string containing `secret` at this offset. Base64 maps three
/// bytes to four characters, so only the offset modulo three matters, and a preceding user name need not be known.
fn base64_fragments(secret: &[u8], offset: usize) -> impl Iterator<Item = Vec<u8>> {
    let padded: Vec<u8> = std::iter::repeat_n(0, offset).chain(secret.iter().copied()).collect();
    let (from, to) = ((offset * 8).div_ceil(6), padded.len() * 8 / 6);
    [STANDARD_NO_PAD.encode(&padded), URL_SAFE_NO_PAD.encode(&padded)]
        .into_iter()
        .filter_map(move |text| text.as_bytes().get(from..to).map(<[u8]>::to_vec))
        .filter(|fragment| fragment.len() >= MIN_FRAGMENT_LEN)
}

/// Returns true if `byte` can be part of a Base64 (either alphabet) or hexadecimal string.
pub(super) fn is_encoded(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/-_=".contains(&byte)
}

/// An unescaped string with the original offset of each byte.
pub(super) struct Unescaped {
    pub(super) bytes: Vec<u8>,
    /// The offset in the original string of each byte, followed by that of the end.
    offsets: Vec<usize>,
}

impl Unescaped {
    /// Returns one unescaped string per level of escaping, or none if `text` has no escapes.
    pub(super) fn levels(text: &str) -> Vec<Self> {
        let mut views: Vec<Self> = Vec::new();
        for _ in 0..MAX_UNESCAPE_ROUNDS {
            let unescaped = match views.last() {
                None => unescape(text.as_bytes(), |offset| offset),
                Some(view) => unescape(&view.bytes, |offset| view.offsets[offset]),
            };
            match unescaped {
                Some(view) => views.push(view),
                None => break,
            }
        }
        views
    }

    /// Maps a range of `bytes` to the range in the original string.
    pub(super) fn original_range(&self, range: &std::ops::Range<usize>) -> std::ops::Range<usize> {
        self.offsets[range.start]..self.offsets[range.end]
    }
}

fn unescape(text: &[u8], original_offset: impl Fn(usize) -> usize) -> Option<Unescaped> {
    let is_escape = |byte: &u8| matches!(byte, b'%' | b'\\' | b'&');
    if !text.iter().any(is_escape) {
        return None;
    }
    let (mut bytes, mut offsets) = (Vec::with_capacity(text.len()), Vec::with_capacity(text.len() + 1));
    let (mut pos, mut has_escape) = (0, false);
    while pos < text.len() {
        let rest = &text[pos..];
        let (decoded, length) = match rest[0] {
            b'%' => decode_percent(rest),
            b'\\' => decode_backslash(rest),
            b'&' => decode_entity(rest),
            _ => None,
        }
        .inspect(|_| has_escape = true)
        .unwrap_or_else(|| (vec![rest[0]], 1));
        offsets.extend(std::iter::repeat_n(original_offset(pos), decoded.len()));
        bytes.extend(decoded);
        pos += length;
    }
    offsets.push(original_offset(text.len()));
    has_escape.then_some(Unescaped { bytes, offsets })
}

type DecodedEscape = Option<(Vec<u8>, usize)>;

fn parse_hex(digits: Option<&[u8]>) -> Option<u32> {
    let digits = std::str::from_utf8(digits?).ok()?;
    if digits.starts_with('+') { None } else { u32::from_str_radix(digits, 16).ok() }
}

fn encode_utf8(code: u32) -> Option<Vec<u8>> {
    char::from_u32(code).map(|c| c.to_string().into_bytes())
}

/// Decodes a percent escape such as `%2F` (RFC 3986).
fn decode_percent(text: &[u8]) -> DecodedEscape {
    Some((vec![u8::try_from(parse_hex(text.get(1..3))?).ok()?], 3))
}

/// Decodes a backslash escape as used in JSON, Markdown and most string literals.
fn decode_backslash(text: &[u8]) -> DecodedEscape {
    let simple = |byte: u8| Some((vec![byte], 2));
    match *text.get(1)? {
        b'n' => simple(b'\n'),
        b'r' => simple(b'\r'),
        b't' => simple(b'\t'),
        b'x' => Some((vec![u8::try_from(parse_hex(text.get(2..4))?).ok()?], 4)),
        b'u' => {
            let first = parse_hex(text.get(2..6))?;
            if !(0xd800..0xdc00).contains(&first) {
                return Some((encode_utf8(first)?, 6));
            }
            // A UTF-16 surrogate pair.
            if text.get(6..8)? != b"\\u" {
                return None;
            }
            let second = parse_hex(text.get(8..12))?;
            let low = second.checked_sub(0xdc00).filter(|low| *low < 0x400)?;
            Some((encode_utf8(0x10000 + ((first - 0xd800) << 10) + low)?, 12))
        }
        byte if byte.is_ascii_punctuation() => simple(byte),
        _ => None,
    }
}

/// Decodes an HTML or XML entity.
fn decode_entity(text: &[u8]) -> DecodedEscape {
    let end = text.iter().take(10).position(|byte| *byte == b';')?;
    let decoded = match &text[1..end] {
        b"amp" => b"&".to_vec(),
        b"lt" => b"<".to_vec(),
        b"gt" => b">".to_vec(),
        b"quot" => b"\"".to_vec(),
        b"apos" => b"'".to_vec(),
        [b'#', b'x' | b'X', digits @ ..] => encode_utf8(parse_hex(Some(digits))?)?,
        [b'#', digits @ ..] => encode_utf8(std::str::from_utf8(digits).ok()?.parse().ok()?)?,
        _ => return None,
    };
    Some((decoded, end + 1))
}
