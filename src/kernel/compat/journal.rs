//! Former paths below `journal`.

pub mod adopt {
    pub use crate::journal::cluster::adopt::{Conflict, adopt, next_term, pause_record as pause};
}
pub mod campaign {
    pub use crate::journal::cluster::campaign::{
        UnverifiedJournal as Unproven, may_campaign, verify_journal as proven,
    };
}
pub(crate) mod evidence {
    pub use crate::journal::evidence::MIN_SAMPLES as ENOUGH;
}
pub mod grades {
    pub use crate::journal::state::grades::{Graded, WouldAct};
}
pub mod grants {
    pub use crate::journal::state::grants::Grants;
}
pub mod incident {
    pub use crate::journal::state::incident::{ApprovalRequest as Asked, ApprovalResponse as Answered, Incident};
}
pub mod index {
    pub use crate::journal::state::index::{Index, LastFinished as Ended};
}
pub mod kept {
    pub use crate::journal::state::compacted::{CompactedMap as Kept, Keyed};
}
pub mod lease {
    pub use crate::journal::cluster::lease::{Lease, LeaseError as MayNot};
}
pub mod ledger {
    pub use crate::journal::state::ledger::{IllegalRecord, Ledger};
}
pub mod outcome {
    pub use crate::journal::state::outcome::{Outcome, Outcomes};
}
pub mod peers {
    pub use crate::journal::cluster::peers::{PAUSED_BY, PeerStatus as Standing, Peers};
}
pub mod restore {
    pub use crate::journal::cluster::restore::{Copies, Position, RESTORED, is_restored};
}
pub mod run {
    pub use crate::journal::state::run::{DrillResult as Judged, RunLedger, StepLedger, StepState};
}
pub mod told {
    pub use crate::journal::notifications::{DutyLedger, NotificationState};
}
