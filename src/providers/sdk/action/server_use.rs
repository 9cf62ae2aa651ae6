//! What an action does with the database server that it names. A step with a `target` gets its parameters from that.

/// One such fact. A provider lists them after an action's name in `actions!`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerUse {
    /// Afterwards the server is the primary.
    Promotes,
    /// Afterwards the server refuses writes.
    Fences,
    /// The server's identifier goes into `cluster` instead of `instance`.
    NamesCluster,
    /// It makes a copy that can take the primary's place.
    Restores(Backup),
    /// This parameter takes the URL of the primary.
    SourceUrl(&'static str),
    /// This parameter takes the identifier of the primary.
    SourceInstance(&'static str),
    /// An identifier can name that primary only within the server's own region.
    NeedsLocalSource,
    /// Its `host` is that of an API, not of the server.
    CallsOtherHost,
}

/// What a restore starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Backup {
    /// A dump, which is loaded into an existing server. The others create a server.
    Dump,
    /// A snapshot of an instance.
    Snapshot,
    /// The automated backups of an instance.
    PointInTime,
    /// A backup of a cluster.
    Cluster,
}
