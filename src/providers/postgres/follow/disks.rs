//! Keeps the WAL and the tablespaces on their disks when a copy replaces the data.
//!
//! Each location may be a mount point, so the copy is made inside it and then moved up. Every step can be repeated.

use std::ffi::OsString;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::postgres::client::owner::Owner;

/// The directories inside a location: the copy, the copy while it is moved up, and what it has replaced.
const NEW: &str = "failoverd-new";
const READY: &str = "failoverd-ready";
const OLD: &str = "failoverd-old";

/// Returns the links to the WAL and the tablespaces, relative to the data directory, each with its target.
pub(crate) fn links(data_dir: &Path) -> Vec<(PathBuf, PathBuf)> {
    let entries = fs::read_dir(data_dir.join("pg_tblspc")).into_iter().flatten().flatten();
    let names = entries.map(|entry| Path::new("pg_tblspc").join(entry.file_name())).chain(["pg_wal".into()]);
    let resolve = |name: PathBuf| {
        let link = data_dir.join(&name);
        let target = fs::read_link(&link).ok()?;
        Some((name, if target.is_absolute() { target } else { fs::canonicalize(link).ok()? }))
    };
    names.filter_map(resolve).collect()
}

/// Creates the directories for a copy, and returns the options of `pg_basebackup` that name them. `tablespaces` has
/// the OID and the location of each on the source.
pub(super) fn stage(data_dir: &Path, tablespaces: &[(String, String)], owner: Owner) -> io::Result<Vec<OsString>> {
    let links = links(data_dir);
    let own = |link: &str| links.iter().find(|(name, _)| name == Path::new(link)).map(|(_, target)| target.as_path());
    let create = |location: &Path| {
        if location.starts_with(data_dir) {
            return Err(io::Error::other(format!("{} is inside the data directory: move it", location.display())));
        }
        let new = location.join(NEW);
        remove_tree(&new)?;
        for directory in [location, &new].into_iter().filter(|directory| !directory.exists()) {
            fs::DirBuilder::new().mode(0o700).create(directory)?;
            owner.chown(directory)?;
        }
        Ok(new.display().to_string())
    };
    let mut options = Vec::new();
    if let Some(location) = own("pg_wal") {
        options.push(format!("--waldir={}", create(location)?).into());
    }
    for (oid, on_source) in tablespaces {
        let location = own(&format!("pg_tblspc/{oid}")).unwrap_or(Path::new(on_source));
        let is_own = links.iter().any(|(_, target)| target == location);
        if !is_own && names(location)?.iter().any(|name| name.as_encoded_bytes().starts_with(b"PG_")) {
            return Err(io::Error::other(format!("{on_source} holds a tablespace of another server: move it away")));
        }
        let [from, to] = [on_source, &create(location)?].map(|path| path.replace('=', "\\="));
        options.push(format!("--tablespace-mapping={from}={to}").into());
    }
    Ok(options)
}

/// Moves the parts of the finished `copy` into their locations, and points the `replaced` directory to its own.
pub(super) fn swap(copy: &Path, replaced: &Path) -> io::Result<()> {
    for (link, new) in links(copy) {
        let Some(location) = new.parent() else { continue };
        if !new.ends_with(NEW) {
            continue;
        }
        let (ready, old) = (location.join(READY), location.join(OLD));
        if new.exists() {
            fs::create_dir_all(&old)?;
            for name in names(location)? {
                let is_wal =
                    name.as_encoded_bytes().get(..8).is_some_and(|start| start.iter().all(u8::is_ascii_hexdigit));
                if new.join(&name).exists() || (is_wal && link == Path::new("pg_wal")) {
                    fs::rename(location.join(&name), old.join(&name))?;
                }
            }
            for (name, _) in links(replaced).iter().filter(|(_, target)| target == location) {
                relink(replaced, name, &old)?;
            }
            let _not_empty = fs::remove_dir(&old);
            fs::rename(&new, &ready)?;
        }
        for name in names(&ready)? {
            fs::rename(ready.join(&name), location.join(&name))?;
        }
        remove_tree(&ready)?;
        fs::File::open(location)?.sync_all()?;
        relink(copy, &link, location)?;
    }
    Ok(())
}

/// Removes a replaced data directory, with its parts on other disks.
pub(crate) fn remove_replaced(replaced: &Path) -> io::Result<()> {
    for (_, target) in links(replaced).iter().filter(|(_, target)| target.ends_with(OLD)) {
        remove_tree(target)?;
    }
    remove_tree(replaced)
}

fn relink(data_dir: &Path, name: &Path, target: &Path) -> io::Result<()> {
    let temporary = data_dir.join("failoverd-link");
    remove_tree(&temporary)?;
    symlink(target, &temporary)?;
    fs::rename(temporary, data_dir.join(name))
}

/// Returns the names in a directory, or none if it does not exist.
pub(crate) fn names(directory: &Path) -> io::Result<Vec<OsString>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name())).collect(),
    }
}

/// Removes a file, a link or a directory with its content, if it exists.
pub(crate) fn remove_tree(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
