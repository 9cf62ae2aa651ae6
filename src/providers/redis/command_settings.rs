//! Parameters of `redis.command`: the allowed commands, and how the effect of each is verified.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::database;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::values::secret::SecretText;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Repeat, ResourceKind, Touch};

/// `redis.command` sends one command. Only commands that are safe to repeat are allowed. Every other command is
/// refused.
///
/// Read commands are repeated until the answer matches `expect` or `contains`, for as long as the step has time: PING,
/// GET, HGET, EXISTS, TTL, TYPE, LLEN, SCARD, SISMEMBER, DBSIZE, INFO (one section).
///
/// Write commands are done when a second command, here in parentheses, confirms the change. If it confirms it
/// beforehand, nothing is sent. Allowed are SET key value (GET), SADD key member… and SREM (SMISMEMBER), HSET key field
/// value… and HDEL (HMGET), DEL and UNLINK key… (EXISTS), EXPIRE key seconds (TTL is at most that), PERSIST key (TTL is
/// -1), and CONFIG SET (CONFIG GET) of `maxmemory-policy`, `min-replicas-to-write`, `min-replicas-max-lag`,
/// `replica-priority`, `replica-read-only`, `timeout` and `maxclients`. CONFIG SET lasts until the server restarts.
/// CLIENT KILL TYPE normal disconnects the clients, and is done once it was sent.
///
/// Arguments after the first are never shown, so a key or token can be given as a secret reference. With an ACL, the
/// user needs the command and the one that confirms it. For the epoch it needs the same permissions as for
/// `redis.promote`.
/// <https://redis.io/docs/latest/commands/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisCommand {
    /// URL of the server: `redis://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// Command and its arguments: `["SADD", "blocked_api_keys", { env = "LEAKED_KEY" }]`.
    pub command: Vec<SecretText>,
    /// Exact answer to wait for, as text. For read commands.
    pub expect: Option<String>,
    /// Text that the answer must contain (`master_link_status:up`). For read commands.
    pub contains: Option<String>,
}

/// The settings that `CONFIG SET` may change.
const ALLOWED_SETTINGS: [&str; 7] = [
    "maxmemory-policy",
    "min-replicas-to-write",
    "min-replicas-max-lag",
    "replica-priority",
    "replica-read-only",
    "timeout",
    "maxclients",
];

/// The kind of a command, which determines how it is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandKind {
    /// A read-only command.
    Read,
    /// Done when `GET` returns the value.
    Set,
    /// Done when all arguments are members of the set (`true`) or none is (`false`).
    Members(bool),
    /// Done when all hash fields have their values.
    Fields,
    /// Done when none of the hash fields exists.
    NoFields,
    /// Done when none of the keys exists.
    NoKeys,
    /// Done when the key's TTL is at most the given number of seconds.
    Expire,
    /// Done when the key has no expiry.
    Persist,
    /// Done when the setting has the value.
    Setting,
}

impl RedisCommand {
    /// True for `CLIENT KILL TYPE normal`, which has an action of its own because nothing confirms it.
    pub(super) fn disconnects(&self) -> bool {
        let words = ["CLIENT", "KILL", "TYPE", "normal"];
        let is_word = |(index, word): (usize, &&str)| {
            self.literal_argument(index).is_some_and(|given| given.eq_ignore_ascii_case(word))
        };
        self.command.len() == words.len() && words.iter().enumerate().all(is_word)
    }

    /// Validates and classifies the command.
    pub fn classify(&self) -> Result<CommandKind, (String, &'static str)> {
        let Some(SecretText::Plain(name)) = self.command.first() else {
            return Err(("there is no command".into(), "write its name first, for example `PING`"));
        };
        let name = name.to_uppercase();
        let arguments = self.command.len() - 1;
        let (kind, has_valid_arguments) = match name.as_str() {
            "PING" | "DBSIZE" => (CommandKind::Read, arguments == 0),
            "INFO" | "GET" | "TTL" | "TYPE" | "LLEN" | "SCARD" => (CommandKind::Read, arguments == 1),
            "HGET" | "SISMEMBER" => (CommandKind::Read, arguments == 2),
            "EXISTS" => (CommandKind::Read, arguments >= 1),
            "SET" => (CommandKind::Set, arguments == 2),
            "SADD" => (CommandKind::Members(true), arguments >= 2),
            "SREM" => (CommandKind::Members(false), arguments >= 2),
            "HSET" => (CommandKind::Fields, arguments >= 3 && arguments % 2 == 1),
            "HDEL" => (CommandKind::NoFields, arguments >= 2),
            "DEL" | "UNLINK" => (CommandKind::NoKeys, arguments >= 1),
            "EXPIRE" => (CommandKind::Expire, arguments == 2 && self.seconds().is_some()),
            "PERSIST" => (CommandKind::Persist, arguments == 1),
            "CONFIG" => (CommandKind::Setting, arguments == 3 && self.setting().is_some()),
            "CLIENT" => (CommandKind::Setting, self.disconnects()),
            _ => {
                return Err((
                    format!("`{name}` is not a command that may be sent"),
                    "see `failoverd actions redis.command` for those that may",
                ));
            }
        };
        if !has_valid_arguments {
            return Err((
                format!("`{name}` does not have the arguments that it needs"),
                "see `failoverd actions redis.command` for its form",
            ));
        }
        if kind != CommandKind::Read && (self.expect.is_some() || self.contains.is_some()) {
            return Err((
                format!("`{name}` changes something, and `expect` and `contains` are for read commands"),
                "leave them out: the change is verified automatically",
            ));
        }
        Ok(kind)
    }

    /// Returns an argument if it is a literal. Index 0 is the command name.
    fn literal_argument(&self, index: usize) -> Option<&str> {
        match self.command.get(index) {
            Some(SecretText::Plain(text)) => Some(text),
            _ => None,
        }
    }

    /// Returns the TTL that `EXPIRE` sets, in seconds.
    pub fn seconds(&self) -> Option<i64> {
        self.literal_argument(2)?.parse().ok().filter(|seconds| *seconds > 0)
    }

    /// Returns the setting that `CONFIG SET` changes.
    pub fn setting(&self) -> Option<String> {
        let setting = self.literal_argument(2)?.to_lowercase();
        (self.literal_argument(1)?.eq_ignore_ascii_case("SET") && ALLOWED_SETTINGS.contains(&setting.as_str()))
            .then_some(setting)
    }

    /// Formats the command and its first argument. Later arguments are never shown.
    pub fn describe(&self) -> String {
        let name = self.literal_argument(0).unwrap_or_default().to_uppercase();
        let visible = match name.as_str() {
            "CONFIG" => 3,
            _ => 2,
        };
        let mut words = vec![name];
        for argument in self.command.iter().take(visible).skip(1) {
            words.push(match argument {
                SecretText::Plain(text) => text.clone(),
                SecretText::Reference(_) => "…".into(),
            });
        }
        if self.command.len() > visible {
            words.push("…".into());
        }
        words.join(" ")
    }

    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] =
        &[Output { name: "value", meaning: "the answer to a read command, at most 1,000 characters", sample: "1" }];
}

impl RequiredPermissions for RedisCommand {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::call(|params| Endpoint::Redis(params.url.clone()))];
}

impl Parameters for RedisCommand {
    metadata!(estimate = HumanDuration::secs(1));

    fn effect(&self) -> EffectKind {
        match self.classify() {
            Ok(CommandKind::Read) => EffectKind::Verify,
            _ => EffectKind::Call,
        }
    }

    fn repeat(&self) -> Repeat {
        if self.disconnects() { Repeat::AtLeastOnce } else { Repeat::ByObservation }
    }

    fn target(&self) -> String {
        format!("{} at Redis at {}", self.describe(), display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        if self.effect() == EffectKind::Verify { Vec::new() } else { vec![database(ResourceKind::Redis, &self.url)] }
    }

    fn outputs(&self) -> &'static [Output] {
        if self.classify() == Ok(CommandKind::Read) { Self::OUTPUTS } else { &[] }
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, &["redis", "rediss"]);
        if let Err((message, fix)) = self.classify() {
            report.error("bad_command", &at.key("command"), message, fix);
        }
    }
}
