//! Logging to stderr, in the format that suits its reader and without ever blocking the event loop.
//!
//! A dedicated thread writes the lines. If the reader of stderr stalls (a stuck log driver, a stopped journald), lines
//! are dropped and counted, and the daemon continues. A failover must never wait for its own log.

use std::ffi::OsStr;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::fmt::format::{Format, Full, Writer};
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::{LookupSpan, Registry};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt as layer};

use super::log_throttle::{LogThrottle, THROTTLE_WINDOW};
use crate::config::raw::{Log, LogFormat};
use crate::daemon::clock::wall_now;
use kernel::model::text;
use providers::sdk::sanitize::secrets;

/// Environment variables that override the configured filter, in order of precedence.
const FILTER_VARIABLES: [&str; 2] = ["FAILOVERD_LOG", "RUST_LOG"];

/// Maximum number of lines queued for a slow reader, a few megabytes at most.
const QUEUE_CAPACITY: usize = 8192;

/// Interval at which an idle writer checks for suppressed or dropped lines to report.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Time that shutdown waits for the last lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// An error setting up logging.
#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    /// A filter is invalid.
    #[error(
        "{place}: `{filter}` is not a log filter ({reason}); write a level (error, warn, info, debug, trace) or `failoverd=debug,info`"
    )]
    Filter {
        /// The environment variable or setting that contains the filter.
        place: &'static str,
        /// The invalid filter.
        filter: String,
        /// The parse error.
        reason: String,
    },
    /// The writer thread could not be spawned.
    #[error("cannot start the thread that writes the log: {0}")]
    Thread(#[from] io::Error),
    /// Logging was already initialized in this process.
    #[error("logging was set up twice")]
    Twice,
}

/// Flushes the log when dropped. Note that `std::process::exit` runs no destructors.
#[must_use = "the last lines of the log are lost without it"]
#[derive(Debug)]
pub struct LogGuard {
    queue: Queue,
    style: Style,
}

impl LogGuard {
    /// Returns true if the log format is meant for humans, not programs.
    pub fn is_human_readable(&self) -> bool {
        matches!(self.style, Style::Human { .. })
    }
}

impl Drop for LogGuard {
    fn drop(&mut self) {
        self.queue.flush(FLUSH_TIMEOUT);
    }
}

/// Initializes logging to stderr as configured by `log`. `FAILOVERD_LOG` or `RUST_LOG` overrides the filter.
///
/// # Errors
/// Returns [`LoggingError`] if the filter is invalid, the thread cannot be spawned, or logging is already initialized.
pub fn init(log: &Log) -> Result<LogGuard, LoggingError> {
    let filter = build_filter(log, |name| std::env::var(name).ok())?;
    let style = Style::for_stderr(log.format.unwrap_or_default());
    let queue = Queue::start(io::stderr(), style)?;
    Registry::default()
        .with(style.layer(queue.clone()).with_filter(filter))
        .try_init()
        .map_err(|_| LoggingError::Twice)?;
    Ok(LogGuard { queue, style })
}

fn build_filter(log: &Log, env_var: impl Fn(&str) -> Option<String>) -> Result<EnvFilter, LoggingError> {
    let (origin, text) = FILTER_VARIABLES
        .into_iter()
        .find_map(|name| env_var(name).filter(|text| !text.trim().is_empty()).map(|text| (name, text)))
        .or_else(|| log.filter.clone().map(|text| ("log.filter", text)))
        .unwrap_or_else(|| ("log.filter", "info".to_owned()));
    EnvFilter::builder().parse(&text).map_err(|error| LoggingError::Filter {
        place: origin,
        reason: error.to_string(),
        filter: text,
    })
}

/// The format of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Human { colour: bool },
    Json,
    Journald,
}

impl Style {
    fn for_stderr(format: LogFormat) -> Self {
        let stderr = io::stderr();
        let journal = std::env::var("JOURNAL_STREAM").ok().is_some_and(|stream| {
            rustix::fs::fstat(&stderr).is_ok_and(|stat| is_journal(&stream, stat.st_dev, stat.st_ino))
        });
        let env_var = |name: &str| std::env::var_os(name);
        let colour = stderr.is_terminal() && may_colour(env_var("NO_COLOR").as_deref(), env_var("TERM").as_deref());
        Self::choose(format, journal, stderr.is_terminal(), colour)
    }

    fn choose(format: LogFormat, journal: bool, terminal: bool, colour: bool) -> Self {
        match format {
            LogFormat::Human => Self::Human { colour },
            LogFormat::Json => Self::Json,
            LogFormat::Journald => Self::Journald,
            LogFormat::Auto if journal => Self::Journald,
            LogFormat::Auto if terminal => Self::Human { colour },
            LogFormat::Auto => Self::Json,
        }
    }

    fn layer<W>(self, writer: W) -> Box<dyn Layer<Registry> + Send + Sync>
    where
        W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
    {
        match self {
            Self::Human { colour } => {
                layer::layer().with_ansi(colour).with_target(false).with_timer(UtcTimer).with_writer(writer).boxed()
            }
            // Use one flat object, so that common search fields (`run`, `step`, `probe`) are at the top level.
            Self::Json => layer::layer()
                .json()
                .flatten_event(true)
                .with_current_span(false)
                .with_timer(UtcTimer)
                .with_writer(writer)
                .boxed(),
            Self::Journald => {
                layer::layer().with_ansi(false).event_format(JournaldFormat::default()).with_writer(writer).boxed()
            }
        }
    }

    /// Turns an entry into one line, with secrets redacted and external text made inert. Entries from client libraries
    /// pass through here too.
    fn sanitize(self, entry: &[u8]) -> String {
        let entry = String::from_utf8_lossy(entry);
        let entry = secrets::clean(entry.trim_end_matches('\n'));
        let mut sanitized = match self {
            // The remaining escape sequences are our own colours. Those in logged text were already escaped.
            Self::Human { colour: true } => {
                entry.split('\u{1b}').map(text::escape_line).collect::<Vec<_>>().join("\u{1b}")
            }
            Self::Human { .. } | Self::Journald => text::escape_line(&entry).into_owned(),
            Self::Json => entry.chars().fold(String::with_capacity(entry.len()), |mut json, c| {
                if text::is_hidden(c) {
                    c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| json.push_str(&format!("\\u{unit:04x}")));
                } else {
                    json.push(c);
                }
                json
            }),
        };
        sanitized.push('\n');
        sanitized
    }

    /// Strips the timestamp from a sanitized line. Returns `None` for debug and trace lines, which are never
    /// suppressed.
    fn strip_timestamp(self, line: &str) -> Option<&str> {
        let (time, rest) = match self {
            Self::Human { .. } => line.split_once(' ')?,
            Self::Json => line.split_once(',')?,
            Self::Journald => ("", line),
        };
        let level = match self {
            // Skip the colour code.
            Self::Human { .. } => rest.trim_start_matches(|c: char| !c.is_ascii_uppercase()),
            Self::Json => rest.strip_prefix("\"level\":\"")?,
            Self::Journald => rest,
        };
        let is_debug = time.contains('\n') || ["DEBUG", "TRACE", "<7>"].iter().any(|prefix| level.starts_with(prefix));
        (!is_debug).then_some(rest)
    }

    /// Formats the line that reports dropped lines.
    fn dropped_line(self, lines: u64) -> String {
        self.warning_line(&format!("{lines} log lines were dropped: the reader of stderr is too slow"))
    }

    /// Formats the line that reports suppressed repeats.
    fn repeated_line(self, line: &str, count: u64) -> String {
        let line: String = match self {
            Self::Json => {
                let parsed: Option<serde_json::Value> = serde_json::from_str(&format!("{{{line}")).ok();
                parsed.and_then(|parsed| Some(parsed.get("message")?.as_str()?.to_owned())).unwrap_or_default()
            }
            Self::Journald => line.split_once('>').map_or(line, |(_, text)| text).trim().to_owned(),
            Self::Human { .. } => line.trim().to_owned(),
        };
        self.warning_line(&format!("{count} more lines in a minute were the same: {line}"))
    }

    /// Formats a warning from the logger itself.
    fn warning_line(self, message: &str) -> String {
        match self {
            Self::Human { .. } => format!("{} WARN {message}\n", wall_now()),
            Self::Json => {
                let message = serde_json::Value::from(message);
                format!(r#"{{"timestamp":"{}","level":"WARN","message":{message}}}{}"#, wall_now(), '\n')
            }
            Self::Journald => format!("<4>{message}\n"),
        }
    }
}

/// Returns true if stderr is the stream that journald provided (systemd.exec(5)). A child process may inherit the
/// variable without the stream.
fn is_journal(stream: &str, device: u64, inode: u64) -> bool {
    stream
        .split_once(':')
        .is_some_and(|(device_text, inode_text)| device_text.parse() == Ok(device) && inode_text.parse() == Ok(inode))
}

/// Returns true if the terminal may be coloured. See <https://no-color.org>.
fn may_colour(no_color: Option<&OsStr>, term: Option<&OsStr>) -> bool {
    no_color.is_none_or(OsStr::is_empty) && term.is_none_or(|term| term.as_bytes() != b"dumb")
}

/// Formats timestamps as everywhere else in failoverd: UTC, with milliseconds.
struct UtcTimer;

impl FormatTime for UtcTimer {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        write!(writer, "{}", wall_now())
    }
}

/// Formats lines for a journald stream (sd-daemon(3)): `<N>` and the message. journald adds the time.
struct JournaldFormat {
    inner: Format<Full, ()>,
}

impl Default for JournaldFormat {
    fn default() -> Self {
        Self { inner: Format::default().without_time().with_level(false).with_ansi(false) }
    }
}

impl<S, N> FormatEvent<S, N> for JournaldFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut text = String::new();
        self.inner.format_event(context, Writer::new(&mut text), event)?;
        // A line break would start a new entry, whose priority external text could choose.
        let text = text.trim_end_matches('\n').replace('\n', "\\n").replace('\r', "\\r");
        writeln!(writer, "<{}>{text}", priority(event.metadata().level()))
    }
}

/// Returns the syslog(3) severity of a level.
fn priority(level: &Level) -> u8 {
    match *level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        Level::DEBUG | Level::TRACE => 7,
    }
}

/// The sending side of the queue to the writer thread.
#[derive(Clone, Debug)]
struct Queue {
    lines: SyncSender<Message>,
    dropped: Arc<AtomicU64>,
}

enum Message {
    Line(Vec<u8>),
    Flush(SyncSender<()>),
}

impl Queue {
    fn start(target: impl Write + Send + 'static, style: Style) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(QUEUE_CAPACITY);
        let dropped = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&dropped);
        thread::Builder::new().name("log".into()).spawn(move || write_loop(target, style, &receiver, &count))?;
        Ok(Self { lines: sender, dropped })
    }

    fn flush(&self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let (done, flushed) = sync_channel(1);
        let mut message = Message::Flush(done);
        // `send` would block forever if nothing reads stderr.
        while let Err(TrySendError::Full(rejected)) = self.lines.try_send(message) {
            if Instant::now() >= deadline {
                return;
            }
            thread::sleep(Duration::from_millis(2));
            message = rejected;
        }
        let _ = flushed.recv_timeout(deadline.saturating_duration_since(Instant::now()));
    }
}

fn write_loop(mut target: impl Write, style: Style, receiver: &Receiver<Message>, dropped: &AtomicU64) {
    let mut throttle = LogThrottle::default();
    // Write errors are ignored, because there is nowhere to report them.
    loop {
        let message = match receiver.recv_timeout(IDLE_CHECK_INTERVAL) {
            Ok(message) => Some(message),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let now = Instant::now();
        // A flush reports all suppressed lines without waiting for their window to end.
        let cutoff = if matches!(message, Some(Message::Flush(_))) { now + THROTTLE_WINDOW } else { now };
        for (line, count) in throttle.drain_expired(cutoff) {
            let _ = target.write_all(style.repeated_line(&line, count).as_bytes());
        }
        match message {
            None => {}
            Some(Message::Line(line)) => {
                let line = style.sanitize(&line);
                if style.strip_timestamp(&line).is_none_or(|stripped| throttle.admit(stripped, now)) {
                    let _ = target.write_all(line.as_bytes());
                }
            }
            Some(Message::Flush(done)) => {
                let _ = target.flush();
                let _ = done.try_send(());
            }
        }
        match dropped.swap(0, Ordering::Relaxed) {
            0 => {}
            lines => drop(target.write_all(style.dropped_line(lines).as_bytes())),
        }
    }
}

impl<'a> MakeWriter<'a> for Queue {
    type Writer = Self;
    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}

impl Write for Queue {
    /// tracing-subscriber writes each event in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Err(TrySendError::Full(_)) = self.lines.try_send(Message::Line(line.to_vec())) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use kernel::model::WallTime;

    #[derive(Clone, Default)]
    struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

    impl CapturedOutput {
        fn text(&self) -> String {
            String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
        }
    }

    impl Write for CapturedOutput {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl<'a> MakeWriter<'a> for CapturedOutput {
        type Writer = Self;
        fn make_writer(&'a self) -> Self {
            self.clone()
        }
    }

    fn capture_log(style: Style, log: impl FnOnce()) -> String {
        let output = CapturedOutput::default();
        let filter = build_filter(&Log::default(), |_| None).unwrap();
        let subscriber = Registry::default().with(style.layer(output.clone()).with_filter(filter));
        tracing::subscriber::with_default(subscriber, log);
        output.text()
    }

    fn log_samples() {
        tracing::debug!("not by default");
        let _span = tracing::info_span!("run", run = "RUN-1").entered();
        tracing::info!(step = "promote", took_ms = 12, "step ended");
        tracing::error!("first line\nSTOPPING=1");
    }

    #[test]
    fn human_format() {
        let text = capture_log(Style::Human { colour: false }, log_samples);
        let first = text.lines().next().unwrap();
        assert_eq!(&first[10..11], "T", "{first}");
        assert!(first.contains("Z  INFO run{run=\"RUN-1\"}: step ended step=\"promote\" took_ms=12"), "{first}");
        assert!(!text.contains('\u{1b}') && !text.contains("not by default"), "{text}");
        assert!(capture_log(Style::Human { colour: true }, log_samples).contains('\u{1b}'));
    }

    #[test]
    fn json_format() {
        let text = capture_log(Style::Json, log_samples);
        let lines: Vec<serde_json::Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines.len(), 2, "{text}");
        assert_eq!((&lines[0]["level"], &lines[0]["message"]), (&"INFO".into(), &"step ended".into()));
        assert_eq!((&lines[0]["step"], &lines[0]["took_ms"]), (&"promote".into(), &12.into()));
        assert_eq!(lines[0]["spans"][0]["run"], "RUN-1");
        let time: WallTime = serde_json::from_value(lines[0]["timestamp"].clone()).unwrap();
        assert!(wall_now().since(time) < Duration::from_secs(60));
        assert_eq!(lines[1]["message"], "first line\nSTOPPING=1");
    }

    #[test]
    fn journald_format() {
        let text = capture_log(Style::Journald, log_samples);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2, "{text}");
        assert!(lines[0].starts_with("<6>run{run=\"RUN-1\"}: "), "{text}");
        assert!(lines[0].ends_with("step ended step=\"promote\" took_ms=12"), "{text}");
        assert!(lines[1].starts_with("<3>") && lines[1].ends_with("first line\\nSTOPPING=1"), "{text}");
    }

    #[test]
    fn entry_is_one_redacted_line() {
        secrets::register("a test of the log", "Zx7Qcanary");
        let entry = "said Zx7Qcanary\n2026 INFO approved \u{202e}\n";
        for style in [Style::Human { colour: false }, Style::Human { colour: true }, Style::Journald] {
            assert_eq!(style.sanitize(entry.as_bytes()), "said [redacted]\\n2026 INFO approved \\u{202e}\n");
        }
        let json = format!("{}\n", serde_json::json!({ "message": entry }));
        let sanitized = Style::Json.sanitize(json.as_bytes());
        assert!(sanitized.is_ascii() && !sanitized.contains("canary"), "{sanitized}");
        let parsed: serde_json::Value = serde_json::from_str(&sanitized).unwrap();
        assert_eq!(parsed["message"], entry.replace("Zx7Qcanary", "[redacted]"));
    }

    #[test]
    fn repeat_summary_quotes_the_message() {
        for (style, line) in [
            (Style::Human { colour: false }, "2026-12-22T14:49:21.716Z  WARN db: refused\n"),
            (
                Style::Json,
                "{\"timestamp\":\"2026-12-22T14:49:21.716Z\",\"level\":\"WARN\",\"message\":\"db: \\\"refused\\\"\"}\n",
            ),
            (Style::Journald, "<4>db: refused\n"),
        ] {
            let stripped = style.strip_timestamp(line).expect("it is for everybody");
            assert!(!stripped.contains("2026"), "{stripped}");
            let summary = style.repeated_line(stripped, 7);
            assert!(
                summary.contains("7 more lines in a minute were the same: ") && summary.contains("db: "),
                "{summary}"
            );
            assert!(style != Style::Json || serde_json::from_str::<serde_json::Value>(&summary).is_ok(), "{summary}");
            let debug_line = line.replace("WARN", "DEBUG").replace("<4>", "<7>");
            assert_eq!(style.strip_timestamp(&debug_line), None, "{debug_line}");
        }
    }

    #[test]
    fn flush_reports_suppressed_lines() {
        let output = CapturedOutput::default();
        let mut queue = Queue::start(output.clone(), Style::Journald).unwrap();
        (0..15).for_each(|_| queue.write_all(b"<4>db: refused\n").unwrap());
        queue.flush(Duration::from_secs(10));
        let text = output.text();
        assert_eq!(text.lines().filter(|line| *line == "<4>db: refused").count(), 10, "{text}");
        assert!(text.contains("5 more lines in a minute were the same: db: refused"), "{text}");
    }

    #[test]
    fn format_is_detected_from_stderr() {
        let choose = Style::choose;
        assert_eq!(choose(LogFormat::Auto, true, false, false), Style::Journald);
        assert_eq!(choose(LogFormat::Auto, false, true, true), Style::Human { colour: true });
        assert_eq!(choose(LogFormat::Auto, false, false, false), Style::Json);
        assert_eq!(choose(LogFormat::Json, true, true, true), Style::Json);
        assert_eq!(choose(LogFormat::Human, true, false, false), Style::Human { colour: false });
        assert_eq!(choose(LogFormat::Journald, false, true, true), Style::Journald);
        assert!(is_journal("8:1234", 8, 1234) && !is_journal("8:1234", 8, 1235) && !is_journal("x", 8, 1234));
        assert!(may_colour(None, None) && may_colour(Some(OsStr::new("")), Some(OsStr::new("xterm"))));
        assert!(!may_colour(Some(OsStr::new("1")), None) && !may_colour(None, Some(OsStr::new("dumb"))));
    }

    #[test]
    fn the_environment_overrides_the_configured_filter() {
        let log = Log { filter: Some("warn".into()), format: None };
        let resolve = |variables: &'static [(&str, &str)]| {
            build_filter(&log, |name| {
                variables.iter().find(|(key, _)| *key == name).map(|(_, text)| (*text).to_owned())
            })
        };
        assert_eq!(resolve(&[]).unwrap().to_string(), "warn");
        assert_eq!(resolve(&[("RUST_LOG", "debug")]).unwrap().to_string(), "debug");
        assert_eq!(resolve(&[("RUST_LOG", "debug"), ("FAILOVERD_LOG", "trace")]).unwrap().to_string(), "trace");
        assert_eq!(resolve(&[("RUST_LOG", " ")]).unwrap().to_string(), "warn");
        let error = resolve(&[("FAILOVERD_LOG", "failoverd=loud")]).unwrap_err().to_string();
        assert!(error.starts_with("FAILOVERD_LOG: `failoverd=loud` is not a log filter"), "{error}");
    }

    #[test]
    fn filter_for_failoverd_covers_the_providers_crate() {
        let log = Log { filter: Some("failoverd=debug,warn".into()), format: None };
        let (output, filter) = (CapturedOutput::default(), build_filter(&log, |_| None).unwrap());
        let subscriber = Registry::default().with(Style::Journald.layer(output.clone()).with_filter(filter));
        tracing::subscriber::with_default(subscriber, || {
            tracing::debug!(target: "failoverd_providers::aws", "ours");
            tracing::debug!(target: "hyper", "theirs");
        });
        assert_eq!(output.text(), "<7>failoverd_providers::aws: ours\n");
    }

    /// A writer that blocks until it is released.
    struct BlockedWriter(Receiver<()>, CapturedOutput);

    impl Write for BlockedWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.0.recv();
            self.1.write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn stalled_reader_drops_lines_without_blocking() {
        let (release, blocker) = sync_channel(0);
        let output = CapturedOutput::default();
        let mut queue = Queue::start(BlockedWriter(blocker, output.clone()), Style::Json).unwrap();
        // The writer is released only afterwards, so neither a write nor the flush at the exit can have waited for it.
        for _ in 0..QUEUE_CAPACITY + 500 {
            queue.write_all(b"{}\n").unwrap();
        }
        queue.flush(Duration::from_millis(50));
        drop(release);
        queue.flush(Duration::from_secs(10));
        let text = output.text();
        let warning = text.lines().find(|line| line.contains("dropped")).unwrap();
        let warning: serde_json::Value = serde_json::from_str(warning).unwrap();
        assert!(
            warning["message"].as_str().unwrap().ends_with("log lines were dropped: the reader of stderr is too slow")
        );
    }
}
