//! Answers the attempts of probes from the state of the world.

use std::time::Duration;

use super::server::{Access, Provider, Server, ServerId, Software, Stream};
use super::services::{Record, Service, Size};
use super::watched::{Subject, Watched};
use super::{Seat, World};
use crate::simulation::script::{ManagedStatus, RouterState};
use kernel::model::{Cause, CauseKind, Follower, Lag, Now, ProbeFacts, ProbeObservation, Role, Symptom, VantageId};

const LATENCY: Duration = Duration::from_millis(1);
/// The time for which a daemon's mark counts as alive.
pub(in crate::simulation) const MARK_TTL: Duration = Duration::from_secs(10);
/// The time that the `rds` probe allows a Multi-AZ instance for its own failover.
const MULTI_AZ_FAILOVER: Duration = Duration::from_secs(180);
/// The age of the oldest commit on a full disk.
const HANGING_COMMIT: Duration = Duration::from_secs(5);
/// Hours, as docs/data-loss.md advises.
const SEMI_SYNC_TIMEOUT: Duration = Duration::from_hours(10);

fn up(facts: ProbeFacts) -> ProbeObservation {
    ProbeObservation::Up { latency: LATENCY, facts: Some(Box::new(facts)), degraded: None }
}

fn down(cause: CauseKind, facts: ProbeFacts) -> ProbeObservation {
    ProbeObservation::Down { cause: Cause::new(cause, ""), facts: Some(Box::new(facts)) }
}

impl World<'_> {
    /// Returns the result and the duration of a daemon's attempt. The other vantages probe together with the leader.
    pub(in crate::simulation) fn attempt(
        &mut self,
        seat: &Seat,
        probe: usize,
        now: Now,
    ) -> (ProbeObservation, Duration) {
        self.advance(now.mono);
        if *seat == Seat::Leader {
            let name = self.targets.begin_attempt(probe);
            for index in 0..self.vantages.len() {
                let vantage = &self.vantages[index];
                if vantage.is_up {
                    let (observation, _) =
                        self.observe(probe, &vantage.identity.name, vantage.identity.domain.as_str());
                    self.vantages[index].observe(name.clone(), observation, now);
                }
            }
        }
        if self.is_isolated(seat)
            && !matches!(self.watched[probe].subject, Subject::Traffic { .. } | Subject::Process { .. })
        {
            return self.targets.time_out(probe);
        }
        let (mut observation, elapsed) = self.observe(probe, &self.name, seat.place());
        if let ProbeObservation::Up { facts: Some(facts), .. } = &mut observation
            && let Some(server) = self.databases.behind(self.targets.name(probe))
            && self.databases[server].provider.is_none()
        {
            let (marks, own) = (&mut self.databases[server].marks, usize::from(seat.is_second()));
            marks[own] = Some(now.mono);
            if marks[1 - own].is_some_and(|at| now.mono < at + MARK_TTL) {
                facts.other_daemons.push("other".to_owned());
            }
        }
        (observation, elapsed)
    }

    fn observe(&self, probe: usize, vantage: &VantageId, place: &str) -> (ProbeObservation, Duration) {
        let watched = &self.watched[probe];
        let is_linked = watched.region.as_ref().is_none_or(|region| self.network.are_linked(place, region.as_str()));
        let is_scripted = self.targets.has_view(probe, vantage);
        let answer = match watched.subject {
            Subject::Traffic { record, service, region } => {
                self.read_traffic(&self.records[record], &self.services[service], region, watched, place)
            }
            Subject::Process { service, region, process } => {
                Some(self.ask_process(&self.services[service], region, process, place))
            }
            Subject::Application { .. } if !is_linked => None,
            Subject::Application { service, region }
                if !is_scripted && self.waits_for_primary(&self.services[service], region) =>
            {
                let mut facts = ProbeFacts::default();
                facts.set(Symptom::Hangs);
                return (down(CauseKind::Timeout, facts), self.targets.time_out(probe).1);
            }
            Subject::Application { service, region }
                if is_scripted || self.is_healthy(&self.services[service], region) =>
            {
                Some(ProbeObservation::up(LATENCY))
            }
            Subject::Application { .. } => Some(ProbeObservation::down(CauseKind::Unhealthy, "")),
            Subject::Other if self.is_api_lost(probe, is_linked) => {
                Some(ProbeObservation::unknown(CauseKind::ControlPlane, "no response"))
            }
            Subject::Other => match self.databases.behind(self.targets.name(probe)).map(|id| (id, &self.databases[id]))
            {
                Some((_, server @ Server { provider: Some(provider), .. })) => {
                    Some(self.ask_provider(server, *provider, is_linked))
                }
                _ if !is_linked => None,
                Some((_, server)) if !server.answers() && !is_scripted => None,
                Some((server, _)) => Some(self.ask_server(server, watched)),
                None => Some(ProbeObservation::up(LATENCY)),
            },
        };
        self.targets.observe(probe, vantage, answer)
    }

    /// True if the probe asks an API that is lost with its region, or out of reach.
    fn is_api_lost(&self, probe: usize, is_linked: bool) -> bool {
        let is_lost = self.watched[probe].region.as_ref().is_some_and(|region| self.network.is_lost(region.as_str()));
        (is_lost || !is_linked) && self.model.layout.api_probes.contains(self.targets.name(probe))
    }

    fn ask_process(&self, service: &Service, region: usize, process: usize, place: &str) -> ProbeObservation {
        let name = service.region_name(region).as_str();
        if self.network.is_lost(name) || !self.network.are_linked(place, name) {
            return ProbeObservation::unknown(CauseKind::PluginUnknown, "no response");
        }
        let mut facts = ProbeFacts::default();
        if service.applications[region].observed_size(process) == Size::Stopped {
            facts.set(Symptom::Stopped);
        }
        up(facts)
    }

    fn read_traffic(
        &self,
        record: &Record,
        service: &Service,
        region: usize,
        watched: &Watched<'_>,
        place: &str,
    ) -> Option<ProbeObservation> {
        let has_traffic = record.target == *service.region_name(region);
        let is_isolated = place == Seat::Leader.place() && self.network.is_daemon_isolated();
        if !watched.traits.is_some_and(|traits| traits.is_route) {
            let answer = if has_traffic {
                ProbeObservation::up(LATENCY)
            } else {
                ProbeObservation::down(CauseKind::WrongAnswer, "")
            };
            return (!is_isolated).then_some(answer);
        }
        if !record.is_local && (is_isolated || self.network.router == RouterState::Silent) {
            return Some(ProbeObservation::unknown(CauseKind::ControlPlane, "no response"));
        }
        Some(up(ProbeFacts {
            role: Some(if has_traffic { Role::Primary } else { Role::Replica }),
            source: service.region(&record.target).is_none().then(|| record.target.to_string()),
            epoch: Some(record.epoch),
            is_route: true,
            ..ProbeFacts::default()
        }))
    }

    fn ask_server(&self, server: ServerId, watched: &Watched<'_>) -> ProbeObservation {
        let facts = self.facts(server);
        match watched.traits {
            Some(traits) if traits.expect.is_some_and(|role| facts.role != Some(role)) => {
                down(CauseKind::WrongRole, facts)
            }
            Some(traits) if facts.lag.zip(traits.max_lag).is_some_and(|(lag, limit)| lag.time > limit) => {
                down(CauseKind::LagTooHigh, facts)
            }
            _ => up(facts),
        }
    }

    fn facts(&self, server: ServerId) -> ProbeFacts {
        let own = &self.databases[server];
        let mut facts = match own.source {
            None => primary_facts(own),
            Some(source) => self.standby_facts(server, &self.databases[source]),
        };
        (facts.offset, facts.history, facts.epoch) =
            (Some(own.log.count()), Some(own.history.to_string()), Some(own.epoch));
        match own.software {
            Software::Redis | Software::Sentinel => facts.keys = Some(own.log.duration().as_secs()),
            Software::PostgresWithAgent | Software::Other => {
                facts.cluster = Some(format!("system-{}-{}", own.cluster, own.system))
            }
            Software::Mysql | Software::Undeclared => {}
        }
        facts.instance = Some(format!("{server:?}-{}", own.restarts));
        if own.software == Software::Sentinel {
            facts.set(Symptom::PromotionIsFinal);
        }
        facts
    }

    fn standby_facts(&self, server: ServerId, source: &Server) -> ProbeFacts {
        let (own, receives) = (&self.databases[server], self.databases.is_streaming(server));
        let has_diverged = own.software == Software::Mysql
            && !receives
            && self.databases.connected_source(server).is_some()
            && source.history == own.history
            && source.log.count() >= own.log.count();
        let is_streaming = receives || has_diverged;
        let time = if receives { source.log.duration().saturating_sub(own.log.duration()) } else { Duration::ZERO };
        let can_tell_missing = !matches!(own.software, Software::Mysql | Software::Redis | Software::Sentinel);
        let mut facts = ProbeFacts {
            role: Some(Role::Replica),
            streaming: Some(is_streaming),
            lag: is_streaming.then_some(Lag { time, bytes: None }),
            missing: (is_streaming && can_tell_missing).then_some(Lag { time, bytes: None }),
            last_message: is_streaming.then_some(Duration::ZERO),
            follower: Some(follower(server)),
            read_only: (own.access == Access::Writable).then_some(false),
            ..ProbeFacts::default()
        };
        if has_diverged {
            facts.set(Symptom::Diverged);
        } else if !receives && own.stream != Stream::Stopped && own.software != Software::Undeclared {
            facts.set(Symptom::ReplicationBroken);
        }
        facts
    }

    /// Answers as the `rds` probe does: with a role and a lag, and without positions.
    fn ask_provider(&self, server: &Server, provider: Provider, is_linked: bool) -> ProbeObservation {
        if !is_linked || self.network.is_lost(server.place()) {
            return ProbeObservation::unknown(CauseKind::ControlPlane, "no response");
        }
        let local_failover = Some(if provider.is_multi_az { MULTI_AZ_FAILOVER } else { Duration::ZERO });
        let mut facts = ProbeFacts { epoch: Some(server.epoch), ..ProbeFacts::default() };
        match (if server.is_down { ManagedStatus::Failed } else { server.status }, server.source) {
            (ManagedStatus::Throttled, _) => ProbeObservation::unknown(CauseKind::LocalThrottled, "rate exceeded"),
            (ManagedStatus::Failed, _) => ProbeObservation::down(CauseKind::Unhealthy, "failed"),
            (ManagedStatus::Rebooting, _) => {
                facts.set(Symptom::Repairing);
                down(CauseKind::Unhealthy, ProbeFacts { local_failover, ..facts })
            }
            (_, None) => {
                let read_only = (server.access != Access::Writable).then_some(true);
                up(ProbeFacts { role: Some(Role::Primary), read_only, local_failover, ..facts })
            }
            (_, Some(source)) => {
                let source = &self.databases[source];
                let is_broken = server.stream == Stream::Broken || source.history != server.history;
                if is_broken {
                    facts.set(Symptom::ReplicationBroken);
                }
                let is_streaming = !is_broken && server.stream == Stream::Running;
                let lag = Lag { time: provider.lag + source.log.without(&server.log).duration(), bytes: None };
                up(ProbeFacts {
                    role: Some(Role::Replica),
                    streaming: Some(is_streaming),
                    lag: is_streaming.then_some(lag),
                    ..facts
                })
            }
        }
    }
}

fn follower(server: ServerId) -> Follower {
    Follower { name: Some(server.to_string()), slot: None }
}

fn primary_facts(server: &Server) -> ProbeFacts {
    let mut facts = ProbeFacts {
        role: Some(Role::Primary),
        read_only: Some(server.access != Access::Writable),
        promoted_at: server.promoted_at,
        synchronous: Some(!server.waits_for.is_empty()),
        synchronous_for: (server.software == Software::Mysql).then_some(SEMI_SYNC_TIMEOUT),
        waits_for: server.waits_for.iter().copied().map(follower).collect(),
        ..ProbeFacts::default()
    };
    if server.access == Access::Held {
        facts.set(Symptom::Held);
    } else if server.is_disk_full && server.access == Access::Writable {
        facts.commits_hang = Some(HANGING_COMMIT);
        facts.set(Symptom::StorageFull);
    }
    facts
}
