//! Parameters of the `cloudnativepg.*` actions and of the `cloudnativepg` probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kubernetes::settings::{check_namespaced_name, in_cluster};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::objects::ObjectSelection;
use crate::sdk::action::parameters::{display_url, validate_service};
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement, Verb};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::{KubernetesCluster, SecretText};
use crate::sdk::rejoin::receipt::Receipt;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch};

const CLUSTERS: &str = "clusters.postgresql.cnpg.io";
const APPLICATIONS: &str = "applications.argoproj.io";
const KUSTOMIZATIONS: &str = "kustomizations.kustomize.toolkit.fluxcd.io";
const HELM_RELEASES: &str = "helmreleases.helm.toolkit.fluxcd.io";
const URL_SCHEMES: &[&str] = &["postgresql", "postgres"];
/// The operator's default of `spec.smartShutdownTimeout`.
pub(super) const DEFAULT_SMART_SHUTDOWN: HumanDuration = HumanDuration::secs(180);
/// The time that a promotion and its restart take if no session holds them up.
pub(super) const PROMOTION_TIME: HumanDuration = HumanDuration::secs(30);
/// The end of the name of the ConfigMap that holds a Cluster's manifest while it is cloned anew.
pub(super) const MANIFEST_SUFFIX: &str = "-failoverd-rejoin";

/// Defines the methods of a struct that names a Cluster by `kubeconfig`, `context` and `cluster`.
macro_rules! names_a_cluster {
    ($($name:ident),+) => {$(
        impl $name {
            /// Returns the Cluster resource that the parameters name.
            pub(super) fn resource(&self) -> CloudnativepgCluster {
                let (kubeconfig, context) = (self.kubeconfig.clone(), self.context.clone());
                CloudnativepgCluster { kubeconfig, context, cluster: self.cluster.clone() }
            }
        }
    )+};
}
names_a_cluster!(
    CloudnativepgProbe,
    CloudnativepgPromote,
    CloudnativepgFence,
    CloudnativepgDemote,
    CloudnativepgRejoin
);

in_cluster! {
    /// A `Cluster` resource of CloudNativePG.
    ///
    /// `cloudnativepg.clear_token` removes `spec.replica.promotionToken` from it once the token has been used. The
    /// operator rejects the demotion of a cluster that still has one.
    /// <https://cloudnative-pg.io/documentation/current/replica_cluster/>
    pub struct CloudnativepgCluster {
        /// The Cluster: `namespace/name`.
        pub cluster: String,
    }
}

impl CloudnativepgCluster {
    fn objects(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().object(&self.cluster)]
    }

    fn namespace(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().namespace_of(&self.cluster)]
    }
}

fn everywhere(cluster: &KubernetesCluster) -> Vec<ObjectSelection> {
    vec![cluster.all_namespaces()]
}

impl RequiredPermissions for CloudnativepgCluster {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::kubernetes(&[Verb::Get, Verb::Patch], CLUSTERS, Self::objects)];
}

impl Parameters for CloudnativepgCluster {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("Cluster {}{}", self.cluster, self.cluster().context_suffix())
    }

    fn touches(&self) -> Vec<Touch> {
        self.cluster().object(&self.cluster).touches(CLUSTERS)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_namespaced_name(report, &at.key("cluster"), "bad_name", "Cluster", &self.cluster);
        Fields::new(report, at).file("kubeconfig", self.kubeconfig.as_deref());
    }
}

/// Validates the other Cluster of an action, at `key`.
fn check_peer(report: &mut Report<'_>, at: &Path, key: &str, own: &CloudnativepgCluster, peer: &CloudnativepgCluster) {
    peer.check(&at.key(key), report);
    Fields::new(report, at).error_if(own == peer, "same", key, "this is the same Cluster", "name the other one");
}

in_cluster! {
    /// Checks a CloudNativePG cluster by SQL, like the `postgres` probe. If PostgreSQL does not respond, the `Cluster`
    /// resource shows whether it was stopped on purpose: a fenced primary cluster is up and refuses writes, and one
    /// that is being demoted is unknown. A primary that the operator restarts is degraded until 30 s after its
    /// `smartShutdownTimeout`. The probe needs `get` on that resource, but works while the API server is down.
    pub struct CloudnativepgProbe {
        /// The Cluster: `namespace/name`.
        pub cluster: String,
        /// URL of the cluster's `-rw` service, for a role with `pg_monitor`. If it has no password, that is read from
        /// `~/.pgpass` or `PGPASSFILE`.
        pub url: SecretText,
    }
}

impl CloudnativepgProbe {
    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        self.resource().check(at, report);
        Fields::new(report, at).url("url", &self.url, URL_SCHEMES);
    }
}

impl RequiredPermissions for CloudnativepgProbe {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::kubernetes(&[Verb::Get], CLUSTERS, |params: &Self| params.resource().objects())];
}

in_cluster! {
    /// `cloudnativepg.promote` makes a replica cluster the primary of its distributed topology, by setting
    /// `spec.replica.primary`. A fence of `cloudnativepg.fence` is lifted. The operator restarts the primary that it has
    /// promoted, which waits for open sessions for up to the Cluster's `smartShutdownTimeout`: add that to the step's
    /// `estimate`. Done when the cluster is reported healthy, and PostgreSQL has committed a write. If the operator does
    /// not get to the restart within two minutes, the write is enough.
    ///
    /// With `demoted`, the same patch sets that cluster's demotion token, and the operator promotes only at its last
    /// write. Without it, the promotion is unplanned, and the former primary has to be cloned anew.
    /// <https://cloudnative-pg.io/documentation/current/replica_cluster/>
    pub struct CloudnativepgPromote {
        /// The replica Cluster: `namespace/name`.
        pub cluster: String,
        /// URL of its `-rw` service.
        pub url: SecretText,
        /// The Cluster that `cloudnativepg.demote` has demoted (default: none).
        #[serde(skip_serializing_if = "Option::is_none")]
        pub demoted: Option<CloudnativepgCluster>,
        /// Name of the promoted service, for the guard "one promotion per service and epoch" (default:
        /// `cloudnativepg`).
        #[serde(skip_serializing_if = "Option::is_none")]
        pub service: Option<String>,
    }
}

impl RequiredPermissions for CloudnativepgPromote {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], CLUSTERS, |params: &Self| params.resource().objects()),
        Requirement::kubernetes(&[Verb::Get], CLUSTERS, |params: &Self| {
            params.demoted.iter().flat_map(CloudnativepgCluster::objects).collect()
        })
        .conditional("with `demoted`"),
        Requirement::kubernetes(&[Verb::Get], APPLICATIONS, |params: &Self| everywhere(&params.cluster()))
            .optional("to see whether Argo CD or Flux would undo it"),
        Requirement::kubernetes(&[Verb::Get], KUSTOMIZATIONS, |params: &Self| everywhere(&params.cluster()))
            .optional("likewise"),
        Requirement::kubernetes(&[Verb::Get], HELM_RELEASES, |params: &Self| everywhere(&params.cluster()))
            .optional("likewise"),
        Requirement::call(|params: &Self| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for CloudnativepgPromote {
    metadata!(effect = EffectKind::Promote, estimate = PROMOTION_TIME);

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| "cloudnativepg".into()))
    }

    fn target(&self) -> String {
        self.resource().target()
    }

    fn touches(&self) -> Vec<Touch> {
        self.resource().touches()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.resource().check(at, report);
        Fields::new(report, at).url("url", &self.url, URL_SCHEMES);
        if let Some(demoted) = &self.demoted {
            check_peer(report, at, "demoted", &self.resource(), demoted);
        }
        validate_service(report, at, self.service.as_deref());
    }
}

in_cluster! {
    /// `cloudnativepg.fence` stops PostgreSQL on all instances of a primary cluster, with the annotation
    /// `cnpg.io/fencedInstances`. No local failover follows, and the fence survives a restart. Done when no instance is
    /// ready and the server does not respond as a primary. A replica cluster is left as it is.
    /// <https://cloudnative-pg.io/documentation/current/fencing/>
    pub struct CloudnativepgFence {
        /// The Cluster: `namespace/name`.
        pub cluster: String,
        /// URL of its `-rw` service.
        pub url: SecretText,
    }
}

impl RequiredPermissions for CloudnativepgFence {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::kubernetes(&[Verb::Get, Verb::Patch], CLUSTERS, |params: &Self| params.resource().objects())];
}

impl Parameters for CloudnativepgFence {
    metadata!(effect = EffectKind::Fence, estimate = HumanDuration::secs(5));

    fn target(&self) -> String {
        self.resource().target()
    }

    fn touches(&self) -> Vec<Touch> {
        self.resource().touches()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.resource().check(at, report);
        Fields::new(report, at).url("url", &self.url, URL_SCHEMES);
    }
}

in_cluster! {
    /// `cloudnativepg.demote` makes the primary cluster a replica of its successor, and removes an old promotion token
    /// in the same patch. Done when the operator has shut PostgreSQL down and published a new `status.demotionToken`.
    ///
    /// An undo makes it the primary again, unless the successor has been promoted.
    /// <https://cloudnative-pg.io/documentation/current/replica_cluster/>
    pub struct CloudnativepgDemote {
        /// The primary Cluster: `namespace/name`.
        pub cluster: String,
        /// The replica Cluster that is promoted next.
        pub successor: CloudnativepgCluster,
    }
}

impl RequiredPermissions for CloudnativepgDemote {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], CLUSTERS, |params: &Self| params.resource().objects()),
        Requirement::kubernetes(&[Verb::Get], CLUSTERS, |params: &Self| params.successor.objects())
            .conditional("for `successor`"),
    ];
}

impl Parameters for CloudnativepgDemote {
    metadata!(effect = EffectKind::Fence, estimate = HumanDuration::secs(30));

    fn target(&self) -> String {
        format!("{} as a replica of {}", self.resource().target(), self.successor.target())
    }

    fn touches(&self) -> Vec<Touch> {
        self.resource().touches()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.resource().check(at, report);
        check_peer(report, at, "successor", &self.resource(), &self.successor);
    }
}

/// `cloudnativepg.catch_up` waits until a replica cluster has replayed the shutdown checkpoint that a demotion token
/// names. It fails if the token is from another cluster or an earlier demotion, which would leave the promoted cluster
/// unrecoverable.
/// <https://cloudnative-pg.io/documentation/current/replica_cluster/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloudnativepgCatchUp {
    /// URL of the `-rw` service of the replica cluster.
    pub url: SecretText,
    /// The Cluster that `cloudnativepg.demote` has demoted.
    pub demoted: CloudnativepgCluster,
}

impl RequiredPermissions for CloudnativepgCatchUp {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get], CLUSTERS, |params: &Self| params.demoted.objects()),
        Requirement::call(|params: &Self| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for CloudnativepgCatchUp {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(2));

    fn target(&self) -> String {
        format!("PostgreSQL at {} to catch up with {}", display_url(&self.url), self.demoted.target())
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).url("url", &self.url, URL_SCHEMES);
        self.demoted.check(&at.key("demoted"), report);
    }
}

in_cluster! {
    /// `cloudnativepg.rejoin` makes a cluster a replica of the primary one. Done when it streams from it and has caught
    /// up.
    ///
    /// A former primary that was not demoted cannot follow. It must be fenced, and is cloned anew: the volumes of its
    /// primary instance are set to `Retain`, and the Cluster, its pods and its claims are deleted. Then it is created
    /// again with `bootstrap.pg_basebackup`. Its Secrets are kept.
    /// <https://cloudnative-pg.io/documentation/current/replica_cluster/>
    pub struct CloudnativepgRejoin {
        /// The Cluster that becomes a replica: `namespace/name`.
        pub cluster: String,
        /// URL of its `-rw` service.
        pub url: SecretText,
        /// The primary Cluster.
        pub primary: CloudnativepgCluster,
        /// URL of the `-rw` service of the primary cluster.
        pub source: SecretText,
        /// Whether a cluster that is cloned anew may write to the WAL archive of the one that it replaces (default:
        /// false). Otherwise a cluster with an archive is not cloned.
        #[serde(default)]
        pub reuse_archive: bool,
        /// Whether to continue if the volumes cannot be retained, and to clone a replica cluster that does not stream
        /// (default: false).
        #[serde(default)]
        pub discard: bool,
    }
}

impl CloudnativepgRejoin {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = Receipt::OUTPUTS;

    fn namespace(&self) -> Vec<ObjectSelection> {
        self.resource().namespace()
    }
}

impl RequiredPermissions for CloudnativepgRejoin {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get, Verb::Patch, Verb::Delete], CLUSTERS, |params: &Self| {
            params.resource().objects()
        }),
        Requirement::kubernetes(&[Verb::Create], CLUSTERS, Self::namespace),
        Requirement::kubernetes(&[Verb::Get], CLUSTERS, |params: &Self| params.primary.objects())
            .conditional("for `primary`"),
        Requirement::kubernetes(&[Verb::List, Verb::Delete], "pods", Self::namespace),
        Requirement::kubernetes(&[Verb::List, Verb::Delete], "persistentvolumeclaims", Self::namespace),
        Requirement::kubernetes(&[Verb::List, Verb::Delete], "jobs.batch", Self::namespace),
        Requirement::kubernetes(&[Verb::List, Verb::Patch], "services", Self::namespace),
        Requirement::kubernetes(&[Verb::Patch], "persistentvolumes", |params: &Self| everywhere(&params.cluster())),
        Requirement::kubernetes(&[Verb::Create], "configmaps", Self::namespace),
        Requirement::kubernetes(&[Verb::Get, Verb::Delete], "configmaps", |params: &Self| {
            vec![params.cluster().object(&format!("{}{MANIFEST_SUFFIX}", params.cluster))]
        }),
        Requirement::call(|params: &Self| Endpoint::Postgres(params.url.clone())),
        Requirement::call(|params: &Self| Endpoint::Postgres(params.source.clone())),
    ];
}

impl Parameters for CloudnativepgRejoin {
    metadata!(effect = EffectKind::Call, works = true, estimate = HumanDuration::secs(600), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("{} as a replica of {}", self.resource().target(), self.primary.target())
    }

    fn touches(&self) -> Vec<Touch> {
        self.resource().touches()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.resource().check(at, report);
        check_peer(report, at, "primary", &self.resource(), &self.primary);
        Fields::new(report, at).url("url", &self.url, URL_SCHEMES).url("source", &self.source, URL_SCHEMES).error_if(
            self.url == self.source,
            "same",
            "source",
            "a cluster cannot replicate from itself",
            "give each region its own URL",
        );
    }
}
