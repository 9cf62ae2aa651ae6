//! Reads the roles of the servers in one region.

use std::time::{Duration, Instant};

use futures::future::join_all;
use redis::cmd;

use crate::redis::client::{connect, query};
use crate::redis::managed::check_standalone;
use crate::redis::replication::info_field;
use crate::sdk::action::parameters::display_url;
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;

/// The time for which one of several servers or sentinels can delay a step.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the deadline for reading one of `urls`. It leaves time to continue with those that have responded.
pub(super) fn member_deadline(urls: &[SecretText], deadline: Instant) -> Instant {
    let now = Instant::now();
    if urls.len() > 1 { now + MEMBER_TIMEOUT.min(deadline.saturating_duration_since(now) / 2) } else { deadline }
}

/// A server that has responded.
#[derive(Clone, Debug)]
pub(super) struct AnsweringServer {
    pub(super) url: SecretText,
    pub(super) run_id: String,
    pub(super) is_master: bool,
    /// True for a replica whose link to its master is up.
    pub(super) is_linked: bool,
    pub(super) offset: u64,
    /// `replica-priority`, which only a replica reports.
    pub(super) priority: Option<u64>,
}

impl AnsweringServer {
    async fn fetch(url: &SecretText, deadline: Instant) -> Result<Self, Failure> {
        let mut connection = connect(url, deadline).await?;
        let info: String = query(&mut connection, &cmd("INFO"), deadline).await?;
        check_standalone(&info)?;
        let number = |name| info_field(&info, name)?.parse::<u64>().ok();
        let run_id = info_field(&info, "run_id").ok_or_else(|| Failure::refused("redis: INFO has no run_id"))?;
        Ok(Self {
            url: url.clone(),
            run_id: run_id.to_owned(),
            is_master: info_field(&info, "role") == Some("master"),
            is_linked: info_field(&info, "master_link_status") == Some("up"),
            offset: number("master_repl_offset").unwrap_or_default(),
            priority: number("slave_priority"),
        })
    }

    pub(super) fn name(&self) -> String {
        display_url(&self.url)
    }
}

/// The servers of one region.
pub(super) struct Region {
    /// The server that is furthest ahead, preferring one that replicates.
    pub(super) foremost: AnsweringServer,
    /// All that have responded, masters first.
    pub(super) servers: Vec<AnsweringServer>,
    /// The failure of a server that has not.
    pub(super) failure: Option<Failure>,
}

impl Region {
    /// Reads all servers. Fails if none responds.
    pub(super) async fn fetch(urls: &[SecretText], deadline: Instant) -> Result<Self, Failure> {
        let (deadline, mut reads) = (member_deadline(urls, deadline), Vec::new());
        for url in urls {
            reads.push(AnsweringServer::fetch(url, deadline));
        }
        let results = join_all(reads).await;
        let (mut servers, mut failure) = (Vec::new(), None);
        for (url, result) in urls.iter().zip(results) {
            match result {
                Ok(server) => servers.push(server),
                Err(error) => failure = Some(Failure::new(error.kind, format!("{}: {error}", display_url(url)))),
            }
        }
        servers.sort_by_key(|server| !server.is_master);
        match servers.iter().max_by_key(|server| (server.is_linked, server.offset)).cloned() {
            Some(foremost) => Ok(Self { foremost, servers, failure }),
            None => Err(failure.unwrap_or_else(|| Failure::refused("the list of servers is empty"))),
        }
    }

    /// Returns the master. Of two, it is the one that is further ahead.
    pub(super) fn master(&self) -> Option<&AnsweringServer> {
        self.servers.iter().filter(|server| server.is_master).max_by_key(|server| server.offset)
    }
}
