//! What a member tells the others about the services that it could not fail over.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use kernel::model::ServiceName;
use providers::sdk::failure::one_line;

/// These keep a member's report within the size that earlier releases accept.
const MAX_NAMED: usize = 400;
const MAX_REASONS: usize = 16;

/// The services that one member could not fail over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ability {
    count: usize,
    named: BTreeSet<ServiceName>,
    reasons: BTreeMap<ServiceName, String>,
}

impl Ability {
    pub(crate) fn add(&mut self, service: &ServiceName, reason: &str) {
        self.count += 1;
        if self.named.len() < MAX_NAMED {
            self.named.insert(service.clone());
        }
        if self.reasons.len() < MAX_REASONS {
            self.reasons.insert(service.clone(), one_line(reason));
        }
    }

    /// Returns the number of services that the member could not fail over.
    pub(crate) fn obstacle_count(&self) -> usize {
        self.count
    }

    /// Returns why the member could not fail this service over. If there are too many to name, any may be among them.
    pub(crate) fn obstacle(&self, service: &ServiceName) -> Option<&str> {
        let is_affected = self.named.contains(service) || self.count > self.named.len();
        is_affected.then(|| self.reasons.get(service).map_or("`failoverd readiness` there says why", String::as_str))
    }

    /// Describes the first obstacle, and counts the others.
    pub(crate) fn summary(&self) -> Option<String> {
        let (service, reason) = self.reasons.first_key_value()?;
        let more = if self.count > 1 { format!(" and {} more", self.count - 1) } else { String::new() };
        Some(format!("could not fail over {service}{more}: {reason}"))
    }
}
