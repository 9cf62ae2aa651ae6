//! `failoverd cluster init`: a folder for each member, with all that it needs beside the common configuration.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::config::shape::StateAddress;
use crate::settings::suggest::is_plain_name;
use crate::vantage::certs::{CA_CERTIFICATE, authority, issue};

/// The folder of the keys that stay offline.
const AUTHORITY: &str = "authority";
const ETCD_TLS: &str = "/etc/failoverd/etcd";

/// `failoverd cluster init`.
#[derive(Clone, Debug, Args)]
pub struct InitArgs {
    /// Members, separated by commas. The failure domain is the name, unless one is given
    #[arg(long, required = true, value_name = "NAME=HOST[@DOMAIN]", value_delimiter = ',', value_parser = member)]
    members: Vec<Member>,
    /// Use this etcd cluster as it is, and write no etcd units
    #[arg(long, value_name = "HOST:PORT,…[/PREFIX]")]
    etcd: Option<String>,
    /// Folder on the members with ca.crt, tls.crt and tls.key for that cluster
    #[arg(long, value_name = "FOLDER", requires = "etcd")]
    etcd_tls: Option<String>,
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
    /// As it stands in a URL.
    host: String,
    domain: String,
}

impl Member {
    fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// A name cannot be listened on.
    fn bind(&self) -> &str {
        if self.bare_host().parse::<IpAddr>().is_ok() { &self.host } else { "0.0.0.0" }
    }
}

fn member(text: &str) -> Result<Member, String> {
    let (name, rest) = text.trim().split_once('=').ok_or("write NAME=HOST, for example fo-a=10.0.1.5")?;
    let (host, domain) = rest.split_once('@').unwrap_or((rest, name));
    let is_plain = |text: &str| is_plain_name(text) && text.starts_with(|first: char| first.is_ascii_alphanumeric());
    if !is_plain(name) || !is_plain(domain) {
        return Err("names and domains consist of letters, digits, `.`, `_` and `-`".into());
    }
    if ["ca", AUTHORITY].contains(&name) {
        return Err(format!("`{name}` is taken by the certificate authority: choose another name"));
    }
    let host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(IpAddr::V6(address)) => format!("[{address}]"),
        _ if is_plain(host) && url::Host::parse(host).is_ok() => host.to_owned(),
        _ => return Err("the host is an IP address or a DNS name, without a port".into()),
    };
    Ok(Member { name: name.to_owned(), host, domain: domain.to_owned() })
}

pub(super) fn init(args: &InitArgs, json: bool) -> Result<(), Failure> {
    let count = args.members.len();
    if args.distinct(|member| &member.name) < count || args.distinct(|member| &member.host) < count {
        return Err(Failure::usage("--members: each member needs a name and a host of its own"));
    }
    if count < 2 || (count < 3 && args.etcd.is_none()) {
        return Err(Failure::usage("--members: name at least three, so that one may fail (two with --etcd)"));
    }
    if StateAddress::parse(&args.state()).is_none() {
        return Err(Failure::usage(
            "--etcd: write HOST:PORT,HOST:PORT,HOST:PORT without https://; --etcd-tls turns TLS on",
        ));
    }
    let folder = args.folder.display();
    let failed = |error: &dyn Error| {
        Failure::new(Exit::Failed, "cluster", format!("{folder}: {error}; name a new folder with --folder"))
    };
    fs::DirBuilder::new().mode(0o700).create(&args.folder).map_err(|error| failed(&error))?;
    args.write().map_err(|error| failed(&*error))?;
    if json {
        let members: Vec<&str> = args.members.iter().map(|member| member.name.as_str()).collect();
        return print_json(&json!({ "folder": folder.to_string(), "members": members }));
    }
    let mut text = format!("Written to {folder}. Give each machine the same failoverd.toml, then:\n\n");
    for member @ Member { name, host, .. } in &args.members {
        let _ = writeln!(
            text,
            "  scp -rp {folder}/{name} {host}: && ssh -t {} sudo sh {name}/install.sh",
            member.bare_host()
        );
    }
    let ports = if args.etcd.is_some() { "7946" } else { "2379, 2380 and 7946" };
    print(&format!(
        "{text}\nThe members reach each other on TCP {ports}. On any of them: sudo failoverd cluster check\n\
         Keep {folder}/{AUTHORITY} offline, and delete the other folders once they are installed.\n"
    ))
}

impl InitArgs {
    fn distinct(&self, of: fn(&Member) -> &str) -> usize {
        self.members.iter().map(of).collect::<BTreeSet<_>>().len()
    }

    fn each(&self, one: impl Fn(&Member) -> String) -> String {
        self.members.iter().map(one).collect::<Vec<_>>().join(",")
    }

    fn state(&self) -> String {
        format!("etcd://{}", self.etcd.clone().unwrap_or_else(|| self.each(|member| format!("{}:2379", member.host))))
    }

    fn write(&self) -> Result<(), Box<dyn Error>> {
        self.certificates("vantages", "tls", ["ca.pem", "own.pem", "own.key"])?;
        if self.etcd.is_none() {
            // An authority of its own: a witness may vote, and must not write the journal.
            self.certificates("etcd", "etcd", ["ca.crt", "tls.crt", "tls.key"])?;
        }
        let peers = self.each(|member| format!("{}=https://{}:2380", member.name, member.host));
        for member in &self.members {
            let folder = self.folder.join(&member.name);
            fs::create_dir(folder.join("conf.d"))?;
            fs::write(folder.join("conf.d/cluster.toml"), self.configuration(member))?;
            fs::write(folder.join("install.sh"), include_str!("install.sh"))?;
            if self.etcd.is_none() {
                let (name, host, bind) = (&member.name, &member.host, member.bind());
                let unit = format!(
                    include_str!("etcd.service"),
                    name = name,
                    host = host,
                    bind = bind,
                    peers = peers,
                    tls = ETCD_TLS
                );
                fs::write(folder.join("failoverd-etcd.service"), unit)?;
            }
        }
        Ok(())
    }

    fn certificates(&self, of: &str, into: &str, [ca, certificate, key]: [&str; 3]) -> Result<(), Box<dyn Error>> {
        let signer = self.folder.join(AUTHORITY).join(of);
        authority(&signer, 3650)?;
        for member in &self.members {
            // The second for tunnels, and for members that are tried on one machine.
            let hosts = [member.bare_host().to_owned(), "127.0.0.1".to_owned()];
            let written =
                issue(&signer, &member.name.as_str().into(), &member.domain.as_str().into(), &hosts, self.days)?;
            let folder = self.folder.join(&member.name).join(into);
            fs::create_dir_all(&folder)?;
            fs::copy(signer.join(CA_CERTIFICATE), folder.join(ca))?;
            fs::rename(written.certificate, folder.join(certificate))?;
            fs::rename(written.key, folder.join(key))?;
        }
        Ok(())
    }

    fn configuration(&self, own: &Member) -> String {
        // Of two domains, each has to decide when the other is gone.
        let quorum = self.distinct(|member| &member.domain).div_ceil(2);
        let (name, state) = (&own.name, json!(self.state()));
        let mut text = format!(
            "# Written by `failoverd cluster init`.\n[daemon]\nname = \"{name}\"\nstate = {state}\n\n[quorum]\nvantages = {quorum}\n"
        );
        let mut files = |table: &str, folder: &str, names: [&str; 3]| {
            let [ca, certificate, key] = names.map(|name| json!(Path::new(folder).join(name)));
            let _ = write!(text, "\n[{table}]\nca_file = {ca}\ncertificate_file = {certificate}\nkey_file = {key}\n");
        };
        files("vantage_tls", "/etc/failoverd/tls", ["ca.pem", "own.pem", "own.key"]);
        if let Some(folder) = if self.etcd.is_some() { self.etcd_tls.as_deref() } else { Some(ETCD_TLS) } {
            files("etcd.tls", folder, ["ca.crt", "tls.crt", "tls.key"]);
        }
        for member @ Member { name, host, domain } in &self.members {
            let _ = write!(
                text,
                "\n[members.\"{name}\"]\ndomain = \"{domain}\"\nurl = \"https://{host}:7946\"\nlisten = \"{}:7946\"\n",
                member.bind()
            );
        }
        text
    }
}
