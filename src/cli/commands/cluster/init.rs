//! `failoverd cluster init`: writes a directory for each member with everything it needs besides the shared
//! configuration.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use crate::cli::exit::{Exit, Failure, print_json, print_verbatim};
use crate::config::raw::StateAddress;
use crate::vantage::certs::{CA_CERTIFICATE, CA_KEY, create_ca, issue};
use providers::sdk::config::diagnostics::suggest::is_plain_name;

/// The directory for the CA keys, which must be kept offline.
const AUTHORITY_DIR: &str = "authority";
const ETCD_TLS_DIR: &str = "/etc/failoverd/etcd";

/// `failoverd cluster init`.
#[derive(Clone, Debug, Args)]
pub struct InitArgs {
    /// Members, separated by commas. The failure domain is the name, unless one is given
    #[arg(long, required = true, value_name = "NAME=HOST[@DOMAIN]", value_delimiter = ',', value_parser = parse_member)]
    members: Vec<Member>,
    /// Use this etcd cluster as it is, and write no etcd units
    #[arg(long, value_name = "HOST:PORT,…[/PREFIX]")]
    etcd: Option<String>,
    /// Folder on the members with ca.crt, tls.crt and tls.key for that cluster
    #[arg(long, value_name = "FOLDER", requires = "etcd")]
    etcd_tls: Option<String>,
    /// Folder with ca.pem and ca.key from `failoverd certs init`, if agents or witnesses trust that CA already
    #[arg(long, value_name = "FOLDER")]
    ca: Option<PathBuf>,
    /// New folder to write to
    #[arg(long, default_value = "cluster")]
    folder: PathBuf,
    /// How many days the certificates of the members are valid
    #[arg(long, default_value_t = 825, value_parser = clap::value_parser!(u16).range(1..=3650))]
    days: u16,
}

#[derive(Clone, Debug)]
struct Member {
    name: String,
    /// The host as written in a URL, with brackets around an IPv6 address.
    host: String,
    domain: String,
}

impl Member {
    fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the address to listen on. A host name cannot be bound, so it becomes `0.0.0.0`.
    fn bind_address(&self) -> &str {
        if self.bare_host().parse::<IpAddr>().is_ok() { &self.host } else { "0.0.0.0" }
    }
}

/// An invalid entry of `--members`.
#[derive(Debug, thiserror::Error)]
enum InvalidMember {
    #[error("write NAME=HOST, for example fo-a=10.0.1.5")]
    Syntax,
    #[error("names and domains consist of letters, digits, `.`, `_` and `-`")]
    Name,
    #[error("`{0}` is taken by the certificate authority: choose another name")]
    ReservedName(String),
    #[error("the host is an IP address or a DNS name, without a port")]
    Host,
}

fn parse_member(text: &str) -> Result<Member, InvalidMember> {
    let (name, rest) = text.trim().split_once('=').ok_or(InvalidMember::Syntax)?;
    let (host, domain) = rest.split_once('@').unwrap_or((rest, name));
    let is_plain = |text: &str| is_plain_name(text) && text.starts_with(|first: char| first.is_ascii_alphanumeric());
    if !is_plain(name) || !is_plain(domain) {
        return Err(InvalidMember::Name);
    }
    if ["ca", AUTHORITY_DIR].contains(&name) {
        return Err(InvalidMember::ReservedName(name.to_owned()));
    }
    let host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(IpAddr::V6(address)) => format!("[{address}]"),
        _ if is_plain(host) && url::Host::parse(host).is_ok() => host.to_owned(),
        _ => return Err(InvalidMember::Host),
    };
    Ok(Member { name: name.to_owned(), host, domain: domain.to_owned() })
}

pub(super) fn run(args: &InitArgs, json: bool) -> Result<(), Failure> {
    let count = args.members.len();
    if args.count_distinct(|member| &member.name) < count || args.count_distinct(|member| &member.host) < count {
        return Err(Failure::usage("--members: each member needs a name and a host of its own"));
    }
    if count < 2 || (count < 3 && args.etcd.is_none()) {
        return Err(Failure::usage("--members: name at least three, so that one may fail (two with --etcd)"));
    }
    if StateAddress::parse(&args.state_address()).is_none() {
        return Err(Failure::usage(
            "--etcd: write HOST:PORT,HOST:PORT,HOST:PORT without https://; --etcd-tls turns TLS on",
        ));
    }
    if let Some(ca) = &args.ca
        && let Some(missing) = [CA_CERTIFICATE, CA_KEY].into_iter().find(|file| !ca.join(file).is_file())
    {
        return Err(Failure::usage(format!(
            "--ca: {} has no {missing}: name the folder of `certs init`",
            ca.display()
        )));
    }
    let dir = args.folder.display();
    let write_error = |error: &dyn Error| {
        Failure::new(Exit::Failed, "cluster", format!("{dir}: {error}; name a new folder with --folder"))
    };
    fs::DirBuilder::new().mode(0o700).create(&args.folder).map_err(|error| write_error(&error))?;
    args.write_files().map_err(|error| write_error(&*error))?;
    if json {
        let members: Vec<&str> = args.members.iter().map(|member| member.name.as_str()).collect();
        return print_json(&json!({ "folder": dir.to_string(), "members": members }));
    }
    let mut text = format!("Written to {dir}. Give each machine the same failoverd.toml, then:\n\n");
    for member @ Member { name, host, .. } in &args.members {
        let _ =
            writeln!(text, "  scp -rp {dir}/{name} {host}: && ssh -t {} sudo sh {name}/install.sh", member.bare_host());
    }
    let ports = if args.etcd.is_some() { "7946" } else { "2379, 2380 and 7946" };
    print_verbatim(&format!(
        "{text}\nThe members reach each other on TCP {ports}. On any of them: sudo failoverd cluster check\n\
         Keep {dir}/{AUTHORITY_DIR} offline, and delete the other folders once they are installed.\n"
    ))
}

impl InitArgs {
    fn count_distinct(&self, key: fn(&Member) -> &str) -> usize {
        self.members.iter().map(key).collect::<BTreeSet<_>>().len()
    }

    fn join_members(&self, format_member: impl Fn(&Member) -> String) -> String {
        self.members.iter().map(format_member).collect::<Vec<_>>().join(",")
    }

    fn state_address(&self) -> String {
        format!(
            "etcd://{}",
            self.etcd.clone().unwrap_or_else(|| self.join_members(|member| format!("{}:2379", member.host)))
        )
    }

    fn write_files(&self) -> Result<(), Box<dyn Error>> {
        self.write_certificates("vantages", self.ca.as_deref(), "tls", ["ca.pem", "own.pem", "own.key"])?;
        if self.etcd.is_none() {
            // etcd gets its own CA, because a witness may vote but must not write to the journal.
            self.write_certificates("etcd", None, "etcd", ["ca.crt", "tls.crt", "tls.key"])?;
        }
        let peers = self.join_members(|member| format!("{}=https://{}:2380", member.name, member.host));
        for member in &self.members {
            let dir = self.folder.join(&member.name);
            fs::create_dir(dir.join("conf.d"))?;
            fs::write(dir.join("conf.d/cluster.toml"), self.member_config(member))?;
            fs::write(dir.join("install.sh"), include_str!("install.sh"))?;
            if self.etcd.is_none() {
                let (name, host, bind) = (&member.name, &member.host, member.bind_address());
                let unit = format!(
                    include_str!("etcd.service"),
                    name = name,
                    host = host,
                    bind = bind,
                    peers = peers,
                    tls = ETCD_TLS_DIR
                );
                fs::write(dir.join("failoverd-etcd.service"), unit)?;
            }
        }
        Ok(())
    }

    fn write_certificates(
        &self,
        authority_name: &str,
        existing: Option<&Path>,
        subdir: &str,
        [ca, certificate, key]: [&str; 3],
    ) -> Result<(), Box<dyn Error>> {
        let signer = self.folder.join(AUTHORITY_DIR).join(authority_name);
        if let Some(existing) = existing {
            // Certificates are written beside their CA, and must not replace those that it has issued before.
            fs::create_dir_all(&signer)?;
            for file in [CA_CERTIFICATE, CA_KEY] {
                fs::copy(existing.join(file), signer.join(file))?;
            }
        } else {
            create_ca(&signer, 3650)?;
        }
        for member in &self.members {
            // The loopback address is for tunnels, and for testing several members on one machine.
            let hosts = [member.bare_host().to_owned(), "127.0.0.1".to_owned()];
            let written =
                issue(&signer, &member.name.as_str().into(), &member.domain.as_str().into(), &hosts, self.days)?;
            let dir = self.folder.join(&member.name).join(subdir);
            fs::create_dir_all(&dir)?;
            fs::copy(signer.join(CA_CERTIFICATE), dir.join(ca))?;
            fs::rename(written.certificate, dir.join(certificate))?;
            fs::rename(written.key, dir.join(key))?;
        }
        Ok(())
    }

    fn member_config(&self, local: &Member) -> String {
        // With two domains, each must be able to decide when the other is down.
        let quorum = self.count_distinct(|member| &member.domain).div_ceil(2);
        let (name, state) = (&local.name, json!(self.state_address()));
        let mut text = format!(
            "# Written by `failoverd cluster init`.\n[daemon]\nname = \"{name}\"\nstate = {state}\n\n[quorum]\nvantages = {quorum}\n"
        );
        let mut add_tls_table = |table: &str, dir: &str, names: [&str; 3]| {
            let [ca, certificate, key] = names.map(|name| json!(Path::new(dir).join(name)));
            let _ = write!(text, "\n[{table}]\nca_file = {ca}\ncertificate_file = {certificate}\nkey_file = {key}\n");
        };
        add_tls_table("vantage_tls", "/etc/failoverd/tls", ["ca.pem", "own.pem", "own.key"]);
        if let Some(dir) = if self.etcd.is_some() { self.etcd_tls.as_deref() } else { Some(ETCD_TLS_DIR) } {
            add_tls_table("etcd.tls", dir, ["ca.crt", "tls.crt", "tls.key"]);
        }
        for member @ Member { name, host, domain } in &self.members {
            let _ = write!(
                text,
                "\n[members.\"{name}\"]\ndomain = \"{domain}\"\nurl = \"https://{host}:7946\"\nlisten = \"{}:7946\"\n",
                member.bind_address()
            );
        }
        text
    }
}
