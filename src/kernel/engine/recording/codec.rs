//! Encodes and decodes the engine's inputs and outputs. The common case is compact: a successful probe attempt, which
//! is nearly every input, takes about a dozen bytes.
//!
//! Times are encoded as deltas from the previous time. Everything else is JSON, as in the journal.

use std::time::Duration;

use crate::event::{EngineEffect, EngineEvent};
use crate::journal::legacy;
use crate::model::{MonoTime, Now, ProbeName, ProbeObservation, WallTime};
use crate::wording::views::ReplayText;

#[doc(hidden)]
#[allow(deprecated, reason = "the released path")]
pub use crate::compat::records::{Frame, read};

const TAG_PROBE_UP: u8 = 1;
/// An event as releases up to 0.2.0 recorded it.
const TAG_LEGACY_EVENT: u8 = 2;
const TAG_EFFECTS: u8 = 3;
/// Prefixes an input that was ingested without an evaluation.
const TAG_INGESTED: u8 = 4;
const TAG_EVENT: u8 = 5;

/// One entry of a recording.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[doc(hidden)]
pub enum RecordingFrame {
    /// An event that the engine handled.
    Input(Now, EngineEvent),
    /// An event whose evaluation was deferred to the next one ([`crate::Engine::defer`]).
    TakenIn(Now, EngineEvent),
    /// The engine's effects as a JSON list. Omitted if there were none.
    Output(Vec<u8>),
}

/// Writes frames.
#[derive(Debug)]
pub struct Writer {
    last: Now,
    bytes: Vec<u8>,
}

impl Writer {
    /// Creates a writer whose time deltas start at the checkpoint's time.
    pub fn new(from: Now) -> Self {
        Self { last: from, bytes: Vec::new() }
    }

    /// Returns the number of buffered bytes.
    pub fn buffered_len(&self) -> usize {
        self.bytes.len()
    }

    /// Drains the buffer. Later frames are encoded relative to the drained ones.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }

    /// Writes an input. `probe_index` returns a probe's index in the settings.
    #[doc(hidden)]
    pub fn write_event(&mut self, now: Now, event: &EngineEvent, probe_index: impl Fn(&ProbeName) -> Option<usize>) {
        if let EngineEvent::Probed {
            probe,
            started,
            observation: ProbeObservation::Up { latency, facts: None, degraded: None },
        } = event
            && let Some(probe_index) = probe_index(probe)
            && let Ok(latency) = u64::try_from(latency.as_nanos())
        {
            self.bytes.push(TAG_PROBE_UP);
            self.write_time(now);
            write_varint(&mut self.bytes, probe_index as u64);
            write_zigzag(&mut self.bytes, difference(now.mono.0, started.0));
            write_varint(&mut self.bytes, latency);
            return;
        }
        self.bytes.push(TAG_EVENT);
        self.write_time(now);
        self.write_json(event);
    }

    /// Writes an input whose evaluation is deferred to the next one.
    #[doc(hidden)]
    pub fn write_deferred_event(
        &mut self,
        now: Now,
        event: &EngineEvent,
        probe_index: impl Fn(&ProbeName) -> Option<usize>,
    ) {
        self.bytes.push(TAG_INGESTED);
        self.write_event(now, event, probe_index);
    }

    /// Writes the engine's effects.
    #[doc(hidden)]
    pub fn write_effects(&mut self, effects: &[EngineEffect]) {
        self.write_output(effects);
    }

    pub(crate) fn write_output(&mut self, effects: &[impl serde::Serialize]) {
        if !effects.is_empty() {
            self.bytes.push(TAG_EFFECTS);
            self.write_json(&effects);
        }
    }

    fn write_time(&mut self, now: Now) {
        write_zigzag(&mut self.bytes, difference(now.mono.0, self.last.mono.0));
        write_zigzag(&mut self.bytes, now.wall.0.wrapping_sub(self.last.wall.0));
        self.last = now;
    }

    fn write_json(&mut self, value: &impl serde::Serialize) {
        // A value that fails to serialize is written as empty, which a replay reports.
        let json = serde_json::to_vec(value).unwrap_or_default();
        write_varint(&mut self.bytes, json.len() as u64);
        self.bytes.extend_from_slice(&json);
    }
}

/// Decodes frames.
///
/// # Errors
/// Returns a message with the problem and its byte offset.
#[doc(hidden)]
pub fn read_frames(
    from: Now,
    bytes: &[u8],
    name: impl Fn(usize) -> Option<ProbeName>,
) -> Result<Vec<RecordingFrame>, String> {
    let mut reader = Reader { bytes, offset: 0, last: from };
    let mut frames = Vec::new();
    while reader.offset < bytes.len() {
        let start = reader.offset;
        let frame = reader.read_frame(&name);
        frames.push(frame.map_err(|error| ReplayText::InvalidFrame { start, error: &error }.to_string())?);
    }
    Ok(frames)
}

/// The bytes at some offset are not a frame.
#[derive(Debug, thiserror::Error)]
enum FrameError {
    #[error("it ends too soon")]
    Truncated,
    #[error("unknown kind {0}")]
    UnknownTag(u8),
    #[error("an input has to follow")]
    InputExpected,
    #[error("there is no probe {0}")]
    NoSuchProbe(usize),
    #[error("a number is too long")]
    VarintTooLong,
    #[error(transparent)]
    OutOfRange(#[from] std::num::TryFromIntError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

struct Reader<'a> {
    bytes: &'a [u8],
    offset: usize,
    last: Now,
}

impl Reader<'_> {
    fn read_frame(&mut self, name: &impl Fn(usize) -> Option<ProbeName>) -> Result<RecordingFrame, FrameError> {
        match self.read_byte()? {
            TAG_PROBE_UP => {
                let now = self.read_time()?;
                let index = usize::try_from(self.read_varint()?)?;
                let probe = name(index).ok_or(FrameError::NoSuchProbe(index))?;
                let started = MonoTime(now.mono.0.wrapping_sub(self.read_zigzag()?.cast_unsigned()));
                let latency = Duration::from_nanos(self.read_varint()?);
                Ok(RecordingFrame::Input(
                    now,
                    EngineEvent::Probed { probe, started, observation: ProbeObservation::up(latency) },
                ))
            }
            TAG_LEGACY_EVENT => {
                let now = self.read_time()?;
                Ok(RecordingFrame::Input(now, legacy::events::parse_event(self.read_json()?)?))
            }
            TAG_EVENT => {
                let now = self.read_time()?;
                let json = self.read_json()?;
                let event = serde_json::from_slice(json)?;
                Ok(RecordingFrame::Input(now, event))
            }
            TAG_EFFECTS => Ok(RecordingFrame::Output(self.read_json()?.to_vec())),
            // Allow only one prefix, so that untrusted input cannot cause unbounded recursion.
            TAG_INGESTED if self.bytes.get(self.offset) != Some(&TAG_INGESTED) => match self.read_frame(name)? {
                RecordingFrame::Input(now, event) => Ok(RecordingFrame::TakenIn(now, event)),
                _ => Err(FrameError::InputExpected),
            },
            other => Err(FrameError::UnknownTag(other)),
        }
    }

    fn read_time(&mut self) -> Result<Now, FrameError> {
        let mono = MonoTime(self.last.mono.0.wrapping_add(self.read_zigzag()?.cast_unsigned()));
        let wall = WallTime(self.last.wall.0.wrapping_add(self.read_zigzag()?));
        self.last = Now { mono, wall };
        Ok(self.last)
    }

    fn read_json(&mut self) -> Result<&[u8], FrameError> {
        let length = usize::try_from(self.read_varint()?)?;
        let end =
            self.offset.checked_add(length).filter(|end| *end <= self.bytes.len()).ok_or(FrameError::Truncated)?;
        let json = &self.bytes[self.offset..end];
        self.offset = end;
        Ok(json)
    }

    fn read_byte(&mut self) -> Result<u8, FrameError> {
        let byte = self.bytes.get(self.offset).ok_or(FrameError::Truncated)?;
        self.offset += 1;
        Ok(*byte)
    }

    /// Reads a varint: seven bits per byte, least significant first.
    fn read_varint(&mut self) -> Result<u64, FrameError> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.read_byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(FrameError::VarintTooLong)
    }

    fn read_zigzag(&mut self) -> Result<i64, FrameError> {
        let value = self.read_varint()?;
        Ok((value >> 1).cast_signed() ^ -((value & 1).cast_signed()))
    }
}

fn difference(a: u64, b: u64) -> i64 {
    a.wrapping_sub(b).cast_signed()
}

fn write_varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

/// Writes a zigzag varint, which is short for small values of either sign.
fn write_zigzag(bytes: &mut Vec<u8>, value: i64) {
    write_varint(bytes, ((value << 1) ^ (value >> 63)).cast_unsigned());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::CauseKind;

    fn at(mono: u64, wall: i64) -> Now {
        Now { mono: MonoTime(mono), wall: WallTime(wall) }
    }

    #[test]
    fn frames_round_trip() {
        let up = |started| EngineEvent::Probed {
            probe: "b".into(),
            started: MonoTime(started),
            observation: ProbeObservation::up(Duration::from_micros(1234)),
        };
        let down = ProbeObservation::down(CauseKind::Timeout, "no answer");
        let inputs = [
            (at(2_592_000_000_000_000, 1_795_143_600_000), up(2_591_999_999_000_000)),
            // The wall clock was set back.
            (at(2_592_000_100_000_000, 1_795_143_500_000), EngineEvent::Tick),
            (
                at(2_592_000_100_000_000, 1_795_143_500_000),
                EngineEvent::Probed { probe: "a".into(), started: MonoTime(7), observation: down },
            ),
            (at(2_592_000_200_000_000, 1_795_143_500_100), up(2_592_000_300_000_000)),
        ];
        let start = at(2_592_000_000_000_000 - 5, 1_795_143_599_999);
        let mut writer = Writer::new(start);
        let probe_index = |name: &ProbeName| ["a", "b"].iter().position(|probe| *probe == name.as_str());
        for (now, event) in &inputs {
            writer.write_event(*now, event, probe_index);
        }
        writer.write_effects(&[EngineEffect::ProbeNow("a".into())]);
        writer.write_effects(&[]);
        let deferred = (at(2_592_000_200_000_001, 1_795_143_500_100), up(2_592_000_300_000_001));
        writer.write_deferred_event(deferred.0, &deferred.1, probe_index);
        let bytes = writer.take();
        let name = |index: usize| ["a", "b"].get(index).map(|name| (*name).into());
        let frames = read_frames(start, &bytes, name).expect("read");
        assert_eq!(frames.len(), 6);
        for (frame, (now, event)) in frames.iter().zip(inputs) {
            assert_eq!(*frame, RecordingFrame::Input(now, event));
        }
        assert_eq!(frames[4], RecordingFrame::Output(br#"[{"probe_now":"a"}]"#.to_vec()));
        assert_eq!(frames[5], RecordingFrame::TakenIn(deferred.0, deferred.1));
        assert!(read_frames(start, &[TAG_INGESTED; 100_000], name).is_err());
        for end in 1..bytes.len() {
            drop(read_frames(start, &bytes[..end], name));
        }
        assert!(read_frames(start, &[9], name).expect_err("no kind").contains("byte 0"));
        assert!(
            read_frames(start, &[TAG_PROBE_UP, 0, 0, 77, 0, 0], name).expect_err("no probe").contains("no probe 77")
        );
    }

    #[test]
    fn successful_observation_is_compact() {
        let mut writer = Writer::new(at(1_000_000_000_000, 1_795_143_600_000));
        let event = EngineEvent::Probed {
            probe: "a".into(),
            started: MonoTime(1_000_000_000_000),
            observation: ProbeObservation::up(Duration::from_micros(1500)),
        };
        writer.write_event(at(1_000_002_000_000, 1_795_143_600_002), &event, |_| Some(9_999));
        assert!(writer.buffered_len() <= 16, "{} bytes", writer.buffered_len());
    }
}
