//! `failoverd init`: generates a first configuration from a few prompts and from discovered resources. It only reads
//! from external systems.

use std::io::{IsTerminal, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;

use super::init_database::DatabaseFiles;
use super::old_copy;
use crate::cli::commands::operate;
use crate::cli::context::Context;
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::options::{DEFAULT_CONFIG, Global};
use crate::cli::render::style::sanitize;
use crate::config::{LoadOptions, load};
use kernel::model::HumanDuration;
use providers::discovery::draft::{Draft, ProbeTarget, quoted};
use providers::discovery::import::{blackbox, route53};
use providers::discovery::{SOURCE_TIMEOUT, aws, aws_parts, database_pair, kubernetes, monitoring};
use providers::sdk::clients::Clients;
use providers::sdk::host::private_file;

/// The configuration that the package installs. An unmodified copy may be replaced.
const STARTER: &str = include_str!("../../../../config/starter.toml");

/// A service gets the first severity. What is no outage goes to the `routes` of all of them.
const SEVERITIES: &str = r#"
# A service that is back within 25 s, as after a deploy, wakes nobody. Everything else pages at once.
#[severities]
#outage = { routes = ["chat"], escalate = [{ after = "25s", routes = ["pager"], to = "on-call" }] }
#P1 = { routes = ["pager"] }
"#;

/// `failoverd init`.
#[derive(Clone, Debug, Args)]
pub struct InitArgs {
    /// Health URL of your service in the primary region
    #[arg(long, value_name = "URL")]
    pub primary: Option<String>,
    /// Health URL of your service in the backup region
    #[arg(long, value_name = "URL", requires = "primary")]
    pub backup: Option<String>,
    /// Name of the primary region
    #[arg(long, value_name = "NAME", requires = "backup_region")]
    pub primary_region: Option<String>,
    /// Name of the backup region
    #[arg(long, value_name = "NAME", requires = "primary_region")]
    pub backup_region: Option<String>,
    /// Recovery time objective
    #[arg(long, value_name = "DURATION", default_value = "15m")]
    pub rto: HumanDuration,
    /// Recovery point objective of the services that have a database
    #[arg(long, value_name = "DURATION", default_value = "10m")]
    pub rpo: HumanDuration,
    /// Read the AWS account: Route 53 records and the load balancers and compute behind them, databases, SNS topics
    #[arg(long, requires = "primary_region")]
    pub aws: bool,
    /// Read the backup cluster: its Deployments and CloudNativePG clusters [default: the current context]
    #[arg(long, value_name = "CONTEXT", require_equals = true)]
    pub kubernetes: Option<Option<String>>,
    /// Context of the primary cluster; Deployments that are also in that of --kubernetes=CONTEXT become parts of services
    #[arg(long, value_name = "CONTEXT", requires_all = ["kubernetes", "primary_region"])]
    pub primary_kubernetes: Option<String>,
    /// Read the blackbox targets of this Prometheus
    #[arg(long, value_name = "URL")]
    pub prometheus: Option<String>,
    /// Read the modules of this blackbox_exporter file, for the targets of --prometheus and --target
    #[arg(long, value_name = "FILE")]
    pub blackbox: Option<PathBuf>,
    /// A target of a blackbox module; may be repeated
    #[arg(long, value_name = "MODULE=TARGET", requires = "blackbox")]
    pub target: Vec<blackbox::Target>,
    /// Read the Route 53 health checks of the AWS account; --aws includes this
    #[arg(long)]
    pub route53_health_checks: bool,
    /// Read the Patroni cluster with this REST API; repeat it for the standby cluster
    #[arg(long, value_name = "URL")]
    pub patroni: Vec<String>,
    /// Read the PostgreSQL, MySQL, Redis or Valkey server with this URL; give it twice: for a primary, and for its standby or
    /// an empty server
    #[arg(long = "database", visible_alias = "redis", value_name = "URL")]
    pub redis: Vec<String>,
    /// Name of the service, if exactly one is found; with --aws, the DNS name that its customers use selects it
    /// [default: the name of its database]
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// For a trial without root: write ./failoverd.toml, and keep the state and the socket beside it
    #[arg(long)]
    pub local: bool,
    /// Start afresh although the file exists; the old one is kept as FILE.old
    #[arg(long)]
    pub force: bool,
}

pub(crate) async fn run(global: &Global, args: &InitArgs) -> Result<(), Failure> {
    let is_starter = |path: &Path| std::fs::read_to_string(path).is_ok_and(|text| text == STARTER);
    let is_installed = Path::new(DEFAULT_CONFIG).parent().is_some_and(Path::exists);
    let default_path = if is_installed && !args.local { DEFAULT_CONFIG } else { "failoverd.toml" };
    let path = global.config.clone().unwrap_or_else(|| default_path.into());
    let was_starter = is_starter(&path);
    if path.exists() && !was_starter && !args.force {
        return Err(Failure::usage(format!(
            "{} exists: edit it, or name another file with --config. --force starts afresh, and keeps a copy",
            path.display()
        )));
    }
    let args = prompt_for_args(args.clone())?;
    let (mut draft, database) = discover(&args, &path).await?;
    if draft.probe_count == 0 {
        return Err(Failure::new(
            Exit::Failed,
            "nothing_found",
            format!("nothing to watch was found. {}", sanitize(&draft.open_questions.join(" "))),
        ));
    }
    let mut header = if args.local { local_settings(&path)? } else { String::new() };
    header += &finish_draft(&mut draft, &args);
    let mut instructions = Vec::new();
    let mut copies = Vec::new();
    if let Some(files) = &database {
        for login in files.other_logins() {
            if !args.force {
                return Err(Failure::usage(format!(
                    "{} holds another login: move it, or add --force",
                    login.display()
                )));
            }
            copies.push(old_copy::keep(&login)?);
        }
        let service = draft.service_of(files.pair().kind()).unwrap_or_default();
        files.write(service, args.local)?;
        header += &files.tables();
        instructions = files.instructions(service);
    }
    copies.extend(write_validated(&path, &draft.render(&header), was_starter)?);
    if global.json {
        return print_json(
            &serde_json::json!({ "file": path, "found": draft.summaries, "not_found_out": draft.open_questions, "database": instructions, "kept": copies }),
        );
    }
    let list = |lines: &[String]| lines.iter().map(|line| format!("  - {}\n", sanitize(line))).collect::<String>();
    let (file, summary, open) = (path.display(), list(&draft.summaries), list(&draft.open_questions));
    let todo =
        if instructions.is_empty() { String::new() } else { format!("The database:\n{}\n", list(&instructions)) };
    for copy in &copies {
        print(&format!("Kept the old file as {}. Nothing in it was carried over.\n", copy.display()))?;
    }
    print(&format!(
        "Wrote {file}, in mode alert-only.\n{summary}\nNot discovered:\n{open}\n{todo}Next: failoverd check --explain -c {file}\n"
    ))?;
    let has_standby = database.is_none_or(|files| !files.pair().needs_copy());
    if was_starter && has_standby { show_daemon_status(global).await } else { Ok(()) }
}

/// Prompts for the missing arguments if no flag says what to watch.
fn prompt_for_args(mut args: InitArgs) -> Result<InitArgs, Failure> {
    if args.primary.is_some()
        || args.aws
        || args.route53_health_checks
        || args.blackbox.is_some()
        || args.kubernetes.is_some()
        || args.prometheus.is_some()
        || !args.patroni.is_empty()
        || !args.redis.is_empty()
    {
        return Ok(args);
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(
            "there is no terminal to ask on: give --primary URL and --backup URL, or see --help",
        ));
    }
    let prompt = |question: &str| {
        let mut answer = String::new();
        write!(std::io::stderr(), "{question}: ").and_then(|()| std::io::stdin().read_line(&mut answer)).ok()?;
        Some(answer.trim().to_owned()).filter(|answer| !answer.is_empty())
    };
    args.primary = prompt("Health URL of your service in the primary region");
    args.backup = prompt("The same in the backup region (Enter: none)");
    while let Some(answer) = prompt(&format!("Recovery time objective (Enter: {})", args.rto.literal())) {
        match answer.parse() {
            Ok(rto) => return Ok(InitArgs { rto, ..args }),
            Err(reason) => eprintln!("{reason}"),
        }
    }
    Ok(args)
}

/// Discovers resources from all sources. A source that fails is reported and does not stop the others, unless it may
/// hold a service's database.
async fn discover(args: &InitArgs, config: &Path) -> Result<(Draft, Option<DatabaseFiles>), Failure> {
    let (mut draft, clients) = (Draft::default(), Clients::new(&Default::default()));
    draft.rto = args.rto;
    draft.service_name.clone_from(&args.service);
    let regions = args.primary_region.as_deref().zip(args.backup_region.as_deref()).unwrap_or(("primary", "backup"));
    let health = args.primary.as_deref().zip(args.backup.as_deref()).filter(|(primary, backup)| primary != backup);
    if let (Some(url), None) = (&args.primary, health) {
        let primary = draft.add_probe("primary", &ProbeTarget::http(url, args.primary_region.as_ref()));
        draft.add_scenario("service", &[primary], None);
    }
    let (mut results, deadline) = (Vec::new(), || Instant::now() + SOURCE_TIMEOUT);
    if let (true, Some(primary), Some(backup)) = (args.aws, &args.primary_region, &args.backup_region) {
        results.push(("RDS", aws::discover_replicas(&mut draft, &clients, (primary, backup), deadline()).await));
        results.push(("Aurora", aws_parts::discover_aurora(&mut draft, &clients, regions, deadline()).await));
        results.push(("ElastiCache", aws_parts::discover_datastores(&mut draft, &clients, regions, deadline()).await));
        results.push((
            "Auto Scaling",
            aws_parts::discover_scaling_groups(&mut draft, &clients, regions, deadline()).await,
        ));
        results.push(("ECS", aws_parts::discover_ecs_services(&mut draft, &clients, regions, deadline()).await));
        results.push(("Route 53", aws::discover_aliases(&mut draft, &clients, (primary, backup), deadline()).await));
        results.push(("SNS", aws::discover_topics(&mut draft, &clients, backup, deadline()).await));
    }
    match (&args.primary_kubernetes, &args.kubernetes) {
        (Some(primary), Some(Some(backup))) => {
            let found = kubernetes::discover_deployments(&mut draft, &clients, regions, (primary, backup), deadline());
            results.push(("Kubernetes", found.await));
        }
        (Some(_), _) => {
            draft.open_questions.push("The context of the backup cluster. Name it: --kubernetes=CONTEXT.".to_owned());
        }
        (None, _) => {}
    }
    if let Some(context) = &args.kubernetes {
        results.push(("Kubernetes", kubernetes::discover(&mut draft, &clients, context.clone(), deadline()).await));
    }
    if args.aws || args.route53_health_checks {
        let region = args.backup_region.clone().or_else(|| std::env::var("AWS_REGION").ok());
        let region = region.as_deref().unwrap_or("us-east-1");
        results.push(("Route 53 health checks", route53::import(&mut draft, &clients, region, deadline()).await));
    }
    if let Some(file) = &args.blackbox {
        let imported = blackbox::import(&mut draft, &clients, file, &args.target, args.prometheus.as_deref()).await;
        results.push(("blackbox_exporter", imported));
    } else if let Some(url) = &args.prometheus {
        results.push(("Prometheus", monitoring::discover_prometheus(&mut draft, &clients, url).await));
    }
    for url in &args.patroni {
        let found = monitoring::discover_patroni(&mut draft, &clients, url).await;
        results.push(("Patroni", Ok(found.map_err(|failure| unread_database("Patroni", &failure.reason))?)));
    }
    let mut database = None;
    if !args.redis.is_empty() {
        let source = if args.redis.iter().all(|url| url.starts_with("redis")) { "Redis" } else { "The database" };
        let pair = database_pair::Pair::survey(&args.redis, regions, deadline()).await;
        let pair = pair.map_err(|failure| unread_database(source, &failure.reason))?;
        let files = database.insert(DatabaseFiles::new(pair, config)?);
        results.push((source, Ok(files.pair().declare(&mut draft, &files.entries()))));
    }
    monitoring::declare_patroni(&mut draft, regions);
    for (source, result) in &results {
        // Many accounts have no cache, and no right to list one.
        let may_hold_data = matches!(*source, "RDS" | "Aurora") || (*source == "ElastiCache" && !draft.has_database());
        if let Err(failure) = result
            && may_hold_data
            && draft.has_parts()
        {
            return Err(unread_database(source, &failure.reason));
        }
    }
    draft.declare_services(regions, health, args.rpo);
    for (source, result) in results {
        match result {
            Ok(summary) => draft.summaries.push(format!("{source}: {summary}")),
            Err(failure) => draft.open_questions.push(format!(
                "{source} could not be read: {}. Check its address and your access, then run this again with --force.",
                failure.reason
            )),
        }
    }
    Ok((draft, database))
}

/// A service without its database would count as protected, and its traffic would move to a region without the data.
fn unread_database(source: &str, reason: &str) -> Failure {
    let text = format!("{source} could not be read: {reason}. No file was written: check its address and your access.");
    Failure::new(Exit::Failed, "nothing_found", sanitize(&text))
}

/// Returns the settings that keep the daemon's files beside the configuration. They continue the table `[daemon]`.
fn local_settings(config: &Path) -> Result<String, Failure> {
    let config = std::path::absolute(config)
        .map_err(|error| Failure::new(Exit::Failed, "output", format!("{}: {error}", config.display())))?;
    let state = quoted(&format!("sqlite:{}", config.with_file_name("state.db").display()));
    let socket = quoted(&config.with_file_name("failoverd.sock").to_string_lossy());
    let metrics = "[metrics]\nlisten = \"\"   # off: an installed daemon may have the port";
    Ok(format!("failure_domain = \"local\"\nstate = {state}\nsocket = {socket}\n\n{metrics}\n"))
}

/// Adds the open points that discovery cannot settle, and returns the tables that go at the top of the file.
fn finish_draft(draft: &mut Draft, args: &InitArgs) -> String {
    let open_points = [
        "Who is notified. Until you fill in [notify], outages are only in the log and in `failoverd status`.",
        "What else has to move. Add parts to [services], or give a scenario a plan; `failoverd actions` lists the steps.",
        "What is always reachable from here. Fill in [anchors], or a broken network here looks like an outage.",
        "Where this daemon runs. Set daemon.failure_domain; only from a third region can it protect both directions.",
    ];
    draft.open_questions.extend(open_points.map(str::to_owned));
    for receiver in ["chat", "pager"] {
        let line = format!("webhook = {{ url = {{ file = \"/etc/failoverd/{receiver}.url\" }} }}");
        draft.suggest("notify", receiver, "The file holds the URL of the webhook.", &line);
    }
    let regions = [(&args.primary_region, "primary"), (&args.backup_region, "backup")].into_iter();
    let regions =
        regions.filter_map(|(name, role)| Some(format!("\n[regions.{}]\nrole = \"{role}\"\n", quoted(name.as_ref()?))));
    regions.collect::<String>() + "\n#[anchors]\n#tcp = [\"1.1.1.1:443\", \"9.9.9.9:443\"]\n" + SEVERITIES
}

/// Writes the file only if it passes validation, because a daemon may be watching it. Returns the copy of the
/// file that it has replaced, unless that was the package's.
fn write_validated(path: &Path, text: &str, was_starter: bool) -> Result<Option<PathBuf>, Failure> {
    let write_error = |error| {
        Failure::new(
            Exit::Failed,
            "output",
            format!("{}: {error}; run it as root, or name another file with --config", path.display()),
        )
    };
    let temp_path = PathBuf::from(format!("{}.{}.new", path.display(), std::process::id()));
    let mut open_options = std::fs::File::options();
    std::os::unix::fs::OpenOptionsExt::mode(open_options.write(true).create_new(true), 0o644);
    open_options.open(&temp_path).and_then(|mut file| file.write_all(text.as_bytes())).map_err(write_error)?;
    let replace = || private_file::replace(path, text.as_bytes()).map_err(write_error);
    let result = match load(&LoadOptions {
        further: Some(crate::cli::build_check::validate),
        ..LoadOptions::file_only(&temp_path)
    }) {
        Ok(_) if was_starter => replace().map(|()| None),
        Ok(_) if path.exists() => old_copy::keep(path).and_then(|copy| replace().map(|()| Some(copy))),
        Ok(_) => std::fs::rename(&temp_path, path).map(|()| None).map_err(write_error),
        Err(diagnostics) => Err(Failure::usage(format!(
            "nothing was written: the configuration would be invalid\n{}",
            diagnostics.render(false)
        ))),
    };
    let _renamed = std::fs::remove_file(&temp_path);
    result
}

/// Shows the status once the packaged daemon has reloaded the file, which it does by itself.
async fn show_daemon_status(global: &Global) -> Result<(), Failure> {
    let (context, deadline) = (Context::new(global)?, Instant::now() + SOURCE_TIMEOUT);
    while let Ok(status) = context.client.status().await
        && Instant::now() < deadline
    {
        if !status.probes.is_empty() && status.probes.iter().all(|probe| probe.since.is_some()) {
            print("\nThe daemon is watching:\n")?;
            return operate::status::status(&context, false).await;
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    print("The daemon has no results yet. See `systemctl status failoverd` and `failoverd status`.\n")
}
