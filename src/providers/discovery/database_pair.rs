//! Discovers which of two database servers is the primary, and declares them as one part.

use std::time::Instant;

use super::draft::{Draft, by_region};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::survey::{Survey, password_from, with_login};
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
            Some("postgres" | "postgresql") => (Self::Postgres, "PGPASSWORD or ~/.pgpass"),
            Some("mysql" | "mariadb") => (Self::Mysql, "MYSQL_PWD or ~/.my.cnf"),
            _ => (Self::Redis, "REDISCLI_AUTH"),
        };
        let has_password =
            |url: url::Url| url.password().is_some() || url.query_pairs().any(|(key, _)| key == "password");
        if url::Url::parse(url).is_ok_and(has_password) {
            return Err(Failure::refused(format!("a URL contains a password; put the password into {password_goes}")));
        }
        Ok(engine)
    }

    async fn survey(self, url: &str, deadline: Instant) -> Result<Survey, Failure> {
        match self {
            Self::Postgres => postgres::survey::survey(url, deadline).await,
            Self::Mysql => crate::mysql::survey(url, deadline).await,
            Self::Redis => {
                let mut connection = redis::client::connect(&SecretText::Plain(url.to_owned()), deadline).await?;
                let info: String = redis::client::query(&mut connection, &::redis::cmd("INFO"), deadline).await?;
                let password = password_from(&redis::client::PASSWORD_VARIABLES);
                Ok(Survey {
                    secret_url: password.and_then(|password| with_login(url, "", &password)),
                    is_primary: info.lines().any(|line| line.trim() == "role:master"),
                    is_empty: redis::client::count_keys(&info) == 0,
                    ..Survey::default()
                })
            }
        }
    }

    async fn compare(self, primary: &Server, standby: &Server, deadline: Instant) -> Result<Vec<String>, Failure> {
        let logins = [primary, standby].map(|server| SecretText::Plain(server.login().to_owned()));
        match self {
            Self::Postgres => postgres::survey::compare(&logins, standby.found.is_primary, deadline).await,
            Self::Mysql => crate::mysql::compare(&logins, deadline).await,
            Self::Redis => redis::description::lasting_harms(&logins, deadline).await,
        }
    }
}

/// One server of a [`Pair`].
#[doc(hidden)]
pub struct Server {
    pub region: String,
    /// The URL as it was given, without a password.
    pub url: String,
    pub found: Survey,
}

#[doc(hidden)]
impl Server {
    /// Returns the URL with its password, if it needs one.
    pub fn login(&self) -> &str {
        self.found.secret_url.as_deref().unwrap_or(&self.url)
    }
}

/// A primary, and its standby or the empty server that is to become one.
#[doc(hidden)]
pub struct Pair {
    engine: Engine,
    pub primary: Server,
    pub standby: Server,
    /// The differences after which clients would fail on the standby.
    pub differences: Vec<String>,
}

#[doc(hidden)]
impl Pair {
    /// Reads both servers. The primary gets the first of `regions`.
    pub async fn survey(urls: &[String], regions: (&str, &str), deadline: Instant) -> Result<Self, Failure> {
        let [first, second] = urls else {
            return Err(Failure::refused("give exactly two URLs, that of the primary and that of its standby"));
        };
        let engine = Engine::of(first)?;
        if Engine::of(second)? != engine {
            return Err(Failure::refused("the two URLs are of different kinds of database"));
        }
        let (one, other) = (engine.survey(first, deadline).await?, engine.survey(second, deadline).await?);
        let is_in_order = match (one.is_primary, other.is_primary) {
            (false, false) => return Err(Failure::refused("neither server is a primary")),
            (true, true) if !one.is_empty && !other.is_empty => {
                return Err(Failure::refused(
                    "both servers are primaries with data; give a replica or an empty server as the standby",
                ));
            }
            (true, true) => other.is_empty,
            (is_primary, _) => is_primary,
        };
        let (primary, standby) =
            if is_in_order { ((first, one), (second, other)) } else { ((second, other), (first, one)) };
        let server = |region: &str, (url, found): (&String, Survey)| Server {
            region: region.to_owned(),
            url: url.clone(),
            found,
        };
        let (primary, mut standby) = (server(regions.0, primary), server(regions.1, standby));
        let found = &mut standby.found;
        if let Some(id) = found.server_id
            && found.server_id == primary.found.server_id
        {
            found.missing_settings.push(format!("server_id = {}", id + 1));
        }
        // Readiness compares them again, and says what it cannot read.
        let differences = engine.compare(&primary, &standby, deadline).await.unwrap_or_default();
        Ok(Self { engine, primary, standby, differences })
    }

    /// True if the standby is an empty server so far.
    pub fn needs_copy(&self) -> bool {
        self.standby.found.is_primary
    }

    /// Formats a value of each server as TOML.
    pub fn by_region(&self, value: impl Fn(&Server) -> String) -> String {
        by_region((&self.primary.region, &self.standby.region), (&value(&self.primary), &value(&self.standby)))
    }

    /// Returns the name of the kind of database, which is also the default name of its service.
    pub fn kind(&self) -> &'static str {
        match self.engine {
            Engine::Postgres => "postgres",
            Engine::Mysql => "mysql",
            Engine::Redis => "redis",
        }
    }

    /// Adds the part with these entries, and returns a summary.
    pub fn declare(&self, draft: &mut Draft, entries: &str) -> String {
        let (key, role) = match self.engine {
            Engine::Postgres => ("database.postgres", "primary"),
            Engine::Mysql => ("database.mysql", "primary"),
            Engine::Redis => ("database.redis", "master"),
        };
        let more = if self.primary.found.forgets_fence && self.needs_copy() { ", starts_read_only = true" } else { "" };
        draft.add_part(key, self.kind(), format!("{entries}{more}"));
        let standby = if self.needs_copy() { "an empty server" } else { "a replica" };
        format!("a {role} in {}, and {standby} in {}", self.primary.region, self.standby.region)
    }
}

/// Adds a database part whose primary is in the first of `regions`. The scheme of the URLs selects its kind.
pub async fn discover(
    draft: &mut Draft,
    urls: &[String],
    regions: (&str, &str),
    deadline: Instant,
) -> Result<String, Failure> {
    let pair = Pair::survey(urls, regions, deadline).await?;
    Ok(pair.declare(draft, &format!("url = {}", pair.by_region(|server| server.url.clone()))))
}
