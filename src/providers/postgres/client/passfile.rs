//! The PostgreSQL password file: `~/.pgpass`, or the file that `PGPASSFILE` or `passfile` names.
//! <https://www.postgresql.org/docs/current/libpq-pgpass.html>

use crate::sdk::config::text_file;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Larger files are ignored.
const MAX_BYTES: u64 = 1 << 20;

/// The connection parameters that select a password.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Login<'a> {
    pub host: &'a str,
    pub port: u16,
    pub database: &'a str,
    pub user: &'a str,
}

/// Looks up the password for `login` in the given file, or else in the user's default file. A file that everybody can
/// read is ignored. Unlike in libpq its group may read it, because that is how a pod gets a Secret.
pub(crate) fn find_password(passfile: Option<&str>, login: Login<'_>) -> Option<String> {
    let default_file = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".pgpass"));
    let file = passfile
        .map(PathBuf::from)
        .or_else(|| std::env::var_os("PGPASSFILE").map(PathBuf::from))
        .or_else(default_file)?;
    match_password(&read_private_file(&file)?, login)
}

fn read_private_file(file: &Path) -> Option<String> {
    let metadata = std::fs::metadata(file).ok()?;
    let is_private = metadata.is_file() && metadata.mode() & 0o027 == 0 && metadata.len() <= MAX_BYTES;
    is_private.then(|| text_file::read(file).ok()).flatten()
}

/// Returns the password of the first matching line.
fn match_password(text: &str, login: Login<'_>) -> Option<String> {
    let port = login.port.to_string();
    let expected = [login.host, &port, login.database, login.user];
    text.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let fields = split_fields(line);
        let is_match = fields.len() == 5
            && fields
                .iter()
                .zip(expected)
                .all(|((field, is_literal), expected)| (field == "*" && !is_literal) || field == expected);
        is_match.then(|| fields.into_iter().next_back().map(|(password, _)| password)).flatten()
    })
}

/// Splits a line into fields, each with a flag that is true if it contained an escape. The password is the rest of the
/// line.
fn split_fields(line: &str) -> Vec<(String, bool)> {
    let mut fields = vec![(String::new(), false)];
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        let is_last = fields.len() == 5;
        let Some((field, is_literal)) = fields.last_mut() else { break };
        match c {
            '\\' => {
                field.extend(chars.next());
                *is_literal = true;
            }
            ':' if !is_last => fields.push((String::new(), false)),
            c => field.push(c),
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "# a comment\n\
                        db.example:5432:shop:app:first\n\
                        db.example:5432:*:app:any\\:database\n\
                        *:*:*:\\*:star\n\
                        ::1:too short\n\
                        *:5433:*:*:with:colons\n";

    fn login<'a>(host: &'a str, port: u16, database: &'a str, user: &'a str) -> Login<'a> {
        Login { host, port, database, user }
    }

    #[test]
    fn first_matching_line_wins() {
        for (login, password) in [
            (login("db.example", 5432, "shop", "app"), Some("first")),
            (login("db.example", 5432, "other", "app"), Some("any:database")),
            (login("db.example", 5432, "shop", "nobody"), None),
            (login("other", 5432, "shop", "*"), Some("star")),
            (login("other", 5433, "shop", "nobody"), Some("with:colons")),
        ] {
            assert_eq!(match_password(FILE, login).as_deref(), password, "{login:?}");
        }
    }

    #[test]
    fn file_readable_by_others_is_ignored() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "*:*:*:*:secret\n").unwrap();
        let name = file.path().to_str();
        for (mode, expected) in
            [(0o600, Some("secret".to_owned())), (0o440, Some("secret".to_owned())), (0o660, None), (0o604, None)]
        {
            let mode = std::os::unix::fs::PermissionsExt::from_mode(mode);
            std::fs::set_permissions(file.path(), mode).unwrap();
            assert_eq!(find_password(name, login("h", 5432, "d", "u")), expected);
        }
    }
}
