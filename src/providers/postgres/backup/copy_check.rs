//! Asks a restored copy whether it has the data.

use std::time::Instant;

use super::progress::USER_RELATIONS;
use crate::postgres::client::Session;
use crate::sdk::clients::{Failure, FailureKind};

/// Returns what is wrong with the copy. `check` must answer true, or a number above zero. Without one, the database
/// must have a table. Any other answer may be somebody's data, and is not repeated.
pub(crate) async fn find_problem(
    copy: &Session,
    check: Option<&str>,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let Some(check) = check else {
        let sql = format!("SELECT count(*)::text FROM {USER_RELATIONS} WHERE relkind IN ('r', 'p')");
        let is_empty = copy.query_count(&sql, deadline).await? == 0;
        return Ok(is_empty.then(|| "the restored database has no table: name the right one in `database`".to_owned()));
    };
    copy.query("BEGIN READ ONLY", deadline).await?;
    let answer = match copy.query(check, deadline).await {
        Ok(result) => result.first.into_iter().flatten().next().flatten(),
        Err(failure) if matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) => return Err(failure),
        Err(failure) => return Ok(Some(format!("`check` has failed: {}", without_values(failure)))),
    };
    Ok(match answer.as_deref() {
        Some("t" | "true") => None,
        Some(text) if text.parse::<u64>().is_ok_and(|number| number > 0) => None,
        Some("f" | "false") => Some("`check` has answered false".to_owned()),
        Some("0") => Some("`check` has answered 0".to_owned()),
        _ => Some("`check` has answered neither true nor a count".to_owned()),
    })
}

/// Takes the values of rows out of a server's error, because notices and logs repeat it.
pub(crate) fn without_values(mut failure: Failure) -> Failure {
    // A data exception quotes the value in its message. The others do so only in their detail.
    if let Some(code) = failure.code.as_deref().filter(|code| code.starts_with("22")) {
        failure.reason = format!("postgres: a value is not valid for its type or operation (SQLSTATE {code})");
    } else if let Some(detail) = failure.reason.find(" DETAIL:") {
        failure.reason.truncate(detail);
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_lose_the_values_of_rows() {
        let reason = |text: &str, code| without_values(Failure::refused(text).with_code(Some(code))).reason;
        let duplicate =
            "postgres: ERROR: duplicate key \"mail_key\"\nDETAIL: Key (mail)=(a@example.com) already exists.";
        assert_eq!(reason(duplicate, "23505"), "postgres: ERROR: duplicate key \"mail_key\"");
        assert!(!reason("invalid input syntax for type integer: \"a@example.com\"", "22P02").contains('@'));
    }
}
