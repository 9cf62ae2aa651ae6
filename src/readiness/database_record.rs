//! Judges the findings that depend on whether a move takes a DNS record of the database along.

use super::inputs::ReadinessConfig;
use kernel::model::{Finding, PlanName, Step, StepName};
use kernel::plan::RECORD_SUFFIX;
use providers::sdk::readiness::{CERTIFIED_NAMES, CLIENT_BESIDE_STANDBY, DIFFERENCE, NOT_PROVED, is_certified};

/// Judges a finding of a database's step. A plan that is written by hand may see to its clients in any way.
pub(super) fn judge(config: &ReadinessConfig, plan: &PlanName, step: &StepName, finding: Finding) -> Finding {
    let client = finding.measured.get(CLIENT_BESIDE_STANDBY).cloned();
    let [of_primary, of_standby] = CERTIFIED_NAMES.map(|key| finding.measured.get(key).cloned());
    if client.is_none() && of_primary.is_none() {
        return finding;
    }
    let scenario = config.scenarios_naming(plan).find(|scenario| scenario.regions.is_some());
    let Some(failover) = scenario.and_then(|scenario| config.plan(scenario.plan.as_ref()?)) else { return finding };
    let record = failover.steps.iter().find(|other| moves_record_of(other, step)).and_then(|own| own.work.action());
    let name = record.and_then(|spec| spec.parameter("name").as_str());
    if let (Some(user), None) = (client, record) {
        let reason = format!(
            "this client runs in the standby's network and logs in to the primary, so it may find no database after a \
             move: point it to the standby, or give the database a `record`. If {user} has both addresses, it is fine"
        );
        return finding.with_measurement(DIFFERENCE, format!("client {user}")).with_measurement(NOT_PROVED, reason);
    }
    match (name, of_primary, of_standby) {
        (Some(name), Some(own), Some(other))
            if is_certified(name, own.split(' ')) && !is_certified(name, other.split(' ')) =>
        {
            let reason =
                format!("the standby's certificate is not valid for {name}, as the primary's is: add that name");
            finding.with_measurement(DIFFERENCE, "certified names").with_measurement(NOT_PROVED, reason)
        }
        _ => finding,
    }
}

/// True if `other` moves the record of the part that `step` belongs to: `route-redis-record` for `rejoin-redis`.
fn moves_record_of(other: &Step, step: &StepName) -> bool {
    let part = other.name.as_str().strip_prefix("route-").and_then(|rest| rest.strip_suffix(RECORD_SUFFIX));
    part.zip(step.as_str().split_once('-')).is_some_and(|(part, (_, own))| part == own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{LoadOptions, load};
    use kernel::model::Aspect;

    #[test]
    fn record_excuses_a_client_beside_the_standby_and_needs_its_certificate() {
        let is_proved = |record: &str, finding: &Finding| {
            let dir = tempfile::tempdir().unwrap();
            let (file, service) = (dir.path().join("failoverd.toml"), "[services.shop]\nregions = ['east', 'west']");
            let keys = "rto = '1h'\nrpo = '1h'\ndatabase.redis.url = 'redis://{region}.shop.example'";
            std::fs::write(&file, format!("{service}\n{keys}\n{record}")).unwrap();
            let config = ReadinessConfig::from_config(&load(&LoadOptions::file_only(file)).unwrap());
            let reprotect = config.ways_back.values().next().unwrap();
            let steps = &config.plan(reprotect).unwrap().steps;
            let rejoin = steps.iter().find(|step| step.name.as_str().starts_with("rejoin")).unwrap();
            !judge(&config, reprotect, &rejoin.name, finding.clone()).measured.contains_key(NOT_PROVED)
        };
        let record = "database.redis.record.route53 = { zone = 'Z1', name = 'DB.shop.example', \
            values = { east = ['10.1.0.1'], west = ['10.2.0.1'] } }";
        let finding = Finding::ready("db", Aspect::Matches);
        let client = finding.clone().with_measurement(CLIENT_BESIDE_STANDBY, "web");
        assert!(!is_proved("", &client) && is_proved(record, &client));
        for (own, other, expected) in [
            ("east.shop.example db.shop.example", "west.shop.example", false),
            ("*.shop.example", "*.west.shop.example", false),
            ("*.shop.example", "db.shop.example", true),
            ("east.shop.example", "west.shop.example", true),
        ] {
            let names =
                finding.clone().with_measurement(CERTIFIED_NAMES[0], own).with_measurement(CERTIFIED_NAMES[1], other);
            assert_eq!((is_proved(record, &names), is_proved("", &names)), (expected, true), "{own}, {other}");
        }
    }
}
