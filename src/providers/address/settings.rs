//! Parameters of the `address.*` actions.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::action::touches::file;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_host_with_optional_port;
use crate::sdk::config::values::server_name::validate_url_file;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Syntax, Touch};

/// `address.set` changes the host of the URL that a file on this machine contains. Every probe and step that reads its
/// address with `{ file = "…" }` then uses the new host from its next connection on. Use it after a restore, whose new
/// server has another name. Done when the file has the new host.
///
/// The rest of the URL stays, including user and password. So do the owner and the mode of the file. The systemd unit
/// must allow writing in its directory (`BindPaths=`), so keep such files in `/var/lib/failoverd`. An undo writes
/// the former host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddressSet {
    /// Absolute path of the file. It contains one URL.
    pub file: PathBuf,
    /// New host. Add the port if it changes too (`db.example:5433`).
    pub host: String,
}

impl RequiredPermissions for AddressSet {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::manual("to write in the directory of the file")];
}

impl Parameters for AddressSet {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("the address in {} to {}", self.file.display(), self.host)
    }

    fn touches(&self) -> Vec<Touch> {
        vec![file(&self.file)]
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        (pointer == "/file").then_some(Syntax::Path)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_url_file(report, &at.key("file"), &self.file);
        validate_host_with_optional_port(report, &at.key("host"), &self.host);
    }
}

/// `address.read` reads which server the URL in a file leads to, for the steps after it. Use it where a step needs the
/// name of a database that a restore may have replaced: `rds.failover = { region = "us-east-1", instance = { step =
/// "database", output = "name" } }`. Done when the file has been read.
///
/// User, password and path of the URL are not part of the outputs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddressRead {
    /// Absolute path of the file. It contains one URL.
    pub file: PathBuf,
    /// Required prefix of the name, for example `shop-prod` (default: any name). Another name is refused. Drills need
    /// it, to distinguish their stand-ins from production.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub begins: String,
}

impl AddressRead {
    /// The name of the output that holds the part of `name` after the prefix `begins`.
    pub const REST: &'static str = "rest";

    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[
        Output { name: "host", meaning: "the host of the URL", sample: "shop.c9aky.us-east-1.rds.amazonaws.com" },
        Output { name: "port", meaning: "its port, or the usual one of its scheme", sample: "5432" },
        Output {
            name: "name",
            meaning: "the first part of the host name: the identifier of an RDS instance",
            sample: "shop",
        },
        Output { name: Self::REST, meaning: "what follows in the name after `begins`", sample: "-restored" },
    ];
}

impl RequiredPermissions for AddressRead {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::manual("to read the file")];
}

impl Parameters for AddressRead {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(1), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("the address in {}", self.file.display())
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        (pointer == "/file").then_some(Syntax::Path)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_url_file(report, &at.key("file"), &self.file);
    }
}
