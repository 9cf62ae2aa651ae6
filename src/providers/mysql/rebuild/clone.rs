//! Saves and rebuilds a MySQL server with the clone plugin, so that no data passes through the daemon.
//! <https://dev.mysql.com/doc/refman/8.4/en/clone-plugin.html>

use std::path::Path;
use std::time::Duration;

use super::link::{ClientCertificate, Link};
use crate::mysql::client::address::SslMode;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Session, quote};
use crate::mysql::server::variables::Variable;
use crate::sdk::action::progress;
use crate::sdk::action::progress::CopyMeter;
use crate::sdk::failure::{Failure, FailureKind, WriteFailure};
use crate::sdk::rejoin::receipt::Proof;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

const PLUGIN_QUERY: &str = "SELECT 1 FROM information_schema.PLUGINS WHERE PLUGIN_NAME = 'clone'";
const INSTALL_PLUGIN: &str = "INSTALL PLUGIN clone SONAME 'mysql_clone.so'";
/// Selects a row if a clone has begun to drop the server's data, and is not complete.
pub(super) const INCOMPLETE_QUERY: &str = "SELECT 1 FROM performance_schema.clone_status AS s, \
    performance_schema.clone_progress AS p WHERE s.DESTINATION = 'LOCAL INSTANCE' AND s.STATE <> 'Completed' \
    AND p.STAGE = 'DROP DATA' AND p.STATE <> 'Not Started'";
const PROGRESS_QUERY: &str = "SELECT SUM(DATA) AS done, SUM(ESTIMATE) AS total \
    FROM performance_schema.clone_progress";
const RESULT_QUERY: &str = "SELECT STATE, (SELECT SUM(DATA) FROM performance_schema.clone_progress) AS bytes \
    FROM performance_schema.clone_status";
const VARIABLES: [Variable; 4] =
    [Variable::CloneDonors, Variable::CloneCa, Variable::CloneCertificate, Variable::CloneKey];
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// A part of the error of a clone that could not log in to its donor. It has changed nothing.
const CONNECT_FAILED: &str = "Connect failed";
/// The copy is complete, and the server shuts down because no supervisor would restart it.
const NOT_SUPERVISED: &str = "3707";
/// Somebody has killed the statement.
const INTERRUPTED: &str = "1317";
/// The copy of an earlier attempt is still running.
const CLONE_IN_PROGRESS: &str = "3634";

/// Runs a statement that `super_read_only` forbids. `read_only` stays on.
async fn execute_on_fenced(context: &ActionContext, server: &mut Session, sql: &str) -> ActionResult<()> {
    let result = server.execute(context, &format!("{}; {sql}", Variable::SuperReadOnly.set("0"))).await;
    let restored = server.execute(context, &Variable::SuperReadOnly.set("1")).await;
    result.and(restored)
}

/// Reports the progress of the server's clone from a second connection, until the future is dropped.
fn report_progress(server: &Session, phase: &'static str) -> impl Future<Output = !> + use<> {
    let (address, ip, deadline) = (server.address.clone(), server.ip, server.deadline);
    Box::pin(async move {
        progress::report(phase);
        let mut meter = CopyMeter::start();
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            let Ok(mut session) = Session::open(&address, &[ip], deadline).await else { continue };
            while let Ok(mut rows) = session.query(PROGRESS_QUERY).await {
                let row = rows.pop().unwrap_or_default();
                progress::report(&format!("{phase}: {}", meter.describe(row.number("done"), row.number("total"))));
                tokio::time::sleep(PROGRESS_INTERVAL).await;
            }
        }
    })
}

/// Runs the statement `clone`, which logs in to the donor with `certificate`.
async fn clone_with(
    context: &ActionContext,
    server: &mut Session,
    clone: &str,
    certificate: &ClientCertificate,
) -> ActionResult<()> {
    let ClientCertificate { file, key } = certificate;
    server.execute(context, &[Variable::CloneCertificate.set(file), Variable::CloneKey.set(key)].join("; ")).await?;
    let reports = report_progress(server, "copying the source");
    tokio::select! {
        result = execute_on_fenced(context, server, clone) => result,
        never = reports => match never {},
    }
}

async fn install_on_fenced(context: &ActionContext, server: &mut Session) -> ActionResult<()> {
    if server.query(PLUGIN_QUERY).await?.is_empty() {
        execute_on_fenced(context, server, INSTALL_PLUGIN).await?;
    }
    Ok(())
}

/// Copies the data of a fenced server to a new directory on its machine, and returns `host:path`.
pub(crate) async fn save(
    context: &ActionContext,
    server: &mut Session,
    directory: Option<&Path>,
    name: &str,
) -> ActionResult<String> {
    install_on_fenced(context, server).await?;
    let paths = server.query("SELECT @@secure_file_priv AS files, @@datadir AS data").await?.pop().unwrap_or_default();
    let files = Some(Path::new(paths.text("files"))).filter(|path| path.is_absolute());
    let directory = directory.or(files).or(Path::new(paths.text("data")).parent()).unwrap_or(Path::new("/"));
    let path = directory.join(format!("failoverd-stranded-{name}")).display().to_string();
    let sql = format!("CLONE LOCAL DATA DIRECTORY = {}", quote(&path));
    let reports = report_progress(server, "saving its data");
    tokio::select! {
        result = server.execute(context, &sql) => result?,
        never = reports => match never {},
    }
    Ok(format!("{}:{path}", server.address.host))
}

/// Checks that the server reports its last clone as complete.
pub(crate) async fn prove(server: &mut Session) -> Result<Proof, Failure> {
    let status = match server.query(RESULT_QUERY).await {
        // The user may not read that, so the success of the statement has to do.
        Err(ClientError::Server { code: 1142, .. }) => return Ok(Proof::default()),
        rows => rows?.pop().unwrap_or_default(),
    };
    if status.text("state") != "Completed" {
        return Err(Failure::refused("performance_schema.clone_status does not show the copy as completed"));
    }
    Ok(Proof { bytes: Some(status.number("bytes")), host: None })
}

/// Replaces the data of a fenced server with that of `source`. The server then restarts, or shuts down.
pub(crate) async fn copy(
    context: &ActionContext,
    server: &mut Session,
    source: &mut Session,
    link: &Link,
) -> ActionResult<()> {
    install_on_fenced(context, server).await?;
    if source.query(PLUGIN_QUERY).await?.is_empty() {
        source.execute(context, INSTALL_PLUGIN).await?;
    }
    let (host, port) = (&link.address.host, link.address.port);
    let donor = quote(&format!("{host}:{port}"));
    let names = VARIABLES.map(|variable| format!("@@{0} AS {0}", variable.name()));
    let configured = server.query(&format!("SELECT {}", names.join(", "))).await?.pop().unwrap_or_default();
    let setup = [Variable::CloneDonors.set(&donor), Variable::CloneCa.set(&link.ca_literal())];
    server.execute(context, &setup.join("; ")).await?;
    let sql = format!(
        "CLONE INSTANCE FROM {}@{}:{port} IDENTIFIED BY {} REQUIRE {}",
        quote(&source.address.user),
        quote(host),
        quote(source.address.password.as_deref().unwrap_or_default()),
        if link.address.ssl_mode == SslMode::Disabled { "NO SSL" } else { "SSL" },
    );
    // A certificate that the server's options name for clones comes first.
    let own = ClientCertificate::new(configured.text("clone_ssl_cert"), configured.text("clone_ssl_key"));
    let mut result = Ok(());
    for certificate in [&own, &link.certificate].into_iter().chain(&link.alternatives) {
        result = clone_with(context, server, &sql, certificate).await;
        if !result.as_ref().is_err_and(|error| error.to_string().contains(CONNECT_FAILED)) {
            break;
        }
    }
    let result = interpret(result);
    // A clone that succeeds ends with a restart, which does the same.
    if result.is_err() {
        let former = |variable: Variable| match configured.text(variable.name()) {
            "" => variable.set("DEFAULT"),
            value => variable.set(&quote(value)),
        };
        if let Err(error) = server.execute(context, &VARIABLES.map(former).join("; ")).await {
            tracing::warn!("{} keeps the settings of the clone until it restarts: {error}", server.address.host);
        }
    }
    result
}

/// Tells the errors with which a complete clone ends from the others.
fn interpret(result: ActionResult<()>) -> ActionResult<()> {
    match result {
        Err(ActionError::Write(WriteFailure(mut failure))) => match failure.code.as_deref() {
            Some(NOT_SUPERVISED) => Ok(()),
            Some(INTERRUPTED) => Err(ActionError::refused(format!("the copy of the source failed: {failure}"))),
            // The restart closes the connection.
            _ if failure.kind == FailureKind::Unknown => Ok(()),
            code => {
                if code == Some(CLONE_IN_PROGRESS) {
                    failure.kind = FailureKind::Again;
                }
                Err(WriteFailure(failure).into())
            }
        },
        result => result,
    }
}
