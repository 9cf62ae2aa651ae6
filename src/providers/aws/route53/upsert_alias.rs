//! `route53.upsert_alias`.

use aws_sdk_route53::types::{ChangeAction, ResourceRecordSet};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Route53UpsertAlias;
use super::record_action::{Changes, DesiredRecords, RecordDiff};
use super::records::{Route, Target, normalize_name};
use super::target_zones::CLOUDFRONT;
use crate::sdk::failure::Failure;
use crate::sdk::traits::ParameterError;

/// The keys under which the journal stores the previous records.
const BEFORE_KEYS: [&str; 2] = ["record", "aaaa"];
/// The key under which it stores the previous [twin](Upsert::twin).
const TWIN_KEY: &str = "twin";
/// The prefix with which the name of a load balancer answers for both IP versions.
const DUAL_STACK: &str = "dualstack.";

/// Points one record, or an A and an AAAA record, to another target.
pub(super) struct Upsert {
    desired: Vec<Route>,
    set_identifier: Option<String>,
    has_explicit_ttl: bool,
}

impl Upsert {
    /// Fails if a record has no target (S6) or two conflicting ones.
    pub(super) fn new(params: &Route53UpsertAlias) -> Result<Self, ParameterError> {
        Ok(Self {
            desired: params.per_record().iter().map(Route::from_params).collect::<Result<_, _>>()?,
            set_identifier: params.set_identifier.clone(),
            has_explicit_ttl: params.ttl.is_some(),
        })
    }

    /// Returns the existing record set that corresponds to a desired record, and the record that it should become.
    fn match_existing<'s>(
        &self,
        sets: &'s [ResourceRecordSet],
        desired: &Route,
    ) -> Result<(Option<&'s ResourceRecordSet>, Route), Failure> {
        let Route { name, record, .. } = desired;
        let has_type = |kind: &&str| sets.iter().any(|set| set.r#type().as_str() == *kind);
        if record != "CNAME" && has_type(&"CNAME") {
            return Err(Failure::refused(format!("{name} is a CNAME, which cannot coexist with another record")));
        }
        if let Some(kind) = ["A", "AAAA"].into_iter().find(has_type)
            && record == "CNAME"
        {
            let fix = "an alias (`target`) can take its place, or delete it first";
            return Err(Failure::refused(format!(
                "{name} has an {kind} record, which cannot coexist with a CNAME: {fix}"
            )));
        }
        let of_type = || sets.iter().filter(|set| set.r#type().as_str() == record);
        let identifiers = of_type().filter_map(ResourceRecordSet::set_identifier).collect::<Vec<_>>().join(", ");
        match (of_type().find(|set| set.set_identifier == self.set_identifier), &self.set_identifier) {
            (None, Some(id)) => Err(Failure::refused(format!(
                "{name} {record} has no record with the set identifier {id}; it has [{identifiers}]"
            ))),
            (None, None) if !identifiers.is_empty() => Err(Failure::refused(format!(
                "{name} {record} has a routing policy: write one of [{identifiers}] as `set_identifier`, or use `route53.shift`"
            ))),
            (Some(set), _) => {
                let siblings =
                    of_type().filter(|other| other.weight.is_some() && other.set_identifier != set.set_identifier);
                let shared_ttl = siblings.filter_map(ResourceRecordSet::ttl).next();
                Ok((Some(set), self.with_defaults(desired, set, shared_ttl)?))
            }
            (None, None) => Ok((None, desired.clone())),
        }
    }

    /// Returns the alias of the other IP version that leads to the same target as the step's own record does now, and
    /// the record that it should become.
    fn twin<'s>(&self, sets: &'s [ResourceRecordSet]) -> Option<(&'s ResourceRecordSet, Route)> {
        let [Route { record, to: Target::Alias { name, zone, .. }, .. }] = &self.desired[..] else { return None };
        let alias_of = |record: &str| {
            let set =
                sets.iter().find(|set| set.r#type().as_str() == record && set.set_identifier == self.set_identifier)?;
            Some((set, set.alias_target()?))
        };
        let other_version = match record.as_str() {
            "A" => "AAAA",
            "AAAA" => "A",
            _ => return None,
        };
        let ((_, own), (set, twin)) = (alias_of(record)?, alias_of(other_version)?);
        let bare = |name: &str| normalize_name(name).trim_start_matches(DUAL_STACK).to_owned();
        if bare(own.dns_name()) != bare(twin.dns_name()) {
            return None;
        }
        let keeps_prefix = normalize_name(twin.dns_name()).starts_with(DUAL_STACK) && name.contains(".elb.");
        let to = Target::Alias {
            name: if keeps_prefix { format!("{DUAL_STACK}{}", bare(name)) } else { name.clone() },
            zone: zone.clone(),
            evaluate_health: twin.evaluate_target_health() && zone != CLOUDFRONT,
        };
        Some((set, Route { to, ..Route::from_record_set(set) }))
    }

    /// Takes the fields that the step omits from the `existing` record. All weighted records of a name and type must
    /// have the same TTL, `shared_ttl`.
    /// <https://docs.aws.amazon.com/Route53/latest/APIReference/API_ResourceRecordSet.html>
    fn with_defaults(
        &self,
        desired: &Route,
        existing: &ResourceRecordSet,
        shared_ttl: Option<i64>,
    ) -> Result<Route, Failure> {
        let mut route = desired.clone();
        route.health_check = route.health_check.or_else(|| existing.health_check_id.clone());
        match &mut route.to {
            Target::Alias { zone, evaluate_health, .. } => {
                *evaluate_health |=
                    zone != CLOUDFRONT && existing.alias_target().is_some_and(|alias| alias.evaluate_target_health());
            }
            Target::Values { ttl, .. } if !self.has_explicit_ttl => *ttl = shared_ttl.or(existing.ttl).unwrap_or(*ttl),
            Target::Values { ttl, .. } => {
                if let Some(shared) = shared_ttl.filter(|shared| shared != ttl) {
                    return Err(Failure::refused(format!(
                        "the other weighted records of {} have a TTL of {shared} s, and Route 53 refuses {ttl} s beside them: leave `ttl` out",
                        desired.name
                    )));
                }
            }
        }
        Ok(route)
    }
}

/// Returns the change that points a record to the route's target and preserves its routing policy.
fn upsert_change(
    current: Option<&ResourceRecordSet>,
    route: &Route,
) -> Result<(ChangeAction, ResourceRecordSet), Failure> {
    let new = route.to_record_set().map_err(|error| Failure::refused(error.to_string()))?;
    let mut set = current.unwrap_or(&new).clone();
    (set.alias_target, set.ttl, set.resource_records, set.health_check_id) =
        (new.alias_target, new.ttl, new.resource_records, new.health_check_id);
    Ok((ChangeAction::Upsert, set))
}

impl DesiredRecords for Upsert {
    fn label(&self) -> String {
        self.desired
            .iter()
            .map(|route| route.record.as_str())
            .chain(self.set_identifier.as_deref())
            .collect::<Vec<_>>()
            .join(" ")
    }

    fn compare(&self, sets: &[ResourceRecordSet]) -> Result<RecordDiff, Failure> {
        let (mut diff, mut descriptions) = (RecordDiff { is_met: true, ..RecordDiff::default() }, Vec::new());
        for (desired, key) in self.desired.iter().zip(BEFORE_KEYS) {
            let (set, desired) = self.match_existing(sets, desired)?;
            let current = set.map(Route::from_record_set);
            diff.is_met &= current.as_ref().is_some_and(|current| current.is_equivalent(&desired));
            diff.is_new |= set.is_none();
            diff.before[key] = json!(current);
            diff.changes.push(upsert_change(set, &desired)?);
            diff.targets.extend_from_slice(desired.targets());
            descriptions.push(current.map_or_else(
                || format!("there is no {} {}", desired.name, desired.record),
                |current| current.to_string(),
            ));
        }
        diff.targets.dedup();
        let twin = self.twin(sets);
        if let Some((set, route)) = &twin {
            diff.before[TWIN_KEY] = json!(Route::from_record_set(set));
            diff.twin = Some(upsert_change(Some(set), route)?);
        }
        let is_untouched = |other: &Route| {
            ["A", "AAAA"].contains(&other.record.as_str())
                && twin.is_none()
                && self.desired.iter().all(|route| route.record != other.record && route.to != other.to)
        };
        let others =
            sets.iter().filter(|set| self.set_identifier.is_none() || set.set_identifier == self.set_identifier);
        let other_family = others.map(Route::from_record_set).find(is_untouched).map(|other| other.to_string());
        let desired_text = self.desired.iter().map(Route::to_string).collect::<Vec<_>>().join("; ");
        Ok(RecordDiff { current: descriptions.join("; "), desired: desired_text, other_family, ..diff })
    }

    fn undo_changes(&self, sets: &[ResourceRecordSet], before: &Value) -> Result<Changes, Failure> {
        let mut changes = Changes::new();
        for (desired, key) in self.desired.iter().zip(BEFORE_KEYS) {
            let before = before
                .get(key)
                .and_then(|previous| Option::<Route>::deserialize(previous).ok())
                .ok_or_else(|| Failure::refused("the previous records are unknown"))?;
            let (set, desired) = self.match_existing(sets, desired)?;
            match (set.map(|set| (set, Route::from_record_set(set))), before) {
                (None, None) => {}
                (Some((_, current)), Some(before)) if current.is_equivalent(&before) => {}
                (Some((_, current)), _) if !current.is_equivalent(&desired) => {
                    return Err(Failure::refused(format!(
                        "somebody else has changed it to {current}; it is left alone"
                    )));
                }
                (None, Some(_)) => return Err(Failure::refused("somebody else has deleted it; it is left alone")),
                (Some(_), Some(before)) => changes.push(upsert_change(set, &before)?),
                (Some((set, _)), None) => changes.push((ChangeAction::Delete, set.clone())),
            }
        }
        let twin_before = before.get(TWIN_KEY).and_then(|previous| Route::deserialize(previous).ok());
        if let Some(((set, _), previous)) = self.twin(sets).zip(twin_before).filter(|_| !changes.is_empty()) {
            changes.push(upsert_change(Some(set), &previous)?);
        }
        Ok(changes)
    }
}
