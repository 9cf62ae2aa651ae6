//! The phases that the operator reports in `status.phase` (`api/v1/cluster_types.go`), by what they mean for clients.

/// A group of phases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The operator is promoting the cluster or restarting its standbys. The primary's restart comes next.
    BeforeRestart,
    /// The operator has stopped the primary on purpose, and will start it or another instance.
    Restarting,
    Unrecoverable,
    /// The cluster is healthy, or the operator waits for something else, such as a person or a copy.
    Other,
}

impl Phase {
    pub(super) fn parse(text: &str) -> Self {
        match text {
            "Promoting to primary cluster"
            | "Applying configuration"
            | "Upgrading cluster"
            | "Waiting for the instances to become active" => Self::BeforeRestart,
            "Primary instance is being restarted in-place"
            | "Primary instance is being restarted without a switchover"
            | "Switchover in progress" => Self::Restarting,
            // Its wording has changed between versions.
            _ if text.contains("unrecoverable") => Self::Unrecoverable,
            _ => Self::Other,
        }
    }
}
