//! Parameters of `health_switch.set`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::action::router::moves_traffic;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use model::{HumanDuration, ResourceKind, Touch};

/// `health_switch.set` turns a health switch on or off. failoverd answers the health checks of a DNS provider at
/// `/health/NAME`: with 200 while the switch is on, and with 503 while it is off. The provider then moves the traffic
/// itself, so no control plane is needed during an outage. Done when the setting is on disk, or with `url`, when the
/// endpoint answers accordingly.
///
/// Define the switch in `[health_switch.switches]` and the address in `health_switch.listen`. In Route 53, create a
/// failover record whose health check calls this endpoint. The provider reacts after its own interval and threshold
/// (Route 53: 10 or 30 seconds, times the failure threshold). A `dns.verify` step waits for that.
///
/// The setting and its epoch survive a restart. A run with an older epoch is refused. An undo restores the previous
/// setting. If the setting cannot be read, the last known answer stays, and after a restart the answer is 503.
///
/// While failoverd is down, health checkers get no answer and count that as unhealthy. If this must not move traffic,
/// let the provider check several daemons, or invert the health check.
/// <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/dns-failover-determining-health-of-endpoints.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HealthSwitchSet {
    /// Name of the switch.
    pub name: String,
    /// New setting: `true` answers that the region is healthy, `false` that it is not.
    pub on: bool,
    /// Made of `health_switch.directory`.
    #[schemars(skip)]
    pub directory: Option<PathBuf>,
    /// URL of the endpoint as the health checkers see it: `http://…/health/NAME`. If given, the step also checks its
    /// answer (default: only the setting on disk).
    pub url: Option<String>,
}

impl RequiredPermissions for HealthSwitchSet {
    const NEEDS: &'static [Requirement<Self>] = &[];
}

impl Parameters for HealthSwitchSet {
    moves_traffic!();
    metadata!(estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("health switch {} to {}", self.name, if self.on { "on" } else { "off" })
    }

    fn touches(&self) -> Vec<Touch> {
        vec![Touch::new(ResourceKind::HealthSwitch, [self.name.as_str()])]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        crate::sdk::config::validators::validate_name_value(report, &at.key("name"), &self.name);
        if let Some(url) = &self.url {
            let text = crate::sdk::config::SecretText::Plain(url.clone());
            crate::sdk::config::secret_validators::validate_url(report, &at.key("url"), &text, &["http", "https"]);
        }
    }
}
