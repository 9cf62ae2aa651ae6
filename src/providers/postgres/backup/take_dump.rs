//! `postgres.dump`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::Value;

use super::archive::{Archive, modified_time};
use super::lineage::check_is_current;
use super::progress::USER_RELATIONS;
use super::roles::{Roles, may_read_passwords};
use super::settings::PostgresDump;
use super::tools::{PendingFile, Tools, file_stem};
use super::versions::compare_versions;
use crate::postgres::client::{Session, connect};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, run_blocking, single_output};
use crate::sdk::clients::verified_backups::VerifiedBackups;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::retention::{Backups, KEPT, backup_not_taken, keep_backup};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, HumanDuration, Observed, Verified};

/// Takes a dump.
pub(crate) struct TakeDump {
    pub(crate) params: PostgresDump,
    pub(crate) clients: Arc<Clients>,
}

/// The dumps of one database in a directory.
#[derive(Clone)]
struct Dumps {
    directory: PathBuf,
    database: String,
    /// The file name of this step's dump.
    own: String,
}

impl Dumps {
    fn path(&self) -> PathBuf {
        self.directory.join(&self.own)
    }

    fn link(&self) -> PathBuf {
        self.directory.join(format!("{}.latest", self.database))
    }

    /// Lists the files that failoverd wrote with this ending.
    fn list(&self, ending: &str) -> io::Result<Vec<PathBuf>> {
        let prefix = format!("{}.RUN-", self.database);
        let mut paths = Vec::new();
        for entry in std::fs::read_dir(&self.directory)? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(|name| name.starts_with(&prefix) && name.ends_with(ending)) {
                paths.push(entry.path());
            }
        }
        Ok(paths)
    }

    fn backups(&self) -> io::Result<Backups> {
        let backup = |path: PathBuf| Some((modified_time(&path)?, path.file_name()?.to_str()?.to_owned()));
        Ok(self.list(".dump")?.into_iter().filter_map(backup).collect())
    }

    /// Returns the list of backups if this step is done. The link is its last change.
    fn finished(&self) -> io::Result<Option<String>> {
        let backups = self.backups()?;
        let is_linked = std::fs::read_link(self.link()).is_ok_and(|target| target == Path::new(&self.own));
        Ok((is_linked && self.path().is_file()).then(|| backups.describe()))
    }

    /// Deletes expired dumps and what crashes have left, and points the link to the new dump.
    fn rotate(&self, keep: Option<HumanDuration>, verified: &VerifiedBackups) -> io::Result<()> {
        let backups = self.backups()?;
        let expired = backups.expired(keep, verified).into_iter().map(|name| self.directory.join(name));
        expired.chain(self.list(".partial")?).try_for_each(std::fs::remove_file)?;
        let link = self.path().with_added_extension("link.partial");
        std::os::unix::fs::symlink(&self.own, &link)?;
        std::fs::rename(link, self.link())
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        context: &ActionContext,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let dumps = self.clone();
        let result = run_blocking(call_deadline(context, WRITE_TIMEOUT), move || work(&dumps)).await?;
        result.map_err(|error| Failure::refused(format!("cannot use {}: {error}", self.directory.display())))
    }
}

impl TakeDump {
    async fn connect(&self, context: &ActionContext) -> Result<Session, Failure> {
        connect(&self.params.url, self.params.ca_file.as_deref(), call_deadline(context, READ_TIMEOUT)).await
    }

    /// Checks that the programs and the login can take a dump that is current and whole, and that this server can load.
    async fn check_completeness(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Failure> {
        let ReadyContext { context, subject, .. } = ready;
        let (server, deadline) = (self.connect(context).await?, call_deadline(context, READ_TIMEOUT));
        check_is_current(&server, deadline).await?;
        let tools = Tools::new(context, &self.params.url, &self.params.bin_directory)?;
        let sql = format!(
            "SELECT format('%I.%I', nspname, relname) FROM {USER_RELATIONS} WHERE relkind IN ('r', 'p', 'S') \
             AND (NOT has_table_privilege(c.oid, 'SELECT') OR row_security_active(c.oid)) ORDER BY 1 LIMIT 5"
        );
        let hidden = server.query_column(&sql, deadline).await?;
        let rights = if !hidden.is_empty() {
            let reason = format!(
                "the login cannot read all rows of {}: give it `pg_read_all_data`, and BYPASSRLS for row security",
                hidden.join(", ")
            );
            Finding::not_ready(subject, Aspect::Permitted, reason)
        } else if may_read_passwords(&server, deadline).await? {
            Finding::ready(subject, Aspect::Permitted)
        } else {
            let reason = "the login cannot read passwords, so a restore on a new server creates the roles without them";
            Finding::unknown(subject, Aspect::Permitted, reason)
        };
        Ok(vec![compare_versions(&tools, &server, "pg_dump", subject).await?, rights])
    }

    async fn dumps(&self, context: &ActionContext) -> Result<Dumps, Failure> {
        let (session, deadline) = (self.connect(context).await?, call_deadline(context, READ_TIMEOUT));
        let name = session.query_value("SELECT current_database()", deadline).await?;
        let database: String = url::form_urlencoded::byte_serialize(name.as_bytes()).collect();
        let own = format!("{database}.{}.dump", file_stem(context));
        Ok(Dumps { directory: self.params.directory.clone(), database, own })
    }
}

impl TryAction for TakeDump {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let dumps = self.dumps(context).await?;
        Ok(match dumps.on_disk(context, Dumps::finished).await? {
            Some(evidence) => Observed::Done { evidence },
            None => {
                let evidence = dumps.on_disk(context, Dumps::backups).await?.describe();
                backup_not_taken(evidence)
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (tools, dumps) =
            (Tools::new(context, &self.params.url, &self.params.bin_directory)?, self.dumps(context).await?);
        let deadline = call_deadline(context, READ_TIMEOUT);
        let server = self.connect(context).await?;
        check_is_current(&server, deadline).await?;
        let roles = Roles::fetch(&server, deadline).await?;
        drop(server);
        let (file, _) = PendingFile::create(dumps.path(), tools.deadline).await?;
        tools.dump_to(&file).await?;
        let partial = file.partial.clone();
        run_blocking(tools.deadline, move || roles.append_to(&partial)).await?.map_err(|error| file.failure(&error))?;
        Archive::open(&tools, &file.partial).await?;
        let verified = self.clients.verified_backups();
        let (path, keep) = (file.finish(tools.deadline).await?, self.params.keep);
        let permit = context.acquire_permit()?;
        permit.send(dumps.on_disk(context, move |dumps| dumps.rotate(keep, &verified))).await?;
        Ok(Applied::Accepted { evidence: format!("{} is written, and was read to its end", path.display()) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let dumps = self.dumps(context).await?;
        let path = dumps.path().display().to_string();
        let Some(kept) = dumps.on_disk(context, Dumps::finished).await? else {
            return Ok(Verified::NotYet { evidence: format!("{path} is not written") });
        };
        let (evidence, mut outputs) = (format!("{path}; {kept}"), single_output("path", &path));
        outputs.insert(KEPT.name.into(), kept);
        Ok(Verified::Yes { evidence, outputs })
    }

    async fn try_compensate(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(keep_backup())
    }

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let observed = self.try_observe(&ready.context).await.unwrap_or_else(ActionError::into_observed);
        let is_reachable = matches!(observed, Observed::Done { .. } | Observed::NotDone { .. });
        let mut findings = vec![Finding::from_observed(&ready.subject, observed)];
        if is_reachable {
            let failed = |failure: Failure| vec![Finding::from_observed(&ready.subject, failure.into_observed())];
            findings.extend(self.check_completeness(ready).await.unwrap_or_else(failed));
        }
        Ok(findings)
    }
}
