//! `postgres.dump`.

use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::archive::{Archive, modified_time};
use super::lineage::check_is_current;
use super::settings::PostgresDump;
use super::tools::{PendingFile, Tools, file_stem};
use crate::postgres::client::connect;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, run_blocking, single_output};
use crate::sdk::clients::Failure;
use crate::sdk::retention::{Backups, KEPT, keep_backup};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use kernel::model::{Applied, HumanDuration, Observed, Verified};

/// Takes a dump.
pub(crate) struct TakeDump(pub(crate) PostgresDump);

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

    fn backups(&self) -> io::Result<Backups<PathBuf>> {
        Ok(self.list(".dump")?.into_iter().filter_map(|path| Some((modified_time(&path)?, path))).collect())
    }

    /// Returns the list of backups if this step is done. The link is its last change.
    fn finished(&self) -> io::Result<Option<String>> {
        let backups = self.backups()?;
        let is_linked = std::fs::read_link(self.link()).is_ok_and(|target| target == Path::new(&self.own));
        Ok((is_linked && self.path().is_file()).then(|| backups.describe()))
    }

    /// Deletes expired dumps and what crashes have left, and points the link to the new dump.
    fn rotate(&self, keep: Option<HumanDuration>) -> io::Result<()> {
        self.backups()?.expired(keep).into_iter().chain(&self.list(".partial")?).try_for_each(std::fs::remove_file)?;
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
    async fn dumps(&self, context: &ActionContext) -> Result<Dumps, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = connect(&self.0.url, self.0.ca_file.as_deref(), deadline).await?;
        let name = session.query_value("SELECT current_database()", deadline).await?;
        let database: String = url::form_urlencoded::byte_serialize(name.as_bytes()).collect();
        let own = format!("{database}.{}.dump", file_stem(context));
        Ok(Dumps { directory: self.0.directory.clone(), database, own })
    }
}

impl TryAction for TakeDump {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let dumps = self.dumps(context).await?;
        Ok(match dumps.on_disk(context, Dumps::finished).await? {
            Some(evidence) => Observed::Done { evidence },
            None => {
                let evidence = dumps.on_disk(context, Dumps::backups).await?.describe();
                Observed::NotDone { evidence, before: Value::Null }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (tools, dumps) = (Tools::new(context, &self.0.url, &self.0.bin_directory)?, self.dumps(context).await?);
        let deadline = call_deadline(context, READ_TIMEOUT);
        check_is_current(&connect(&self.0.url, self.0.ca_file.as_deref(), deadline).await?, deadline).await?;
        let (file, _) = PendingFile::create(dumps.path(), tools.deadline).await?;
        tools.dump_to(&file).await?;
        Archive::open(&tools, &file.partial).await?;
        let (path, keep) = (file.finish(tools.deadline).await?, self.0.keep);
        let permit = context.acquire_permit()?;
        permit.send(dumps.on_disk(context, move |dumps| dumps.rotate(keep))).await?;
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
}
