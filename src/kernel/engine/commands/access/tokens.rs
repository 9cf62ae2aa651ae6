//! Creates and revokes API tokens, and ends console sessions.

use crate::event::permissions::Authorized;
use crate::event::{Answer, Refusal};
use crate::model::access::{Role, user_name};
use crate::model::text::is_hidden;
use crate::model::token::Token;
use crate::model::{HumanDuration, JournalEntry, Now, WallTime};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::wording::commands::{AccessAnswer, AccessRefusal, LookupRefusal};

const MAX_TOKENS: usize = 1_000;
const MAX_NAME_LEN: usize = 64;
const MAX_LIFETIME_DAYS: u64 = 3_650;
const MAX_PERSON_LEN: usize = 128;
/// Maximum number of ended sessions that viewers can add. Those of wall displays are retained for up to a year.
const MAX_ENDED_SESSIONS: usize = 10_000;

/// The token that `failoverd token create` asks for.
pub(crate) struct TokenRequest {
    pub(crate) name: String,
    pub(crate) hash: String,
    pub(crate) role: Role,
    pub(crate) lifetime: HumanDuration,
    pub(crate) person: Option<String>,
    pub(crate) program: bool,
}

pub(crate) fn create_token(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    request: TokenRequest,
) -> Result<Answer, Refusal> {
    let TokenRequest { name, hash, role, lifetime, person, program } = request;
    let is_name = |person: &String| {
        (1..=MAX_PERSON_LEN).contains(&person.len()) && !person.chars().any(|c| is_hidden(c) || "()[]".contains(c))
    };
    if person.as_ref().is_some_and(|person| program || !is_name(person)) {
        return Err(Refusal::new(AccessRefusal::InvalidHolder { limit: MAX_PERSON_LEN }));
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if !(1..=MAX_NAME_LEN).contains(&name.len()) || !name.chars().all(is_allowed) {
        return Err(Refusal::new(AccessRefusal::InvalidTokenName { limit: MAX_NAME_LEN }));
    }
    if hash.len() != 64 || !hash.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f')) {
        return Err(Refusal::new(AccessRefusal::InvalidTokenHash));
    }
    if lifetime.get().is_zero() || lifetime > HumanDuration::secs(MAX_LIFETIME_DAYS * 86_400) {
        return Err(Refusal::new(AccessRefusal::InvalidLifetime { max_days: MAX_LIFETIME_DAYS }));
    }
    let valid = || cx.journal.ledger().tokens.values().filter(|token| now.wall < token.expires);
    if let Some(Token { name, .. }) = valid().find(|token| token.name == name || token.hash == hash) {
        return Err(Refusal::new(AccessRefusal::TokenExists { token: name }));
    }
    if valid().count() >= MAX_TOKENS {
        return Err(Refusal::new(AccessRefusal::TooManyTokens { limit: MAX_TOKENS }));
    }
    let expires = now.wall + lifetime.get();
    let holder = if program { None } else { Some(person.as_deref().unwrap_or(user_name(by.name()))) };
    let answer = Answer::new(AccessAnswer::TokenCreated { token: &name, person: holder, role, expires });
    let token = Token { name, role, owner: by.to_string(), person, program, created: now.wall, expires, hash };
    cx.commit_or_refuse(now, JournalEntry::TokenCreated { by: by.name().to_owned(), token })?;
    Ok(answer)
}

pub(crate) fn revoke_token(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    name: String,
) -> Result<Answer, Refusal> {
    if !cx.journal.ledger().tokens.contains_key(&name) {
        return Err(Refusal::new(LookupRefusal::NoToken));
    }
    let answer = Answer::new(AccessAnswer::TokenRevoked { token: &name });
    cx.commit_or_refuse(now, JournalEntry::TokenRevoked { by: by.name().to_owned(), name })?;
    Ok(answer)
}

pub(crate) fn sign_out(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    session: String,
    until: WallTime,
) -> Result<Answer, Refusal> {
    let ended = cx.journal.ledger().sign_ins.signed_out.values().filter(|until| now.wall <= **until).count();
    if by.role() == Role::Viewer && ended >= MAX_ENDED_SESSIONS {
        return Err(Refusal::new(AccessRefusal::TooManyEndedSessions { limit: MAX_ENDED_SESSIONS }));
    }
    cx.commit_or_refuse(now, JournalEntry::SignedOut { by: by.name().to_owned(), session, until })?;
    Ok(Answer::new(AccessAnswer::SignedOut))
}
