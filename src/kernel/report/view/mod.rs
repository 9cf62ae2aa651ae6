//! Read-only views of the engine's state for the CLI and the API, built on demand.

mod claims;
mod cluster;
mod decision_code;
mod event;
mod incident;
mod notification;
mod page;
mod placement;
mod probe;
pub(super) mod protection;
mod readiness;
mod run;
mod scenario;
mod status;
mod stopped;

#[doc(hidden)]
pub use claims::{Claim, ClaimState, ClaimView, ServiceClaims};
pub use cluster::{MemberView, MembershipView};
pub use event::{
    EventMember, EventView, Impact, MemberState, RequestView, RequestedLoss, RequestedService, UnreadyPlan,
};
pub use incident::{ApprovalView, IncidentView, TimelineView};
pub use notification::{DeclaredView, DutyView, EscalationView, NoticeState, NoticeView};
pub use page::Page;
#[doc(hidden)]
pub use placement::ChoiceView;
pub use placement::{PlacementView, StandbyState, StandbyView, TargetRoleView};
pub use probe::{ProbeView, VantageView};
pub use readiness::{PlanReadinessView, ReadinessRequested, ReadinessView, ReceiverReadiness};
pub use run::{RunView, SplitView, StepStateView, StepView, TaskView};
pub use scenario::{GuardView, MovedView, ScenarioView};
pub use status::{ConfigView, FileEdit, FileState, RefusedReload, StatusView};
pub use stopped::{StopKind, StoppedGroup};

pub use crate::journal::events::EventResponse;

#[doc(hidden)]
pub use crate::compat::report::view::*;
