//! The address and the password with which the local standby follows its peer. Both follow `postgres.peers`.
//!
//! A running stream outlasts a change of the password. With the old one stored, replication would end at the next
//! restart or broken link, and commits that wait for the standby would hang.
//!
//! The password has a file of its own, which the standby reads at each connection. The server would write a changed
//! `primary_conninfo` into its log, and every base backup would carry it.
//! <https://www.postgresql.org/docs/current/libpq-pgpass.html>

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::checks;
use super::server::{LocalServer, QUERY_TIMEOUT};
use super::state::{StateFile, StoredAddress};
use crate::postgres::client::programs::Target;
use crate::postgres::client::{Session, connect_unless_silent};
use crate::postgres::configuration::{Configuration, digest, lines};
use crate::postgres::follow::data_dir::io_failure;
use crate::sdk::config::SecretText;
use crate::sdk::failure::Failure;
use crate::sdk::host::private_file;

/// The parts of a connection string.
struct Source {
    /// The URL without the two other parts, and without the agent's password file.
    address: String,
    password: Option<String>,
    /// The standby's name, by which commits may wait for it.
    name: Option<String>,
}

impl Source {
    fn parse(server: &LocalServer, url: &SecretText) -> Result<Self, Failure> {
        let Target { url: address, password, .. } = Target::read(url)?;
        let (base, query) = address.split_once('?').unwrap_or((&address, ""));
        // A target begins with two parameters of its own, for programs.
        let own_file = password_parameter(server);
        let parameters: Vec<&str> = query.split('&').skip(2).filter(|parameter| *parameter != own_file).collect();
        let text = url.read().map_err(|error| Failure::refused(error.to_string()))?;
        let name = text.split_once("application_name=").and_then(|(_, rest)| rest.split(['&', ' ', '\n']).next());
        Ok(Self {
            address: with_parameters(base, &parameters),
            password: password.filter(|password| !password.is_empty()),
            name: name.map(|name| percent_decode_str(name.trim_matches('\'')).decode_utf8_lossy().into_owned()),
        })
    }

    fn conninfo(&self, server: &LocalServer) -> String {
        let name = self.name.iter().map(|name| format!("application_name={}", encode(name.as_bytes())));
        let mut parameters: Vec<String> = name.collect();
        if self.password.is_some() {
            // Without the empty password, a `PGPASSWORD` in the server's environment would outrank the file.
            parameters.extend(["password=".to_owned(), password_parameter(server)]);
        }
        with_parameters(&self.address, &parameters.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Returns the content of the password file.
    fn password_line(&self) -> Option<String> {
        Some(format!("*:*:*:*:{}\n", self.password.as_ref()?.replace('\\', "\\\\").replace(':', "\\:")))
    }

    fn write_password(&self, server: &LocalServer) -> Result<(), Failure> {
        let (Some(line), path, owner) = (self.password_line(), password_file(server), server.owner()?) else {
            return Ok(());
        };
        let written = private_file::replace(&path, line.as_bytes()).and_then(|()| owner.chown(&path));
        written.map_err(|error| io_failure("write", &path, &error))
    }
}

fn encode(bytes: &[u8]) -> String {
    percent_encode(bytes, NON_ALPHANUMERIC).to_string()
}

fn with_parameters(url: &str, parameters: &[&str]) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    if parameters.is_empty() { url.to_owned() } else { format!("{url}{separator}{}", parameters.join("&")) }
}

fn password_file(server: &LocalServer) -> PathBuf {
    server.data_dir.path().with_added_extension("failoverd-password")
}

fn password_parameter(server: &LocalServer) -> String {
    format!("passfile={}", encode(password_file(server).as_os_str().as_encoded_bytes()))
}

/// Points the stopped server to the peer at `url`.
pub(super) fn write(server: &LocalServer, state: &StateFile, url: &SecretText) -> Result<(), Failure> {
    let mut source = Source::parse(server, url)?;
    source.name = source.name.or(state.get().standby_name);
    source.write_password(server)?;
    let conninfo = source.conninfo(server);
    server.edit(|configuration| configuration.set(lines::SOURCE, &conninfo))?;
    let peer = server.settings.peers.iter().find(|(_, peer)| *peer == url);
    let stored = peer.map(|(peer, _)| StoredAddress { peer: peer.clone(), digest: digest(&conninfo) });
    state.update(|state| state.stored_address = stored);
    Ok(())
}

/// Stores the peer's address and password again if they have changed, once the peer accepts them. The agent's file may
/// change before the server's password does, or after it.
pub(super) async fn renew(server: &LocalServer, state: &StateFile, session: &Session) -> Result<(), Failure> {
    let conninfo = session.query_value("SHOW primary_conninfo", Instant::now() + QUERY_TIMEOUT).await?;
    let Ok(stored) = Source::parse(server, &SecretText::Plain(conninfo.clone())) else { return Ok(()) };
    // Earlier releases have kept no digest. So an address also counts as ours if it is the peer's in all but the password.
    let written = state.get().stored_address.filter(|written| written.digest == digest(&conninfo));
    let is_followed = |peer: &String, source: &Source| match &written {
        Some(written) => written.peer == *peer,
        None => source.address == stored.address && stored.password.is_some(),
    };
    let sources =
        server.settings.peers.iter().filter_map(|(peer, url)| Some((peer, url, Source::parse(server, url).ok()?)));
    let Some((peer, url, mut source)) = sources.into_iter().find(|(peer, _, source)| is_followed(peer, source)) else {
        return Ok(());
    };
    source.name = source.name.or(stored.name.clone());
    let stored_password = match &stored.password {
        Some(_) => stored.password_line(),
        None => {
            fs::read_to_string(password_file(server)).ok().filter(|_| conninfo.contains(&password_parameter(server)))
        }
    };
    if source.address == stored.address && source.password_line() == stored_password {
        return Ok(());
    }
    // The owner may have written another address since the last reload, or keep this one in a file of their own.
    let renewed = source.conninfo(server);
    let is_ours = |configuration: &Configuration| {
        configuration.altered(lines::SOURCE).is_some_and(|altered| altered == conninfo || altered == renewed)
    };
    if !server.files().read().is_ok_and(|(configuration, _)| is_ours(&configuration)) {
        return Ok(());
    }
    let accepted = async {
        connect_unless_silent(url, QUERY_TIMEOUT).await?;
        checks::try_replication(server, url, QUERY_TIMEOUT * 3).await
    };
    if let Err(failure) = accepted.await {
        return Err(Failure::retryable(format!("the standby keeps its former login to {peer}: {failure}")));
    }
    source.write_password(server)?;
    if renewed != conninfo {
        server.edit(|configuration| {
            if is_ours(configuration) {
                configuration.set(lines::SOURCE, &renewed);
            }
        })?;
        state.update(|state| {
            state.stored_address = Some(StoredAddress { peer: peer.clone(), digest: digest(&renewed) })
        });
        session.query("SELECT pg_reload_conf()", Instant::now() + QUERY_TIMEOUT).await?;
    }
    tracing::info!("the standby now logs in to {peer} as `postgres.peers` says");
    Ok(())
}
