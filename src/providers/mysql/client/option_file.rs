//! Reads the option files of the `mysql` and `mariadb` clients.
//! <https://dev.mysql.com/doc/refman/8.4/en/option-files.html>

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use aws_lc_rs::cipher::{AES_128, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey};

use crate::sdk::config::text_file;

/// The groups that either client reads.
const GROUPS: [&str; 5] = ["client", "mysql", "client-server", "client-mariadb", "mariadb-client"];
/// Maximum number of files for one connection, which ends a cycle of includes.
const MAX_FILES: usize = 100;

/// Option values by name, with `-` between words. An option without a value has an empty one.
pub(crate) type Options = BTreeMap<String, String>;

/// A line that has an effect.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum OptionLine {
    Option(String, String),
    Include(PathBuf),
    IncludeDirectory(PathBuf),
}

/// Reads the default files, or only the `defaults-file` that `url` names, and then the login path file. A later value
/// replaces an earlier one, and `MYSQL_PWD` has the lowest rank.
///
/// # Errors
/// Fails if the `defaults-file` cannot be read. Other files are optional.
pub(crate) fn read(url: &Options) -> io::Result<Options> {
    let in_directory = |variable: &str, name: &str| std::env::var_os(variable).map(|dir| Path::new(&dir).join(name));
    let groups: Vec<&str> = GROUPS.into_iter().chain(url.get("login-path").map(String::as_str)).collect();
    let mut reader = Reader { groups: &groups, options: Options::new(), files: 0 };
    reader.options.extend(std::env::var("MYSQL_PWD").ok().map(|password| ("password".to_owned(), password)));
    if let Some(file) = url.get("defaults-file") {
        reader.read_file(Path::new(file))?;
    } else {
        let system = ["/etc/my.cnf", "/etc/mysql/my.cnf"].map(PathBuf::from);
        let own = [("MARIADB_HOME", "my.cnf"), ("MYSQL_HOME", "my.cnf"), ("HOME", ".my.cnf")];
        for file in system.into_iter().chain(own.into_iter().filter_map(|(home, name)| in_directory(home, name))) {
            let _optional = reader.read_file(&file);
        }
    }
    let login_file = in_directory("HOME", ".mylogin.cnf").and_then(|file| std::fs::read(file).ok());
    if let Some(text) = login_file.and_then(|bytes| decode_login_file(&bytes)) {
        reader.apply(&text);
    }
    Ok(reader.options)
}

struct Reader<'a> {
    groups: &'a [&'a str],
    options: Options,
    files: usize,
}

impl Reader<'_> {
    fn read_file(&mut self, file: &Path) -> io::Result<()> {
        self.files += 1;
        let metadata = std::fs::metadata(file)?;
        if metadata.is_file() && metadata.mode() & 0o002 != 0 {
            return Err(io::Error::other("everyone can write to it"));
        }
        if self.files <= MAX_FILES {
            self.apply(&text_file::read(file)?);
        }
        Ok(())
    }

    fn apply(&mut self, text: &str) {
        for entry in parse(text, self.groups) {
            let mut included: Vec<PathBuf> = match entry {
                OptionLine::Option(name, value) => {
                    self.options.insert(name, value);
                    continue;
                }
                OptionLine::Include(file) => vec![file],
                OptionLine::IncludeDirectory(directory) => {
                    let files = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|file| file.path());
                    files.filter(|file| file.extension().is_some_and(|extension| extension == "cnf")).collect()
                }
            };
            included.sort();
            for file in included {
                let _optional = self.read_file(&file);
            }
        }
    }
}

/// Returns the includes of a file, and the options of `groups`.
pub(crate) fn parse(text: &str, groups: &[&str]) -> Vec<OptionLine> {
    let (mut entries, mut is_selected) = (Vec::new(), false);
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])) {
        if let Some(directory) = line.strip_prefix("!includedir") {
            entries.push(OptionLine::IncludeDirectory(directory.trim().into()));
        } else if let Some(file) = line.strip_prefix("!include") {
            entries.push(OptionLine::Include(file.trim().into()));
        } else if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_selected = groups.iter().any(|group| group.eq_ignore_ascii_case(name.trim()));
        } else if is_selected {
            let line = without_comment(line);
            let (name, value) = line.split_once('=').unwrap_or((line, ""));
            let name = name.trim().replace('_', "-");
            let name = name.strip_prefix("loose-").unwrap_or(&name);
            // `password` without a value prompts for one.
            if name != "password" || line.contains('=') {
                entries.push(OptionLine::Option(name.to_owned(), unquote(value.trim())));
            }
        }
    }
    entries
}

/// Cuts a line at the first `#` outside quotes.
fn without_comment(line: &str) -> &str {
    let (mut quote, mut is_escaped) = (None, false);
    for (index, c) in line.char_indices() {
        match c {
            '#' if quote.is_none() => return &line[..index],
            '\'' | '"' if !is_escaped && quote.is_none() => quote = Some(c),
            _ if !is_escaped && quote == Some(c) => quote = None,
            _ => {}
        }
        is_escaped = quote.is_some() && c == '\\' && !is_escaped;
    }
    line
}

fn unquote(value: &str) -> String {
    let inner = ['\'', '"'].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    let (mut text, mut chars) = (String::new(), inner.unwrap_or(value).chars());
    while let Some(c) = chars.next() {
        if c != '\\' {
            text.push(c);
            continue;
        }
        match chars.next() {
            Some('b') => text.push('\u{8}'),
            Some('t') => text.push('\t'),
            Some('n') => text.push('\n'),
            Some('r') => text.push('\r'),
            Some('s') => text.push(' '),
            Some(escaped @ ('\\' | '\'' | '"')) => text.push(escaped),
            other => text.extend(std::iter::once('\\').chain(other)),
        }
    }
    text
}

/// Decodes the `.mylogin.cnf` of `mysql_config_editor`: 4 unused bytes, 20 bytes that fold into an AES key, and then
/// each line with its length.
pub(crate) fn decode_login_file(bytes: &[u8]) -> Option<String> {
    let (seed, mut rest) = bytes.get(4..)?.split_at_checked(20)?;
    let mut key = [0_u8; 16];
    for (index, byte) in seed.iter().enumerate() {
        key[index % 16] ^= byte;
    }
    let key = PaddedBlockDecryptingKey::ecb_pkcs7(UnboundCipherKey::new(&AES_128, &key).ok()?).ok()?;
    let mut text = Vec::new();
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let length = usize::try_from(u32::from_le_bytes(*length)).ok().filter(|length| *length >= 16)?;
        let (line, after) = after.split_at_checked(length)?;
        text.extend_from_slice(key.decrypt(&mut line.to_vec(), DecryptionContext::None).ok()?);
        rest = after;
    }
    String::from_utf8(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_unquoted_and_other_groups_are_skipped() {
        let text = "user=early\n[mysqld]\nuser=mysql\n[Client] # tools\nuser = dr # name\npassword\n\
                    password=\"a#b\\\"c\\s\\d\"\nloose_ssl_mode=REQUIRED\n;ssl-ca=x\nssl";
        let option = |name: &str, value: &str| OptionLine::Option(name.into(), value.into());
        assert_eq!(
            parse(text, &GROUPS),
            [option("user", "dr"), option("password", "a#b\"c \\d"), option("ssl-mode", "REQUIRED"), option("ssl", "")]
        );
    }

    #[test]
    fn includes_are_read_in_place_and_a_cycle_ends() {
        let dir = tempfile::tempdir().unwrap();
        let (main, included) = (dir.path().join("main"), dir.path().join("a.cnf"));
        let text = format!("[client]\nssl-key=1\nssl-cert=1\n!includedir {}\nssl-cert=3\n", dir.path().display());
        std::fs::write(&main, text).unwrap();
        std::fs::write(&included, format!("[mysql]\nssl-key=2\nssl-cert=2\n!include {}", included.display())).unwrap();
        let options = read(&Options::from([("defaults-file".into(), main.display().to_string())])).unwrap();
        assert_eq!((options["ssl-key"].as_str(), options["ssl-cert"].as_str()), ("2", "3"));
    }

    #[test]
    fn login_file_of_mysql_config_editor_is_decoded() {
        use base64::Engine as _;
        let bytes = base64::engine::general_purpose::STANDARD.decode("AAAAABgYERcJFwIEGxkRAwYXGRwSBB4cEAAAAJNA/EkGXeX34aIOgyvpNRMgAAAAGIEtvmPEDi+Y0TnkniMKitmR0b1w/nnN4+Qb5BVPX1Q=").unwrap();
        assert_eq!(decode_login_file(&bytes).as_deref(), Some("[dr]\nuser = \"operator\"\n"));
        assert_eq!(decode_login_file(&bytes[..bytes.len() - 1]), None);
    }
}
