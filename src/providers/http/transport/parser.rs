//! An incremental parser of HTTP/1.1 responses (RFC 9112), with bounded memory and no I/O.
//!
//! It accepts whatever curl accepts, because a response that clients can read is no outage; `httparse` is stricter.
//! A connection is reused only after a response whose framing is unambiguous. Everything is parsed in place, in the one
//! buffer of the response.

use std::ops::Range;

/// Maximum size of a response head, including interim responses. curl has the same limit.
const MAX_HEAD_BYTES: usize = 300 << 10;
/// Maximum total size of the framing of a chunked body.
const MAX_FRAMING_BYTES: usize = 1 << 20;

/// A way in which a response is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ParseError {
    #[error("the response is not HTTP")]
    NotHttp,
    #[error("the response has no status code")]
    NoStatus,
    #[error("the headers are longer than 300 KiB")]
    HeadTooLong,
    #[error("the content-length is not a number")]
    InvalidLength,
    #[error("the size of a chunk is not a number")]
    InvalidChunkSize,
    #[error("a chunk is longer than its size")]
    ChunkTooLong,
}

/// The way in which the end of a body is determined (RFC 9112, section 6.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// A fixed number of bytes.
    Length(u64),
    /// Chunked transfer coding.
    Chunked,
    /// Everything until the connection is closed.
    UntilClose,
}

/// A parsed response head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) status: u16,
    /// The position of the header lines in the input. The body starts at its end.
    pub(crate) fields: Range<usize>,
    pub(crate) framing: Framing,
    /// True if the connection can be reused after this response.
    pub(crate) persistent: bool,
}

/// Finds the final head in a growing input, without scanning a byte twice.
#[derive(Debug, Default)]
pub(crate) struct HeadParser {
    /// The start of the current head, after any interim responses.
    start: usize,
    scanned: usize,
}

impl HeadParser {
    /// Returns the head, or `None` if it is incomplete. `is_bodiless` is true for a response to HEAD or CONNECT.
    pub(crate) fn parse(&mut self, input: &mut [u8], is_bodiless: bool) -> Result<Option<Head>, ParseError> {
        loop {
            self.start += input[self.start..].iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
            // Other protocols fail at once instead of timing out.
            if !input[self.start..].iter().zip(b"HTTP/").all(|(actual, expected)| actual.eq_ignore_ascii_case(expected))
            {
                return Err(ParseError::NotHttp);
            }
            let end = end_of_head(input, self.scanned.max(self.start));
            if end.unwrap_or(input.len()) > MAX_HEAD_BYTES {
                return Err(ParseError::HeadTooLong);
            }
            let Some(end) = end else {
                self.scanned = input.len().saturating_sub(2);
                return Ok(None);
            };
            let head = parse_head(input, self.start..end, is_bodiless)?;
            if !matches!(head.status, 100 | 102..=199) {
                return Ok(Some(head));
            }
            self.start = end;
        }
    }
}

/// Returns the position after the first empty line that follows a line break at or after `from`.
fn end_of_head(input: &[u8], from: usize) -> Option<usize> {
    memchr::memchr_iter(b'\n', &input[from..]).map(|offset| from + offset + 1).find_map(|next| match input[next..] {
        [b'\n', ..] => Some(next + 1),
        [b'\r', b'\n', ..] => Some(next + 2),
        _ => None,
    })
}

fn parse_head(input: &mut [u8], head: Range<usize>, is_bodiless: bool) -> Result<Head, ParseError> {
    let line_end = head.start + memchr::memchr(b'\n', &input[head.clone()]).ok_or(ParseError::NoStatus)?;
    let mut words = input[head.start..line_end].split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let is_http_1_1 = words.next().is_some_and(|version| version.ends_with(b"/1.1"));
    let status = words.next().and_then(|word| leading_number(word, 10)).and_then(|(code, _)| u16::try_from(code).ok());
    let status = status.filter(|code| (100..=999).contains(code)).ok_or(ParseError::NoStatus)?;
    let fields = line_end + 1..head.end;
    unfold(&mut input[fields.clone()]);
    let mut summary = FramingHeaders::default();
    header_fields(&input[fields.clone()]).for_each(|(name, value)| summary.add(name, value));
    let framing = match summary.length {
        _ if is_bodiless || matches!(status, 100..=199 | 204 | 304) => Framing::Length(0),
        _ if summary.is_chunked => Framing::Chunked,
        Some(length) => Framing::Length(length),
        None if summary.has_invalid_length => return Err(ParseError::InvalidLength),
        None => Framing::UntilClose,
    };
    let is_ambiguous = summary.has_invalid_length
        || (summary.has_coding && (summary.length.is_some() || !is_http_1_1))
        || framing == Framing::UntilClose;
    let persistent = (is_http_1_1 || summary.keep_alive) && !summary.close && !is_ambiguous && status != 101;
    Ok(Head { status, fields, framing, persistent })
}

/// Replaces the line breaks within folded headers by spaces (RFC 9112, section 5.2).
fn unfold(fields: &mut [u8]) {
    let mut from = 0;
    while let Some(line_feed) = memchr::memchr(b'\n', &fields[from..]).map(|offset| from + offset) {
        from = line_feed + 1;
        if matches!(fields.get(from), Some(b' ' | b'\t')) {
            let has_return = fields[..line_feed].ends_with(b"\r");
            fields[line_feed - usize::from(has_return)..from].fill(b' ');
        }
    }
}

/// Returns the names and values in header lines. Lines without a colon are skipped.
pub(crate) fn header_fields(lines: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
    let mut start = 0;
    memchr::memchr_iter(b'\n', lines).filter_map(move |end| {
        let line = &lines[std::mem::replace(&mut start, end + 1)..end];
        let colon = line.iter().position(|byte| *byte == b':')?;
        Some((line[..colon].trim_ascii(), line[colon + 1..].trim_ascii()))
    })
}

/// Returns the elements of a comma-separated header value.
pub(crate) fn list_items(value: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii).filter(|item| !item.is_empty())
}

/// Parses the digits at the start of `text`, saturating. Returns the number and the rest.
pub(crate) fn leading_number(text: &[u8], radix: u32) -> Option<(u64, &[u8])> {
    let digits = text.iter().map_while(|byte| char::from(*byte).to_digit(radix));
    let (number, count) = digits.fold((0u64, 0), |(number, count), digit| {
        (number.saturating_mul(radix.into()).saturating_add(digit.into()), count + 1)
    });
    (count > 0).then(|| (number, &text[count..]))
}

/// The headers that matter for framing and reuse.
#[derive(Default)]
struct FramingHeaders {
    /// The last length that is given.
    length: Option<u64>,
    /// True if a length is not a plain number, or two differ.
    has_invalid_length: bool,
    has_coding: bool,
    is_chunked: bool,
    close: bool,
    keep_alive: bool,
}

impl FramingHeaders {
    fn add(&mut self, name: &[u8], value: &[u8]) {
        let lists = |token: &[u8]| list_items(value).any(|item| item.eq_ignore_ascii_case(token));
        if name.eq_ignore_ascii_case(b"content-length") && !value.is_empty() {
            let Some((length, rest)) = leading_number(value.strip_prefix(b"+").unwrap_or(value), 10) else {
                self.has_invalid_length = true;
                return;
            };
            let repeats = |item| matches!(leading_number(item, 10), Some((other, [])) if other == length);
            self.has_invalid_length |= !list_items(rest).all(repeats) || self.length.is_some_and(|old| old != length);
            // A length beyond 63 bits is ignored.
            self.length = i64::try_from(length).is_ok().then_some(length);
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            self.has_coding = true;
            self.is_chunked |= lists(b"chunked");
        } else if name.eq_ignore_ascii_case(b"connection") {
            self.close |= lists(b"close");
            self.keep_alive |= lists(b"keep-alive");
        }
    }
}

/// The progress of reading a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// More input is needed.
    NeedMore,
    /// The body is complete.
    Complete,
    /// The body exceeds the limit.
    LimitReached,
}

/// Removes the framing from a body, in place.
#[derive(Debug)]
pub(crate) struct BodyDecoder {
    /// The end of the decoded body in the buffer. Input that is not decoded yet follows.
    pub(crate) end: usize,
    max_end: usize,
    state: BodyState,
    framing_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyState {
    /// This many bytes of a fixed-length body remain.
    Remaining(u64),
    /// Reading until the connection is closed.
    UntilClose,
    /// Expecting the size of a chunk.
    ChunkSize,
    /// This many bytes of the current chunk remain.
    Chunk(u64),
    /// Expecting the line ending after a chunk.
    ChunkEnd,
    /// Reading trailers, up to an empty line.
    Trailers,
    Done,
}

impl BodyDecoder {
    /// Creates a decoder for the body after `head` that keeps at most `limit` bytes.
    pub(crate) fn new(head: &Head, limit: usize) -> Self {
        let state = match head.framing {
            Framing::Length(0) => BodyState::Done,
            Framing::Length(length) => BodyState::Remaining(length),
            Framing::Chunked => BodyState::ChunkSize,
            Framing::UntilClose => BodyState::UntilClose,
        };
        Self { end: head.fields.end, max_end: head.fields.end + limit, state, framing_bytes: 0 }
    }

    /// Decodes the input after `end`. Any remainder follows the body or is an incomplete framing line.
    pub(crate) fn decode(&mut self, buffer: &mut Vec<u8>) -> Result<Progress, ParseError> {
        let mut position = self.end;
        let progress = loop {
            let rest = &buffer[position..];
            let remaining = match self.state {
                BodyState::Done => break Progress::Complete,
                _ if rest.is_empty() => break Progress::NeedMore,
                BodyState::Remaining(remaining) | BodyState::Chunk(remaining) => remaining,
                BodyState::UntilClose => u64::MAX,
                BodyState::ChunkSize | BodyState::ChunkEnd | BodyState::Trailers => {
                    let line_feed = memchr::memchr(b'\n', rest);
                    if self.framing_bytes + line_feed.unwrap_or(rest.len()) > MAX_FRAMING_BYTES {
                        break Progress::LimitReached;
                    }
                    let Some(line_feed) = line_feed else { break Progress::NeedMore };
                    self.state = self.state_after(rest[..line_feed].trim_ascii())?;
                    self.framing_bytes += line_feed + 1;
                    position += line_feed + 1;
                    continue;
                }
            };
            let used = rest.len().min(usize::try_from(remaining).unwrap_or(usize::MAX)).min(self.max_end - self.end);
            if used == 0 {
                break Progress::LimitReached;
            }
            if position != self.end {
                buffer.copy_within(position..position + used, self.end);
            }
            (position, self.end) = (position + used, self.end + used);
            self.state = match (self.state, remaining - used as u64) {
                (BodyState::Chunk(_), 0) => BodyState::ChunkEnd,
                (BodyState::Chunk(_), remaining) => BodyState::Chunk(remaining),
                (BodyState::Remaining(_), 0) => BodyState::Done,
                (BodyState::Remaining(_), remaining) => BodyState::Remaining(remaining),
                (other, _) => other,
            };
        };
        buffer.drain(self.end..position);
        Ok(progress)
    }

    /// Returns true if the body is whole when the connection closes now.
    pub(crate) fn allows_eof(&self) -> bool {
        matches!(self.state, BodyState::UntilClose | BodyState::Trailers | BodyState::Done)
    }

    fn state_after(&self, line: &[u8]) -> Result<BodyState, ParseError> {
        Ok(match self.state {
            BodyState::ChunkSize => match leading_number(line, 16).ok_or(ParseError::InvalidChunkSize)? {
                (0, _) => BodyState::Trailers,
                (size, _) => BodyState::Chunk(size),
            },
            BodyState::ChunkEnd if line.is_empty() => BodyState::ChunkSize,
            BodyState::ChunkEnd => return Err(ParseError::ChunkTooLong),
            _ if line.is_empty() => BodyState::Done,
            other => other,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Result<Option<Head>, ParseError> {
        HeadParser::default().parse(&mut text.as_bytes().to_vec(), false)
    }

    /// Feeds a response in pieces of `piece` bytes. Returns the body, the progress and the number of leftover bytes.
    fn feed(bytes: &[u8], piece: usize, limit: usize) -> Result<(Vec<u8>, Progress, usize), ParseError> {
        let (mut buffer, mut parser, mut body) = (Vec::new(), HeadParser::default(), None);
        let mut progress = Progress::NeedMore;
        for piece in bytes.chunks(piece) {
            buffer.extend_from_slice(piece);
            if body.is_none() {
                body = parser.parse(&mut buffer, false)?.map(|head| (head.fields.end, BodyDecoder::new(&head, limit)));
            }
            if let Some((_, decoder)) = &mut body {
                progress = decoder.decode(&mut buffer)?;
            }
        }
        let body = body.map_or(0..0, |(start, decoder)| start..decoder.end);
        Ok((buffer[body.clone()].to_vec(), progress, buffer.len() - body.end))
    }

    #[test]
    fn connection_is_reused_only_after_unambiguous_framing() {
        for (text, framing, persistent) in [
            ("1.1 200 OK\r\ncontent-length: 5", Framing::Length(5), true),
            ("1.1 200 OK\r\ncontent-length: 5, 5", Framing::Length(5), true),
            ("1.1 200 OK\r\ncontent-length:\r\n 5", Framing::Length(5), true),
            ("1.1 200 OK\r\ncontent-length: 4\r\ncontent-length: 5", Framing::Length(5), false),
            ("1.1 200 OK\r\ncontent-length: 5 bytes", Framing::Length(5), false),
            ("1.1 200 OK\r\nContent-Length: 5\r\nConnection: Close", Framing::Length(5), false),
            ("1.1 200 OK\r\ntransfer-encoding: gzip, chunked", Framing::Chunked, true),
            ("1.1 200 OK\r\ntransfer-encoding: gzip", Framing::UntilClose, false),
            ("1.1 200 OK\r\ntransfer-encoding: chunked\r\ncontent-length: 5", Framing::Chunked, false),
            ("1.1 200 OK", Framing::UntilClose, false),
            ("1.0 200 OK\r\ncontent-length: 2", Framing::Length(2), false),
            ("1.0 200 OK\r\nconnection: keep-alive\r\ncontent-length: 2", Framing::Length(2), true),
            ("1.0 200 OK\r\nconnection: keep-alive\r\ntransfer-encoding: chunked", Framing::Chunked, false),
            ("1.1 204 No Content", Framing::Length(0), true),
            ("1.1 304 Not Modified\r\ncontent-length: 9", Framing::Length(0), true),
            ("1.1 101 Switching Protocols", Framing::Length(0), false),
            ("1.1 103 Early Hints\r\nlink: x\r\n\r\nHTTP/1.1 200\r\ncontent-length: 1", Framing::Length(1), true),
        ] {
            let head = parse(&format!("HTTP/{text}\r\n\r\n")).unwrap().unwrap();
            assert_eq!((head.framing, head.persistent), (framing, persistent), "{text}");
        }
        let mut input = b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n".to_vec();
        assert_eq!(HeadParser::default().parse(&mut input, true).unwrap().unwrap().framing, Framing::Length(0));
    }

    #[test]
    fn invalid_head_fails_immediately() {
        for text in ["SSH-2.0-OpenSSH\r\n", "\x16\x03\x01", "<html>"] {
            assert_eq!(parse(text), Err(ParseError::NotHttp), "{text:?}");
        }
        assert_eq!(parse("HTTP/1.1 OK\r\n\r\n"), Err(ParseError::NoStatus));
        assert_eq!(parse("HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n"), Err(ParseError::InvalidLength));
        let endless = format!("HTTP/1.1 200 OK\r\nx: {}", "x".repeat(MAX_HEAD_BYTES));
        assert_eq!(parse(&endless), Err(ParseError::HeadTooLong));
        assert_eq!(parse(&"HTTP/1.1 100 Continue\r\n\r\n".repeat(20_000)), Err(ParseError::HeadTooLong));
    }

    #[test]
    fn decodes_chunks_at_any_split_and_keeps_remainder() {
        let response = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3;x=y\r\nabc\r\nA\r\n0123456789\r\n0\r\nt: r\r\n\r\nnext";
        for piece in 1..response.len() {
            let (body, progress, remaining) = feed(response, piece, 1 << 20).unwrap();
            assert_eq!((&body[..], progress, remaining), (&b"abc0123456789"[..], Progress::Complete, 4), "in {piece}");
        }
        let progress = |chunks: &str| {
            let response = format!("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{chunks}");
            feed(response.as_bytes(), 4096, 1 << 20).map(|(_, progress, _)| progress)
        };
        assert_eq!(progress("xyz\r\n"), Err(ParseError::InvalidChunkSize));
        assert_eq!(progress("3\r\nabcd\r\n"), Err(ParseError::ChunkTooLong));
        assert_eq!(progress(&format!("1;{}\r\na\r\n", "e".repeat(2000)).repeat(600)), Ok(Progress::LimitReached));
    }

    #[test]
    fn body_is_truncated_only_above_limit() {
        let response =
            |length: usize| format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{}", "x".repeat(length));
        let (body, progress, _) = feed(response(10).as_bytes(), 3, 10).unwrap();
        assert_eq!((body.len(), progress), (10, Progress::Complete));
        let (body, progress, _) = feed(response(11).as_bytes(), 3, 10).unwrap();
        assert_eq!((body.len(), progress), (10, Progress::LimitReached));
        let (body, progress, _) = feed(b"HTTP/1.1 200 OK\r\n\r\n0123456789x", 4, 10).unwrap();
        assert_eq!((body.len(), progress), (10, Progress::LimitReached));
    }

    proptest! {
        /// No input causes a panic, exceeds the limit, or parses differently when split differently.
        #[test]
        fn result_is_independent_of_splitting(
            start in prop_oneof![
                Just("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"),
                Just("HTTP/1.1 200 OK\r\ncontent-length: 20\r\n\r\n"),
                Just("HTTP/1.1 200 OK\r\n\r\n"),
                Just("HTTP/1.1 200"),
                Just(""),
            ],
            rest in proptest::collection::vec(prop_oneof![Just(b'\r'), Just(b'\n'), Just(b'0'), Just(b'3'), Just(b' '), any::<u8>()], 0..60),
            piece in 1usize..20,
        ) {
            let bytes = [start.as_bytes(), &rest].concat();
            let at_once = feed(&bytes, bytes.len().max(1), 16);
            prop_assert!(!at_once.as_ref().is_ok_and(|(body, ..)| body.len() > 16));
            prop_assert_eq!(at_once, feed(&bytes, piece, 16));
        }
    }
}
