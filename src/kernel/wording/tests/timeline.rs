use super::{RTO, display};
use crate::model::Stage;
use crate::wording::timeline::*;

#[test]
fn every_line_about_a_notification() {
    use NotificationLine::*;
    let duty = &"postmortem".into();
    let lines = [
        Escalated { to: "leads" },
        Unanswered { within: RTO },
        CustomersNotified { stage: Stage::Identified },
        StatusUpdate { number: 2 },
        FollowUps { names: &["postmortem", "review"] },
        FollowUpReminded { duty },
        FollowUpDone { duty, by: "ann", note: Some("see the wiki") },
    ];
    insta::assert_snapshot!(display(include_str!("../timeline.rs"), "NotificationLine", &lines));
}
