//! Checks that the user has the privileges of an action, without using them.
//! <https://dev.mysql.com/doc/refman/8.4/en/privileges-provided.html>, <https://mariadb.com/kb/en/grant/>

use crate::mysql::client::{Flavor, Session};
use crate::sdk::failure::Failure;
use crate::sdk::readiness::finding_from_failure;
use model::{Aspect, Finding};

/// A purpose that needs privileges.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Need {
    Fence,
    Replicate,
    ServeReplica,
    StoreEpoch,
    TestWrite,
    Rebuild,
}

impl Need {
    /// Returns the privileges. `|` separates alternatives, of which the first is recommended.
    fn privileges(self, flavor: Flavor) -> &'static [&'static str] {
        match (self, flavor) {
            (Self::Fence, Flavor::Mysql) => &["PROCESS", "CONNECTION_ADMIN|SUPER", "SYSTEM_VARIABLES_ADMIN|SUPER"],
            (Self::Fence, Flavor::Mariadb) => &["PROCESS", "CONNECTION ADMIN|SUPER", "READ_ONLY ADMIN"],
            (Self::Replicate, Flavor::Mysql) => &["RELOAD", "REPLICATION_SLAVE_ADMIN|SUPER"],
            (Self::Replicate, Flavor::Mariadb) => &["RELOAD", "REPLICATION SLAVE ADMIN|SUPER"],
            (Self::ServeReplica, _) => &["REPLICATION SLAVE"],
            (Self::StoreEpoch, _) => &["SELECT", "CREATE", "INSERT", "UPDATE"],
            (Self::TestWrite, _) => &["DROP"],
            (Self::Rebuild, Flavor::Mysql) => &["CLONE_ADMIN", "BACKUP_ADMIN"],
            (Self::Rebuild, Flavor::Mariadb) => &["ALL PRIVILEGES"],
        }
    }
}

/// Returns a finding that names the missing privileges.
pub(crate) async fn check(session: &mut Session, subject: &str, needs: &[Need]) -> Finding {
    match problem(session, needs).await {
        Ok(problem) => Finding::from_problem(subject, Aspect::Permitted, problem),
        Err(failure) => finding_from_failure(subject, failure),
    }
}

/// Names the missing privileges.
pub(crate) async fn problem(session: &mut Session, needs: &[Need]) -> Result<Option<String>, Failure> {
    let rows = session.query("SHOW GRANTS").await?;
    let grants: Vec<&str> = rows.iter().map(|row| row.first()).collect();
    let missing = missing(&grants, needs, session.flavor).join(", ");
    Ok((!missing.is_empty()).then(|| format!("the user {} lacks {missing}", session.address.user)))
}

/// Returns the privileges that the lines of `SHOW GRANTS` lack, globally or on the schema `failoverd`.
fn missing(grants: &[&str], needs: &[Need], flavor: Flavor) -> Vec<&'static str> {
    let mut held = Vec::new();
    for (list, scope) in grants.iter().filter_map(|line| line.strip_prefix("GRANT ")?.split_once(" ON ")) {
        let is_own_schema = scope.starts_with("\"failoverd\".* ") || scope.starts_with("`failoverd`.* ");
        if is_own_schema && list == "ALL PRIVILEGES" {
            held.extend(["SELECT", "CREATE", "INSERT", "UPDATE", "DROP"]);
        } else if is_own_schema || scope.starts_with("*.* ") {
            held.extend(list.split(',').map(str::trim));
        }
    }
    let is_held = |privilege: &str| held.iter().any(|held| *held == privilege || *held == "ALL PRIVILEGES");
    let needed = needs.iter().flat_map(|need| need.privileges(flavor)).copied();
    needed.filter(|choices| !choices.split('|').any(is_held)).filter_map(|choices| choices.split('|').next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_grant_does_not_count_as_a_global_one() {
        let grants = [
            "GRANT PROCESS, SUPER ON *.* TO \"dr\"@\"%\"",
            "GRANT ALL PRIVILEGES ON \"failoverd\".* TO \"dr\"@\"%\"",
            "GRANT ALL PRIVILEGES ON \"shop\".* TO \"dr\"@\"%\"",
        ];
        assert_eq!(missing(&grants, &[Need::Fence, Need::Replicate, Need::StoreEpoch], Flavor::Mysql), ["RELOAD"]);
        assert_eq!(missing(&grants, &[Need::Fence], Flavor::Mariadb), ["READ_ONLY ADMIN"]);
    }
}
