//! Collects the generated tables, each with its origin, and merges them into the configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::plan::Plan;
use super::service::Service;
use crate::config::expand::regional::Written;
use crate::config::expand::steps::Order;
use crate::config::expand::templates::merge_defaults;
use crate::config::step_lists;
use providers::sdk::config::diagnostics::report::{Origin, Report};
use providers::sdk::config::path::Path;

/// The tables that were generated so far.
#[derive(Default)]
pub(super) struct Output {
    /// By section and name.
    tables: BTreeMap<(&'static str, String), Value>,
    order: Order,
}

impl Output {
    /// Adds a table to a section of the file.
    pub(super) fn add(
        &mut self,
        section: &'static str,
        name: &str,
        table: Value,
        origin: Arc<dyn Origin>,
        report: &mut Report<'_>,
    ) {
        if self.tables.insert((section, name.to_owned()), table).is_some() {
            let message = format!("the name `{section}.{name}` is generated twice");
            report.error("ambiguous_name", &origin.locate(&[]), message, "rename the service or one of its regions");
        }
        report.set_origin(Path::from_keys(&[section, name]), origin);
    }

    /// Adds a plan and returns its name, unless it has no steps.
    pub(super) fn add_plan(
        &mut self,
        service: &Service<'_>,
        plan: Plan<'_>,
        report: &mut Report<'_>,
    ) -> Option<String> {
        let Plan { name, mut table, steps, change, .. } = plan;
        if steps.is_empty() {
            return None;
        }
        let (at, region) = (Path::from_keys(&["plans", &name]), &service.regions()[change.to]);
        step_lists::reject_for_generated(&name, report);
        self.order.insert(name.clone(), steps.iter().map(|step| step.name.clone()).collect());
        let mut tables = Map::new();
        for step in steps {
            if tables.insert(step.name.clone(), step.table.into()).is_some() {
                let message = format!("`{}` is also the name of a generated step", step.name);
                let own = service.written.at.key("steps").key(&step.name);
                report.error_at_key("ambiguous_name", &own, message, "rename this step");
                report.set_broken(&at);
            }
            report.set_origin(at.key("steps").key(&step.name), step.origin);
        }
        table["steps"] = tables.into();
        for (key, written) in ["drills", "drill_every"].into_iter().filter_map(|key| Some((key, service.key(key)?))) {
            report.set_origin(at.key(key), written.origin(region));
        }
        // The keys of a plan are not those of a service, although some have the same name.
        let origin = Written::new(service.written.at.clone(), Value::Null).origin(region);
        self.add("plans", &name, table, origin, report);
        Some(name)
    }

    /// Adds a plan whose steps are complete, with their order.
    pub(super) fn add_ordered_plan(
        &mut self,
        name: &str,
        table: Value,
        order: Vec<String>,
        origin: Arc<dyn Origin>,
        report: &mut Report<'_>,
    ) {
        step_lists::reject_for_generated(name, report);
        self.order.insert(name.to_owned(), order);
        self.add("plans", name, table, origin, report);
    }

    /// Merges the tables into `root`, and returns the order of the steps. Keys that the user wrote take precedence.
    pub(super) fn merge_into(self, root: &mut Map<String, Value>) -> Order {
        for ((section, name), table) in self.tables {
            if let Value::Object(section) = root.entry(section).or_insert_with(|| json!({})) {
                merge_defaults(section.entry(name).or_insert(Value::Null), table);
            }
        }
        self.order
    }
}
