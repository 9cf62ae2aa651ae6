//! The steps that replace the data of a server. It is always saved first: a write that bypassed the binary log leaves no
//! trace in the GTIDs.

use std::time::{Duration, Instant};

use super::dump::SavedDump;
use super::link::Link;
use super::pair::Pair;
use super::record::Record;
use super::{check_copyable, clone, dump, file_name, is_incomplete, listing, programs};
use crate::mysql::client::Flavor;
use crate::mysql::server::contents;
use crate::mysql::server::gtid::Gtids;
use crate::mysql::settings::MysqlRejoin;
use crate::sdk::action::progress;
use crate::sdk::clients::Clients;
use crate::sdk::failure::{Failure, one_line};
use crate::sdk::rejoin::receipt::{Proof, Receipt};
use crate::sdk::rejoin::steps::{Comparison, OldData, Replacement};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time that a server gets to restart and recover after it was cloned.
const RESTART_PATIENCE: Duration = Duration::from_secs(300);

/// One attempt to rebuild a read-only server.
pub(crate) struct Rebuild<'a> {
    pub(crate) context: &'a ActionContext,
    pub(crate) params: &'a MysqlRejoin,
    pub(crate) clients: &'a Clients,
    pub(crate) link: &'a Link,
    pub(crate) reason: &'a str,
    pub(crate) pair: &'a mut Pair,
    /// See [`Record::listing`].
    pub(crate) listing: Option<String>,
    /// The dump that this attempt has taken of a MariaDB server.
    pub(crate) saved: Option<SavedDump>,
}

/// Fails if the source could not be copied to the server.
pub(crate) async fn check_source(pair: &mut Pair) -> Result<(), Failure> {
    check_copyable(&mut pair.source).await?;
    if pair.own.flavor == Flavor::Mariadb {
        programs::check_programs()?;
        dump::check_views(&mut pair.source).await?;
        dump::check_limits(&mut pair.source).await?;
    }
    Ok(())
}

impl Rebuild<'_> {
    fn errant(&self) -> Gtids {
        self.pair.own.errant(&self.pair.primary)
    }
}

impl OldData for Rebuild<'_> {
    async fn fence_and_compare(&mut self) -> ActionResult<Comparison> {
        let pair = &mut *self.pair;
        let is_incomplete = is_incomplete(&mut pair.server, &pair.own).await?;
        // A clone that failed has dropped the GTIDs with the data.
        let is_emptied = pair.own.executed.is_empty() && is_incomplete;
        let is_related = pair.own.executed.shares_history(&pair.primary.executed);
        let is_new = !is_incomplete && !is_related && contents::is_empty(&mut pair.server).await?;
        if !is_related && !is_new && !is_incomplete && !self.params.discard {
            let (own, other) =
                (contents::describe(&mut pair.server).await?, contents::describe(&mut pair.source).await?);
            return Err(ActionError::refused(one_line(&format!(
                "it has no transaction in common with the source; check both URLs, or have it saved and overwritten \
                 with `failoverd reprotect SERVICE --discard`: {own}, and the source {other}"
            ))));
        }
        let explain = |failure: Failure| Failure { reason: format!("{}, but {failure}", self.reason), ..failure };
        check_source(pair).await.map_err(explain)?;
        if pair.own.channel().is_some() {
            // A server that is being overwritten must not look like a replica that could be promoted.
            pair.server.execute(self.context, "STOP REPLICA; RESET REPLICA ALL").await?;
            pair.refresh().await?;
        }
        if is_new {
            return Ok(Comparison::NothingToSave);
        }
        // Since an earlier attempt, somebody may have written to the server or deleted its copy.
        if !is_incomplete {
            return Ok(Comparison::MayDiffer);
        }
        let earlier = pair.records(self.clients).await?.load(&mut pair.source).await?;
        let errant = self.errant().to_string();
        let is_current = |record: &Record| record.reported_by.is_none() && (is_emptied || record.gtids == errant);
        Ok(match earlier.filter(is_current) {
            Some(record) => Comparison::AlreadySaved(record.stranded),
            None if is_emptied => Comparison::NothingToSave,
            None => Comparison::MayDiffer,
        })
    }

    async fn save(&mut self) -> ActionResult<Option<String>> {
        let (context, server) = (self.context, &mut self.pair.server);
        // A part is better than nothing.
        if !self.params.discard {
            check_copyable(server).await?;
        }
        let run = context.run.as_ref().map_or("none", |run| run.as_str());
        let name = file_name(&format!("{run}-{}-{}", context.step, context.attempt));
        let save_to = self.params.save_to.as_deref();
        let place = match server.flavor {
            Flavor::Mysql => clone::save(context, server, save_to, &name).await?,
            Flavor::Mariadb => {
                let directory = save_to.or(self.clients.local_files().stranded.as_deref());
                self.saved.insert(dump::save(context, server, directory, &name).await?).path.display().to_string()
            }
        };
        // A copy of MySQL is on its own machine.
        let directory =
            save_to.filter(|_| server.flavor == Flavor::Mariadb).or(self.clients.local_files().stranded.as_deref());
        if let Some(directory) = directory
            && self.count().is_some()
        {
            match listing::save(context, self.pair, &directory.join(format!("{name}.transactions.txt"))).await {
                Ok(note) => self.listing = Some(note),
                Err(error) => {
                    tracing::warn!("the stranded transactions are only in {place}: {}", error.into_failure()?)
                }
            }
        }
        Ok(Some(place))
    }

    fn count(&self) -> Option<u64> {
        Some(self.errant().count()).filter(|count| *count > 0)
    }

    async fn prove(&mut self, place: &str) -> Result<Proof, Failure> {
        match self.pair.own.flavor {
            Flavor::Mysql => clone::prove(&mut self.pair.server).await,
            Flavor::Mariadb => Proof::of_local(place).await,
        }
    }

    async fn record(&mut self, receipt: &Receipt) -> ActionResult<()> {
        let record = Record {
            gtids: self.errant().to_string(),
            stranded: receipt.clone(),
            reason: self.reason.to_owned(),
            listing: self.listing.clone(),
            reported_by: None,
        };
        // The connections may have been idle for hours, and the source may be a replica by now.
        let mut pair = Pair::connect_checked(self.context, self.params).await?;
        let records = pair.records(self.clients).await?;
        records.store(self.context, &record).await;
        if let Err(error) = records.share(self.context, pair.source, &record).await {
            let failure = error.into_failure()?;
            tracing::warn!("only this daemon knows that {receipt}: {failure}");
        }
        Ok(())
    }
}

impl Replacement for Rebuild<'_> {
    async fn prepare(&mut self) -> ActionResult<()> {
        if self.pair.own.flavor == Flavor::Mariadb {
            dump::rehearse(&self.pair.source).await?;
        }
        let saved = self.errant();
        *self.pair = Pair::connect_checked(self.context, self.params).await?;
        if self.pair.own.is_writable() {
            return Err(ActionError::refused("the server takes writes again, so it is not overwritten"));
        }
        if self.errant() != saved {
            return Err(ActionError::refused(
                "an account that the fence does not stop is still writing to this server",
            ));
        }
        Ok(())
    }

    async fn swap(&mut self, _receipt: &Receipt) -> ActionResult<()> {
        let (context, Pair { server, own, source, primary }) = (self.context, &mut *self.pair);
        *self.pair = match own.flavor {
            Flavor::Mariadb => {
                // Only a dump that this attempt has taken of a complete server is loaded again.
                let saved = if is_incomplete(server, own).await? { None } else { self.saved.as_ref() };
                dump::copy(context, server, source, &primary.executed, saved).await?;
                Pair::connect_checked(context, self.params).await?
            }
            Flavor::Mysql => {
                clone::copy(context, server, source, self.link).await?;
                wait_for_restart(context, self.params, &primary.executed).await?
            }
        };
        Ok(())
    }
}

/// Waits until a cloned server is back with the transactions `goal`, and none of its own.
async fn wait_for_restart(context: &ActionContext, params: &MysqlRejoin, goal: &Gtids) -> ActionResult<Pair> {
    progress::report("waiting for the restart after the copy");
    let give_up = Instant::now() + RESTART_PATIENCE.min(context.remaining() / 2);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let is_copy = |Pair { own, primary, .. }: &Pair| {
            own.errant(primary).is_empty() && goal.missing_from(&own.executed, "").is_empty()
        };
        let reason = match Pair::connect(context, params).await {
            Ok(pair) if is_copy(&pair) => return Ok(pair),
            Ok(_) => "the copy is not complete; see performance_schema.clone_status".to_owned(),
            Err(failure) => format!("start the server if nothing restarts it; {failure}"),
        };
        if Instant::now() >= give_up {
            return Err(ActionError::refused(format!("the server is not back after it was cloned: {reason}")));
        }
    }
}
