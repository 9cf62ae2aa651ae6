//! What the agent does without a request: it arms the start guard, resumes a primary that nobody has replaced, and
//! fences a primary that is cut off.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::archive::Handover;
use super::clean_restart::{CleanRestart, is_stopping};
use super::isolation::{Isolation, MAX_SILENCE};
use super::lineage::check_not_behind;
use super::own_lines::{self, OwnLines};
use super::peers::{Peers, Role};
use super::role_settings::RoleSettings;
use super::server::{LocalServer, QUERY_TIMEOUT, action_context, to_failure};
use super::state::{AgentState, DaemonMode, StateFile};
use super::synchronous::{self, Release};
use super::{stored_address, synchronized_slots};
use crate::postgres::agent::protocol::{FenceState, ServerState};
use crate::postgres::client::{Session, connect_unless_silent};
use crate::postgres::configuration::{alter_system, lines, recovery};
use crate::postgres::replication::synchronous::StandbyNames;

use crate::sdk::clients::Failure;
use crate::sdk::sync::lock;

/// A standby that leaves while a heartbeat is this recent was not lost together with the daemon.
const FRESH_HEARTBEAT: Duration = Duration::from_millis(250);

/// A daemon that starts says `alert-only` until it has read its mode, so that counts only after this long.
const DISARM_DELAY: Duration = Duration::from_secs(3);
/// Interval at which a standby asks its primary whether commits wait for it.
const LEARN_INTERVAL: Duration = Duration::from_secs(2);

/// Checks the local server periodically.
pub(super) struct Monitor<'a> {
    server: &'a LocalServer,
    state: &'a StateFile,
    last_heartbeat: &'a Mutex<Instant>,
    session: Option<Session>,
    /// The last time that a peer answered as a standby.
    last_peer_contact: Instant,
    /// The last time that a standby streamed from the server.
    last_streaming: Option<Instant>,
    /// The most standbys that have streamed at once since the last heartbeat.
    standbys: usize,
    /// The last time that a daemon was not known to be in mode `alert-only`.
    last_armed: Instant,
    last_learned: Option<Instant>,
    /// True if the primary of this standby has let the agent in when it last tried.
    has_primary_answered: bool,
    settings: RoleSettings<'a>,
    own_lines: OwnLines<'a>,
    /// The last time that the stored address was compared with `postgres.peers`, and why it could not follow that.
    last_renewal: Option<(Instant, Result<(), Failure>)>,
    release: Release<'a>,
    archive: Handover<'a>,
    isolation: Isolation,
    restart: &'a CleanRestart,
    /// The last message that was logged, so that it is not repeated.
    last_message: String,
}

impl<'a> Monitor<'a> {
    pub(super) fn new(
        server: &'a LocalServer,
        state: &'a StateFile,
        last_heartbeat: &'a Mutex<Instant>,
        release: Release<'a>,
        restart: &'a CleanRestart,
    ) -> Self {
        let (last_peer_contact, last_message) = (Instant::now(), String::new());
        Self {
            server,
            state,
            last_heartbeat,
            session: None,
            last_peer_contact,
            last_streaming: None,
            standbys: 0,
            last_armed: Instant::now(),
            last_learned: None,
            has_primary_answered: false,
            settings: RoleSettings::new(server, state),
            own_lines: OwnLines::new(server, state),
            last_renewal: None,
            release,
            archive: Handover::new(server, state),
            isolation: Isolation::default(),
            restart,
            last_message,
        }
    }

    pub(super) async fn check(&mut self) {
        let observed = self.server.observe(&mut self.session).await;
        let session = self.session.take();
        let has_other_role = matches!(observed, ServerState::Primary { read_only: true } | ServerState::Standby { .. });
        if has_other_role || !self.may_go_on_alone() {
            self.isolation.end();
        }
        let tidied = match &session {
            _ if self.state.get().is_resuming || is_stopping(self.server) => Ok(()),
            Some(session) => self.own_lines.check(session, &observed).await,
            None if self.state.get().fence.is_none() => self.own_lines.restart_after_failed_recovery(&observed).await,
            None => Ok(()),
        };
        let result = match (&observed, &session) {
            _ if self.state.get().is_resuming => self.finish_restart(&observed).await,
            (_, Some(_)) if is_stopping(self.server) => Ok(()),
            (_, Some(session)) if self.state.get().is_held_by_settings => self.check_hold(session, &observed).await,
            (ServerState::Primary { read_only: false }, Some(session)) => self.check_primary(session).await,
            (ServerState::Primary { read_only: true }, Some(session))
                if self.state.get().fence == Some(FenceState::SelfImposed) =>
            {
                self.resume_if_confirmed(session, &observed).await
            }
            (ServerState::Held, Some(session)) => self.resume_if_confirmed(session, &observed).await,
            (ServerState::Standby { source }, Some(session)) => self.check_standby(session, source.as_deref()).await,
            // The server may only be too busy to answer, and still commit.
            (ServerState::Unresponsive { .. }, _) if self.server.is_guarded() => self.fence_if_isolated(None).await,
            _ => Ok(()),
        };
        self.session = session;
        let message =
            result.and(tidied).map_or_else(|failure| format!("{observed}: {failure}"), |()| observed.to_string());
        if message != self.last_message {
            tracing::info!("{message}");
            self.last_message = message;
        }
    }

    /// Guards and starts a server whose agent died while restarting it. Nobody knows how long ago that was, so a stopped
    /// one comes up held.
    async fn finish_restart(&self, observed: &ServerState) -> Result<(), Failure> {
        let result = match observed {
            // It is still starting or stopping.
            ServerState::Unresponsive { .. } => return Ok(()),
            ServerState::Stopped => {
                self.server.guard()?;
                self.server.start_held().await
            }
            _ => self.server.guard(),
        };
        self.state.update(|state| state.is_resuming = false);
        result
    }

    /// Ends the hold of a clean restart, or turns it into the usual guard.
    async fn check_hold(&mut self, session: &Session, observed: &ServerState) -> Result<(), Failure> {
        let state = self.state.get();
        match observed {
            ServerState::Primary { read_only: true } if state.fence.is_none() => {
                return self.resume_if_confirmed(session, observed).await;
            }
            // Its role was confirmed, or it had read its settings before they changed.
            ServerState::Primary { read_only: false } if state.fence.is_none() => {
                self.server.lift_read_only(self.epoch()).await?;
                self.guard_again(session).await?;
            }
            ServerState::Primary { .. } if state.fence == Some(FenceState::Superseded) => {
                self.server.restart_held().await?;
            }
            // It had read the signal before that was removed, and needs it to leave its recovery.
            ServerState::Held | ServerState::Standby { source: None } if state.fence.is_none() => {
                self.server.guard()?;
                self.state.update(|state| state.fence = Some(FenceState::SelfImposed));
            }
            _ => {}
        }
        self.end_hold(session).await
    }

    /// Puts the start guard back in place of a hold. The server may be restarted again before the next check.
    async fn guard_again(&self, session: &Session) -> Result<(), Failure> {
        let names = StandbyNames::fetch(session, Instant::now() + QUERY_TIMEOUT).await?;
        self.server.guard()?;
        self.restart.record_primary(&names, true);
        Ok(())
    }

    async fn end_hold(&self, session: &Session) -> Result<(), Failure> {
        self.server.edit(|configuration| configuration.delete(lines::HELD))?;
        session.query("SELECT pg_reload_conf()", Instant::now() + QUERY_TIMEOUT).await.ok();
        self.state.update(|state| state.is_held_by_settings = false);
        Ok(())
    }

    async fn check_standby(&mut self, session: &Session, source: Option<&str>) -> Result<(), Failure> {
        (self.last_streaming, self.last_armed) = (None, Instant::now());
        self.state.update(|state| (state.fence, state.was_standby) = (None, true));
        if let Some(source) = source
            && self.last_learned.is_none_or(|at| at.elapsed() > LEARN_INTERVAL)
        {
            self.has_primary_answered = self.learn_from(source, session).await;
            self.last_learned = Some(Instant::now());
        }
        let adjusted = if source.is_some() && self.has_primary_answered {
            self.settings.follow(session).await
        } else {
            self.settings.expect_promotion(session).await
        };
        adjusted.and(self.renew_address(session).await)
    }

    async fn renew_address(&mut self, session: &Session) -> Result<(), Failure> {
        if let Some((_, result)) = self.last_renewal.as_ref().filter(|(at, _)| at.elapsed() < LEARN_INTERVAL) {
            return result.clone();
        }
        let result = stored_address::renew(self.server, self.state, session).await;
        self.last_renewal = Some((Instant::now(), result.clone()));
        result
    }

    /// Records what this standby must know to take over. Returns false if its primary cannot be asked, which readiness
    /// reports.
    async fn learn_from(&mut self, source: &str, session: &Session) -> bool {
        let Some(url) = self.server.settings.peers.get(source) else { return false };
        let Ok(primary) = connect_unless_silent(url, QUERY_TIMEOUT).await else { return false };
        let _unknown = tokio::join!(
            synchronous::learn(self.state, session, &primary),
            synchronized_slots::learn(self.state, &primary),
            own_lines::learn_limits(self.server, self.state, &primary),
            self.archive.follow(source, &primary)
        );
        true
    }

    async fn check_primary(&mut self, session: &Session) -> Result<(), Failure> {
        // The server was promoted, or a person has lifted the fence.
        self.state.update(AgentState::reset_for_primary);
        let settled = self.settings.lead(session).await;
        let armed = self.arm(session).await.and(self.archive.lead(session).await).and(settled);
        if self.may_go_on_alone() && self.isolation.track(self.server, session).await? {
            tracing::warn!("neither the daemon nor every peer answers: the server goes on taking writes");
        }
        self.fence_if_isolated(Some(session)).await.and(armed)
    }

    /// True if no daemon is there to confirm the role of a guarded primary, and nothing asks for its fence.
    fn may_go_on_alone(&self) -> bool {
        lock(self.last_heartbeat).elapsed() > MAX_SILENCE
            && self.server.settings.self_fence_after.is_none()
            && self.state.get().fence.is_none()
            && self.server.is_guarded()
    }

    /// Writes the start guard once a standby streams. Until then no other server could take over, and the guard would
    /// only turn a restart into an outage. The same holds while no daemon may promote one.
    async fn arm(&mut self, session: &Session) -> Result<(), Failure> {
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let names = StandbyNames::fetch(session, deadline).await?;
        let standbys = names.streaming.len();
        let is_watched = lock(self.last_heartbeat).elapsed() < FRESH_HEARTBEAT;
        self.standbys = if is_watched { standbys } else { self.standbys.max(standbys) };
        let mode = self.state.get().daemon_modes.into_values().max();
        if mode != Some(DaemonMode::AlertOnly) {
            self.last_armed = Instant::now();
        } else if self.last_armed.elapsed() > DISARM_DELAY && self.server.is_guarded() {
            self.server.remove_signal()?;
            self.last_streaming = None;
            tracing::info!("no daemon may change this primary, which from now on restarts as usual");
        }
        self.restart.record_primary(&names, standbys > 0 || lock(self.last_heartbeat).elapsed() < MAX_SILENCE);
        self.release.check(session, &names).await?;
        if standbys == 0 || !(mode == Some(DaemonMode::Acting) || self.server.is_guarded()) {
            return Ok(());
        }
        self.last_streaming = Some(Instant::now());
        if !self.server.data_dir.has_standby_signal() {
            // The restart after the crash of a backend does not read the settings again.
            let context = action_context(0, QUERY_TIMEOUT);
            alter_system::edit(&context, session, deadline, recovery::follow_nobody).await.map_err(to_failure)?;
            session.query("SELECT pg_reload_conf() WHERE current_setting('primary_conninfo') <> ''", deadline).await?;
            self.server.guard()?;
            tracing::info!("a standby streams from this primary, which from now on restarts read-only");
        }
        synchronous::restore(self.server, self.state, session, &names).await
    }

    fn last_contact(&self) -> Instant {
        self.last_peer_contact.max(*lock(self.last_heartbeat))
    }

    async fn fence_if_isolated(&mut self, session: Option<&Session>) -> Result<(), Failure> {
        let Some(limit) = self.server.settings.self_fence_after.map(|limit| limit.get()) else { return Ok(()) };
        let silence = self.last_contact().elapsed();
        if silence < limit / 4 || !had_standby(self.last_streaming, self.last_contact(), limit) {
            return Ok(());
        }
        // The last quarter of the time is for the fence itself.
        let fence_at = limit * 3 / 4;
        let deadline = Instant::now() + fence_at.saturating_sub(silence).clamp(limit / 8, limit / 2);
        let timeline = match session {
            Some(session) => Role::fetch(session, deadline).await.map_or(u32::MAX, |role| role.timeline),
            None => u32::MAX,
        };
        let fence = match Peers::poll_until(&self.server.settings.peers, timeline, deadline).await {
            peers if peers.covers(self.standbys) => {
                self.last_peer_contact = Instant::now();
                return Ok(());
            }
            _ if self.last_contact().elapsed() < fence_at => return Ok(()),
            Peers::TakenOver => FenceState::Superseded,
            _ => FenceState::SelfImposed,
        };
        tracing::warn!("fencing the server: the daemon and a standby are out of reach");
        self.state.update(|state| state.fence = Some(fence));
        if session.is_none() {
            self.server.stop(Duration::ZERO).await?;
        }
        // It resumes like any other primary that has restarted.
        self.server.restart_held().await?;
        self.last_streaming = None;
        if fence == FenceState::Superseded {
            self.server.mark_fenced().await?;
        }
        Ok(())
    }

    /// Lets a former primary take writes again if every peer confirms that none has taken over or has more WAL, or if
    /// it took them without that confirmation until a moment ago.
    async fn resume_if_confirmed(&mut self, session: &Session, observed: &ServerState) -> Result<(), Failure> {
        let AgentState { fence, is_held_by_settings, .. } = self.state.get();
        if !matches!(fence, None | Some(FenceState::SelfImposed)) {
            return Ok(());
        }
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let timeline = Role::fetch(session, deadline).await?.timeline;
        match Peers::poll(&self.server.settings.peers, timeline).await {
            Peers::AllBehind => {}
            Peers::TakenOver => {
                tracing::warn!("another region has taken over: this server stays read-only until it is rejoined");
                self.state.update(|state| state.fence = Some(FenceState::Superseded));
                // The daemon may have promoted the server while the peers were asked.
                if self.server.observe(&mut None).await == ServerState::Held {
                    self.server.mark_fenced().await?;
                }
                return Ok(());
            }
            Peers::SomeBehind(_) if self.may_go_on_alone() && self.isolation.is_unchanged(session).await? => {
                tracing::warn!("the daemon and a peer were away before the restart: the server accepts writes again");
                self.isolation.end();
                self.state.update(|state| state.is_resuming = true);
                let restarted = self.server.restart_as_primary().await;
                self.state.update(|state| state.is_resuming = false);
                return restarted;
            }
            Peers::SomeBehind(_) => {
                return Err(Failure::retryable(
                    "it stays read-only until every peer confirms that it was not promoted",
                ));
            }
        }
        if *observed == ServerState::Held || is_held_by_settings {
            check_not_behind(session, &self.server.settings.peers).await?;
        }
        tracing::info!("no peer has taken over: the server accepts writes again");
        self.last_peer_contact = Instant::now();
        if is_held_by_settings {
            self.guard_again(session).await?;
        }
        if fence.is_some() || is_held_by_settings {
            self.server.lift_read_only(self.epoch()).await?;
        }
        // It may stay read-only, if its owner has set that.
        if is_held_by_settings {
            self.end_hold(session).await?;
        }
        if *observed == ServerState::Held {
            session.query("SELECT pg_promote(false)", Instant::now() + QUERY_TIMEOUT).await?;
        }
        Ok(())
    }

    fn epoch(&self) -> u64 {
        self.state.get().epoch.max(self.server.stored_epoch())
    }
}

/// True if a standby was streaming when the contact was lost. Without one nothing can be promoted, and a fence would
/// only stop the last server.
fn had_standby(last_streaming: Option<Instant>, last_contact: Instant, limit: Duration) -> bool {
    last_streaming.is_some_and(|at| last_contact.saturating_duration_since(at) <= limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn primary_that_lost_its_standby_earlier_does_not_fence_itself() {
        let (start, limit) = (Instant::now(), Duration::from_secs(2));
        assert!(had_standby(Some(start + limit), start, limit));
        assert!(had_standby(Some(start), start + limit, limit));
        assert!(!had_standby(Some(start), start + limit * 2, limit));
        assert!(!had_standby(None, start, limit));
    }
}
