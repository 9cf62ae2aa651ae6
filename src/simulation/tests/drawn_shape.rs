//! Draws a configuration from a seed: one to three services, with the databases, the cache and the name that they share.

use fastrand::Rng;

/// In no order that matters to the kernel, which lists the members of a unit by name.
const NAMES: [&str; 3] = ["billing", "shop", "wiki"];

/// The databases that a service may use. Two services that draw the same one share it.
const DATABASES: [&str; 3] = [
    r#"database.mysql.url = "mysql://failoverd@mysql.{region}.example""#,
    r#"database.postgres.url = "postgresql://failoverd@db.{region}.example/postgres"
database.postgres.agent = "https://db.{region}.example:7947""#,
    r#"database.redis.url = "redis://queue.{region}.example""#,
];

const CACHE: &str = r#"database.redis = { url = "redis://cache.{region}.example", optional = true }"#;

const PROCESS: &str = r#"compute.process.via = ["/usr/bin/ssh", "app.{region}.example"]
compute.process.start = ["/usr/bin/systemctl", "start", "NAME"]
compute.process.stop = ["/usr/bin/systemctl", "stop", "NAME"]
compute.process.status = ["/usr/bin/systemctl", "is-active", "NAME"]"#;

const NO_LIMITS: &str = "[policy]\ncool_down = \"1s\"\nfailover_limit = 20\nflap_damping.enabled = false\n";

const STATUS_PAGE: &str = "[notify.status]\naudience = \"status-page\"\nwebhook.url = \"https://status.example\"\n";

pub(super) fn draw_shape(seed: u64) -> String {
    let mut rng = Rng::with_seed(!seed);
    let mut text = if rng.u32(..4) == 0 { NO_LIMITS.to_owned() } else { String::new() };
    let regions = if rng.u32(..3) == 0 { r#"["east", "west", "north"]"# } else { r#"["east", "west"]"# };
    let mut names = NAMES;
    rng.shuffle(&mut names);
    let mode = if rng.bool() { "auto" } else { "approve" };
    for name in &names[..rng.usize(1..=NAMES.len())] {
        text += &format!("[services.{name}]\nregions = {regions}\nmode = {mode:?}\n");
        text += &draw_parts(name, &mut rng).join("\n");
        text += "\n";
    }
    text + STATUS_PAGE
}

fn draw_parts(name: &str, rng: &mut Rng) -> Vec<String> {
    let mut lines = vec![
        format!("rto = \"{}m\"", [3, 5, 15][rng.usize(..3)]),
        format!("health = \"https://{name}.{{region}}.example/health\""),
    ];
    let databases: Vec<&str> = DATABASES.into_iter().filter(|_| rng.bool()).collect();
    if !databases.is_empty() {
        lines.push(format!("rpo = \"{}s\"", [10, 30][rng.usize(..2)]));
        if !databases.contains(&DATABASES[2]) && rng.u32(..3) == 0 {
            lines.push(CACHE.to_owned());
        }
    }
    lines.extend(databases.into_iter().map(str::to_owned));
    if rng.u32(..3) == 0 {
        lines.push(PROCESS.replace("NAME", name));
        lines.push(format!("compute.process.active_only = {}", rng.bool()));
    }
    let host = if rng.u32(..4) == 0 { "www" } else { name };
    let record = format!(r#"name = "{host}.example", record = "CNAME", values = ["{host}.{{region}}.example"]"#);
    lines.push(format!(r#"traffic.route53 = {{ zone = "Z1", {record}, ttl = "20s" }}"#));
    lines
}
