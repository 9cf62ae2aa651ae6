//! Creates and revokes API tokens, and ends console sessions.

use crate::event::permissions::Authorized;
use crate::event::{Answer, Refusal, RefusalCode, refuse};
use crate::model::access::{Role, user_name};
use crate::model::text::is_hidden;
use crate::model::token::Token;
use crate::model::{HumanDuration, JournalEntry, Now, WallTime};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;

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
        let message = format!(
            "a token is for a program, or for a person whose name has 1 to {MAX_PERSON_LEN} characters and no brackets"
        );
        return Err(refuse(RefusalCode::BadText, message));
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if !(1..=MAX_NAME_LEN).contains(&name.len()) || !name.chars().all(is_allowed) {
        let message = format!("the name of a token is 1 to {MAX_NAME_LEN} letters, digits, `-`, `_` and `.`");
        return Err(refuse(RefusalCode::BadText, message));
    }
    if hash.len() != 64 || !hash.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f')) {
        return Err(refuse(
            RefusalCode::BadText,
            "the hash of a token is its SHA-256: 64 hexadecimal digits in lower case",
        ));
    }
    if lifetime.get().is_zero() || lifetime > HumanDuration::secs(MAX_LIFETIME_DAYS * 86_400) {
        return Err(refuse(
            RefusalCode::BadTime,
            format!("a token expires after more than 0s and at most {MAX_LIFETIME_DAYS}d"),
        ));
    }
    let valid = || cx.journal.ledger().tokens.values().filter(|token| now.wall < token.expires);
    if let Some(Token { name, .. }) = valid().find(|token| token.name == name || token.hash == hash) {
        let message = format!("token {name} exists: choose another name, or `failoverd token revoke {name}`");
        return Err(refuse(RefusalCode::NotNow, message));
    }
    if valid().count() >= MAX_TOKENS {
        return Err(refuse(RefusalCode::NotNow, format!("there are {MAX_TOKENS} tokens already: revoke one first")));
    }
    let expires = now.wall + lifetime.get();
    let holder = if program { "a program" } else { person.as_deref().unwrap_or(user_name(by.name())) };
    let text = format!("token {name} created for {holder}: role {role}, expires on {}", expires.day());
    let token = Token { name, role, owner: by.to_string(), person, program, created: now.wall, expires, hash };
    cx.commit_or_refuse(now, JournalEntry::TokenCreated { by: by.name().to_owned(), token })?;
    Ok(Answer::new(text))
}

pub(crate) fn revoke_token(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    name: String,
) -> Result<Answer, Refusal> {
    if !cx.journal.ledger().tokens.contains_key(&name) {
        return Err(refuse(RefusalCode::NotFound, "there is no token of this name: see `failoverd token list`"));
    }
    let text = format!("token {name} revoked");
    cx.commit_or_refuse(now, JournalEntry::TokenRevoked { by: by.name().to_owned(), name })?;
    Ok(Answer::new(text))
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
        let message = format!("{MAX_ENDED_SESSIONS} ended sessions are stored already: revoke the token instead");
        return Err(refuse(RefusalCode::NotNow, message));
    }
    cx.commit_or_refuse(now, JournalEntry::SignedOut { by: by.name().to_owned(), session, until })?;
    Ok(Answer::new("signed out"))
}
