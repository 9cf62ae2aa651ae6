//! The password file of PostgreSQL's own programs: `~/.pgpass`, or what `PGPASSFILE` or `passfile` names.
//! <https://www.postgresql.org/docs/current/libpq-pgpass.html>

use crate::settings::text_file;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Whoever has more lines than this has another problem.
const MOST_BYTES: u64 = 1 << 20;

/// For whom a password is looked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Login<'a> {
    pub host: &'a str,
    pub port: u16,
    pub database: &'a str,
    pub user: &'a str,
}

/// The password for a login, of the file that is named, else of the user's own. A file that others may read is
/// not used, as by libpq.
pub(super) fn password(named: Option<&str>, login: Login<'_>) -> Option<String> {
    let own = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".pgpass"));
    let file = named.map(PathBuf::from).or_else(|| std::env::var_os("PGPASSFILE").map(PathBuf::from)).or_else(own)?;
    find(&read(&file)?, login)
}

fn read(file: &Path) -> Option<String> {
    let about = std::fs::metadata(file).ok()?;
    let is_private = about.is_file() && about.mode() & 0o077 == 0 && about.len() <= MOST_BYTES;
    is_private.then(|| text_file::read(file).ok()).flatten()
}

/// The first line that fits decides.
fn find(text: &str, login: Login<'_>) -> Option<String> {
    let port = login.port.to_string();
    let wanted = [login.host, &port, login.database, login.user];
    text.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let fields = fields(line);
        let fits = fields.len() == 5
            && fields
                .iter()
                .zip(wanted)
                .all(|((field, is_literal), wanted)| (field == "*" && !is_literal) || field == wanted);
        fits.then(|| fields.into_iter().next_back().map(|(password, _)| password)).flatten()
    })
}

/// Each field, and whether anything in it was escaped. The password is all that is left.
fn fields(line: &str) -> Vec<(String, bool)> {
    let mut fields = vec![(String::new(), false)];
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        let last = fields.len() == 5;
        let Some((field, is_literal)) = fields.last_mut() else { break };
        match c {
            '\\' => {
                field.extend(chars.next());
                *is_literal = true;
            }
            ':' if !last => fields.push((String::new(), false)),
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
    fn the_first_line_that_fits_has_the_password() {
        for (login, password) in [
            (login("db.example", 5432, "shop", "app"), Some("first")),
            (login("db.example", 5432, "other", "app"), Some("any:database")),
            (login("db.example", 5432, "shop", "nobody"), None),
            (login("other", 5432, "shop", "*"), Some("star")),
            (login("other", 5433, "shop", "nobody"), Some("with:colons")),
        ] {
            assert_eq!(find(FILE, login).as_deref(), password, "{login:?}");
        }
    }

    #[test]
    fn a_file_that_others_may_read_is_not_used() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "*:*:*:*:secret\n").unwrap();
        let name = file.path().to_str();
        for (mode, password_of) in [(0o600, Some("secret".to_owned())), (0o640, None), (0o604, None)] {
            let mode = std::os::unix::fs::PermissionsExt::from_mode(mode);
            std::fs::set_permissions(file.path(), mode).unwrap();
            assert_eq!(password(name, login("h", 5432, "d", "u")), password_of);
        }
    }
}
