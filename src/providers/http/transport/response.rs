//! An HTTP response, in the one buffer that it was read into.

use super::parser::{BodyDecoder, Framing, Head, ParseError, Progress, header_fields};
use crate::sdk::prober::classify::ProbeError;
use model::CauseKind;

/// Maximum number of body bytes that are read and matched.
pub(crate) const MAX_BODY_BYTES: usize = 1 << 20;

/// A response whose head is complete. Its body may still be arriving.
pub(crate) struct Response {
    /// The head, the decoded body, and input that is not decoded yet.
    buffer: Vec<u8>,
    head: Head,
    decoder: BodyDecoder,
    progress: Progress,
}

/// The stream on which the rest of a response arrives.
pub(crate) trait BodySource: Send {
    /// Waits for more of the body and appends it. Cancel-safe.
    fn read_more(&mut self, response: &mut Response) -> impl Future<Output = Result<(), ProbeError>> + Send;
}

impl From<ParseError> for ProbeError {
    fn from(error: ParseError) -> Self {
        Self::target(CauseKind::Protocol, error.to_string())
    }
}

impl Response {
    /// Takes the buffer in which `head` was found, and decodes what follows the head.
    pub(crate) fn new(head: Head, mut buffer: Vec<u8>) -> Result<Self, ParseError> {
        let mut decoder = BodyDecoder::new(&head, MAX_BODY_BYTES);
        let progress = decoder.decode(&mut buffer)?;
        Ok(Self { buffer, head, decoder, progress })
    }

    pub(crate) fn append(&mut self, input: &[u8]) -> Result<(), ParseError> {
        self.buffer.extend_from_slice(input);
        self.progress = self.decoder.decode(&mut self.buffer)?;
        Ok(())
    }

    /// Records the end of the stream. Fails if the body is not whole.
    pub(crate) fn finish(&mut self) -> Result<(), ProbeError> {
        if !self.decoder.allows_eof() {
            return Err(ProbeError::target(CauseKind::ConnectionReset, "the connection was closed within the body"));
        }
        (self.progress, self.head.persistent) = (Progress::Complete, false);
        Ok(())
    }

    pub(crate) fn status(&self) -> u16 {
        self.head.status
    }

    pub(crate) fn headers(&self) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
        header_fields(&self.buffer[self.head.fields.clone()])
    }

    /// Returns the values of all headers with this name.
    pub(crate) fn header_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
        self.headers().filter(|(actual, _)| actual.eq_ignore_ascii_case(name.as_bytes())).map(|(_, value)| value)
    }

    /// Returns the value of the first header with this name.
    pub(crate) fn header<'a>(&'a self, name: &'a str) -> Option<&'a [u8]> {
        self.header_values(name).next()
    }

    /// Returns the values of `set-cookie` that can be sent back in a header.
    pub(crate) fn cookies(&self) -> Vec<String> {
        let is_printable = |value: &&[u8]| value.iter().all(|byte| matches!(byte, b'\t' | b' '..=b'~'));
        self.header_values("set-cookie")
            .filter(is_printable)
            .map(|value| String::from_utf8_lossy(value).into())
            .collect()
    }

    /// Returns the body so far, with its content coding.
    pub(crate) fn body(&self) -> &[u8] {
        &self.buffer[self.head.fields.end..self.decoder.end]
    }

    /// Returns the length of the body, if the head states it.
    pub(crate) fn declared_length(&self) -> Option<u64> {
        match self.head.framing {
            Framing::Length(length) => Some(length),
            Framing::Chunked | Framing::UntilClose => None,
        }
    }

    pub(crate) fn progress(&self) -> Progress {
        self.progress
    }

    /// Returns true if another request can be sent on the connection.
    pub(crate) fn is_reusable(&self) -> bool {
        self.progress == Progress::Complete && self.head.persistent && self.buffer.len() == self.decoder.end
    }
}
