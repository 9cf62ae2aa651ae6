//! The HTTP probe against curl, on seeded combinations of odd responses. Where curl gets a healthy response, the probe
//! is not down; where it gets 503, the probe is down. `CURL_SEED` selects other combinations.

use std::io::Write;

use anyhow::Result;
use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

use super::*;
use fleet::child::command;
use fleet::scratch_dir;

const CASES: usize = 300;

/// A SplitMix64 generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed >> 33) as usize % bound
    }

    /// Returns the first choice, which is the ordinary one, half of the time.
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[if self.below(2) == 0 { 0 } else { self.below(choices.len()) }].clone()
    }
}

fn document(random: &mut Random) -> Vec<u8> {
    let nested = format!("{}{}", "[".repeat(200), "]".repeat(200));
    let long = format!("\"{}\"", "x".repeat(70_000));
    let other =
        random.pick::<&[u8]>(&[b"1", b"1e999", b"\"\xe9\"", b"\"\\ud800\"", nested.as_bytes(), long.as_bytes()]);
    let (before, after) = random.pick(&[("", ""), ("\u{feff}", ""), ("\r\n ", "\n\n")]);
    [before.as_bytes(), b"{\"other\":", other, b",\"status\":\"pass\"}", after.as_bytes()].concat()
}

/// Returns the body with a content coding, and the header that names the coding.
fn compress(random: &mut Random, body: Vec<u8>) -> Result<(Vec<u8>, &'static str)> {
    let (mut output, level) = (Vec::new(), Compression::fast());
    let header = match random.pick(&[0, 1, 2, 3, 4]) {
        0 => return Ok((body, "")),
        1 => return Ok((body, "Content-Encoding: identity\r\n")),
        2 => GzEncoder::new(&mut output, level).write_all(&body).map(|()| "Content-Encoding: GZIP\r\n"),
        3 => ZlibEncoder::new(&mut output, level).write_all(&body).map(|()| "Content-Encoding: deflate\r\n"),
        _ => DeflateEncoder::new(&mut output, level).write_all(&body).map(|()| "Content-Encoding: deflate\r\n"),
    }?;
    Ok((output, header))
}

/// Returns the body with its framing, and the headers that describe the framing.
fn frame(random: &mut Random, body: Vec<u8>) -> (Vec<u8>, String) {
    let length = body.len();
    if random.below(3) > 0 {
        let headers = random.pick(&[
            format!("Content-Length: {length}\r\n"),
            String::new(),
            format!("content-length:{length} \r\n"),
            format!("Content-Length: +00{length}\r\n"),
            format!("Content-Length: {length}, {length}\r\n"),
            format!("Content-Length: {length} bytes\r\n"),
            format!("Content-Length: 1\r\nContent-Length: {length}\r\n"),
            format!("Content-Length: {length}\r\nTransfer-Encoding: identity\r\n"),
            format!("Content-Length: {}\r\n", length + 1),
            "Content-Length: 99999999999999999999999\r\n".to_owned(),
            "Content-Length: -1\r\n".to_owned(),
        ]);
        return ([&body, random.pick::<&[u8]>(&[b"", b"\r\nsurplus"])].concat(), headers);
    }
    let (suffix, line_end) = (random.pick(&["", ";a=b", " ", ";a=\"x y\""]), random.pick(&["\r\n", "\n"]));
    let mut chunked = Vec::new();
    for chunk in body.chunks(length / 5 + 1) {
        chunked
            .extend([format!("{:03X}{suffix}{line_end}", chunk.len()).as_bytes(), chunk, line_end.as_bytes()].concat());
    }
    chunked.extend(random.pick(&["0\r\n\r\n", "0\r\nExpires: 0\r\n\r\n", "000\n\n", "0\r\n", ""]).bytes());
    let coding = random.pick(&["chunked", "Chunked", "identity, chunked", "chunked\r\nContent-Length: 3"]);
    (chunked, format!("Transfer-Encoding: {coding}\r\n"))
}

fn odd_response(random: &mut Random) -> Result<Vec<u8>> {
    let document = document(random);
    let (body, coding) = compress(random, document)?;
    let (body, framing) = frame(random, body);
    let (many_interim, many_headers) = ("HTTP/1.1 102 Processing\r\n\r\n".repeat(20), "X-A: b\r\n".repeat(400));
    let interim = random.pick(&["", "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n", &many_interim]);
    let version = random.pick(&["HTTP/1.1", "HTTP/1.0", "HTTP/1.1 ", "http/1.1", "HTTP/2"]);
    let status = random.pick(&["200 OK", "200", "200 ", "200 Tr\u{e8}s bien", "200 O\x01K", "503 Busy", "503"]);
    // curl 7.88 takes any status for 200 if the version is in lower case.
    let version = if status.starts_with("503") { version.to_uppercase() } else { version.to_owned() };
    let long_header = format!("Set-Cookie: a={}\r\n", "b".repeat(80_000));
    let header = random.pick(&[
        "",
        "X-A: a;\r\n  b\r\n",
        "X-A: a\r\n\tb\r\n",
        "X-A : b\r\n",
        "X A: b\r\n",
        "X-A:\r\n",
        ": b\r\n",
        "X-A: \u{fc}\x7f\x01\r\n",
        "X-\u{fc}[0]: b\r\n",
        "no colon\r\n",
        &many_headers,
        &long_header,
    ]);
    let head = format!("{interim}{version} {status}\r\nConnection: close\r\n{header}{coding}{framing}\r\n");
    Ok([head.replace("\r\n", random.pick(&["\r\n", "\n"])).into_bytes(), body].concat())
}

/// Answers `GET /N` with the response of that number, in two pieces.
async fn serve(stream: TcpStream, responses: Arc<Vec<Vec<u8>>>) -> Option<()> {
    let (mut stream, mut request) = (BufReader::new(stream), String::new());
    while !request.ends_with("\r\n\r\n") {
        stream.read_line(&mut request).await.ok().filter(|length| *length > 0)?;
    }
    let number: usize = request.split(['/', ' ']).nth(2)?.parse().ok()?;
    let (first, second) = responses[number].split_at(number % responses[number].len());
    stream.write_all(first).await.ok()?;
    tokio::task::yield_now().await;
    stream.write_all(second).await.ok()
}

#[tokio::test]
async fn odd_response_that_curl_reads_is_up() -> Result<()> {
    let seed = std::env::var("CURL_SEED").map_or(Ok(1), |seed| seed.parse())?;
    let mut random = Random(seed);
    let responses = Arc::new((0..CASES).map(|_| odd_response(&mut random)).collect::<Result<Vec<_>>>()?);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, served) = (listener.local_addr()?, Arc::clone(&responses));
    let _server = AbortOnDropHandle::new(tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _best_effort = stream.set_nodelay(true);
            tokio::spawn(serve(stream, Arc::clone(&served)));
        }
    }));

    let dir = scratch_dir("curl")?;
    let mut curl = command("curl");
    curl.args(["-q", "-s", "--noproxy", "*", "--compressed", "-m", "20", "-w", "%{exitcode} %{http_code}\n", "-o"]);
    curl.arg(dir.path().join("#1")).arg(format!("http://{address}/[0-{}]", CASES - 1));
    let results = String::from_utf8(tokio::process::Command::from(curl).output().await?.stdout)?;
    assert_eq!(results.lines().count(), CASES, "{results}");

    let (mut healthy, mut differences) = (0, Vec::new());
    for (number, result) in results.lines().enumerate() {
        let body = std::fs::read(dir.path().join(number.to_string())).unwrap_or_default();
        let expected = match result {
            "0 200" if body.trim_ascii_end().ends_with(b"\"pass\"}") => Health::Up,
            "0 503" => Health::Down,
            _ => continue,
        };
        healthy += usize::from(expected == Health::Up);
        let url = format!("http://{address}/{number}");
        for http in [json!({ "url": url }), json!({ "url": url, "contains": "pass", "json": { "/status": "pass" } })] {
            let observation = observe(&build_probe(json!({ "http": http }))).await;
            if observation.health() != expected {
                let start = &responses[number][..responses[number].len().min(300)];
                differences.push(format!("{number}: curl {result}, {observation:?}: {}", start.escape_ascii()));
            }
        }
    }
    assert!(differences.is_empty(), "seed {seed}:\n{}", differences.join("\n"));
    assert!(healthy > CASES / 2, "curl read only {healthy} responses");
    Ok(())
}
