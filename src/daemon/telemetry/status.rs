//! Publishes the engine's status and the API tokens to readers outside the event loop.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

use crate::daemon::cluster::roster::Roster;
use crate::daemon::readiness::monitor::ReadinessMonitor;
use kernel::Engine;
use kernel::journal::state::ledger::Ledger;
use kernel::model::token::Token;
use kernel::model::{Now, WallTime};
use kernel::report::protection::BrokenClaims;
use kernel::report::view::{ConfigView, ServiceClaims, StatusView};

/// Builds status views and holds the last published one.
pub(crate) struct StatusPublisher {
    status: watch::Sender<Arc<StatusView>>,
    tokens: watch::Sender<Vec<Token>>,
    signed_out: watch::Sender<BTreeMap<String, WallTime>>,
    readiness: ReadinessMonitor,
    pub(crate) config: Option<ConfigView>,
    /// `None` if this daemon is not part of a cluster.
    roster: Option<watch::Receiver<Roster>>,
}

impl StatusPublisher {
    pub(crate) fn new(
        status: watch::Sender<Arc<StatusView>>,
        ledger: &Ledger,
        readiness: ReadinessMonitor,
        roster: Option<watch::Receiver<Roster>>,
    ) -> Self {
        let tokens = watch::Sender::new(ledger.tokens.values().cloned().collect());
        let signed_out = watch::Sender::new(ledger.sign_ins.signed_out.clone());
        Self { status, tokens, signed_out, readiness, config: None, roster }
    }

    pub(crate) fn subscribe_to_tokens(&self) -> watch::Receiver<Vec<Token>> {
        self.tokens.subscribe()
    }

    pub(crate) fn subscribe_to_sign_outs(&self) -> watch::Receiver<BTreeMap<String, WallTime>> {
        self.signed_out.subscribe()
    }

    /// Builds the status view, including the parts that the engine does not know.
    pub(crate) fn build_view(&self, engine: &Engine, now: Now) -> StatusView {
        self.build(engine, now).0
    }

    /// Builds the claims behind each service's protection. Their texts cost too much to be part of every status.
    pub(crate) fn build_claims(&self, engine: &Engine, now: Now) -> Vec<ServiceClaims> {
        let (status, broken) = self.build(engine, now);
        let (mut claims, mut backups) = (self.readiness.claims(engine, now, &status, &broken), engine.backups(now));
        claims.iter_mut().for_each(|own| own.backup = backups.remove(&own.service));
        claims
    }

    fn build(&self, engine: &Engine, now: Now) -> (StatusView, Vec<BrokenClaims>) {
        let local_name = &engine.settings().name;
        let members = self.roster.as_ref().map(|roster| roster.borrow().view(local_name, engine.membership()));
        let (mut status, broken) = self.readiness.status(engine, now);
        if let Some(roster) = &self.roster {
            roster.borrow().apply_to(&mut status);
        }
        (StatusView { members, config: self.config.clone(), receivers: self.readiness.receivers(), ..status }, broken)
    }

    pub(crate) fn publish(&self, view: StatusView) {
        self.status.send_replace(Arc::new(view));
    }

    /// Returns the last published view.
    pub(crate) fn latest(&self) -> Arc<StatusView> {
        Arc::clone(&self.status.borrow())
    }

    /// Returns the line shown by `systemctl status`.
    pub(crate) fn summary(&self) -> String {
        let view = self.status.borrow();
        let incidents = view.scenarios.iter().filter(|scenario| scenario.incident.is_some()).count();
        let run = match view.active_runs() {
            [] => "no run".to_owned(),
            [run] => format!("run {} active", run.id),
            runs => format!("{} runs active", runs.len()),
        };
        let paused = if view.paused_by.is_some() { ", paused" } else { "" };
        let incidents =
            if incidents == 1 { "1 open incident".to_owned() } else { format!("{incidents} open incidents") };
        format!("watching {} probes, mode {}{paused}, {incidents}, {run}", view.probes.len(), view.mode)
    }

    /// Publishes the tokens and the ended sessions, so that callers are authenticated outside the event loop and
    /// unauthenticated ones cannot keep it busy.
    pub(crate) fn publish_tokens(&self, ledger: &Ledger) {
        let tokens = ledger.tokens.values();
        if !self.tokens.borrow().iter().eq(tokens.clone()) {
            self.tokens.send_replace(tokens.cloned().collect());
        }
        if *self.signed_out.borrow() != ledger.sign_ins.signed_out {
            self.signed_out.send_replace(ledger.sign_ins.signed_out.clone());
        }
    }
}
