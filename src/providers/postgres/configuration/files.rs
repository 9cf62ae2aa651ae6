//! Reads and edits the configuration files of a local server, whether or not it runs.
//! <https://www.postgresql.org/docs/current/config-setting.html#CONFIG-INCLUDES>

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::entries::{AUTO_CONF, Configuration, SettingLine, Visibility};
use crate::postgres::client::owner::Owner;
use crate::sdk::host::private_file;

/// The server's own limit.
const MAX_INCLUDE_DEPTH: usize = 10;
/// The files that are read at most. Each may include several others.
const MAX_FILES: usize = 1000;

/// What shows that a file or a directory has changed: its inode, size and time.
type Stamp = Option<(u64, u64, i64, i64)>;

fn stamp(path: &Path) -> Stamp {
    fs::metadata(path).ok().map(|file| (file.ino(), file.size(), file.mtime(), file.mtime_nsec()))
}

/// The files and directories from which a configuration was read.
#[derive(Default)]
pub(crate) struct Sources(Vec<(PathBuf, Stamp)>);

impl Sources {
    pub(crate) fn have_changed(&self) -> bool {
        self.0.iter().any(|(path, then)| stamp(path) != *then)
    }

    pub(crate) fn has(&self, file: &Path) -> bool {
        self.0.iter().any(|(path, _)| path == file)
    }

    fn add(&mut self, path: &Path) -> io::Result<()> {
        self.0.push((path.to_owned(), stamp(path)));
        if self.0.len() > MAX_FILES { Err(io::Error::other("too many included files")) } else { Ok(()) }
    }
}

/// The configuration files of a server.
#[derive(Clone, Copy)]
pub(crate) struct Files<'a> {
    pub(crate) data_directory: &'a Path,
    /// The directory of `postgresql.conf`, if it is not the data directory.
    pub(crate) config_directory: Option<&'a Path>,
}

impl Files<'_> {
    pub(crate) fn main_file(self) -> PathBuf {
        self.config_directory.unwrap_or(self.data_directory).join("postgresql.conf")
    }

    pub(crate) fn auto_conf(self) -> PathBuf {
        self.data_directory.join(AUTO_CONF)
    }

    /// Fails only if `postgresql.auto.conf` cannot be read. A fence must not depend on the owner's files.
    pub(crate) fn read(self) -> io::Result<(Configuration, Sources)> {
        let (mut entries, mut sources) = (Vec::new(), Sources::default());
        let is_complete = read_file(&self.main_file(), 0, &mut entries, &mut sources).is_ok();
        if !is_complete {
            entries.clear();
        }
        let path = self.auto_conf();
        sources.0.push((path.clone(), stamp(&path)));
        entries.extend(parse(&path, &read_if_exists(&path)?));
        Ok((Configuration::new(entries, if is_complete { Visibility::All } else { Visibility::OnlyAutoConf }), sources))
    }

    /// Makes all edits of `change` at once, as `ALTER SYSTEM` would. Returns the configuration with those edits.
    pub(crate) fn edit(self, change: impl FnOnce(&mut Configuration)) -> io::Result<Configuration> {
        let (mut configuration, _) = self.read()?;
        change(&mut configuration);
        if configuration.has_edits() {
            self.rewrite(|lines| {
                for edit in &configuration.edits {
                    lines.retain(|line| {
                        parse_line(&String::from_utf8_lossy(line)).is_none_or(|(name, _)| name != edit.name)
                    });
                    lines.extend(edit.value.as_ref().map(|value| format_line(&edit.name, value).into_bytes()));
                }
            })?;
        }
        Ok(configuration)
    }

    /// Changes the lines of `postgresql.auto.conf`, each of which ends with its line break. The owner's may be in any
    /// encoding.
    pub(crate) fn rewrite(self, change: impl FnOnce(&mut Vec<Vec<u8>>)) -> io::Result<()> {
        let path = self.auto_conf();
        let (existed, before) = (path.exists(), read_if_exists(&path)?);
        let mut lines = split_lines(&before);
        change(&mut lines);
        if lines == split_lines(&before) {
            return Ok(());
        }
        private_file::replace(&path, &lines.concat())?;
        if !existed {
            Owner::of(&fs::metadata(self.data_directory)?).chown(&path)?;
        }
        fs::File::open(self.data_directory)?.sync_all()
    }
}

/// Returns the lines of a file, each with a line break.
pub(crate) fn split_lines(bytes: &[u8]) -> Vec<Vec<u8>> {
    let with_break = |line: &[u8]| [line.strip_suffix(b"\n").unwrap_or(line), b"\n"].concat();
    bytes.split_inclusive(|byte| *byte == b'\n').map(with_break).collect()
}

pub(crate) fn format_line(name: &str, value: &str) -> String {
    format!("{name} = '{}'\n", value.replace('\\', "\\\\").replace('\'', "''").replace('\n', "\\n"))
}

fn read_if_exists(path: &Path) -> io::Result<Vec<u8>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result,
    }
}

fn read_file(path: &Path, depth: usize, entries: &mut Vec<SettingLine>, sources: &mut Sources) -> io::Result<()> {
    if depth > MAX_INCLUDE_DEPTH {
        return Err(io::Error::other("includes are nested too deeply"));
    }
    sources.add(path)?;
    for entry in parse(path, &fs::read(path)?) {
        let included = path.parent().unwrap_or(path).join(&entry.value);
        match entry.name.as_str() {
            "include_if_exists" if !included.exists() => sources.add(&included)?,
            "include" | "include_if_exists" => read_file(&included, depth + 1, entries, sources)?,
            "include_dir" => {
                sources.add(&included)?;
                for file in included_files(&included)? {
                    read_file(&file, depth + 1, entries, sources)?;
                }
            }
            _ => entries.push(entry),
        }
    }
    Ok(())
}

fn included_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().into_encoded_bytes();
        if name.ends_with(b".conf") && !name.starts_with(b".") && !entry.path().is_dir() {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

fn parse(file: &Path, bytes: &[u8]) -> Vec<SettingLine> {
    let entry = |(index, line): (usize, &str)| {
        let (name, value) = parse_line(line)?;
        Some(SettingLine { name, value, file: file.to_owned(), line: index + 1 })
    };
    String::from_utf8_lossy(bytes).lines().enumerate().filter_map(entry).collect()
}

/// Returns the name in lower case and the value, or `None` for a comment and for a line that the server would refuse.
pub(crate) fn parse_line(line: &str) -> Option<(String, String)> {
    let line = line.trim_start();
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.') || !c.is_ascii();
    let (name, rest) = line.split_at(line.find(|c| !is_in_name(c)).filter(|end| *end > 0)?);
    let rest = rest.trim_start();
    let rest = rest.strip_prefix('=').unwrap_or(rest).trim_start();
    let value = match rest.strip_prefix('\'') {
        Some(quoted) => unquote(quoted)?,
        None => rest.split(|c: char| c.is_whitespace() || c == '#').next().filter(|word| !word.is_empty())?.to_owned(),
    };
    Some((name.to_ascii_lowercase(), value))
}

/// Reads a string up to its closing quote.
fn unquote(text: &str) -> Option<String> {
    let (mut value, mut chars) = (String::new(), text.chars().peekable());
    loop {
        value.push(match chars.next()? {
            '\'' if chars.next_if_eq(&'\'').is_none() => return Some(value),
            '\\' => match chars.next()? {
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                first @ '0'..='7' => {
                    let more = std::iter::from_fn(|| chars.next_if(|digit| digit.is_digit(8))).take(2);
                    let digits = std::iter::once(first).chain(more).filter_map(|digit| digit.to_digit(8));
                    char::from_u32(digits.fold(0, |code, digit| code * 8 + digit))?
                }
                other => other,
            },
            other => other,
        });
    }
}
