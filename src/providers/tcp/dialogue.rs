//! Runs the `steps` of a TCP probe: sends data and waits for matching lines.

use std::time::Duration;

use regex::bytes::{Regex, RegexBuilder};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::settings::TcpStep;
use crate::sdk::config::SecretText;
use crate::sdk::failure::one_line;
use crate::sdk::prober::classify::{ProbeError, classify_io};
use crate::sdk::prober::stage::{set_step, step_prefix};
use crate::sdk::prober::{ProbeBuildError, read_secret};
use model::CauseKind;

/// Data without a line end is matched once the server has paused for this long.
const PARTIAL_LINE_WAIT: Duration = Duration::from_millis(100);
/// Longer lines are matched in pieces.
const MAX_LINE_BYTES: usize = 16 * 1024;
/// Maximum number of bytes that one step reads.
const MAX_READ_BYTES: usize = 1 << 20;
/// Maximum size of a compiled pattern.
const MAX_PATTERN_BYTES: usize = 1 << 20;
/// Maximum length of a received line in a cause.
const MAX_QUOTED_CHARS: usize = 100;

struct Step {
    /// The position among all steps, from 1.
    number: u8,
    expect: Option<Regex>,
    send: Option<SecretText>,
    send_bytes: Vec<u8>,
}

/// The steps of a probe, divided at the start of TLS.
pub(crate) struct Dialogue {
    plain: Vec<Step>,
    encrypted: Vec<Step>,
    total: u8,
}

impl Dialogue {
    /// Compiles the steps. With `is_encrypted`, all of them run inside TLS.
    pub(crate) fn new(steps: &[TcpStep], mut is_encrypted: bool) -> Result<Self, ProbeBuildError> {
        let total = u8::try_from(steps.len()).map_err(|_| ProbeBuildError::new("steps", "there are more than 255"))?;
        let mut dialogue = Self { plain: Vec::new(), encrypted: Vec::new(), total };
        for (step, number) in steps.iter().zip(1..=total) {
            let invalid = |reason: String| ProbeBuildError::new("steps", format!("step {number}: {reason}"));
            let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_PATTERN_BYTES).build();
            let expect = step.expect.as_deref().map(compile).transpose();
            let expect = expect.map_err(|error| invalid(format!("`expect`: {}", one_line(&error.to_string()))))?;
            let send_bytes = decode_hex(step.send_hex.as_deref().unwrap_or_default())
                .ok_or_else(|| invalid("`send_hex` is not pairs of hexadecimal digits".into()))?;
            let part = if is_encrypted { &mut dialogue.encrypted } else { &mut dialogue.plain };
            part.push(Step { number, expect, send: step.send.clone(), send_bytes });
            if step.starttls && std::mem::replace(&mut is_encrypted, true) {
                return Err(invalid("the connection already uses TLS: remove `starttls`".into()));
            }
        }
        Ok(dialogue)
    }

    /// Runs the steps before the TLS handshake.
    pub(crate) async fn run_plain(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<(), ProbeError> {
        self.run(&self.plain, stream).await
    }

    /// Runs the steps after the TLS handshake. Data that arrived before it is never matched.
    pub(crate) async fn run_encrypted(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ) -> Result<(), ProbeError> {
        self.run(&self.encrypted, stream).await
    }

    async fn run(&self, steps: &[Step], stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<(), ProbeError> {
        let mut unread = Vec::new();
        for step in steps {
            set_step(step.number, self.total);
            step.run(stream, &mut unread).await.map_err(|error| ProbeError {
                detail: format!("{}{}", step_prefix(step.number, self.total), error.detail),
                ..error
            })?;
        }
        Ok(())
    }
}

impl Step {
    async fn run(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        unread: &mut Vec<u8>,
    ) -> Result<(), ProbeError> {
        let line = match &self.expect {
            Some(pattern) => read_until_match(stream, unread, pattern).await?,
            None => Vec::new(),
        };
        let mut bytes = Vec::new();
        match (&self.send, self.expect.as_ref().and_then(|pattern| pattern.captures(&line))) {
            (Some(SecretText::Plain(text)), Some(captures)) => captures.expand(text.as_bytes(), &mut bytes),
            (Some(SecretText::Plain(text)), None) => bytes.extend(text.bytes()),
            (Some(secret), _) => bytes.extend(read_secret(secret).await?.bytes()),
            (None, _) => {}
        }
        bytes.extend(&self.send_bytes);
        stream.write_all(&bytes).await.map_err(|error| classify_io(&error))?;
        stream.flush().await.map_err(|error| classify_io(&error))
    }
}

/// Returns the first line that matches, without its line end, and leaves what follows it in `unread`.
async fn read_until_match(
    stream: &mut (impl AsyncRead + Unpin),
    unread: &mut Vec<u8>,
    pattern: &Regex,
) -> Result<Vec<u8>, ProbeError> {
    let (mut total, mut last_line) = (0, Vec::new());
    loop {
        while let Some(end) =
            memchr::memchr(b'\n', unread).or_else(|| (unread.len() > MAX_LINE_BYTES).then(|| unread.len() - 1))
        {
            last_line = unread.drain(..=end).collect();
            last_line.pop_if(|byte| *byte == b'\n');
            last_line.pop_if(|byte| *byte == b'\r');
            if pattern.is_match(&last_line) {
                return Ok(last_line);
            }
        }
        let is_partial_match = !unread.is_empty() && pattern.is_match(unread);
        unread.reserve(1024);
        let read = stream.read_buf(unread);
        let read =
            if is_partial_match { tokio::time::timeout(PARTIAL_LINE_WAIT, read).await.ok() } else { Some(read.await) };
        match read {
            Some(Ok(length @ 1..)) if total < MAX_READ_BYTES => total += length,
            _ if is_partial_match => return Ok(std::mem::take(unread)),
            Some(Err(error)) if last_line.is_empty() && unread.is_empty() => return Err(classify_io(&error)),
            _ if last_line.is_empty() && unread.is_empty() => {
                let detail = format!("the connection was closed before a line matched `{pattern}`");
                return Err(ProbeError::target(CauseKind::ConnectionReset, detail));
            }
            _ => {
                let last = String::from_utf8_lossy(if unread.is_empty() { &last_line } else { unread });
                let last: String = one_line(&last).chars().take(MAX_QUOTED_CHARS).collect();
                let detail = format!("no line matches `{pattern}`; the last one is \"{last}\"");
                return Err(ProbeError::target(CauseKind::WrongAnswer, detail));
            }
        }
    }
}

/// Decodes pairs of hexadecimal digits, which spaces may separate.
fn decode_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().filter(|c| *c != ' ').map(|c| u8::try_from(c.to_digit(16)?).ok());
    let digits = digits.collect::<Option<Vec<u8>>>()?;
    let (pairs, rest) = digits.as_chunks();
    rest.is_empty().then(|| pairs.iter().map(|[high, low]| high * 16 + low).collect())
}

/// Fuzzing entry point: the first line is the pattern, and the rest is what the server sends.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_dialogue(data: &[u8]) {
    let (pattern, mut received) = data.split_at(memchr::memchr(b'\n', data).unwrap_or(0));
    let pattern = RegexBuilder::new(&String::from_utf8_lossy(pattern)).size_limit(MAX_PATTERN_BYTES).build();
    if let (Ok(pattern), Ok(runtime)) = (pattern, tokio::runtime::Builder::new_current_thread().enable_time().build()) {
        let _line = runtime.block_on(read_until_match(&mut received, &mut Vec::new(), &pattern));
    }
}
