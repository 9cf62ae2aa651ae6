//! Compares the version of `pg_dump` or `pg_restore` with that of the server.
//! <https://www.postgresql.org/docs/current/app-pgdump.html#PG-DUMP-NOTES>

use super::tools::{Tools, arguments};
use crate::postgres::client::Session;
use crate::sdk::clients::Failure;
use model::{Aspect, Finding, Readiness};

/// From this version on, a restore begins with `SET transaction_timeout`, which older servers reject.
const WITH_TRANSACTION_TIMEOUT: u64 = 17;

pub(super) async fn compare_versions(
    tools: &Tools<'_>,
    server: &Session,
    program: &str,
    subject: &str,
) -> Result<Finding, Failure> {
    let server = server.query_count("SHOW server_version_num", tools.deadline).await? / 10_000;
    let verdict = match major_version(&tools.read(program, arguments(&["--version"])).await?) {
        Some(own) => judge(program, own, server),
        None => Readiness::Unknown { reason: format!("{program} does not tell its version") },
    };
    Ok(Finding::new(subject, Aspect::Matches, verdict))
}

/// Parses a line such as `pg_dump (PostgreSQL) 15.8 (Debian 15.8-0+deb12u1)`.
fn major_version(line: &str) -> Option<u64> {
    let (_, version) = line.split_once(") ")?;
    version.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}

fn judge(program: &str, own: u64, server: u64) -> Readiness {
    let reason = |effect: &str| {
        format!(
            "{program} is of PostgreSQL {own} and the server of {server}, so {effect}; set `bin_directory` to the \
             programs of {server}"
        )
    };
    if own < server && program == "pg_dump" {
        Readiness::NotReady { reason: reason("no dump can be taken") }
    } else if own >= WITH_TRANSACTION_TIMEOUT && server < WITH_TRANSACTION_TIMEOUT {
        Readiness::NotReady { reason: reason("a restore into this server fails") }
    } else if own != server {
        Readiness::Unknown { reason: reason("a restore may fail") }
    } else {
        Readiness::Ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_version_of_the_server_is_known_to_work() {
        let lines = ["pg_dump (PostgreSQL) 15.8 (Debian 15.8-0+deb12u1)\n", "pg_dump (PostgreSQL) 18beta1", "no"];
        assert_eq!(lines.map(major_version), [Some(15), Some(18), None]);
        let verdicts = [14, 15, 16, 17].map(|own| judge("pg_dump", own, 15).name());
        assert_eq!(verdicts, ["not_ready", "ready", "unknown", "not_ready"]);
    }
}
