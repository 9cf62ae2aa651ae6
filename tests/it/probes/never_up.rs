//! A protocol error before and after a probe's first success, with the daemon as a process.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::*;
use fleet::child::command;
use fleet::process::Failoverd;
use fleet::{eventually, scratch_dir};

const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");

#[tokio::test]
async fn protocol_error_is_down_once_the_probe_has_been_up_also_after_a_restart() -> Result<()> {
    let (listener, is_healthy) = (TcpListener::bind("127.0.0.1:0").await?, Arc::new(AtomicBool::new(false)));
    let (address, speaks_http) = (listener.local_addr()?, Arc::clone(&is_healthy));
    let _server = AbortOnDropHandle::new(tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _request = stream.read(&mut [0; 1024]).await;
            let response = if speaks_http.load(Ordering::SeqCst) { "HTTP/1.0 204 OK\r\n\r\n" } else { "SSH-2.0\r\n" };
            let _closed = stream.write_all(response.as_bytes()).await;
        }
    }));
    let scratch = scratch_dir("never-up")?;
    let (dir, file) = (scratch.path().display(), scratch.path().join("failoverd.toml"));
    let config = format!(
        "[daemon]\nstate = 'sqlite:{dir}/state.db'\nsocket = '{dir}/failoverd.sock'\n[metrics]\nlisten = ''\n\
         [policy]\ntilt_for = '100ms'\n[probes.api]\ninterval = '50ms'\nhttp.url = 'http://{address}/'\n"
    );
    std::fs::write(&file, config)?;
    let start = || Failoverd::new(BINARY).args(["run", "-c"]).arg(&file).start();
    let wait_for = async |health: &str, why: &str| {
        eventually(LONG_TIMEOUT, health, async || {
            let mut status = tokio::process::Command::from(command(BINARY));
            let status: Value =
                serde_json::from_slice(&status.args(["status", "--json", "-c"]).arg(&file).output().await?.stdout)?;
            let probe = status["probes"].get(0).context("no probe")?;
            ensure!(probe["health"] == health && probe["why"].as_str().unwrap_or_default().contains(why), "{probe}");
            Ok(())
        })
        .await
    };

    let mut daemon = start()?;
    wait_for("unknown", "has never been up: check the address").await?;
    is_healthy.store(true, Ordering::SeqCst);
    wait_for("up", "").await?;
    daemon.kill9();
    is_healthy.store(false, Ordering::SeqCst);
    let _daemon = start()?;
    wait_for("down", "not HTTP").await
}
