//! Decompresses a body. Compression is not requested, but object stores send what they have stored.

use std::borrow::Cow;
use std::io::Read;

use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};

use super::parser::{Progress, list_items};
use super::response::{MAX_BODY_BYTES, Response};
use crate::sdk::net::http_body::strip_byte_order_mark;
use crate::sdk::prober::classify::ProbeError;
use model::CauseKind;

/// Maximum number of codings that are applied on top of each other.
const MAX_CODINGS: usize = 3;

/// A body without its codings and its byte order mark.
pub(crate) struct Content<'a> {
    pub(crate) bytes: Cow<'a, [u8]>,
    /// True if the body is longer than the limit, before or after decompression.
    pub(crate) is_truncated: bool,
}

/// Decodes as much of the body as has arrived.
///
/// # Errors
/// Returns a local error for a coding that is not supported, and a target error for corrupt data.
pub(crate) fn decode(response: &Response) -> Result<Content<'_>, ProbeError> {
    let values = response.header_values("content-encoding").chain(response.header_values("transfer-encoding"));
    let codings: Vec<Coding> = values.flat_map(list_items).filter_map(Coding::from_name).collect();
    let (mut bytes, mut progress) = (Cow::Borrowed(response.body()), response.progress());
    for (depth, coding) in codings.into_iter().rev().enumerate() {
        let mut output = Vec::new();
        let mut inflate = |decoder: &mut dyn Read| decoder.take(MAX_BODY_BYTES as u64 + 1).read_to_end(&mut output);
        let result = match (coding, &*bytes) {
            (_, []) => break,
            _ if depth >= MAX_CODINGS || coding == Coding::Unsupported => return Err(unsupported()),
            (Coding::Gzip, input @ [0x1f, 0x8b, ..]) => inflate(&mut MultiGzDecoder::new(input)),
            (Coding::Deflate, input) if is_zlib(input) => inflate(&mut ZlibDecoder::new(input)),
            (Coding::Deflate, input) => inflate(&mut DeflateDecoder::new(input)),
            // A proxy has decompressed the body and kept the header.
            _ => continue,
        };
        // An error after some output is a missing checksum or padding at the end. The expectations judge that output.
        if result.is_err() && output.is_empty() && progress == Progress::Complete {
            return Err(ProbeError::target(CauseKind::HttpBody, "the compressed body is corrupt"));
        }
        if output.len() > MAX_BODY_BYTES {
            progress = Progress::LimitReached;
        }
        bytes = Cow::Owned(output);
    }
    Ok(Content { bytes: strip_byte_order_mark(bytes), is_truncated: progress == Progress::LimitReached })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Coding {
    Gzip,
    Deflate,
    Unsupported,
}

impl Coding {
    /// Returns `None` for a name that is no compression, such as `chunked`, `identity` or a misplaced `utf-8`.
    fn from_name(name: &[u8]) -> Option<Self> {
        let is_any = |names: &[&str]| names.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()));
        if is_any(&["gzip", "x-gzip"]) {
            Some(Self::Gzip)
        } else if is_any(&["deflate"]) {
            Some(Self::Deflate)
        } else {
            is_any(&["br", "zstd", "compress", "x-compress"]).then_some(Self::Unsupported)
        }
    }
}

/// Returns true if `input` starts with a zlib header (RFC 1950). Some servers send `deflate` without it.
fn is_zlib(input: &[u8]) -> bool {
    matches!(input, [method, flags, ..] if method & 0x0f == 8 && u16::from_be_bytes([*method, *flags]).is_multiple_of(31))
}

fn unsupported() -> ProbeError {
    ProbeError::local(
        CauseKind::HttpBody,
        "the body has a compression that failoverd cannot read; serve it uncompressed or with gzip",
    )
}
