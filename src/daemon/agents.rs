//! Tells a PostgreSQL agent when its service has left the configuration. It would otherwise take the silence for a
//! partition, and keep its primary restarting read-only.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use crate::config::load::Loaded;
use providers::ProbeKind;
use providers::postgres::AgentProbe;
use providers::sdk::clients::Clients;
use providers::sdk::host::private_file;

/// The agents that the daemon probes. A file beside the state keeps them for the next start.
pub(super) struct KnownAgents {
    file: Option<PathBuf>,
    agents: Vec<AgentProbe>,
}

impl KnownAgents {
    pub(super) fn load(loaded: &Loaded) -> Self {
        let file = loaded.file.local_state().map(|state| state.with_added_extension("agents"));
        let stored = file.as_ref().and_then(|file| serde_json::from_slice(&std::fs::read(file).ok()?).ok());
        Self { file, agents: stored.unwrap_or_default() }
    }

    /// Takes the agents of a configuration, and signs off with those that it does not have.
    pub(super) fn update(&mut self, loaded: &Loaded, clients: &Arc<Clients>) {
        let agents = loaded.probes.iter().filter_map(|probe| match &probe.kind {
            ProbeKind::Agent(agent) => Some(AgentProbe::clone(agent)),
            _ => None,
        });
        let former = std::mem::replace(&mut self.agents, agents.collect());
        if former == self.agents {
            return;
        }
        let current: BTreeSet<_> = self.agents.iter().map(|agent| (&agent.url, &agent.service)).collect();
        for agent in former {
            if !current.contains(&(&agent.url, &agent.service)) {
                let clients = Arc::clone(clients);
                tokio::spawn(async move { agent.sign_off(&clients).await });
            }
        }
        if let (Some(file), Ok(text)) = (&self.file, serde_json::to_vec(&self.agents))
            && let Err(error) = private_file::replace(file, &text)
        {
            tracing::warn!("cannot write {}: {error}", file.display());
        }
    }
}
