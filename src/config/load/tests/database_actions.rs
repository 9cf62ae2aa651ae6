//! Tests of the validation of PostgreSQL and Redis steps.

use super::diagnostics::diagnose_snippet;

/// Returns the code of each diagnostic of a step.
fn codes(step: &str) -> Vec<String> {
    let text = format!("[plans.p.steps.x]\n{step}");
    diagnose_snippet(&text)
        .into_iter()
        .map(|diagnostic| diagnostic.split_once(' ').map_or(diagnostic.clone(), |(_, code)| code.into()))
        .collect()
}

#[test]
fn invalid_database_steps_are_reported() {
    let url = "url = \"postgresql://db.example/shop\"";
    let dirs = "data_directory = \"/d\", bin_directory = \"/b\"";
    for (step, expected) in [
        (format!("postgres.sql = {{ {url}, statement = \"SELECT 1\", expect = \"1\" }}"), vec![]),
        (format!("postgres.sql = {{ {url}, statement = [\"SELECT 1\", \"SHOW port\"], at_least = 1 }}"), vec![]),
        (format!("postgres.sql = {{ {url}, statement = \"DELETE FROM x\" }}"), vec!["bad_statement"]),
        (format!("postgres.sql = {{ {url}, statement = \"SELECT pg_promote()\" }}"), vec!["bad_statement"]),
        (format!("postgres.sql = {{ {url}, statement = [] }}"), vec!["bad_statement"]),
        (format!("postgres.sql = {{ {url}, statement = \"SELECT 1\", lock_timeout = \"0s\" }}"), vec!["zero"]),
        ("postgres.sql = { url = \"postgresql://u:pw@db/x\", statement = \"SELECT 1\" }".into(), vec!["plain_secret"]),
        ("postgres.sql = { url = \"mysql://db/x\", statement = \"SELECT 1\" }".into(), vec!["bad_url"]),
        (format!("postgres.sql = {{ {url}, statement = \"SELECT 1\", expected = \"1\" }}"), vec!["unknown_key"]),
        (format!("postgres.verify_write = {{ {url}, table = \"a.b.c\" }}"), vec!["bad_table"]),
        (format!("postgres.verify_write = {{ {url}, row = {{ a = \"b\" }} }}"), vec!["empty"]),
        (format!("postgres.fence = {{ {url}, revoke_connect = [\"shop\"] }}"), vec!["unknown_key"]),
        (format!("postgres.follow = {{ {url}, source = \"postgresql://new\", {dirs} }}"), vec![]),
        (
            format!("postgres.follow = {{ {url}, source = \"postgresql://u:pw@new\", {dirs}, slot = \"A-1\" }}"),
            vec!["plain_secret", "bad_slot"],
        ),
        (
            format!(
                "postgres.follow = {{ {url}, source = \"postgresql://n\", data_directory = \"d\", bin_directory = \"/b\" }}"
            ),
            vec!["not_absolute"],
        ),
        (
            format!("postgres.follow = {{ {url}, source = \"postgresql://n\", {dirs}, on_diverged = \"delete\" }}"),
            vec!["unknown_value"],
        ),
        (format!("postgres.restore = {{ {url}, dump = \"/shop.dump\" }}"), vec![]),
        (format!("postgres.restore = {{ {url}, dump = \"/shop.sql\" }}"), vec![]),
        (format!("postgres.restore = {{ {url}, dump = \"shop.dump\", jobs = 0 }}"), vec!["not_absolute", "zero"]),
        (format!("postgres.compare_counts = {{ {url} }}"), vec!["not_exactly_one"]),
        (format!("postgres.compare_counts = {{ {url}, against = {{ \"a.b.c\" = 1 }} }}"), vec!["bad_counts"]),
        (format!("postgres.compare_counts = {{ {url}, against = {{ a = -1 }} }}"), vec!["wrong_value"]),
        (
            format!("postgres.compare_counts = {{ {url}, against = {{ a = 1 }}, tolerance_percent = 101 }}"),
            vec!["bad_tolerance"],
        ),
        (
            "redis.command = { url = \"redis://c\", command = [\"SADD\", \"blocked\", { env = \"PATH\" }] }".into(),
            vec![],
        ),
        ("redis.command = { url = \"redis://c\", command = [\"SHUTDOWN\"] }".into(), vec!["bad_command"]),
        ("redis.command = { url = \"redis://:pw@c\", command = [\"PING\"] }".into(), vec!["plain_secret"]),
        ("redis.follow = { url = \"redis://c\", master = \"redis://c\" }".into(), vec!["same"]),
        ("redis.flush = { url = \"http://c\" }".into(), vec!["bad_url", "needs_approval"]),
    ] {
        let mut actual = codes(&step);
        let mut expected: Vec<String> = expected.into_iter().map(str::to_owned).collect();
        actual.sort();
        expected.sort();
        assert_eq!(actual, expected, "{step}");
    }
}
