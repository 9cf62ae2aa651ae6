//! What an operator can do next: each choice with its cost and its command.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use super::headline::{join, optional};
use crate::model::response::hold::accept_loss;
use crate::model::time_format::format_span;
use crate::model::{
    Hold, HumanDuration, IncidentId, PolicyDecision, ProbeName, RegionName, RunId, ScenarioName, ServiceName,
};
use crate::wording::bound::format_bound;

/// The sentences that end a page. Each is written after a full stop.
#[derive(Clone, Debug, Default)]
pub(crate) struct Advice(pub(crate) Vec<Suggestion>);

impl Advice {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|suggestion| write!(f, ". {suggestion}"))
    }
}

/// One sentence of advice.
#[derive(Clone, Debug)]
pub(crate) enum Suggestion {
    Choose(Offer),
    /// The commands that follow are refused in mode `alert-only`.
    RaiseMode,
    /// A paused daemon repairs nothing, and refuses the commands that follow.
    EndPause,
    /// Only this run is paused.
    ResumeRun(RunId),
    /// Make a MySQL primary writable by hand.
    EndReadOnly,
    /// Use the hold's own remedy.
    EndHold {
        hold: Hold,
        incident: IncidentId,
    },
    /// Approve with an allowance that lasts while the loss grows.
    AcceptGrowingLoss {
        incident: IncidentId,
        loss: HumanDuration,
    },
    /// Approve although the standby's application is not up.
    ApproveAnyway {
        incident: IncidentId,
    },
    FailOverAnyway {
        scenario: ScenarioName,
    },
    /// Another hold would follow the one that the page is about.
    MindFurtherHold(Hold),
    /// Make `standby` follow `active` before the move. `cost` is `None` if `standby` has no writes of its own.
    ReprotectFirst {
        service: ServiceName,
        active: RegionName,
        standby: RegionName,
        takes: Duration,
        cost: Option<Cost>,
    },
    /// It is not known which choice keeps the clients' writes.
    LookFirst {
        service: ServiceName,
    },
    /// Each choice gives up more than the RPO.
    Compare {
        service: ServiceName,
    },
    /// The move would give up the writes of `served`, which moves with the service and works where it is.
    ServedMemberLosesWrites {
        service: ServiceName,
        served: ServiceName,
    },
    Explain {
        label: String,
    },
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Choose(offer) => offer.fmt(f),
            Self::RaiseMode => {
                f.write_str("The mode is alert-only, so the next commands need `failoverd mode approve` first")
            }
            Self::EndPause => {
                f.write_str("Nothing is changed while the daemon is paused. To end the pause: `failoverd resume`")
            }
            Self::ResumeRun(run) => write!(f, "The run is paused. To continue it: `failoverd resume --run {run}`"),
            Self::EndReadOnly => {
                f.write_str("It has restarted read-only. To end that, run `SET GLOBAL read_only = 0` on it")
            }
            Self::EndHold { hold, incident } => f.write_str(&hold.remedy(incident).unwrap_or_default()),
            Self::AcceptGrowingLoss { incident, loss } => f.write_str(&accept_loss(incident, *loss, true)),
            Self::ApproveAnyway { incident } => write!(f, "To fail over all the same: `failoverd approve {incident}`"),
            Self::FailOverAnyway { scenario } => {
                write!(f, "To fail over all the same: `failoverd failover {scenario}`")
            }
            Self::MindFurtherHold(hold) => write!(f, "Besides: {hold}"),
            Self::ReprotectFirst { service, active, standby, takes, cost } => {
                let goal = match cost {
                    Some(_) => format!("keep the writes of {active}"),
                    None => "lose nothing".to_owned(),
                };
                let (takes, cost) = (format_span(*takes), optional(", ", cost.as_ref(), ""));
                let command = CommandLine { service, region: active, remedy: Remedy::Reprotect { discard: false } };
                write!(f, "To {goal}, first make {standby} a standby (about {takes}){cost}: {command}")
            }
            Self::LookFirst { service } => {
                write!(f, "It is not known which writes matter more, so look first: `failoverd explain {service}`")
            }
            Self::Compare { service } => {
                write!(
                    f,
                    "Every choice loses more than the RPO, so a person must compare: `failoverd explain {service}`"
                )
            }
            Self::ServedMemberLosesWrites { service, served } => write!(
                f,
                "{served} still works, and would move too and lose its writes, so look first: `failoverd explain {service}`"
            ),
            Self::Explain { label } => write!(f, "To see what must change: `failoverd explain {label}`"),
        }
    }
}

/// A region that a command would make the service's primary.
#[derive(Clone, Debug)]
pub(crate) struct Offer {
    pub(crate) service: ServiceName,
    pub(crate) region: RegionName,
    pub(crate) goal: Goal,
    pub(crate) caveat: Option<Caveat>,
    pub(crate) cost: Cost,
    pub(crate) remedy: Remedy,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Goal {
    Stay,
    Move,
    /// The service's record leads to none of its regions.
    MoveAndOverwriteRecord,
}

impl fmt::Display for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, region, goal, caveat, cost, remedy } = self;
        match goal {
            Goal::Stay => write!(f, "To stay in {region}")?,
            Goal::Move => write!(f, "To run in {region}")?,
            Goal::MoveAndOverwriteRecord => write!(f, "To run in {region} and overwrite the record")?,
        }
        let (caveat, command) = (optional(" ", caveat.as_ref(), ""), CommandLine { service, region, remedy: *remedy });
        write!(f, "{caveat}, {cost}: {command}")
    }
}

/// What speaks against a region that is offered.
#[derive(Clone, Debug)]
pub(crate) enum Caveat {
    DatabasesDown(Vec<ProbeName>),
    ApplicationNotUp,
    ApplicationHadFailed,
    /// The primary in this region works, and no fence may reach it.
    OldSideGoesOn(RegionName),
}

impl fmt::Display for Caveat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DatabasesDown(probes) => {
                let verb = if probes.len() > 1 { "are" } else { "is" };
                write!(f, "although {} {verb} down", join(probes, " and "))
            }
            Self::OldSideGoesOn(region) => write!(f, "although {region} may take writes until its clients have left"),
            Self::ApplicationNotUp => f.write_str("although its application is not up"),
            Self::ApplicationHadFailed => f.write_str("although its application had failed"),
        }
    }
}

/// The writes that the choice of a region gives up. `holders` are the regions that have them.
#[derive(Clone, Debug)]
pub(crate) enum Cost {
    Nothing,
    /// Clients are on their way to the holders, and a person may run the command minutes later.
    NothingYet {
        holders: Vec<RegionName>,
    },
    UpTo {
        holders: Vec<RegionName>,
        span: Duration,
    },
    Unknown {
        holders: Vec<RegionName>,
    },
    /// For a service with several databases. A span is `None` if it is unknown.
    ByDatabase {
        holders: Vec<RegionName>,
        spans: Vec<(ProbeName, Option<Duration>)>,
    },
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (holders, amount) = match self {
            Self::Nothing => return f.write_str("which loses nothing"),
            Self::NothingYet { holders } => {
                return write!(
                    f,
                    "which loses nothing yet, but all that clients write to {} from now on",
                    join(holders, " or ")
                );
            }
            Self::UpTo { holders, span } => (holders, amount(Some(*span))),
            Self::Unknown { holders } => (holders, amount(None)),
            Self::ByDatabase { holders, spans } => {
                let each: Vec<String> =
                    spans.iter().map(|(probe, span)| format!("{probe}: {}", amount(*span))).collect();
                (holders, each.join("; "))
            }
        };
        write!(f, "without the writes that only {} has ({amount})", join(holders, " or "))
    }
}

fn amount(span: Option<Duration>) -> String {
    span.map_or_else(|| "an unknown amount".to_owned(), |span| format!("up to {} so far", format_bound(span)))
}

/// The command that carries out a choice.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Remedy {
    Failover { allowance: Option<Duration> },
    Reprotect { discard: bool },
}

/// A remedy as an operator types it. `region` is the one that is to be the primary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandLine<'a> {
    pub(crate) service: &'a ServiceName,
    pub(crate) region: &'a RegionName,
    pub(crate) remedy: Remedy,
}

impl fmt::Display for CommandLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, region, remedy } = self;
        match remedy {
            Remedy::Reprotect { discard: false } => write!(f, "`failoverd reprotect {service}`"),
            Remedy::Reprotect { discard: true } => write!(f, "`failoverd reprotect {service} --discard`"),
            Remedy::Failover { allowance } => {
                let allowance = allowance.map(|loss| match loss.as_secs() {
                    seconds @ 0..60 => format!("{seconds}s"),
                    seconds if seconds % 3_600 == 0 => format!("{}h", seconds / 3_600),
                    seconds => format!("{}m", seconds / 60),
                });
                write!(f, "`failoverd failover {service}@{region}{}`", optional(" --allow-data-loss ", allowance, ""))
            }
        }
    }
}

/// Where the failover of an open incident stands.
#[derive(Debug, derive_more::Display)]
pub(crate) enum NextStep<'a> {
    #[display("The failover is {decision}{advice}")]
    Waits { decision: Cow<'a, PolicyDecision>, advice: Advice },
    #[display("The mode is alert-only")]
    AlertOnly,
}
