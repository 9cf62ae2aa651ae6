//! What `failoverd init` writes beside the configuration for a pair of databases: their logins, and for a first
//! PostgreSQL standby the certificates and the agents' files.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use crate::cli::exit::{Exit, Failure};
use crate::vantage::certs::{create_ca, issue};
use providers::discovery::database_pair::{Pair, Server};
use providers::discovery::draft::quoted;
use providers::sdk::config::diagnostics::suggest::is_plain_name;
use providers::sdk::survey::Installation;

/// The default of `daemon.name`.
const DAEMON: &str = "failoverd";
/// The failure domain in the certificate of a daemon that runs in neither region.
const DOMAIN: &str = "elsewhere";
const AGENT_DIRECTORY: &str = "/etc/failoverd-agent";
const AUTHORITY_DAYS: u16 = 3650;
const CERTIFICATE_DAYS: u16 = 825;

/// The files of one pair.
pub(super) struct DatabaseFiles {
    pair: Pair,
    /// The directory of the configuration.
    directory: PathBuf,
}

impl DatabaseFiles {
    pub(super) fn new(pair: Pair, config: &Path) -> Result<Self, Failure> {
        let config = std::path::absolute(config).map_err(|error| file_error(config, &error))?;
        let files = Self { pair, directory: config.with_file_name("") };
        let misnamed = files.servers().into_iter().find(|server| !is_plain_name(&server.region));
        match misnamed {
            Some(server) => Err(Failure::usage(format!(
                "{:?} is not a region: use letters, digits, `.`, `_` and `-` only",
                server.region
            ))),
            None => Ok(files),
        }
    }

    pub(super) fn pair(&self) -> &Pair {
        &self.pair
    }

    fn servers(&self) -> [&Server; 2] {
        [&self.pair.primary, &self.pair.standby]
    }

    fn has_secrets(&self) -> bool {
        self.servers().iter().any(|server| server.found.secret_url.is_some())
    }

    fn has_agents(&self) -> bool {
        self.pair.needs_copy() && self.servers().iter().all(|server| server.found.installation.is_some())
    }

    fn url_file(&self, region: &str) -> PathBuf {
        self.directory.join(format!("secrets/{region}.url"))
    }

    /// Returns the entries of the database's part.
    pub(super) fn entries(&self) -> String {
        let mut entries = if self.has_secrets() {
            format!("url.file = {}", quoted_path(&self.url_file("{region}")))
        } else {
            format!("url = {}", self.pair.by_region(|server| server.url.clone()))
        };
        if self.has_agents() {
            entries += &format!(", agent = {}", self.pair.by_region(|server| format!("https://{}:7947", host(server))));
        }
        entries
    }

    /// Returns the tables that the configuration needs for these files.
    pub(super) fn tables(&self) -> String {
        if self.has_agents() { tls_table(&self.directory.join("tls"), DAEMON) } else { String::new() }
    }

    /// Returns the files whose login would be replaced by another. It may be that of another configuration.
    pub(super) fn other_logins(&self) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        for server in self.servers() {
            let path = self.url_file(&server.region);
            if self.has_secrets() && fs::read_to_string(&path).is_ok_and(|text| text.trim() != server.login()) {
                paths.push(path);
            }
        }
        paths
    }

    /// Writes the files. Certificates that exist are kept.
    pub(super) fn write(&self, service: &str, is_local: bool) -> Result<(), Failure> {
        if self.has_secrets() {
            self.share(&create_directory(self.directory.join("secrets"))?)?;
            for server in self.servers() {
                let path = self.url_file(&server.region);
                write_private(&path, server.login())?;
                self.share(&path)?;
            }
        }
        if !self.has_agents() {
            return Ok(());
        }
        let tls = create_directory(self.directory.join("tls"))?;
        if !tls.join("ca.pem").exists() {
            create_ca(&tls, AUTHORITY_DAYS)?;
        }
        if !tls.join(format!("{DAEMON}.pem")).exists() {
            issue(&tls, &DAEMON.into(), &if is_local { "local" } else { DOMAIN }.into(), &[], CERTIFICATE_DAYS)?;
        }
        for name in ["", "ca.pem", &format!("{DAEMON}.pem"), &format!("{DAEMON}.key")] {
            self.share(&tls.join(name))?;
        }
        let [primary, standby] = self.servers();
        self.write_agent(service, &tls, primary, standby)?;
        self.write_agent(service, &tls, standby, primary)
    }

    fn write_agent(&self, service: &str, tls: &Path, server: &Server, peer: &Server) -> Result<(), Failure> {
        let Some(installation) = &server.found.installation else { return Ok(()) };
        let folder = create_directory(self.directory.join("agents").join(&server.region))?;
        let name = format!("agent-{}", server.region);
        let hosts = [host(server).trim_matches(['[', ']']).to_owned()];
        issue(tls, &name.as_str().into(), &server.region.as_str().into(), &hosts, CERTIFICATE_DAYS)?;
        for file in [format!("{name}.pem"), format!("{name}.key")] {
            fs::rename(tls.join(&file), folder.join(&file)).map_err(|error| file_error(&folder, &error))?;
        }
        fs::copy(tls.join("ca.pem"), folder.join("ca.pem")).map_err(|error| file_error(&folder, &error))?;
        write_private(&folder.join(format!("{}.url", peer.region)), peer.login())?;
        let head =
            format!("service = {}\nregion = {}\ndaemons = [\"{DAEMON}\"]\n", quoted(service), quoted(&server.region));
        let tables = tls_table(Path::new(AGENT_DIRECTORY), &name) + &postgres_table(installation, &peer.region);
        write_private(&folder.join("agent.toml"), &(head + &tables))
    }

    /// Lets the daemon read a file, if the package has given the configuration's directory to its group.
    fn share(&self, path: &Path) -> Result<(), Failure> {
        let share = || {
            let group = fs::metadata(&self.directory)?.gid();
            if !rustix::process::geteuid().is_root() || group == 0 {
                return Ok(());
            }
            chown(path, None, Some(group))?;
            fs::set_permissions(path, Permissions::from_mode(if path.is_dir() { 0o750 } else { 0o640 }))
        };
        share().map_err(|error| file_error(path, &error))
    }

    /// Returns what was written, and what a person has to do, in order.
    pub(super) fn instructions(&self, service: &str) -> Vec<String> {
        let mut lines = Vec::new();
        if self.has_secrets() {
            lines.push(format!(
                "The daemon's logins, with their passwords, are in {}.",
                self.url_file("REGION").display()
            ));
        }
        for server in self.servers().into_iter().filter(|server| !server.found.missing_settings.is_empty()) {
            lines.push(format!("Restart {} with: {}", host(server), server.found.missing_settings.join(", ")));
        }
        for difference in &self.pair.differences {
            lines.push(format!("Make {} like its primary: {difference}", host(&self.pair.standby)));
        }
        if self.has_agents() {
            let agents = self.directory.join("agents/REGION");
            lines.push(format!(
                "Move {} to {AGENT_DIRECTORY} on each server, and start failoverd-agent.",
                agents.display()
            ));
            lines.push(format!("Set daemon.failure_domain = \"{DOMAIN}\", or issue the daemon another certificate."));
            lines.push(format!("Keep {} offline.", self.directory.join("tls/ca.key").display()));
        }
        if self.pair.needs_copy() {
            lines.push(format!(
                "Restart the daemon in mode approve, and copy the data: failoverd reprotect {service} --watch"
            ));
        }
        if self.pair.primary.found.forgets_fence {
            lines.push("Add read_only to both option files, but only once the mode is approve or auto.".to_owned());
        }
        lines
    }
}

fn host(server: &Server) -> String {
    url::Url::parse(&server.url).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default()
}

fn quoted_path(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}

fn tls_table(directory: &Path, name: &str) -> String {
    let [ca, certificate, key] =
        ["ca.pem", &format!("{name}.pem"), &format!("{name}.key")].map(|file| quoted_path(&directory.join(file)));
    format!("\n[vantage_tls]\nca_file = {ca}\ncertificate_file = {certificate}\nkey_file = {key}\n")
}

fn postgres_table(installation: &Installation, peer: &str) -> String {
    let Installation { data_directory, config_file, bin_directory, socket_directory, port } = installation;
    let url = format!("postgresql://postgres@{}:{port}/postgres", socket_directory.replace('/', "%2F"));
    let mut lines = vec![
        format!("url = {}", quoted(&url)),
        format!("data_directory = {}", quoted_path(data_directory)),
        format!("bin_directory = {}", quoted_path(bin_directory)),
        format!("peers.{}.file = \"{AGENT_DIRECTORY}/{peer}.url\"", quoted(peer)),
    ];
    let config_directory = config_file.parent().filter(|directory| directory != data_directory);
    lines.extend(config_directory.map(|directory| format!("config_directory = {}", quoted_path(directory))));
    format!("\n[postgres]\n{}", lines.join("\n"))
}

fn create_directory(path: PathBuf) -> Result<PathBuf, Failure> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(|error| file_error(&path, &error))?;
    Ok(path)
}

fn write_private(path: &Path, text: &str) -> Result<(), Failure> {
    let file = fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    file.and_then(|mut file| writeln!(file, "{text}")).map_err(|error| file_error(path, &error))
}

fn file_error(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::Failed,
        "output",
        format!("{}: {error}; run it as root, or name another file with --config", path.display()),
    )
}
