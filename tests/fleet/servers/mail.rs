//! An Exim mail server with TLS from a test CA, one login, and a single catch-all mailbox.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::child::{Proc, command, unprivileged_ids};
use crate::{START_TIMEOUT, port, scratch_dir};

/// The user name and password that the server accepts.
pub const LOGIN: (&str, &str) = ("shop", "exim-hunter2");
/// The local part of a recipient that the server rejects permanently.
pub const REJECTED_RECIPIENT: &str = "nobody-here";

pub struct MailServer {
    /// The port that offers STARTTLS. Authentication is only offered after the upgrade.
    pub starttls: u16,
    /// The port with implicit TLS.
    pub tls: u16,
    /// The CA that signed the server's certificate for `127.0.0.1` and `localhost`.
    pub ca_file: PathBuf,
    dir: TempDir,
    _server: Proc,
}

impl MailServer {
    /// Starts the server.
    pub async fn start() -> Result<Self> {
        let dir = scratch_dir("mail")?;
        let root = dir.path();
        let (starttls, tls) = (port()?, port()?);
        for subdir in ["spool", "log", "mail"] {
            std::fs::create_dir(root.join(subdir))?;
        }
        write_certificates(root)?;
        std::fs::write(root.join("exim.conf"), exim_config(root, starttls, tls))?;
        std::fs::set_permissions(root, std::fs::Permissions::from_mode(0o755))?;
        // With a custom configuration Exim drops root, so its own user must be able to write.
        if let Some((uid, gid)) = unprivileged_ids("Debian-exim")? {
            for entry in ["spool", "log", "mail", "key.pem"] {
                std::os::unix::fs::chown(root.join(entry), Some(uid), Some(gid))?;
            }
        }
        let mut program = command("exim4");
        program.arg("-C").arg(root.join("exim.conf")).args(["-bdf", "-q30m"]);
        let mut server = Proc::start("exim", program, &root.join("out"))?;
        server
            .wait_ready(START_TIMEOUT, "the mail server to greet", async || {
                tokio::net::TcpStream::connect(("127.0.0.1", starttls)).await.context("connecting")?;
                tokio::net::TcpStream::connect(("127.0.0.1", tls)).await.context("connecting")?;
                Ok(())
            })
            .await?;
        let ca_file = root.join("ca.pem");
        Ok(Self { starttls, tls, ca_file, dir, _server: server })
    }

    /// Returns the full text of every delivered message, in order.
    pub fn delivered(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.dir.path().join("mail/all")).unwrap_or_default();
        text.split("\n=====\n").filter(|part| !part.trim().is_empty()).map(str::to_owned).collect()
    }
}

fn write_certificates(root: &Path) -> Result<()> {
    let ca_key = rcgen::KeyPair::generate()?;
    let mut ca = rcgen::CertificateParams::new(Vec::new())?;
    ca.distinguished_name.push(rcgen::DnType::CommonName, "mail authority");
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    std::fs::write(root.join("ca.pem"), ca.self_signed(&ca_key)?.pem())?;
    let issuer = rcgen::Issuer::new(ca, ca_key);
    let key = rcgen::KeyPair::generate()?;
    let names = ["127.0.0.1".to_owned(), "localhost".to_owned()];
    let certificate = rcgen::CertificateParams::new(names)?.signed_by(&key, &issuer)?;
    std::fs::write(root.join("cert.pem"), certificate.pem())?;
    std::fs::write(root.join("key.pem"), key.serialize_pem())?;
    std::fs::set_permissions(root.join("key.pem"), std::fs::Permissions::from_mode(0o600)).context("key.pem")
}

fn exim_config(root: &Path, starttls: u16, tls: u16) -> String {
    let root = root.display();
    let (user, password) = LOGIN;
    format!(
        r#"deliver_drop_privilege = true
spool_directory = {root}/spool
log_file_path = {root}/log/%slog
pid_file_path = {root}/spool/pid
primary_hostname = localhost
daemon_smtp_ports = {starttls} : {tls}
tls_on_connect_ports = {tls}
local_interfaces = 127.0.0.1
tls_advertise_hosts = *
tls_certificate = {root}/cert.pem
tls_privatekey = {root}/key.pem
auth_advertise_hosts = ${{if eq{{$tls_in_cipher}}{{}}{{}}{{*}}}}
acl_smtp_rcpt = recipients
acl_smtp_data = all
keep_environment =
host_lookup =
begin acl
recipients:
  deny local_parts = {REJECTED_RECIPIENT}
       message = no such mailbox here
  deny !authenticated = *
       message = log in first
  accept
all:
  accept
begin routers
all:
  driver = accept
  transport = file
begin transports
file:
  driver = appendfile
  file = {root}/mail/all
  envelope_to_add
  message_prefix =
  message_suffix = "\n=====\n"
  check_string =
begin authenticators
plain:
  driver = plaintext
  public_name = PLAIN
  server_prompts = :
  server_condition = ${{if and{{{{eq{{$auth2}}{{{user}}}}}{{eq{{$auth3}}{{{password}}}}}}}}}
  server_set_id = $auth2
"#
    )
}
