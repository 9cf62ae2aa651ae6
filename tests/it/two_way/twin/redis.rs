//! The comparison with a twin on Redis. Each server has a configuration file, which it may rewrite.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use fleet::child::{Proc, command, last_lines};
use fleet::servers::redis::call;
use fleet::two_way::TIMEOUT;
use fleet::two_way::agent::secret_reference;
use fleet::two_way::database::REGIONS;
use fleet::{eventually, port, scratch_dir};
use regex::Regex;
use tempfile::TempDir;

use super::{Answers, Servers, Service, play};

/// The directives that say which server it is and where its files are, and those that make it another kind of server.
const BY_NATURE: &str =
    "^(bind|tls-|cluster-|daemonize|supervised|replicaof|slaveof|appendonly)|port$|file$|dir$|socket|announce";
/// The directives with which a master needs a replica, which the twin lacks, and the old names of the others.
const NOT_DRAWN: &str = "slave|min-replicas-to-write";
/// The directives that we change, and those for which the catalogue has no other value.
const COMMON_SETTINGS: [(&str, &str); 9] = [
    ("min-replicas-max-lag", "0"),
    ("min-replicas-max-lag", "25"),
    ("repl-diskless-sync", "no"),
    ("repl-diskless-sync-delay", "1"),
    ("maxmemory-policy", "volatile-lru"),
    ("maxmemory", "500000000"),
    ("notify-keyspace-events", "Ex"),
    ("save", "900 1"),
    ("repl-diskless-load", "swapdb"),
];

#[derive(Debug)]
enum Operation {
    /// On each server: by `CONFIG SET` and `CONFIG REWRITE`, or else in the file and by a restart.
    Set {
        name: String,
        value: String,
        is_in_file: bool,
    },
    Write(Vec<String>),
    AddLogin(String),
    RotatePassword(String),
    RestartAll,
}

struct Server {
    port: u16,
    process: Option<Proc>,
    dir: TempDir,
}

impl Server {
    async fn new(password: &str) -> Result<Self> {
        let mut server = Self { port: port()?, process: None, dir: scratch_dir("redis")? };
        let lines = format!(
            "bind 127.0.0.1\nport {}\ndir {}\nsave \"\"\nappendonly yes\nappendfsync always\nrepl-diskless-sync-delay 0\n\
             enable-debug-command yes\nrequirepass {password}\nmasterauth {password}\n",
            server.port,
            server.dir.path().display()
        );
        std::fs::write(server.file(), lines)?;
        server.restart(password).await?;
        Ok(server)
    }

    fn file(&self) -> PathBuf {
        self.dir.path().join("redis.conf")
    }

    fn url(&self, password: &str) -> String {
        format!("redis://:{password}@127.0.0.1:{}", self.port)
    }

    async fn restart(&mut self, password: &str) -> Result<()> {
        self.process = None;
        let (mut redis, url) = (command("redis-server"), self.url(password));
        redis.arg(self.file());
        let process = self.process.insert(Proc::start("redis", redis, &self.dir.path().join("server.log"))?);
        process.wait_ready(TIMEOUT, "Redis to answer", async || call::<u64>(&url, &["DBSIZE"]).await.map(drop)).await
    }

    async fn set(&mut self, password: &str, name: &str, value: &str, is_in_file: bool) -> Result<()> {
        let url = self.url(password);
        if !is_in_file && call::<()>(&url, &["CONFIG", "SET", name, value]).await.is_ok() {
            return call(&url, &["CONFIG", "REWRITE"]).await;
        }
        std::fs::write(self.file(), format!("{}\n{name} {value}\n", std::fs::read_to_string(self.file())?))?;
        self.restart(password).await
    }

    async fn replication(&self, password: &str, field: &str) -> Result<String> {
        let info: String = call(&self.url(password), &["INFO", "replication"]).await?;
        let value = info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        value.map(str::to_owned).with_context(|| format!("it has no {field}"))
    }
}

struct Trio {
    pair: [Server; 2],
    twin: Server,
    dir: PathBuf,
    password: String,
    catalogue: Vec<(String, String)>,
    logins: Vec<String>,
    subjects: Vec<String>,
}

/// Returns another value that a switch or a number can have.
fn other_value(name: &str, value: &str) -> Option<String> {
    match value {
        "yes" => Some("no".to_owned()),
        "no" => Some("yes".to_owned()),
        "0" if name.contains("memory") => Some("100000000".to_owned()),
        number => Some(number.parse::<u32>().ok()?.checked_mul(2)?.max(60).to_string()),
    }
}

/// Returns the reply, or else the error.
async fn answer(url: &str, words: &[&str]) -> String {
    format!("{:?}", call::<redis::Value>(url, words).await.map_err(|error| error.root_cause().to_string()))
}

impl Trio {
    fn write_urls(&self) -> Result<()> {
        for (server, region) in self.pair.iter().zip(REGIONS) {
            secret_reference(&self.dir.join(format!("{region}.url")), &server.url(&self.password))?;
        }
        Ok(())
    }

    /// Sends a command to the twin and both servers.
    async fn call_all(&self, words: &[&str]) -> Result<()> {
        for server in self.pair.iter().chain([&self.twin]) {
            call::<()>(&server.url(&self.password), words).await?;
        }
        Ok(())
    }

    /// An owner restarts the primary only once the standby is back.
    async fn wait_for_standby(&self, service: &Service) -> Result<()> {
        let is_back = async || {
            self.check_caught_up(service.active).await?;
            service.check_quiet().await
        };
        if service.has_standby { eventually(TIMEOUT, "the standby", is_back).await } else { Ok(()) }
    }
}

impl Servers for Trio {
    type Operation = Operation;

    async fn start(_binary: &Path, dir: &Path, _random: &mut Rng) -> Result<Self> {
        let password = "first".to_owned();
        let (pair, twin) =
            ([Server::new(&password).await?, Server::new(&password).await?], Server::new(&password).await?);
        let settings: BTreeMap<String, String> = call(&twin.url(&password), &["CONFIG", "GET", "*"]).await?;
        let left_out = Regex::new(&format!("{BY_NATURE}|{NOT_DRAWN}"))?;
        let drawn = settings.into_iter().filter(|(name, _)| !left_out.is_match(name));
        let catalogue =
            drawn.filter_map(|(name, value)| other_value(&name, &value).map(|other| (name, other))).collect();
        for server in [&pair[0], &twin] {
            call::<()>(&server.url(&password), &["SADD", "orders", "first"]).await?;
        }
        let this =
            Self { pair, twin, dir: dir.to_owned(), password, catalogue, logins: Vec::new(), subjects: Vec::new() };
        this.write_urls()?;
        Ok(this)
    }

    fn declaration(&self) -> String {
        format!("database.redis.url = {{ file = \"{}/{{region}}.url\" }}", self.dir.display())
    }

    async fn draw(&mut self, random: &mut Rng) -> Result<Operation> {
        let number = random.u32(..).to_string();
        let write = |words: &[&str]| Operation::Write(words.iter().map(|word| (*word).to_owned()).collect());
        Ok(match random.u8(..12) {
            0..=2 => {
                let (name, value) = random.choice(&self.catalogue).cloned().context("the catalogue is empty")?;
                Operation::Set { name, value, is_in_file: random.u8(..3) == 0 }
            }
            3..=5 => {
                let (name, value) = COMMON_SETTINGS[random.usize(..COMMON_SETTINGS.len())];
                Operation::Set { name: name.to_owned(), value: value.to_owned(), is_in_file: random.u8(..3) == 0 }
            }
            6 => write(&["SADD", "orders", &number]),
            7 => write(&["ZADD", "scores", "0.1", &number]),
            8 => write(&["SET", &number, "session", "EXAT", "4000000000"]),
            9 => Operation::AddLogin(format!("clerk_{number}")),
            10 => Operation::RotatePassword(format!("pass-{number}")),
            _ => Operation::RestartAll,
        })
    }

    async fn apply(&mut self, operation: &Operation, service: &Service) -> Result<()> {
        let (active, password) = (service.active, self.password.clone());
        match operation {
            Operation::Set { name, value, is_in_file } => {
                let former = std::fs::read(self.twin.file())?;
                if self.twin.set(&password, name, value, *is_in_file).await.is_err() {
                    println!("    left out");
                    std::fs::write(self.twin.file(), former)?;
                    return self.twin.restart(&password).await;
                }
                self.subjects.push(name.clone());
                for region in [1 - active, active] {
                    self.pair[region].set(&password, name, value, *is_in_file).await?;
                    self.wait_for_standby(service).await?;
                }
            }
            Operation::Write(words) => {
                let words: Vec<&str> = words.iter().map(String::as_str).collect();
                for server in [&self.twin, &self.pair[active]] {
                    call::<()>(&server.url(&password), &words).await?;
                }
            }
            Operation::AddLogin(user) => {
                self.call_all(&["ACL", "SETUSER", user, "on", ">secret", "~orders", "+@read"]).await?;
                self.call_all(&["CONFIG", "REWRITE"]).await?;
                self.logins.push(user.clone());
            }
            Operation::RotatePassword(new) => {
                self.call_all(&["CONFIG", "SET", "masterauth", new, "requirepass", new]).await?;
                self.password.clone_from(new);
                self.call_all(&["CONFIG", "REWRITE"]).await?;
                self.write_urls()?;
            }
            Operation::RestartAll => {
                self.twin.restart(&password).await?;
                for region in [1 - active, active] {
                    self.pair[region].restart(&password).await?;
                    self.wait_for_standby(service).await?;
                }
            }
        }
        Ok(())
    }

    async fn answers(&self, region: Option<usize>) -> Result<Answers> {
        let server = region.map_or(&self.twin, |region| &self.pair[region]);
        let (url, by_nature) = (server.url(&self.password), Regex::new(BY_NATURE)?);
        let mut answers: Answers = call(&url, &["CONFIG", "GET", "*"]).await?;
        // The manual says that this one stays on. It has no effect on a master.
        answers.retain(|name, _| !by_nature.is_match(name) && !name.ends_with("-read-only"));
        for key in call::<Vec<String>>(&url, &["KEYS", "*"]).await?.iter().filter(|key| !key.starts_with("failoverd:"))
        {
            let value = answer(&url, &["DEBUG", "DIGEST-VALUE", key]).await + &answer(&url, &["EXPIRETIME", key]).await;
            answers.insert(format!("the key {key}"), value);
        }
        for user in &self.logins {
            let url = format!("redis://{user}:secret@127.0.0.1:{}", server.port);
            answers.insert(user.clone(), answer(&url, &["SCARD", "orders"]).await);
        }
        answers.insert("the application's write".to_owned(), answer(&url, &["DEL", "absent"]).await);
        Ok(answers)
    }

    fn subjects(&self) -> Vec<String> {
        self.subjects.clone()
    }

    async fn check_caught_up(&self, active: usize) -> Result<()> {
        let (master, replica) = (&self.pair[active], &self.pair[1 - active]);
        let goal: u64 = master.replication(&self.password, "master_repl_offset").await?.parse()?;
        ensure!(replica.replication(&self.password, "master_link_status").await? == "up", "its link is down");
        ensure!(
            replica.replication(&self.password, "master_repl_offset").await?.parse::<u64>()? >= goal,
            "it is behind"
        );
        Ok(())
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        self.pair[region].process = None;
        Ok(())
    }

    async fn boot(&mut self, region: usize) -> Result<()> {
        self.pair[region].restart(&self.password).await
    }

    fn log(&self) -> String {
        self.pair.iter().flat_map(|server| &server.process).map(|process| last_lines(&process.log(), 10)).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_gives_the_same_answers_as_its_twin() -> Result<()> {
    play::<Trio>(1, 4).await
}
