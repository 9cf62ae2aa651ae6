//! Discovers which of two database servers is the primary, and declares them as one part.

use std::time::Instant;

use super::draft::{Draft, by_region};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::{postgres, redis};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Engine {
    Postgres,
    Mysql,
    Redis,
}

impl Engine {
    fn of(url: &str) -> Result<Self, Failure> {
        let (engine, password_goes) = match url.split_once("://").map(|(scheme, _)| scheme) {
            Some("postgres" | "postgresql") => (Self::Postgres, "~/.pgpass"),
            Some("mysql" | "mariadb") => (Self::Mysql, "~/.my.cnf"),
            _ => (Self::Redis, "REDISCLI_AUTH"),
        };
        let has_password =
            |url: url::Url| url.password().is_some() || url.query_pairs().any(|(key, _)| key == "password");
        if url::Url::parse(url).is_ok_and(has_password) {
            return Err(Failure::refused(format!("a URL contains a password; put the password into {password_goes}")));
        }
        Ok(engine)
    }

    async fn is_primary(self, url: &str, deadline: Instant) -> Result<bool, Failure> {
        let url = SecretText::Plain(url.to_owned());
        match self {
            Self::Postgres => {
                Ok(!postgres::client::connect(&url, None, deadline).await?.is_in_recovery(deadline).await?)
            }
            Self::Mysql => crate::mysql::is_primary(&url, deadline).await,
            Self::Redis => {
                let mut connection = redis::client::connect(&url, deadline).await?;
                let info: String =
                    redis::client::query(&mut connection, ::redis::cmd("INFO").arg("replication"), deadline).await?;
                Ok(info.lines().any(|line| line.trim() == "role:master"))
            }
        }
    }
}

/// Adds a database part whose primary is in the first of `regions`. The scheme of the URLs selects its kind.
pub async fn discover(
    draft: &mut Draft,
    urls: &[String],
    regions: (&str, &str),
    deadline: Instant,
) -> Result<String, Failure> {
    let [first, second] = urls else {
        return Err(Failure::refused("give exactly two URLs, that of the primary and that of its standby"));
    };
    let engine = Engine::of(first)?;
    if Engine::of(second)? != engine {
        return Err(Failure::refused("the two URLs are of different kinds of database"));
    }
    let (primary, standby) =
        match (engine.is_primary(first, deadline).await?, engine.is_primary(second, deadline).await?) {
            (true, false) => (first, second),
            (false, true) => (second, first),
            (true, true) => {
                return Err(Failure::refused("both servers are primaries; make one a replica of the other"));
            }
            (false, false) => return Err(Failure::refused("neither server is a primary")),
        };
    let (key, name, role) = match engine {
        Engine::Postgres => ("database.postgres", "postgres", "primary"),
        Engine::Mysql => ("database.mysql", "mysql", "primary"),
        Engine::Redis => ("database.redis", "redis", "master"),
    };
    draft.add_part(key, name, format!("url = {}", by_region(regions, (primary, standby))));
    Ok(format!("a {role} in {}, and a replica in {}", regions.0, regions.1))
}
