//! `redis.command`.

use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, Value as Reply, cmd};
use serde_json::Value;

use crate::redis::client::{connect, query};
use crate::redis::command_settings::CommandKind;
use crate::redis::epoch::WriteOrder;
use crate::redis::{RedisCommand, epoch, permissions};
use crate::sdk::action::phases::{
    READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline, refuse_read_only, sanitize_output, single_output,
};
use crate::sdk::clients::{Failure, Redactor};
use crate::sdk::config::SecretText;
use crate::sdk::traits::{Action, ActionContext, ActionError, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Readiness, Verified};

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
    pub(crate) fn new(params: RedisCommand) -> Result<Self, ParameterError> {
        let kind = params.classify().map_err(ParameterError::rejected)?;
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
                let (pairs, _) = args.tail(2).as_chunks::<2>();
                let mut command = cmd("HMGET");
                command.arg(key);
                for [field, _] in pairs {
                    command.arg(field);
                }
                let current: Vec<Option<Vec<u8>>> = query(connection, &command, deadline).await?;
                current.len() == pairs.len()
                    && current
                        .iter()
                        .zip(pairs)
                        .all(|(current, [_, value])| current.as_deref() == Some(value.as_bytes()))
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
        other => String::from_redis_value(other).unwrap_or_else(|_| "a response that is not a string".into()),
    }
}

fn abbreviate(text: &str) -> String {
    format!("{:?}", sanitize_output(text).chars().take(MAX_REPLY_CHARS).collect::<String>())
}

impl TryAction for Command {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let mut findings = vec![Finding::from_observed(&context.subject, self.observe(&context.context).await)];
        if let (Ok(args), deadline) = (self.resolve_arguments(), call_deadline(&context.context, READ_TIMEOUT)) {
            let mut finding =
                permissions::check(&context.subject, &self.params.url, &[args.to_command()], deadline).await;
            if let Readiness::NotReady { reason } | Readiness::Unknown { reason } = &mut finding.verdict {
                *reason = args.redactor.clean(reason);
            }
            findings.push(finding);
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        if self.kind == CommandKind::Read {
            return Ok(Observed::InProgress { evidence: "checking".into() });
        }
        Ok(match self.check_done(context).await? {
            true => Observed::Done { evidence: format!("{}: as expected", self.params.describe()) },
            false => Observed::NotDone {
                evidence: format!("{}: not as expected yet", self.params.describe()),
                before: Value::Null,
            },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        if self.kind == CommandKind::Read {
            return Ok(refuse_read_only());
        }
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let args = self.resolve_arguments()?;
        let mut connection = connect(&self.params.url, deadline).await?;
        let result =
            epoch::run_guarded(context, &mut connection, &[args.to_command()], WriteOrder::Before, deadline).await;
        let epoch_note = result.map_err(|error| match error {
            ActionError::Fenced(reason) => ActionError::Fenced(args.redactor.clean(&reason)),
            error => error.map_failure(|failure| args.redact(failure)),
        })?;
        let evidence = format!("{}: accepted{}", self.params.describe(), args.redactor.clean(&epoch_note));
        Ok(Applied::Accepted { evidence })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        if self.kind != CommandKind::Read {
            return self.try_observe(context).await.map(as_verified);
        }
        let (reply, redacted) = self.run_read(context).await?;
        let is_equal = self.params.expect.as_ref().is_none_or(|expected| reply == *expected);
        let is_contained = self.params.contains.as_ref().is_none_or(|expected| reply.contains(expected));
        let evidence = format!("{} answered {}", self.params.describe(), abbreviate(&redacted));
        Ok(if is_equal && is_contained {
            Verified::Yes { evidence, outputs: single_output("value", &redacted) }
        } else {
            Verified::NotYet { evidence }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
