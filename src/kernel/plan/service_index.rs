//! Finds the settings and the scenarios of one service among thousands.

use rustc_hash::FxHashMap;

use crate::model::{ScenarioSettings, ServiceName, ServiceSettings, Settings};

/// Positions in the settings from which it was built, by service.
#[derive(Debug)]
pub(crate) struct ServiceIndex(FxHashMap<ServiceName, Positions>);

#[derive(Debug, Default)]
struct Positions {
    service: Option<usize>,
    scenarios: Vec<usize>,
}

impl ServiceIndex {
    pub(crate) fn new(settings: &Settings) -> Self {
        let mut index = FxHashMap::<_, Positions>::default();
        for (position, service) in settings.services.iter().enumerate() {
            index.entry(service.name.clone()).or_default().service = Some(position);
        }
        for (position, scenario) in settings.scenarios.iter().enumerate() {
            index.entry(scenario.service.clone()).or_default().scenarios.push(position);
        }
        Self(index)
    }

    pub(crate) fn service<'s>(&self, settings: &'s Settings, name: &ServiceName) -> Option<&'s ServiceSettings> {
        settings.services.get(self.0.get(name)?.service?)
    }

    /// Returns the scenarios of a service with their positions, the most severe first.
    pub(crate) fn scenarios<'s>(
        &'s self,
        settings: &'s Settings,
        name: &ServiceName,
    ) -> impl Iterator<Item = (usize, &'s ScenarioSettings)> + use<'s> {
        let positions = self.0.get(name).into_iter().flat_map(|positions| &positions.scenarios);
        positions.map(|position| (*position, &settings.scenarios[*position]))
    }
}
