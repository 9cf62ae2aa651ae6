//! Tries what a rejoin needs, with the agent's own credentials and from its own machine.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::join_all;
use rustix::fs::{Access, access};

use super::server::{LocalServer, QUERY_TIMEOUT};
use super::state::Slot;
use super::{slots, stranded, synchronous};
use crate::postgres::agent::protocol::Checks;
use crate::postgres::client::connect_unless_silent;
use crate::postgres::client::programs::{Program, Target};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;

const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(server: &LocalServer) -> Checks {
    let sql = "SELECT string_agg(slot_name, ' ') FROM pg_replication_slots s WHERE to_jsonb(s) ->> 'failover' = 'true'";
    let names = server.query(sql, QUERY_TIMEOUT).await.ok().flatten().unwrap_or_default();
    let failover_slots: Vec<Slot> = names.split_whitespace().map(|name| Slot::Logical(name.to_owned())).collect();
    let peers = &server.settings.peers;
    let results = join_all(peers.values().map(|url| check_peer(server, url, &failover_slots)));
    let (results, peer_names) = tokio::join!(results, synchronous::peer_names(server));
    let (mut checks, mut missing) = (Checks::default(), BTreeSet::new());
    for (region, result) in peers.keys().zip(results) {
        match result {
            Ok(slots) => missing.extend(slots),
            Err(failure) => {
                let is_unknown = matches!(failure.kind, FailureKind::Again | FailureKind::Unknown);
                let list = if is_unknown { &mut checks.unknown } else { &mut checks.problems };
                list.insert(
                    region.clone(),
                    format!("its agent could not rejoin it with `postgres.peers.{region}`: {failure}"),
                );
            }
        }
    }
    checks.unsynchronized_slots.extend(missing);
    checks.bypassed_unit = server.bypassed_unit();
    if checks.unknown.is_empty() && checks.problems.is_empty() {
        checks.peer_names = Some(peer_names);
    }
    checks.lack_of_room = tokio::time::timeout(TIMEOUT, stranded::lack_of_room(server)).await.unwrap_or_default();
    checks
}

/// Fails if the server could not become a standby of this peer. Returns those of `slots` that the peer lacks.
async fn check_peer(server: &LocalServer, url: &SecretText, slots: &[Slot]) -> Result<Vec<String>, Failure> {
    if let Some(parent) = server.data_dir.path().parent()
        && access(parent, Access::WRITE_OK).is_err()
    {
        return Err(Failure::refused(format!("it may not write to {}", parent.display())));
    }
    if let Some(program) = server.settings.start.first()
        && program.contains('/')
        && access(program.as_str(), Access::EXEC_OK).is_err()
    {
        return Err(Failure::refused(format!("it cannot run {program}, which `postgres.start` names")));
    }
    let peer = connect_unless_silent(url, TIMEOUT).await?;
    let deadline = Instant::now() + TIMEOUT;
    let sql = "SELECT has_function_privilege('pg_read_binary_file(text, bigint, bigint, boolean)', 'EXECUTE')::text";
    if peer.query_value(sql, deadline).await? != "true" {
        return Err(Failure::refused("the user is not a superuser"));
    }
    let cluster = server.query("SELECT system_identifier FROM pg_control_system()", QUERY_TIMEOUT).await.ok().flatten();
    peer.check_cluster(cluster.as_deref(), deadline).await?;
    let ((), missing) =
        tokio::try_join!(try_replication(server, url, TIMEOUT * 2), slots::missing_logical(slots, url))?;
    Ok(missing)
}

/// Opens a replication connection as the standby would: with libpq, and as the server's user.
pub(super) async fn try_replication(server: &LocalServer, url: &SecretText, timeout: Duration) -> Result<(), Failure> {
    let (target, path) = (Target::read(url)?, server.settings.bin_directory.join("psql"));
    if !path.exists() {
        return Ok(());
    }
    let url = format!("{}&replication=true", target.url);
    let arguments = ["-XAtw", "-c", "IDENTIFY_SYSTEM", "-d", &url].map(Into::into).into();
    let program = Program { path, arguments, environment: target.environment(), owner: Some(server.owner()?.ids()) };
    let process = program.output(Instant::now() + timeout, Some(&target)).await?;
    if process.well {
        return Ok(());
    }
    let reason = process.said.rsplit("FATAL: ").next().unwrap_or_default();
    Err(Failure::refused(format!("the peer refuses replication: {reason}")))
}
