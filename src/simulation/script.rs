//! The events and the expectations of a test, with their names resolved.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::rules::Rule;
use super::trace::Kind;
use kernel::OperatorCommand;
use kernel::model::{
    Health, HumanDuration, PlanName, ProbeName, RegionName, ScenarioName, ServiceName, StepName, VantageId,
};

/// The name of the vantage of the daemon that acts.
pub(super) const DAEMON: &str = "daemon";

/// Something that happens to the world, or that an operator does.
#[derive(Clone, Debug)]
pub(super) struct ScriptEvent {
    pub(super) when: When,
    pub(super) action: Action,
    /// The sentence without its time.
    pub(super) text: String,
}

/// Returns the regions and zones that are lost at some time.
pub(super) fn lost_places(events: &[ScriptEvent]) -> Vec<&str> {
    let lost = events.iter().filter_map(|event| match &event.action {
        Action::Place { name, is_up: false, .. } => Some(name.as_str()),
        _ => None,
    });
    lost.collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum When {
    /// At this time after the start of the test.
    At(Duration),
    /// When this step is first done.
    After(StepRef),
}

/// A step of one plan, or of every plan that has a step of this name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StepRef {
    pub(super) plan: Option<PlanName>,
    pub(super) step: StepName,
}

impl StepRef {
    pub(super) fn is_in(&self, plan: &PlanName) -> bool {
        self.plan.as_ref().is_none_or(|own| own == plan)
    }
}

/// What a script says about the calls of a step.
#[derive(Clone, Debug)]
pub(super) struct StepStatement {
    pub(super) step: StepRef,
    /// If set, it holds only for the calls that go to this region.
    pub(super) side: Option<RegionName>,
    pub(super) behavior: StepBehavior,
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    /// Targets change their state, for one vantage or for all.
    Probes {
        probes: Vec<ProbeName>,
        state: TargetState,
        seen_from: Option<VantageId>,
    },
    /// A region or a zone is lost or returns, with these probes and with the vantages in it.
    Place {
        name: String,
        probes: Vec<ProbeName>,
        is_up: bool,
    },
    Vantage {
        name: VantageId,
        is_up: bool,
    },
    /// The daemon loses or regains its network.
    Isolation {
        is_isolated: bool,
    },
    /// The replication to the databases behind these probes changes.
    Replication {
        probes: Vec<ProbeName>,
        state: Replication,
    },
    /// The machines of a region start anew, also if it was lost.
    Reboot {
        region: RegionName,
        probes: Vec<ProbeName>,
    },
    /// Only its clients reach a region, or everybody does again.
    Partition {
        region: RegionName,
        is_cut_off: bool,
    },
    /// Each end is a region or [`DAEMON`].
    Link {
        ends: [String; 2],
        is_up: bool,
    },
    Router(RouterState),
    /// Something happens to the server behind this probe.
    Database(ProbeName, DatabaseEvent),
    Service(ServiceName, ServiceEvent),
    Daemon(DaemonEvent),
    /// Every fault and every test ends.
    Repair,
    /// From now on, a person answers the pages.
    OnCall(Temper),
    /// A copy of the history loses the region of each service that is called protected.
    TryProtection,
    Step(StepStatement),
    /// Every step takes this time instead of its estimate.
    StepTime(Duration),
    /// Every call of a step takes so much longer, as over a distance.
    CallTime(Duration),
    Command {
        by: String,
        order: Order,
        is_refused: Refused,
    },
}

impl Action {
    /// Returns the probes whose targets stop being healthy.
    pub(super) fn failing_probes(&self) -> &[ProbeName] {
        match self {
            Self::Probes { probes, state, .. } if *state != TargetState::Up => probes,
            Self::Place { probes, is_up: false, .. } => probes,
            Self::Service(_, ServiceEvent::Outage { probes, is_up: false }) => probes,
            _ => &[],
        }
    }

    /// True for what has always been so if a test begins with it. The daemon must have seen that before any fault.
    pub(super) fn is_property(&self) -> bool {
        matches!(
            self,
            Self::Replication { state: Replication::Synchronous, .. }
                | Self::StepTime(_)
                | Self::CallTime(_)
                | Self::Database(_, DatabaseEvent::Managed { .. })
                | Self::Service(
                    _,
                    ServiceEvent::KeepsConnections | ServiceEvent::ChecksByWriting | ServiceEvent::HangsWithoutPrimary
                )
        )
    }
}

/// What a test says about the reply to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    No,
    Yes,
    Maybe,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RouterState {
    #[default]
    Works,
    /// It can be read, and refuses every change.
    Refuses,
    Silent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DatabaseEvent {
    Restarts,
    /// A person promotes it, and sends no client there.
    Promoted,
    /// Testers write to it whenever it takes writes.
    TakesTestWrites,
    RecreatedEmpty,
    /// It restarts without its newest writes.
    RestoredFromOlderDisk,
    /// A person makes it read-only or writable, whatever its role.
    ReadOnly(bool),
    /// A person makes it a standby of this probe's server, and saves nothing.
    Follows(ProbeName),
    FullDisk(bool),
    /// No copy can be made of the writes that only it has.
    CannotBeSaved,
    /// The daemon sees only what the provider's API says about this server and its copies.
    Managed {
        is_multi_az: bool,
    },
    Status(ManagedStatus),
    /// The provider reports this much more lag than there is.
    ReportsLag(Duration),
}

/// The state of a database that a provider runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ManagedStatus {
    #[default]
    Available,
    /// It does not serve, and the provider has not noticed yet.
    Unnoticed,
    Rebooting,
    Failed,
    /// It does not serve, and the provider's API refuses our calls.
    Throttled,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ServiceEvent {
    /// These probes fail or recover, and so does the application behind them.
    Outage {
        probes: Vec<ProbeName>,
        is_up: bool,
    },
    Application(RegionName, ApplicationEvent),
    /// Somebody points the record with this label, or else all traffic, to a region or to any other target.
    RecordSet {
        label: Option<String>,
        to: RegionName,
    },
    /// People promote the databases, start the application and move every record.
    MovedByHand(RegionName),
    /// People promote the databases, and testers write to them.
    Tested(RegionName),
    /// The application has a pool, which looks a database up only when a connection breaks.
    KeepsConnections,
    /// The health check of the region with the traffic fails while the database refuses writes.
    ChecksByWriting,
    /// The health check of every region reads from the primary database, and waits for it without a timeout.
    HangsWithoutPrimary,
    /// Its customers only read, or write again.
    Idle(bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ApplicationEvent {
    Broken(bool),
    /// Only its health page fails, or works again.
    PageBroken(bool),
    /// A rolling restart, which only the health check notices.
    Deployed,
    /// Its processes exit, also right after each start.
    Crashes,
    Stops,
    Starts,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DaemonEvent {
    /// It is killed, and it or another member goes on after this time.
    Restarts(Duration),
    Frozen(Duration),
    Reloads,
    HandsOver,
    /// It restarts with the journal of so long ago.
    RestoresState(Duration),
    /// It restarts, and its journal knows this service by another name.
    Renames(ServiceName),
    /// A daemon with the same configuration and a journal of its own starts in this region.
    SecondStarts(RegionName),
    SecondStops,
}

/// What the person on call does about a request while customers are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Temper {
    Waits,
    Denies,
    /// Nobody reads the pages until everything is repaired.
    Away,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TargetState {
    Up,
    Down,
    Degraded,
    Unknown,
    /// It responds after this time.
    Slow(Duration),
    /// One in this many attempts fails.
    Flaky(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replication {
    /// It lacks this much at once.
    Lag(Duration),
    /// It receives nothing until it lacks this much.
    FallsBehind(Duration),
    /// A person has stopped it.
    Stopped,
    /// Its source no longer has the log that it needs.
    Broken,
    Synchronous,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StepBehavior {
    /// It succeeds after its estimate, if it reaches its target.
    Usual,
    /// The same, even if its target is lost.
    Works,
    /// Its target accepts it, and nothing happens.
    HasNoEffect,
    /// The same, and its provider reports a lack of capacity.
    Stalls,
    /// It takes effect, and its target never confirms that.
    Unconfirmed,
    Takes(Duration),
    /// Its target refuses it for good.
    Fails,
    /// Its target refuses this many attempts.
    FailsTimes(u32),
    /// Its target does not respond.
    Hangs,
}

/// An operator's command. Incidents and runs are looked up when it is issued.
#[derive(Clone, Debug)]
pub(super) enum Order {
    Plain(Box<OperatorCommand>),
    Incidents { response: Response, scope: Scope },
    Steps { verb: StepVerb, step: StepRef },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Response {
    Approve { allow_data_loss: Option<HumanDuration> },
    Deny,
    Ack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StepVerb {
    Retry,
    Skip,
    Approve,
    Done,
}

/// The incidents that a sentence is about.
#[derive(Clone, Debug, Default)]
pub(super) enum Scope {
    #[default]
    All,
    Service(ServiceName),
    Scenario(ScenarioName),
}

impl Scope {
    pub(super) fn contains(&self, service: Option<&ServiceName>, scenario: Option<&ScenarioName>) -> bool {
        match self {
            Self::All => true,
            Self::Service(own) => service == Some(own),
            Self::Scenario(own) => scenario == Some(own),
        }
    }
}

/// A claim about a period of the test.
#[derive(Clone, Debug)]
pub(super) struct Expectation {
    pub(super) claim: Claim,
    pub(super) from: Duration,
    /// `None` means the end of the test. A state is checked at this time.
    pub(super) until: Option<Duration>,
}

impl Expectation {
    pub(super) fn covers(&self, at: Duration) -> bool {
        self.from <= at && self.until.is_none_or(|until| at <= until)
    }
}

#[derive(Clone, Debug)]
pub(super) enum Claim {
    Occurs(Pattern),
    Absent(Pattern),
    /// Each step is done before the next one starts.
    InOrder {
        plan: Option<PlanName>,
        steps: Vec<StepName>,
    },
    /// A run restores each service within the limit; `None` means within its RTO.
    Back {
        services: Vec<ServiceName>,
        limit: Option<Duration>,
    },
    /// A run moves each service.
    Moves(MovePattern),
    /// No run begins to move any of them.
    Stays(MovePattern),
    /// The largest loss of a promotion is in this range for each service.
    Loses {
        services: Vec<ServiceName>,
        allowed: RangeInclusive<Duration>,
    },
    State(State),
    /// The referee finds this rule unbroken, or else all of them.
    Holds(Option<Rule>),
}

/// Selects the moves of services.
#[derive(Clone, Debug)]
pub(super) struct MovePattern {
    pub(super) services: Vec<ServiceName>,
    pub(super) kind: MoveKind,
    pub(super) to: Option<RegionName>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveKind {
    Failover,
    Switchover,
}

#[derive(Clone, Debug)]
pub(super) enum State {
    RunsIn { services: Vec<ServiceName>, region: RegionName },
    Protected { services: Vec<ServiceName>, is_protected: bool },
    Served { services: Vec<ServiceName>, is_served: bool },
    Verdict { probe: ProbeName, health: Health },
}

/// Selects entries of the trace.
#[derive(Clone, Debug, Default)]
pub(super) struct Pattern {
    pub(super) kinds: &'static [Kind],
    pub(super) scope: Scope,
    pub(super) plan: Option<PlanName>,
    pub(super) step: Option<StepName>,
    /// A receiver of a notice, or the code of a reason to wait.
    pub(super) label: Option<String>,
    /// Text that the entry contains, in lower case.
    pub(super) about: Option<String>,
}
