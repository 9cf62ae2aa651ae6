//! Reads a server's replication stream as a replica would, and counts the writes in it.
//! <https://redis.io/docs/latest/commands/psync/>

use std::io;

use redis::cmd;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Take};

use crate::redis::client::{Stream, open_stream, read_address};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;

/// Maximum length of a reply line.
const MAX_LINE_BYTES: u64 = 1024;

pub(super) type Reader = BufReader<Box<dyn Stream>>;

/// A server's answer to `PSYNC`.
pub(super) enum Download {
    /// The commands after the requested offset. The stream does not end.
    Commands(Reader),
    /// All its data, in the RDB format.
    Snapshot(Take<Reader>),
}

pub(super) fn read_failure(error: io::Error) -> Failure {
    Failure::retryable(format!("redis: cannot read the replication stream: {error}"))
}

/// Requests the stream after an offset of a replication ID, or else a snapshot. The server sends a snapshot also if the
/// offset has left its backlog. The caller bounds the time.
pub(super) async fn request(url: &SecretText, after: Option<(&str, u64)>) -> Result<Download, Failure> {
    let address = read_address(url)?;
    let mut reader = BufReader::new(open_stream(&address).await?);
    if let Some(auth) = address.auth_command() {
        reader.write_all(&auth.get_packed_command()).await.map_err(read_failure)?;
        reader.flush().await.map_err(read_failure)?;
        if let Err(failure) = read_reply(&mut reader).await
            && !address.needs_no_password(&failure.reason)
        {
            return Err(failure);
        }
    }
    let mut psync = cmd("PSYNC");
    match after {
        Some((id, offset)) => psync.arg(id).arg(offset.saturating_add(1)),
        None => psync.arg("?").arg(-1),
    };
    reader.write_all(&psync.get_packed_command()).await.map_err(read_failure)?;
    reader.flush().await.map_err(read_failure)?;
    if read_reply(&mut reader).await?.starts_with("+CONTINUE") {
        return Ok(Download::Commands(reader));
    }
    // Without `REPLCONF capa eof`, the length comes first.
    let length = read_reply(&mut reader).await?.strip_prefix('$').and_then(|length| length.parse().ok());
    let length =
        length.ok_or_else(|| Failure::refused("redis: PSYNC was answered with neither commands nor a snapshot"))?;
    Ok(Download::Snapshot(reader.take(length)))
}

/// Reads one reply line. The server sends empty lines while it prepares a snapshot.
async fn read_reply(reader: &mut Reader) -> Result<String, Failure> {
    loop {
        let mut line = String::new();
        if (&mut *reader).take(MAX_LINE_BYTES).read_line(&mut line).await.map_err(read_failure)? == 0 {
            return Err(read_failure(io::ErrorKind::UnexpectedEof.into()));
        }
        match line.trim() {
            "" => {}
            // Sentinel has just made it a replica, or it is busy with its data.
            error if ["-NOMASTERLINK", "-LOADING", "-BUSY"].iter().any(|code| error.starts_with(code)) => {
                return Err(Failure::retryable(format!("redis: PSYNC: {}", &error[1..])));
            }
            error if error.starts_with('-') => return Err(Failure::refused(format!("redis: PSYNC: {}", &error[1..]))),
            reply => return Ok(reply.to_owned()),
        }
    }
}

/// The writes in a part of the replication stream.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Writes<'a> {
    pub(super) count: u64,
    /// The keys of those writes that delete one key. A key that expires appears as such a write.
    pub(super) deleted: Vec<&'a [u8]>,
    /// True if the stream selects a database other than 0.
    pub(super) has_other_databases: bool,
}

/// Counts the commands that change data. Returns `None` if `stream` is not a sequence of whole commands.
pub(super) fn parse_writes(mut stream: &[u8]) -> Option<Writes<'_>> {
    let mut writes = Writes::default();
    while !stream.is_empty() {
        let length = take_length(&mut stream, b'*')?;
        let mut head: [&[u8]; 2] = [b"", b""];
        for index in 0..length {
            let size = take_length(&mut stream, b'$')?;
            let (argument, rest) = stream.split_at_checked(size)?;
            stream = rest.strip_prefix(b"\r\n")?;
            if let Some(slot) = head.get_mut(index) {
                *slot = argument;
            }
        }
        let [name, key] = head;
        let is_any = |names: &[&str]| names.iter().any(|other| name.eq_ignore_ascii_case(other.as_bytes()));
        writes.has_other_databases |= is_any(&["SELECT"]) && key != b"0";
        if is_any(&["PING", "SELECT", "MULTI", "EXEC", "REPLCONF", "PUBLISH"]) || key.starts_with(b"failoverd:") {
            continue;
        }
        writes.count += 1;
        if is_any(&["DEL", "UNLINK"]) && length == 2 {
            writes.deleted.push(key);
        }
    }
    Some(writes)
}

/// Consumes a line such as `*3` or `$5`, and returns its number.
fn take_length(stream: &mut &[u8], marker: u8) -> Option<usize> {
    let (line, rest) = stream.split_at(memchr::memchr(b'\n', stream)? + 1);
    *stream = rest;
    std::str::from_utf8(line.strip_prefix(&[marker])?).ok()?.trim_end().parse().ok()
}

/// Fuzzing entry point: parses a part of a replication stream.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_stream(data: &[u8]) {
    let _writes = parse_writes(data);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_change_data_count() {
        let commands: [&[&str]; 6] = [
            &["ping"],
            &["SELECT", "0"],
            &["SET", "a", "x\r\n*1"],
            &["SET", "failoverd:fence:epoch", "3"],
            &["DEL", "b"],
            &["DEL", "c", "d"],
        ];
        let stream: Vec<u8> =
            commands.iter().flat_map(|words| redis::Cmd::new().arg(*words).get_packed_command()).collect();
        assert_eq!(parse_writes(&stream), Some(Writes { count: 3, deleted: vec![b"b"], has_other_databases: false }));
        assert_eq!(parse_writes(&stream[..stream.len() - 1]), None);
        assert_eq!(parse_writes(b"*1\r\n$18446744073709551615\r\n"), None);
    }
}
