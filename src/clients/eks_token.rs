//! Signing in to EKS where the kubeconfig's program is not installed, as in our image. The token is a signed address
//! of `GetCallerIdentity`.
//! <https://github.com/kubernetes-sigs/aws-iam-authenticator#api-authorization-from-outside-a-cluster>

use std::path::Path;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kube::config::ExecConfig;

use super::{Clients, Failure};
use crate::settings::arn::region_of_name;
use kernel::model::AwsRole;

/// EKS takes a token for 15 minutes, but no longer than the credentials that signed it.
const USED_FOR: Duration = Duration::from_secs(4 * 60);
const CREDENTIALS: Duration = Duration::from_secs(10);

impl Clients {
    /// Puts a token in the place of a missing `aws eks get-token` or `aws-iam-authenticator token`. Says until when it
    /// is used; `None` where the kubeconfig stays as it is.
    ///
    /// # Errors
    /// [`Failure`] where there are no credentials, or nothing tells the region.
    pub async fn sign_in_to_eks(&self, config: &mut kube::Config) -> Result<Option<Instant>, Failure> {
        let Some(plugin) = config.auth_info.exec.as_ref().filter(|plugin| is_missing_aws(plugin)) else {
            return Ok(None);
        };
        let Some(cluster) = flag(plugin, &["--cluster-name", "--cluster-id", "-i"]) else { return Ok(None) };
        let region = flag(plugin, &["--region"])
            .or_else(|| variable(plugin, "AWS_REGION"))
            .or_else(|| region_of_name(config.cluster_url.host()?))
            .or(self.home().region.as_deref());
        let region =
            region.ok_or_else(|| Failure::refused(format!("add `--region` to the kubeconfig's user of {cluster}")))?;
        let role = AwsRole {
            arn: flag(plugin, &["--role-arn", "--role", "-r"]).map(str::to_owned),
            profile: flag(plugin, &["--profile"]).or_else(|| variable(plugin, "AWS_PROFILE")).map(str::to_owned),
            external_id: flag(plugin, &["--external-id", "-e"]).map(str::to_owned),
        };
        let until = Instant::now() + CREDENTIALS;
        let region = self.acting_as(Some(&role)).aws(region, until).await?;
        let query = [("Action", "GetCallerIdentity"), ("Version", "2011-06-15")];
        let url = region.presign("sts", &query, &[("x-k8s-aws-id", cluster)], Duration::from_secs(60), until).await?;
        config.auth_info.token = Some(format!("k8s-aws-v1.{}", URL_SAFE_NO_PAD.encode(url)).into());
        config.auth_info.exec = None;
        Ok(Some(Instant::now() + USED_FOR))
    }
}

fn is_missing_aws(plugin: &ExecConfig) -> bool {
    let command = Path::new(plugin.command.as_deref().unwrap_or_default());
    let path = variable(plugin, "PATH").map(Into::into).or_else(|| std::env::var_os("PATH")).unwrap_or_default();
    (command.ends_with("aws") || command.ends_with("aws-iam-authenticator"))
        && !std::env::split_paths(&path).any(|folder| folder.join(command).is_file())
}

fn flag<'p>(plugin: &'p ExecConfig, names: &[&str]) -> Option<&'p str> {
    let mut words = plugin.args.iter().flatten().map(String::as_str);
    let found = words.find(|word| names.contains(&word.split('=').next().unwrap_or_default()))?;
    found.split_once('=').map(|(_, value)| value).or_else(|| words.next())
}

fn variable<'p>(plugin: &'p ExecConfig, name: &str) -> Option<&'p str> {
    let found = plugin.env.iter().flatten().find(|set| set.get("name").is_some_and(|its| its == name))?;
    found.get("value").map(String::as_str)
}
