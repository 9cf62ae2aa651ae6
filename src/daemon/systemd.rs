//! Notifications to the service manager: ready, reloading, stopping and watchdog (sd_notify(3)).
//!
//! Outside systemd every call is a no-op. There is no background task: only the event loop's own heartbeat feeds the
//! watchdog, so the service manager restarts a daemon whose loop has stalled.

use std::ffi::OsStr;
use std::fmt::Write;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{AddressFamily, SendFlags, SocketAddrUnix, SocketFlags, SocketType, sendto, socket_with};
use sd_notify::NotifyState;

/// The connection to the service manager. Not `Clone`, because the one event loop owns it.
#[derive(Debug, Default)]
pub struct Systemd {
    socket: Option<NotifySocket>,
    watchdog: Option<Duration>,
    /// True once a send failure was logged, so that it is not logged at every heartbeat.
    has_warned: AtomicBool,
}

#[derive(Debug)]
struct NotifySocket {
    socket: OwnedFd,
    /// Passed with each message instead of connecting, because the manager may recreate its socket.
    address: SocketAddrUnix,
}

impl Systemd {
    /// Reads `NOTIFY_SOCKET`, `WATCHDOG_USEC` and `WATCHDOG_PID`. Without them, or with an unusable address (which is
    /// logged), every call is a no-op.
    pub fn from_env() -> Self {
        Self::new(std::env::var_os("NOTIFY_SOCKET").as_deref(), sd_notify::watchdog_enabled())
    }

    fn new(address: Option<&OsStr>, watchdog: Option<Duration>) -> Self {
        let socket = address.filter(|address| !address.is_empty()).and_then(|address| {
            NotifySocket::open(address)
                .inspect_err(|error| {
                    tracing::warn!(?address, %error, "NOTIFY_SOCKET cannot be used: systemd will not learn that the daemon is ready");
                })
                .ok()
        });
        let watchdog = watchdog.filter(|timeout| socket.is_some() && !timeout.is_zero());
        Self { socket, watchdog, has_warned: AtomicBool::new(false) }
    }

    /// Returns true if there is a service manager to notify.
    pub fn is_present(&self) -> bool {
        self.socket.is_some()
    }

    /// Reports that startup or a reload has finished.
    pub fn ready(&self, status: &str) {
        self.notify(&[NotifyState::Ready, NotifyState::Status(&one_line(status))]);
    }

    /// Sets the line shown by `systemctl status`.
    pub fn status(&self, text: &str) {
        self.notify(&[NotifyState::Status(&one_line(text))]);
    }

    /// Reports that a reload has started. [`Systemd::ready`] must follow, even if the new configuration is rejected.
    pub fn reloading(&self) {
        // With `Type=notify-reload` the manager needs the timestamp to distinguish this reload from an earlier one.
        match NotifyState::monotonic_usec_now() {
            Ok(now) => self.notify(&[NotifyState::Reloading, now]),
            Err(error) => tracing::warn!(%error, "the monotonic clock cannot be read"),
        }
    }

    /// Reports that the daemon is shutting down.
    pub fn stopping(&self, status: &str) {
        self.notify(&[NotifyState::Stopping, NotifyState::Status(&one_line(status))]);
    }

    /// Extends the startup or shutdown timeout, counted from now, so that a long replay or a running step is not
    /// mistaken for a hang.
    pub fn extend_timeout(&self, extra: Duration) {
        let microseconds = u32::try_from(extra.as_micros()).unwrap_or(u32::MAX);
        self.notify(&[NotifyState::ExtendTimeoutUsec(microseconds)]);
    }

    /// Returns the interval at which [`Systemd::feed`] must be called, which is half the manager's timeout. `None` if
    /// there is no watchdog.
    pub fn watchdog_interval(&self) -> Option<Duration> {
        self.watchdog.map(|timeout| timeout / 2)
    }

    /// Feeds the watchdog. Only the event loop may call this, never a separate timer; `&mut` enforces that.
    pub fn feed(&mut self) {
        if self.watchdog.is_some() {
            self.notify(&[NotifyState::Watchdog]);
        }
    }

    fn notify(&self, states: &[NotifyState<'_>]) {
        let Some(socket) = &self.socket else { return };
        let message = states.iter().fold(String::new(), |mut message, state| {
            let _ = writeln!(message, "{state}");
            message
        });
        match socket.send(message.as_bytes()) {
            Ok(()) => self.has_warned.store(false, Ordering::Relaxed),
            Err(error) if !self.has_warned.swap(true, Ordering::Relaxed) => {
                tracing::warn!(%error, "cannot notify the service manager");
            }
            Err(_) => {}
        }
    }
}

impl NotifySocket {
    fn open(address: &OsStr) -> Result<Self, Errno> {
        let address = match address.as_bytes() {
            [b'@', name @ ..] => SocketAddrUnix::new_abstract_name(name)?,
            [b'/', ..] => SocketAddrUnix::new(address)?,
            // `vsock:`, which virtual machines use to notify their host, is not supported.
            _ => return Err(Errno::AFNOSUPPORT),
        };
        let socket = socket_with(AddressFamily::UNIX, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
        Ok(Self { socket, address })
    }

    /// Never blocks, because a service manager that does not read must not stall the event loop.
    fn send(&self, message: &[u8]) -> Result<(), Errno> {
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        loop {
            match sendto(&self.socket, message, flags, &self.address) {
                Err(Errno::INTR) => {}
                // A datagram is sent completely or not at all.
                other => return other.map(drop),
            }
        }
    }
}

/// Replaces control characters. A line break would start another assignment, and a status may quote external text.
fn one_line(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    use super::*;

    fn receive(manager: &UnixDatagram) -> Vec<String> {
        let mut buffer = [0; 4096];
        manager.set_nonblocking(true).unwrap();
        let length = manager.recv(&mut buffer).expect("nothing was said");
        String::from_utf8(buffer[..length].to_vec()).unwrap().lines().map(str::to_owned).collect()
    }

    fn is_silent(manager: &UnixDatagram) -> bool {
        manager.set_nonblocking(true).unwrap();
        manager.recv(&mut [0; 16]).is_err()
    }

    #[test]
    fn lifecycle_states_are_sent() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        let mut systemd = Systemd::new(Some(path.as_os_str()), Some(Duration::from_secs(20)));
        assert!(systemd.is_present());
        systemd.ready("watching 7 probes");
        assert_eq!(receive(&manager), ["READY=1", "STATUS=watching 7 probes"]);
        systemd.status("incident INC-1\nSTOPPING=1");
        assert_eq!(receive(&manager), ["STATUS=incident INC-1 STOPPING=1"]);
        let before = monotonic_micros();
        systemd.reloading();
        let lines = receive(&manager);
        let at: i128 = lines[1].strip_prefix("MONOTONIC_USEC=").unwrap().parse().unwrap();
        assert_eq!(lines[0], "RELOADING=1");
        assert!(before <= at && at <= monotonic_micros(), "{before} {at}");
        systemd.stopping("leaving");
        assert_eq!(receive(&manager), ["STOPPING=1", "STATUS=leaving"]);
        systemd.extend_timeout(Duration::from_millis(1500));
        assert_eq!(receive(&manager), ["EXTEND_TIMEOUT_USEC=1500000"]);
        assert_eq!(systemd.watchdog_interval(), Some(Duration::from_secs(10)));
        systemd.feed();
        assert_eq!(receive(&manager), ["WATCHDOG=1"]);
    }

    fn monotonic_micros() -> i128 {
        match NotifyState::monotonic_usec_now().unwrap() {
            NotifyState::MonotonicUsec(now) => now,
            _ => unreachable!(),
        }
    }

    #[test]
    fn recreated_socket_is_reached() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        drop(UnixDatagram::bind(&path).unwrap());
        let systemd = Systemd::new(Some(path.as_os_str()), None);
        systemd.status("nobody listens");
        std::fs::remove_file(&path).unwrap();
        let manager = UnixDatagram::bind(&path).unwrap();
        systemd.status("now");
        assert_eq!(receive(&manager), ["STATUS=now"]);
    }

    #[test]
    fn abstract_socket_is_supported() {
        let name = format!("failoverd-test-{}", std::process::id());
        let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
        Systemd::new(Some(OsStr::new(&format!("@{name}"))), None).status("here");
        assert_eq!(receive(&manager), ["STATUS=here"]);
    }

    #[test]
    fn unresponsive_manager_does_not_block() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        let mut systemd = Systemd::new(Some(path.as_os_str()), Some(Duration::from_secs(2)));
        // The manager reads only afterwards, so a send that waited for it would never return.
        (0..5000).for_each(|_| systemd.feed());
        manager.set_nonblocking(true).unwrap();
        let received = std::iter::from_fn(|| manager.recv(&mut [0; 64]).ok()).count();
        assert!((1..5000).contains(&received), "its queue was not full: {received}");
    }

    #[test]
    fn calls_are_no_ops_without_a_manager() {
        for address in [None, Some(OsStr::new("")), Some(OsStr::new("vsock:2:1234")), Some(OsStr::new("relative"))] {
            let mut systemd = Systemd::new(address, Some(Duration::from_secs(2)));
            assert!(!systemd.is_present());
            assert_eq!(systemd.watchdog_interval(), None);
            systemd.ready("");
            systemd.feed();
        }
    }

    #[test]
    fn feed_is_a_no_op_without_a_watchdog() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        for watchdog in [None, Some(Duration::ZERO)] {
            let mut systemd = Systemd::new(Some(path.as_os_str()), watchdog);
            assert_eq!(systemd.watchdog_interval(), None);
            systemd.feed();
            assert!(is_silent(&manager));
        }
    }
}
