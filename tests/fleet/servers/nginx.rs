//! A real nginx with a configuration of the test's own.

use std::path::Path;

use anyhow::Result;

use crate::START_TIMEOUT;
use crate::child::{Proc, command};

/// A running nginx.
pub struct Nginx {
    _server: Proc,
}

impl Nginx {
    /// Starts nginx with `http` as the content of its `http` block, and waits until `port` accepts connections. Relative
    /// paths are in `dir`.
    pub async fn start(dir: &Path, http: &str, port: u16) -> Result<Self> {
        let temp_paths =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path tmp;"));
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}\n\
             http {{ access_log off; {}\n{http}\n}}\n",
            temp_paths.concat()
        );
        std::fs::write(dir.join("nginx.conf"), config)?;
        let mut nginx = command("/usr/sbin/nginx");
        nginx.arg("-p").arg(dir).arg("-c").arg(dir.join("nginx.conf"));
        let mut server = Proc::start("nginx", nginx, &dir.join("nginx.log"))?;
        let connect = async || Ok(tokio::net::TcpStream::connect(("127.0.0.1", port)).await.map(drop)?);
        server.wait_ready(START_TIMEOUT, "nginx to listen", connect).await?;
        Ok(Self { _server: server })
    }
}
