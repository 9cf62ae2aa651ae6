//! `redis.command`.

use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, Value as Reply, cmd};
use serde_json::Value;

use super::command_settings::CommandKind;
use super::epoch::WriteOrder;
use super::{RedisCommand, epoch, permissions};
use crate::redis::client::{connect, query};
use crate::sdk::action::phases::{
    READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, refuse_read_only, sanitize_output, single_output,
};
use crate::sdk::clients::{Failure, Redactor};
use crate::sdk::config::SecretText;
use crate::sdk::traits::{Action, ActionContext, Denied, ReadyContext};
use kernel::model::{Applied, Finding, Observed, Readiness, Verified};

/// Maximum length of a reply in the evidence, in characters.
const MAX_REPLY_CHARS: usize = 120;

/// Sends one command.
pub(crate) struct Command {
    params: RedisCommand,
    kind: CommandKind,
}

/// The command's arguments with secrets resolved, and a redactor for those secrets.
struct Arguments {
    values: Vec<String>,
    redactor: Redactor,
}

impl Arguments {
    /// Returns the arguments from this index on.
    fn tail(&self, index: usize) -> &[String] {
        self.values.get(index..).unwrap_or_default()
    }

    fn get(&self, index: usize) -> &str {
        self.values.get(index).map_or("", String::as_str)
    }

    fn to_command(&self) -> Cmd {
        let mut command = Cmd::new();
        command.arg(&self.values);
        command
    }

    /// Redacts secret arguments from a failure, because the server may quote them.
    fn redact(&self, failure: Failure) -> Failure {
        Failure { reason: self.redactor.clean(&failure.reason), ..failure }
    }
}

impl Command {
    pub(crate) fn new(params: RedisCommand) -> Result<Self, String> {
        let kind = params.classify().map_err(|(message, fix)| format!("{message}; {fix}"))?;
        Ok(Self { params, kind })
    }

    fn resolve_arguments(&self) -> Result<Arguments, Failure> {
        let (mut values, mut redactor) = (Vec::new(), Redactor::default());
        for text in &self.params.command {
            let argument = text.read().map_err(|error| Failure::refused(error.to_string()))?;
            if let SecretText::Reference(_) = text {
                redactor.hide(&argument);
            }
            values.push(argument);
        }
        Ok(Arguments { values, redactor })
    }

    /// True if the command's effect is already in place.
    async fn is_done(
        &self,
        args: &Arguments,
        connection: &mut MultiplexedConnection,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let key = args.get(1);
        Ok(match self.kind {
            CommandKind::Read => false,
            CommandKind::Set => {
                let current: Option<Vec<u8>> = query(connection, cmd("GET").arg(key), deadline).await?;
                current.as_deref() == Some(args.get(2).as_bytes())
            }
            CommandKind::Members(expected_value) => {
                let members: Vec<bool> =
                    query(connection, cmd("SMISMEMBER").arg(key).arg(args.tail(2)), deadline).await?;
                members.len() == args.tail(2).len() && members.iter().all(|member| *member == expected_value)
            }
            CommandKind::Fields => {
                let pairs: Vec<_> = args.tail(2).chunks_exact(2).collect();
                let mut command = cmd("HMGET");
                command.arg(key);
                for pair in &pairs {
                    command.arg(&pair[0]);
                }
                let current: Vec<Option<Vec<u8>>> = query(connection, &command, deadline).await?;
                current.len() == pairs.len()
                    && current.iter().zip(&pairs).all(|(current, pair)| current.as_deref() == Some(pair[1].as_bytes()))
            }
            CommandKind::NoFields => {
                let current: Vec<Option<Vec<u8>>> =
                    query(connection, cmd("HMGET").arg(key).arg(args.tail(2)), deadline).await?;
                current.iter().all(Option::is_none)
            }
            CommandKind::NoKeys => query::<u64>(connection, cmd("EXISTS").arg(args.tail(1)), deadline).await? == 0,
            CommandKind::Expire => {
                let ttl: i64 = query(connection, cmd("TTL").arg(key), deadline).await?;
                if ttl == -2 {
                    return Err(Failure::refused("redis: there is no such key, which could expire"));
                }
                ttl >= 0 && self.params.seconds().is_some_and(|seconds| ttl <= seconds)
            }
            CommandKind::Persist => match query::<i64>(connection, cmd("TTL").arg(key), deadline).await? {
                -2 => return Err(Failure::refused("redis: there is no such key, which could be kept")),
                ttl => ttl == -1,
            },
            CommandKind::Setting => {
                let setting = self.params.setting().unwrap_or_default();
                let current: Vec<String> = query(connection, cmd("CONFIG").arg("GET").arg(setting), deadline).await?;
                current.get(1).is_some_and(|current| current.eq_ignore_ascii_case(args.get(3)))
            }
        })
    }

    async fn check_done(&self, context: &ActionContext) -> Result<bool, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let args = self.resolve_arguments()?;
        let check = async {
            let mut connection = connect(&self.params.url, deadline).await?;
            self.is_done(&args, &mut connection, deadline).await
        };
        check.await.map_err(|failure| args.redact(failure))
    }

    /// Runs a read command. Returns the reply, and a copy with secret arguments redacted.
    async fn run_read(&self, context: &ActionContext) -> Result<(String, String), Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let args = self.resolve_arguments()?;
        let request = async {
            let mut connection = connect(&self.params.url, deadline).await?;
            query::<Reply>(&mut connection, &args.to_command(), deadline).await
        };
        let reply = request.await.map_err(|failure| args.redact(failure))?;
        let raw = reply_to_string(reply);
        let redacted = args.redactor.clean(&raw);
        Ok((raw, redacted))
    }
}

/// Converts a reply to a string. Nil becomes the empty string.
fn reply_to_string(reply: Reply) -> String {
    match reply {
        Reply::Nil => String::new(),
        Reply::Int(number) => number.to_string(),
        Reply::Okay => "OK".into(),
        other => String::from_redis_value(other).unwrap_or_else(|_| "an answer that is no text".into()),
    }
}

fn abbreviate(text: &str) -> String {
    format!("{:?}", sanitize_output(text).chars().take(MAX_REPLY_CHARS).collect::<String>())
}

impl Action for Command {
    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let mut findings = vec![Finding::from_observed(&context.subject, self.observe(&context.context).await)];
        if let (Ok(args), deadline) = (self.resolve_arguments(), call_deadline(&context.context, READ_TIMEOUT)) {
            let mut finding =
                permissions::check(&context.subject, &self.params.url, &[args.to_command()], deadline).await;
            if let Readiness::NotReady { reason } | Readiness::Unknown { reason } = &mut finding.verdict {
                *reason = args.redactor.clean(reason);
            }
            findings.push(finding);
        }
        findings
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        if self.kind == CommandKind::Read {
            return Observed::InProgress { evidence: "looking".into() };
        }
        match self.check_done(context).await {
            Ok(true) => Observed::Done { evidence: format!("{}: it is so", self.params.describe()) },
            Ok(false) => Observed::NotDone {
                evidence: format!("{}: it is not so yet", self.params.describe()),
                before: Value::Null,
            },
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        if self.kind == CommandKind::Read {
            return Ok(refuse_read_only());
        }
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let args = self.resolve_arguments()?;
            let connection = connect(&self.params.url, deadline).await?;
            Ok((args, connection))
        };
        let (args, mut connection) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(Failure::into_not_sent(failure)),
        };
        let result =
            epoch::run_guarded(context, &mut connection, &[args.to_command()], WriteOrder::Before, deadline).await?;
        Ok(match result {
            Ok(epoch_note) => Applied::Accepted {
                evidence: format!("{}: it was taken{}", self.params.describe(), args.redactor.clean(&epoch_note)),
            },
            Err(Applied::Refused { reason, again }) => Applied::Refused { reason: args.redactor.clean(&reason), again },
            Err(Applied::Unknown { reason }) => Applied::Unknown { reason: args.redactor.clean(&reason) },
            Err(other) => other,
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        if self.kind != CommandKind::Read {
            return match self.check_done(context).await {
                Ok(true) => Verified::yes(format!("{}: it is so", self.params.describe())),
                Ok(false) => Verified::NotYet { evidence: format!("{}: it is not so yet", self.params.describe()) },
                Err(failure) => failure.into_verified(),
            };
        }
        match self.run_read(context).await {
            Ok((reply, redacted)) => {
                let is_equal = self.params.expect.as_ref().is_none_or(|expected_value| reply == *expected_value);
                let contained =
                    self.params.contains.as_ref().is_none_or(|expected_value| reply.contains(expected_value));
                if is_equal && contained {
                    let evidence = format!("{} answered {}", self.params.describe(), abbreviate(&redacted));
                    Verified::Yes { evidence, outputs: single_output("value", &redacted) }
                } else {
                    Verified::NotYet {
                        evidence: format!("{} answered {}", self.params.describe(), abbreviate(&redacted)),
                    }
                }
            }
            Err(failure) => failure.into_verified(),
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
