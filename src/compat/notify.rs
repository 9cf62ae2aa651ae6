//! Former paths below `notify`.

pub use providers::notify::receivers::registry::KINDS;
pub use providers::notify::{
    AudienceTemplates, BuildError, NotifyFrom, NotifyRoute, Template, Templates, WaitReason as Wait, build,
    dedicated_alert as own_alert,
};
pub mod alertmanager {
    pub use providers::notify::receivers::alertmanager::{Alertmanager, NotifyAlertmanager};
}
pub mod email {
    pub use providers::notify::receivers::email::{Email, EmailSecurity, NotifyEmail};
}
pub mod eventbridge {
    pub use providers::notify::receivers::eventbridge::NotifyEventbridge;
}
pub mod jsm {
    pub use providers::notify::receivers::jsm::NotifyJsm;
}
pub mod opsgenie {
    pub use providers::notify::receivers::opsgenie::{NotifyOpsgenie, Opsgenie};
}
pub mod pagerduty {
    pub use providers::notify::receivers::pagerduty::{NotifyPagerduty, Pagerduty};
}
pub mod parameters {
    pub use providers::notify::parameters::{NotifierContext as Route, ReceiverParameters as RouteParameters};
}
pub mod s3 {
    pub use providers::notify::receivers::s3::{Bucket, NotifyS3};
}
pub mod slack {
    pub use providers::notify::receivers::slack::{NotifySlack, Slack};
}
pub mod sns {
    pub use providers::notify::receivers::sns::{NotifySns, Topic};
}
pub mod statuspage {
    pub use providers::notify::receivers::statuspage::{NotifyStatuspage, Statuspage};
}
pub mod teams {
    pub use providers::notify::receivers::teams::NotifyTeams;
}
pub mod webhook {
    pub use providers::notify::receivers::webhook::{NotifyWebhook, Webhook};
}
pub mod words {
    pub use providers::notify::templating::renderer::{
        RenderedMessage as Said, Renderer as Words, stage, validate_json_template as wrong_json,
        validate_template as wrong, variable_names as names,
    };
}
