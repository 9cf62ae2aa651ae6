//! Former paths below `control`.

pub use crate::api::Handle;
pub use crate::api::auth::peer::{AccessLists as Lists, Gate, Peer};
pub use crate::api::client::{Client, ClientError};
pub use crate::api::health::Heartbeat as Pulse;
pub use crate::metrics::Metrics;
pub use kernel::model::access::Role;
pub mod accounts {
    pub use crate::api::auth::accounts::{Accounts, Group, Stamp, User};
}
pub mod api {
    pub use crate::api::Handle;
    pub use crate::api::routes::{MAX_BODY_BYTES as LONGEST_BODY, execute_command as carry_out, router};
    #[deprecated = "use `Command::name`"]
    pub fn command_name(command: &kernel::Command) -> &'static str {
        command.name()
    }
}
pub mod caller {
    pub use crate::api::auth::caller::{Caller, Identity, TOKEN_PREFIX, token_hash};
}
pub mod client {
    pub use crate::api::client::{Client, ClientError};
}
pub mod health {
    pub use crate::api::health::{Health, Heartbeat as Pulse, router};
}
pub mod health_switch {
    pub use crate::api::health_switch::{LIMITS as BOUNDS, SwitchLookup as Look, router};
}
pub mod links {
    pub use crate::console::router;
}
pub mod metrics {
    pub use crate::metrics::{MetricDescription as Described, Metrics};
}
pub mod openapi {
    pub use crate::api::openapi::{DOCUMENT, ROUTES, Route};
}
pub mod peer {
    pub use crate::api::auth::peer::{AccessLists as Lists, Gate, Peer, required_role as needed};
    pub use kernel::model::access::Role;
}
pub mod serve {
    pub use crate::api::serve::{ConnectionLimits as Bounds, Source, TcpSource, UnixSource, serve};
}
pub mod socket {
    pub use crate::api::socket::{SocketError, SocketPath, bind};
}
