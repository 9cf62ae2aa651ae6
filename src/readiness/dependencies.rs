//! What a step hangs on: which hosts it calls, where they are, and where its credentials come from. The
//! place of a host is what its own name says; the rest is for the owner to say.

use crate::clients::{Clients, kubernetes, postgres_address, redis as redis_address};
use crate::services::{ActionConfig, Endpoint};
use crate::settings::SecretText;
use crate::settings::arn::{Partition, region_of_name};
use kernel::model::{ActionSpec, Dependency, DependencyKind, Place};

/// Where a host is, by its name alone.
fn place_of(host: &str) -> Place {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let loopback = host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback());
    if loopback || host == "localhost" || host.starts_with('/') {
        return Place::Here;
    }
    region_of_name(host).map_or(Place::Unsaid, |region| Place::Region(region.into()))
}

fn endpoint(host: &str) -> Dependency {
    Dependency { kind: DependencyKind::Endpoint, name: host.to_owned(), place: place_of(host) }
}

/// A service of AWS, as it is called from a region. The control planes of those that have no region of
/// their own are in one of the partition.
/// <https://docs.aws.amazon.com/whitepapers/latest/aws-fault-isolation-boundaries/global-services.html>
fn aws(service: &str, region: &str) -> Vec<Dependency> {
    let partition = Partition::of(region);
    let regional = |service: &str| format!("{service}.{region}.{}", partition.suffix);
    let (name, place) = match service {
        "route53" => (partition.route53.host.to_owned(), partition.route53.region),
        "iam" => (partition.iam.host.to_owned(), partition.iam.region),
        _ => (regional(service), region),
    };
    let sts =
        Dependency { kind: DependencyKind::Credentials, name: regional("sts"), place: Place::Region(region.into()) };
    vec![of(&name, Place::Region(place.into())), sts]
}

fn of(name: &str, place: Place) -> Dependency {
    Dependency { kind: DependencyKind::Endpoint, name: name.to_owned(), place }
}

/// The host of a URL that may be a secret as a whole: of it nothing else is told.
fn url_host(text: &SecretText) -> Option<String> {
    url::Url::parse(&text.read().ok()?).ok()?.host_str().map(str::to_owned)
}

fn postgres_host(text: &SecretText) -> Option<String> {
    match postgres_address::Address::parse(&text.read().ok()?, None).ok()?.place {
        postgres_address::Place::Tcp { host, .. } => Some(host),
        postgres_address::Place::Unix(path) => Some(path.display().to_string()),
    }
}

fn redis_host(text: &SecretText) -> Option<String> {
    match redis_address::Address::parse(&text.read().ok()?).ok()?.place {
        redis_address::Place::Tcp { host, .. } => Some(host),
        redis_address::Place::Unix(path) => Some(path.display().to_string()),
    }
}

/// Everything that a step hangs on, as far as its parameters and files tell.
pub async fn of_step(spec: &ActionSpec, clients: &Clients) -> Vec<Dependency> {
    let calls = ActionConfig::from_spec(spec).map(|action| action.needs().calls).unwrap_or_default();
    let mut found = Vec::new();
    for server in calls {
        let host = match server {
            Endpoint::Aws { service, region } => {
                let mut needed = aws(&service, &region);
                // Where STS of two regions is asked, the loss of one takes no credentials away.
                if clients.sts_regions(&region).first() != Some(&region.as_str()) {
                    needed.retain(|need| need.kind != DependencyKind::Credentials);
                }
                found.extend(needed);
                continue;
            }
            Endpoint::Kubernetes(cluster) => {
                found.extend(kubeconfig(&cluster).await);
                continue;
            }
            Endpoint::Anywhere(service) => {
                found.push(of(service, Place::Anywhere));
                continue;
            }
            Endpoint::Postgres(address) => postgres_host(&address),
            Endpoint::Redis(address) => redis_host(&address),
            Endpoint::Url(address) => url_host(&address),
            Endpoint::Dns(server) => crate::clients::dns::host_and_port(&server, 53).map(|(host, _)| host),
        };
        let unread = || of(&format!("the address of {}", spec.kind), Place::Unsaid);
        found.push(host.map_or_else(unread, |host| endpoint(&host)));
    }
    found
}

/// The API server of a kubeconfig, and the plugin that its credentials come from.
async fn kubeconfig(cluster: &crate::settings::KubernetesCluster) -> Vec<Dependency> {
    let Ok(config) = kubernetes::configuration(cluster).await else {
        return vec![of("the kubeconfig", Place::Unsaid)];
    };
    let mut found = vec![endpoint(config.cluster_url.host().unwrap_or_default())];
    if let Some(plugin) = config.auth_info.exec {
        let arguments = plugin.args.unwrap_or_default();
        let named = arguments.iter().position(|argument| argument == "--region").and_then(|at| arguments.get(at + 1));
        let environment = plugin.env.unwrap_or_default();
        let variable = environment.iter().find(|set| set.get("name").is_some_and(|name| name == "AWS_REGION"));
        let region = named.or_else(|| variable.and_then(|set| set.get("value"))).cloned();
        found.push(Dependency {
            kind: DependencyKind::Credentials,
            name: plugin.command.unwrap_or_else(|| "a credentials plugin".into()),
            place: region.map_or(Place::Unsaid, |region| Place::Region(region.into())),
        });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_bucket_is_in_the_region_that_its_step_names() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("failoverd.toml");
        let step = r#"s3.fetch = { region = "us-east-1", bucket = "b", key = "k", to = "/tmp/x" }"#;
        std::fs::write(&file, format!("[plans.p.steps.fetch]\n{step}\n")).unwrap();
        let loaded = crate::config::load(&crate::config::LoadOptions::file_only(file)).unwrap();
        let spec = loaded.settings.plans[0].steps[0].work.action().unwrap();
        let found = of_step(spec, &Clients::new(&Default::default())).await;
        assert!(found.contains(&of("s3.us-east-1.amazonaws.com", Place::Region("us-east-1".into()))), "{found:?}");
    }

    #[test]
    fn a_host_says_by_its_name_where_it_is() {
        let region = |name: &str| Place::Region(name.into());
        for (host, place) in [
            ("shop.abc123.us-west-2.rds.amazonaws.com", region("us-west-2")),
            ("dualstack.backup-lb.us-west-2.elb.amazonaws.com", region("us-west-2")),
            ("ABC.gr7.eu-central-1.eks.amazonaws.com", region("eu-central-1")),
            ("s3-us-gov-east-1.amazonaws.com", region("us-gov-east-1")),
            ("db.us-east-1a.shop.example", region("us-east-1")),
            ("api.shop.example", Place::Unsaid),
            ("us-hub-1x.shop.example", Place::Unsaid),
            ("127.0.0.1", Place::Here),
            ("[::1]", Place::Here),
            ("/run/postgresql", Place::Here),
            ("10.0.0.1", Place::Unsaid),
        ] {
            assert_eq!(place_of(host), place, "{host}");
        }
    }

    #[test]
    fn what_has_no_region_of_its_own_is_ruled_from_one() {
        let names = |family: &str| -> Vec<String> {
            aws(family, "us-west-2").into_iter().map(|found| format!("{} in {}", found.name, found.place)).collect()
        };
        assert_eq!(names("route53")[0], "route53.amazonaws.com in us-east-1");
        assert_eq!(
            names("rds"),
            ["rds.us-west-2.amazonaws.com in us-west-2", "sts.us-west-2.amazonaws.com in us-west-2"]
        );
        let first = |service: &str, region: &str| aws(service, region).swap_remove(0).name;
        assert_eq!(first("rds", "cn-north-1"), "rds.cn-north-1.amazonaws.com.cn");
        assert_eq!(first("route53", "us-gov-east-1"), "route53.us-gov.amazonaws.com");
    }
}
