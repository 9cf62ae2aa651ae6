//! An incremental parser of HTTP/1.1 responses (RFC 9112), with bounded memory and no I/O.
//!
//! `httparse` parses the head. Body framing is handled here, so that a probe needs no task, buffer or channel while it
//! waits for its next attempt.

use hyper::Method;

/// Maximum size of a response head.
const MAX_HEAD_BYTES: usize = 64 << 10;
/// Maximum number of headers.
const MAX_HEADERS: usize = 128;
/// Maximum length of a chunk size line with its extensions, or of a trailer line.
const MAX_LINE_BYTES: usize = 4 << 10;
/// Maximum total size of the framing of a chunked body.
const MAX_FRAMING_BYTES: usize = 1 << 20;

/// A human-readable description of a malformed response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ParseError(pub(crate) String);

fn parse_error<T>(text: impl Into<String>) -> Result<T, ParseError> {
    Err(ParseError(text.into()))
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
    /// The size of the head in bytes.
    pub(crate) length: usize,
    /// The framing of the body.
    pub(crate) framing: Framing,
    /// True if the connection can be reused after this response.
    pub(crate) persistent: bool,
    /// The values of `set-cookie`.
    pub(crate) cookies: Vec<String>,
}

impl Head {
    /// Returns true if another head follows for the same request. Status 101 is final.
    pub(crate) fn is_interim(&self) -> bool {
        (100..200).contains(&self.status) && self.status != 101
    }
}

/// Parses the head in `input`, or returns `None` if it is incomplete. `scanned` is the offset of the first new byte, so
/// that a head that arrives slowly is not parsed again for each byte.
///
/// # Errors
/// Fails if the head is malformed or too long.
pub(crate) fn parse_head(method: &Method, input: &[u8], scanned: usize) -> Result<Option<Head>, ParseError> {
    if !may_be_http(input) {
        return parse_error("the answer is not HTTP/1.1");
    }
    if !has_empty_line(&input[scanned.saturating_sub(3)..]) {
        return if input.len() > MAX_HEAD_BYTES { parse_error("the head is longer than 64 KiB") } else { Ok(None) };
    }
    let mut headers = [const { std::mem::MaybeUninit::uninit() }; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut []);
    let parser = httparse::ParserConfig::default();
    let length = match parser.parse_response_with_uninit_headers(&mut response, input, &mut headers) {
        Ok(httparse::Status::Complete(length)) => length,
        Ok(httparse::Status::Partial) if input.len() > MAX_HEAD_BYTES => {
            return parse_error("the head is longer than 64 KiB");
        }
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(httparse::Error::TooManyHeaders) => return parse_error(format!("more than {MAX_HEADERS} headers")),
        Err(error) => return parse_error(format!("the answer is not HTTP/1.1: {error}")),
    };
    let (Some(status), Some(version)) = (response.code, response.version) else { return Ok(None) };
    let mut summary = HeaderSummary::default();
    for header in response.headers.iter() {
        summary.add_header(header)?;
    }
    let bodiless = *method == Method::HEAD || (100..200).contains(&status) || matches!(status, 204 | 304);
    let framing = match (summary.coding, summary.length) {
        _ if bodiless => Framing::Length(0),
        (Coding::Chunked, _) if version == 1 => Framing::Chunked,
        (Coding::Chunked | Coding::Other, _) => Framing::UntilClose,
        (Coding::None, Some(length)) => Framing::Length(length),
        (Coding::None, None) => Framing::UntilClose,
    };
    // Both headers together indicate request smuggling, so the connection is not reused.
    let ambiguous = summary.coding != Coding::None && summary.length.is_some();
    let keep_alive = if version == 1 { !summary.close } else { summary.keep_alive && !summary.close };
    let persistent = keep_alive && !ambiguous && framing != Framing::UntilClose && status != 101;
    Ok(Some(Head { status, length, framing, persistent, cookies: summary.cookies }))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Coding {
    #[default]
    None,
    Chunked,
    /// The last coding is not chunked, so the body ends when the connection closes.
    Other,
}

/// The headers that matter for framing, reuse and cookies.
#[derive(Default)]
struct HeaderSummary {
    length: Option<u64>,
    coding: Coding,
    close: bool,
    keep_alive: bool,
    cookies: Vec<String>,
}

impl HeaderSummary {
    fn add_header(&mut self, header: &httparse::Header<'_>) -> Result<(), ParseError> {
        let is_header = |name: &str| header.name.eq_ignore_ascii_case(name);
        let tokens = || {
            let text = std::str::from_utf8(header.value).unwrap_or_default();
            text.split(',').map(str::trim).filter(|token| !token.is_empty())
        };
        if is_header("content-length") {
            for token in tokens() {
                let digits = token.bytes().all(|byte| byte.is_ascii_digit());
                match token.parse::<u64>().ok().filter(|_| digits) {
                    Some(length) if self.length.is_none_or(|previous| previous == length) => self.length = Some(length),
                    Some(_) => return parse_error("two lengths that differ"),
                    None => return parse_error("the content-length is no number"),
                }
            }
        } else if is_header("transfer-encoding") {
            let last = tokens().next_back().unwrap_or_default();
            self.coding = if last.eq_ignore_ascii_case("chunked") { Coding::Chunked } else { Coding::Other };
        } else if is_header("connection") {
            self.close |= tokens().any(|token| token.eq_ignore_ascii_case("close"));
            self.keep_alive |= tokens().any(|token| token.eq_ignore_ascii_case("keep-alive"));
        } else if is_header("set-cookie")
            && let Some(text) = std::str::from_utf8(header.value).ok().filter(|text| is_printable_ascii(text))
        {
            self.cookies.push(text.to_owned());
        }
        Ok(())
    }
}

/// Returns true if `text` is printable ASCII and so can be sent back in a header.
fn is_printable_ascii(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
}

/// Returns true if `input` can still become an HTTP response, so that other protocols fail immediately instead of
/// timing out.
fn may_be_http(input: &[u8]) -> bool {
    let begin = input.iter().position(|byte| !matches!(byte, b'\r' | b'\n')).unwrap_or(input.len());
    let start = &input[begin..];
    let prefix = b"HTTP/1.";
    let common = start.len().min(prefix.len());
    start[..common] == prefix[..common]
}

/// Returns true if `input` contains an empty line.
fn has_empty_line(input: &[u8]) -> bool {
    input.windows(2).any(|pair| pair == b"\n\n") || input.windows(3).any(|three| three == b"\n\r\n")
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

/// An incremental body decoder.
#[derive(Debug)]
pub(crate) struct BodyDecoder {
    /// The decoded body, at most `limit` bytes.
    pub(crate) bytes: Vec<u8>,
    limit: usize,
    state: State,
    overhead: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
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
    pub(crate) fn new(framing: Framing, limit: usize) -> Self {
        let state = match framing {
            Framing::Length(0) => State::Done,
            Framing::Length(length) => State::Remaining(length),
            Framing::Chunked => State::ChunkSize,
            Framing::UntilClose => State::UntilClose,
        };
        Self { bytes: Vec::new(), limit, state, overhead: 0 }
    }

    /// Consumes body bytes from the front of `input`. Any remainder follows the body or is an incomplete framing line.
    ///
    /// # Errors
    /// Fails if the chunked encoding is invalid.
    pub(crate) fn decode(&mut self, input: &mut Vec<u8>) -> Result<Progress, ParseError> {
        let mut pos = 0;
        let progress = loop {
            let rest = &input[pos..];
            match self.state {
                State::Done => break Progress::Complete,
                State::Remaining(remaining) | State::Chunk(remaining)
                    if self.bytes.len() >= self.limit && remaining > 0 =>
                {
                    break Progress::LimitReached;
                }
                State::UntilClose if self.bytes.len() >= self.limit && !rest.is_empty() => {
                    break Progress::LimitReached;
                }
                _ if rest.is_empty() => break Progress::NeedMore,
                State::Remaining(remaining) | State::Chunk(remaining) => {
                    let (used, exceeded) = self.append(rest, remaining);
                    pos += used;
                    let remaining = remaining - used as u64;
                    self.state = match self.state {
                        State::Chunk(_) if remaining == 0 => State::ChunkEnd,
                        State::Chunk(_) => State::Chunk(remaining),
                        _ if remaining == 0 => State::Done,
                        _ => State::Remaining(remaining),
                    };
                    if exceeded {
                        break Progress::LimitReached;
                    }
                }
                State::UntilClose => {
                    let (used, exceeded) = self.append(rest, u64::MAX);
                    pos += used;
                    if exceeded {
                        break Progress::LimitReached;
                    }
                }
                State::ChunkSize | State::ChunkEnd | State::Trailers => match self.parse_framing_line(rest)? {
                    Some(used) => pos += used,
                    None => break Progress::NeedMore,
                },
            }
        };
        input.drain(..pos);
        Ok(progress)
    }

    /// Returns true if closing the connection is a valid end of the body.
    pub(crate) fn allows_eof(&self) -> bool {
        matches!(self.state, State::UntilClose | State::Done)
    }

    /// Appends as much as the limit allows. Returns the number of bytes consumed, and true if the limit cut off more.
    fn append(&mut self, rest: &[u8], remaining: u64) -> (usize, bool) {
        let available = rest.len().min(usize::try_from(remaining).unwrap_or(usize::MAX));
        let used = available.min(self.limit - self.bytes.len());
        self.bytes.extend_from_slice(&rest[..used]);
        (used, used < available)
    }

    /// Parses one framing line and returns its length, or `None` if it is incomplete.
    fn parse_framing_line(&mut self, rest: &[u8]) -> Result<Option<usize>, ParseError> {
        let Some(end) = rest.iter().position(|byte| *byte == b'\n').map(|pos| pos + 1) else {
            return if rest.len() > MAX_LINE_BYTES {
                parse_error("a line between chunks is longer than 4 KiB")
            } else {
                Ok(None)
            };
        };
        self.overhead += end;
        if self.overhead > MAX_FRAMING_BYTES {
            return parse_error("a chunked body that is mostly chunks");
        }
        let line = rest[..end].trim_ascii();
        self.state = match self.state {
            State::ChunkSize => match httparse::parse_chunk_size(&rest[..end]) {
                Ok(httparse::Status::Complete((_, 0))) => State::Trailers,
                Ok(httparse::Status::Complete((_, size))) => State::Chunk(size),
                _ => return parse_error("the size of a chunk is no number"),
            },
            State::ChunkEnd if line.is_empty() => State::ChunkSize,
            State::ChunkEnd => return parse_error("a chunk is longer than it said"),
            _ if line.is_empty() => State::Done,
            other => other,
        };
        Ok(Some(end))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn complete_head(text: &str) -> Head {
        parse_head(&Method::GET, text.as_bytes(), 0).unwrap().unwrap()
    }

    /// Feeds a response in pieces of `piece` bytes. Returns the body, the progress and the number of leftover bytes.
    fn feed(
        method: &Method,
        bytes: &[u8],
        piece: usize,
        limit: usize,
    ) -> Result<(Vec<u8>, Progress, usize), ParseError> {
        let mut input = Vec::new();
        let mut body: Option<BodyDecoder> = None;
        let mut progress = Progress::NeedMore;
        for piece in bytes.chunks(piece) {
            let scanned = input.len();
            input.extend_from_slice(piece);
            if body.is_none()
                && let Some(head) = parse_head(method, &input, scanned)?
            {
                input.drain(..head.length);
                body = Some(BodyDecoder::new(head.framing, limit));
            }
            if let Some(body) = &mut body {
                progress = body.decode(&mut input)?;
            }
        }
        Ok((body.map(|body| body.bytes).unwrap_or_default(), progress, input.len()))
    }

    #[test]
    fn framing_follows_rfc_9112() {
        let framing_of = |headers: &str| {
            let head = complete_head(&format!("HTTP/1.1 200 OK\r\n{headers}\r\n"));
            (head.framing, head.persistent)
        };
        assert_eq!(framing_of("content-length: 5\r\n"), (Framing::Length(5), true));
        assert_eq!(framing_of("content-length: 5, 5\r\n"), (Framing::Length(5), true));
        assert_eq!(framing_of("Content-Length: 5\r\nConnection: Close\r\n"), (Framing::Length(5), false));
        assert_eq!(framing_of("transfer-encoding: gzip, chunked\r\n"), (Framing::Chunked, true));
        assert_eq!(framing_of("transfer-encoding: gzip\r\n"), (Framing::UntilClose, false));
        assert_eq!(framing_of("transfer-encoding: chunked\r\ncontent-length: 5\r\n"), (Framing::Chunked, false));
        assert_eq!(framing_of(""), (Framing::UntilClose, false));
        assert!(!complete_head("HTTP/1.0 200 OK\r\ncontent-length: 2\r\n\r\n").persistent);
        assert!(complete_head("HTTP/1.0 200 OK\r\nconnection: keep-alive\r\ncontent-length: 2\r\n\r\n").persistent);
        assert_eq!(complete_head("HTTP/1.1 204 No Content\r\n\r\n").framing, Framing::Length(0));
        assert_eq!(complete_head("HTTP/1.1 304 Not Modified\r\ncontent-length: 9\r\n\r\n").framing, Framing::Length(0));
        let head_response =
            parse_head(&Method::HEAD, b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n", 0).unwrap().unwrap();
        assert_eq!((head_response.framing, head_response.persistent), (Framing::Length(0), true));
        assert!(complete_head("HTTP/1.1 103 Early Hints\r\nlink: x\r\n\r\n").is_interim());
        assert_eq!(
            complete_head("HTTP/1.1 200 OK\r\nset-cookie: a=1\r\nSet-Cookie: b=2\r\n\r\n").cookies,
            ["a=1", "b=2"]
        );
    }

    #[test]
    fn invalid_head_fails_immediately() {
        for text in ["SSH-2.0-OpenSSH\r\n", "\x16\x03\x01", "<html>", "HTTP/2 200\r\n"] {
            assert!(parse_head(&Method::GET, text.as_bytes(), 0).is_err(), "{text:?}");
        }
        for headers in ["content-length: -1", "content-length: 1, 2", "content-length: x", "no colon"] {
            let text = format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n");
            assert!(parse_head(&Method::GET, text.as_bytes(), 0).is_err(), "{text:?}");
        }
        let endless = format!("HTTP/1.1 200 OK\r\nx: {}", "x".repeat(MAX_HEAD_BYTES));
        assert!(parse_head(&Method::GET, endless.as_bytes(), 0).is_err());
        let many = format!("HTTP/1.1 200 OK\r\n{}\r\n", "a: b\r\n".repeat(MAX_HEADERS + 1));
        assert!(parse_head(&Method::GET, many.as_bytes(), 0).unwrap_err().0.contains("more than 128"));
    }

    #[test]
    fn decodes_chunks_at_any_split_and_keeps_remainder() {
        let response = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3;x=y\r\nabc\r\nA\r\n0123456789\r\n0\r\nt: r\r\n\r\nnext";
        for piece in 1..response.len() {
            let (body, progress, remaining) = feed(&Method::GET, response, piece, 1 << 20).unwrap();
            assert_eq!((&body[..], progress, remaining), (&b"abc0123456789"[..], Progress::Complete, 4), "in {piece}");
        }
        let bad = |chunks: &str| {
            let response = format!("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{chunks}");
            feed(&Method::GET, response.as_bytes(), 7, 1 << 20).is_err()
        };
        assert!(bad("xyz\r\n") && bad("3\r\nabcd\r\n") && bad("-1\r\n"));
        assert!(bad(&"x".repeat(MAX_LINE_BYTES + 8)));
        assert!(bad(&format!("1;{}\r\na\r\n", "e".repeat(2000)).repeat(600)), "mostly chunks");
    }

    #[test]
    fn body_is_truncated_only_above_limit() {
        let response =
            |length: usize| format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{}", "x".repeat(length));
        let (body, progress, _) = feed(&Method::GET, response(10).as_bytes(), 3, 10).unwrap();
        assert_eq!((body.len(), progress), (10, Progress::Complete));
        let (body, progress, _) = feed(&Method::GET, response(11).as_bytes(), 3, 10).unwrap();
        assert_eq!((body.len(), progress), (10, Progress::LimitReached));
        let (body, progress, _) = feed(&Method::GET, b"HTTP/1.1 200 OK\r\n\r\n0123456789x", 4, 10).unwrap();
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
                Just(""),
            ],
            rest in proptest::collection::vec(prop_oneof![Just(b'\r'), Just(b'\n'), Just(b'0'), Just(b'3'), Just(b'a'), any::<u8>()], 0..60),
            piece in 1usize..20,
        ) {
            let bytes = [start.as_bytes(), &rest].concat();
            let at_once = feed(&Method::GET, &bytes, bytes.len().max(1), 16);
            let piecewise = feed(&Method::GET, &bytes, piece, 16);
            if let (Ok((a_body, a_progress, _)), Ok((b_body, b_progress, _))) = (&at_once, &piecewise) {
                prop_assert!(a_body.len() <= 16 && b_body.len() <= 16);
                prop_assert_eq!((a_body, a_progress), (b_body, b_progress));
            }
        }
    }
}
