//! Counts the transactions that only the stopped local server has, and saves a copy of its data directory.
//! <https://www.postgresql.org/docs/current/pgwaldump.html>

use std::ffi::OsString;
use std::io::Read;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use super::server::LocalServer;
use super::wal::{ControlData, Span, count_commits, format_lsn};
use crate::postgres::client::owner::Owner;
use crate::postgres::follow::data_dir::{io_failure, run_blocking};
use crate::postgres::follow::disks;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::Failure;
use crate::sdk::rejoin::receipt::Proof;
use crate::sdk::rejoin::room;

const SCAN_TIMEOUT: Duration = Duration::from_secs(3600);
const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// The WAL that the local server has and the primary lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Surplus {
    /// There is no such record.
    Nothing,
    /// There are records, and this many of them are commits.
    Commits(u64),
    /// The WAL cannot be read or compared.
    Unknown,
}

/// Reads the given parts of the local WAL.
///
/// # Errors
/// Returns the failure of `pg_waldump`, which says nothing about the writes.
pub(super) async fn measure(server: &LocalServer, control: &ControlData, spans: &[Span]) -> Result<Surplus, Failure> {
    let mut total = Surplus::Nothing;
    for span in spans {
        total = match (total, measure_span(server, control, span).await?) {
            (Surplus::Unknown, _) | (_, Surplus::Unknown) => Surplus::Unknown,
            (Surplus::Commits(sum), Surplus::Commits(more)) => Surplus::Commits(sum.saturating_add(more)),
            (Surplus::Nothing, other) | (other, Surplus::Nothing) => other,
        };
    }
    Ok(total)
}

/// False for a segment that is missing, or that the server has only prepared: that is filled with zeros.
fn is_written(segment: &Path) -> bool {
    let mut magic = [0; 2];
    match fs::File::open(segment).and_then(|mut file| file.read_exact(&mut magic)) {
        Ok(()) => magic != [0; 2],
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

async fn measure_span(server: &LocalServer, control: &ControlData, span: &Span) -> Result<Surplus, Failure> {
    // After the last checkpoint, missing WAL was never written. Before it, it may have been recycled.
    let if_missing = if control.redo <= span.start { Surplus::Nothing } else { Surplus::Unknown };
    let segment = |position| server.file(&format!("pg_wal/{:08X}{}", span.timeline, control.segment_name(position)));
    let written = (0..).map_while(|index| span.start.checked_add(index * control.segment_bytes)).map(segment);
    let Some(last) = written.take_while(|path| is_written(path)).last() else { return Ok(if_missing) };
    let last = span.end.map_or(last, |end| segment(end.saturating_sub(1)));
    // Without the name of a segment, pg_waldump takes the size from any file of the directory, which may be empty.
    let options = ["--stats=record", "--rmgr=Transaction", "--start", &format_lsn(span.start)].map(OsString::from);
    let end = span.end.into_iter().flat_map(|end| ["--end".into(), format_lsn(end).into()]);
    let arguments = options.into_iter().chain(end).chain([segment(span.start).into(), last.into()]).collect();
    let process = server.run(server.settings.bin_directory.join("pg_waldump"), arguments, SCAN_TIMEOUT).await?;
    // Without `--end`, the end of the WAL is reported as an error.
    if process.well || process.said.contains("error in WAL record") {
        Ok(Surplus::Commits(count_commits(&process.output)))
    } else if process.said.contains("could not find a valid record") {
        Ok(if_missing)
    } else {
        Err(Failure::unknown(process.describe()))
    }
}

fn directory(server: &LocalServer) -> PathBuf {
    server.settings.save_to.clone().unwrap_or_else(|| server.data_dir.path().with_added_extension("failoverd-stranded"))
}

/// Returns the path of a copy in progress.
pub(super) fn partial_path(server: &LocalServer) -> PathBuf {
    directory(server).join("partial")
}

/// Returns the settings of a copy. With the server's own, it would use the live data directory, write to the archive,
/// and run subscriptions and scheduled jobs.
async fn copy_settings(server: &LocalServer) -> String {
    let mut settings = "port = 5433\nlisten_addresses = ''\ndefault_transaction_read_only = on\nautovacuum = off\n\
        max_worker_processes = 0\nwal_level = logical\n"
        .to_owned();
    for name in [
        "max_prepared_transactions",
        "max_locks_per_transaction",
        "max_replication_slots",
        "track_commit_timestamp",
        "shared_preload_libraries",
    ] {
        if let Some(value) = server.setting(name).await {
            settings.push_str(&format!("{name} = '{}'\n", value.replace('\'', "''")));
        }
    }
    settings
}

/// Makes a copy start by itself, so that its rows can be read.
fn detach(copy: &Path, settings: &str, owner: Owner) -> io::Result<()> {
    for name in ["standby.signal", "postmaster.pid", "postmaster.opts"] {
        disks::remove_tree(&copy.join(name))?;
    }
    let access = "local all all peer\nhost all all 127.0.0.1/32 md5\n";
    for (name, text) in
        [("postgresql.conf", settings), ("postgresql.auto.conf", ""), ("pg_hba.conf", access), ("pg_ident.conf", "")]
    {
        let path = copy.join(name);
        if path.exists() {
            fs::rename(&path, path.with_added_extension("original"))?;
        }
        fs::write(&path, text)?;
        owner.chown(&path)?;
    }
    // PostgreSQL expects links there.
    for oid in disks::names(&copy.join("pg_tblspc"))? {
        let (link, name) = (copy.join("pg_tblspc").join(&oid), format!("tablespace-{}", oid.display()));
        fs::rename(&link, copy.join(&name))?;
        std::os::unix::fs::symlink(format!("../{name}"), link)?;
    }
    Ok(())
}

/// Copies the data directory with its WAL and tablespaces, and returns the path of the copy.
pub(super) async fn save(server: &LocalServer) -> Result<PathBuf, Failure> {
    let source = server.data_dir.path();
    let directory = directory(server);
    let owner = server.owner()?;
    create_directory(&directory, owner).map_err(|error| io_failure("create", &directory, &error))?;
    let target = directory.join(jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ").to_string());
    let partial = partial_path(server);
    remove_tree(partial.clone()).await?;
    let copy = async {
        copy_entries(server, source, &partial, &["pg_wal", "pg_tblspc"]).await?;
        copy_entries(server, &source.join("pg_wal"), &partial.join("pg_wal"), &[]).await?;
        let (from, to) = (source.join("pg_tblspc"), partial.join("pg_tblspc"));
        let tablespaces = create_directory(&to, owner).and_then(|()| disks::names(&from));
        for oid in tablespaces.map_err(|error| io_failure("copy", &from, &error))? {
            copy_entries(server, &from.join(&oid), &to.join(&oid), &[]).await?;
        }
        detach(&partial, &copy_settings(server).await, owner)
            .map_err(|error| io_failure("configure", &partial, &error))?;
        fs::rename(&partial, &target).map_err(|error| io_failure("rename", &partial, &error))?;
        run(server, "/bin/sync", vec!["--file-system".into(), target.clone().into()]).await
    };
    match copy.await {
        Ok(()) => Ok(target),
        Err(failure) => remove_tree(partial).await.and(Err(failure)),
    }
}

/// Copies WAL segments to a directory beside the saved copies, and returns its path.
pub(super) async fn keep_segments(server: &LocalServer, names: &[String]) -> Result<PathBuf, Failure> {
    let (parent, owner) = (directory(server), server.owner()?);
    let target = parent.join("unarchived-wal");
    let created = create_directory(&parent, owner).and_then(|()| create_directory(&target, owner));
    created.map_err(|error| io_failure("create", &target, &error))?;
    let bytes = names.iter().filter_map(|name| fs::metadata(server.file("pg_wal").join(name)).ok());
    if let Some(problem) = room::problem(&target, bytes.map(|file| file.len()).sum()) {
        return Err(Failure::refused(problem));
    }
    for batch in names.chunks(1000) {
        let files = batch.iter().map(|name| server.file("pg_wal").join(name).into());
        run(server, "/bin/cp", files.chain([target.clone().into()]).collect()).await?;
    }
    Ok(target)
}

/// Checks that PostgreSQL recognizes a saved copy.
pub(super) async fn prove(server: &LocalServer, copy: &str) -> Result<Proof, Failure> {
    let program = server.settings.bin_directory.join("pg_controldata");
    let process = server.run(program, vec!["-D".into(), copy.into()], READ_TIMEOUT).await?;
    // The copy of a damaged directory is as good as it can be.
    if !process.well && server.run_tool("pg_controldata", &["-D"], READ_TIMEOUT).await?.well {
        return Err(Failure::refused(process.describe()));
    }
    let copy = PathBuf::from(copy);
    Ok(Proof { bytes: Some(run_blocking(move || Ok(room::size_on_disk(&copy))).await?), host: None })
}

/// Returns the reason that a copy would not fit on its disk.
pub(super) async fn lack_of_room(server: &LocalServer) -> Option<String> {
    let (data, directory) = (server.data_dir.path().to_owned(), directory(server));
    run_blocking(move || Ok(room::problem(&directory, room::size_on_disk(&data)))).await.ok()?
}

/// Copies the content of a directory. It may be a mount point, and hold parts of an earlier copy of the primary.
async fn copy_entries(server: &LocalServer, from: &Path, to: &Path, except: &[&str]) -> Result<(), Failure> {
    let names = create_directory(to, server.owner()?).and_then(|()| disks::names(from));
    let mut names = names.map_err(|error| io_failure("copy", from, &error))?;
    names.retain(|name| {
        name != "lost+found"
            && !name.as_encoded_bytes().starts_with(b"failoverd-")
            && !except.iter().any(|other| name == other)
    });
    for batch in names.chunks(1000) {
        let mut arguments = ["--archive", "--dereference", "--reflink=auto"].map(OsString::from).to_vec();
        arguments.extend(batch.iter().map(|name| from.join(name).into()));
        arguments.push(to.into());
        run(server, "/bin/cp", arguments).await?;
    }
    Ok(())
}

async fn run(server: &LocalServer, program: &str, arguments: Vec<OsString>) -> Result<(), Failure> {
    let process = server.run(program.into(), arguments, COPY_TIMEOUT).await?;
    if process.well { Ok(()) } else { Err(Failure::refused(process.describe())) }
}

fn create_directory(path: &Path, owner: Owner) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    fs::DirBuilder::new().mode(0o700).create(path)?;
    owner.chown(path)
}

/// Removes a directory with its content, if it exists.
async fn remove_tree(path: PathBuf) -> Result<(), Failure> {
    run_blocking(move || disks::remove_tree(&path).map_err(|error| io_failure("remove", &path, &error))).await
}
