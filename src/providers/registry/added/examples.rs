//! A new action, probe and receiver, as models. Only a build for tests has them, and only with
//! `FAILOVERD_EXAMPLE_KINDS` set.

use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::rows::{ActionRow, ProbeRow, ReceiverRow, Rows};
use crate::notify::parameters::{NotifierContext, ReceiverAddress, ReceiverParameters};
use crate::sdk::action::added::AddedAction;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::action::touches;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::additions::Added;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::down;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{
    ActionContext, ActionResult, AnyAction, AnyNotifier, AnyProbe, Notifier, ParameterError, Prober, TryAction,
};
use crate::{CauseRow, Parameters, ProbeParameters, Requirements};
use model::{
    Applied, Audience, CauseKind, EffectKind, HumanDuration, Notice, Observed, ProbeObservation, Readiness, Touch,
    Verified,
};

pub(super) fn add_if_requested(mut rows: Rows) -> Rows {
    if std::env::var_os("FAILOVERD_EXAMPLE_KINDS").is_some() {
        rows.actions.push(ActionRow::new::<CreateFile>("file.create", "Creates an empty file.", &[], &[]));
        rows.probes.push(ProbeRow::of::<FileProbe>("file", Added::Value(FileProbe::ABOUT)));
        rows.receivers.push(ReceiverRow::of::<NotifyFile>("file", Added::Value(NotifyFile::ABOUT)));
    }
    rows
}

fn check_path(path: &std::path::Path, at: &Path, report: &mut Report<'_>) {
    if path.is_relative() {
        report.error("bad_path", &at.key("path"), "this path is relative", "write an absolute one");
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CreateFile {
    path: PathBuf,
}

impl RequiredPermissions for CreateFile {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::manual("to write to the directory")];
}

impl Parameters for CreateFile {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        self.path.display().to_string()
    }

    fn touches(&self) -> Vec<Touch> {
        vec![touches::file(&self.path)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_path(&self.path, at, report);
    }
}

impl AddedAction for CreateFile {
    fn parameters(&self) -> &dyn Parameters {
        self
    }

    fn parameters_mut(&mut self) -> &mut dyn Parameters {
        self
    }

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn build(&self, _clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
        Ok(Box::new(self.clone()))
    }
}

impl TryAction for CreateFile {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        if self.path.exists() {
            return Ok(Observed::Done { evidence: "it exists".into() });
        }
        Ok(Observed::NotDone { evidence: "it is missing".into(), before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let create =
            async { tokio::fs::write(&self.path, "").await.map_err(|error| Failure::refused(error.to_string())) };
        let permit = context.acquire_permit()?;
        permit.send(create).await?;
        Ok(Applied::Accepted { evidence: "it is created".into() })
    }

    async fn try_verify(&self, _context: &ActionContext) -> ActionResult<Verified> {
        if self.path.exists() {
            return Ok(Verified::yes("it exists"));
        }
        Ok(Verified::Failed { reason: "it is missing".into() })
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct FileProbe {
    path: PathBuf,
}

impl ProbeParameters for FileProbe {
    const ABOUT: &'static str = "Checks that a file exists.";
    const CAUSES: &'static [&'static [CauseRow]] = &[&[down(CauseKind::NotFound, "the file is missing")]];

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        check_path(&self.path, at, report);
    }

    fn build(&self, _context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(self.clone()))
    }
}

impl Prober for FileProbe {
    async fn attempt(&self) -> ProbeObservation {
        if self.path.exists() {
            ProbeObservation::up(Duration::ZERO)
        } else {
            ProbeObservation::down(CauseKind::NotFound, "")
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NotifyFile {
    path: PathBuf,
}

impl ReceiverParameters for NotifyFile {
    const ABOUT: &'static str = "Appends the subject of each notice to a file.";

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        check_path(&self.path, at, report);
        Some("this machine".into())
    }

    fn build(self, _context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(self))
    }
}

impl ReceiverAddress for NotifyFile {
    fn hosts(&self) -> Vec<String> {
        Vec::new()
    }

    fn check_readiness<'a>(&'a self, _clients: &'a Clients) -> BoxFuture<'a, Readiness> {
        Box::pin(async {
            if self.path.exists() {
                Readiness::Ready
            } else {
                Readiness::NotReady { reason: "the file is missing".into() }
            }
        })
    }
}

impl Notifier for NotifyFile {
    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let file = std::fs::File::options().append(true).open(&self.path);
        file.and_then(|mut file| writeln!(file, "{}", notice.subject)).map_err(|error| error.to_string())
    }
}
