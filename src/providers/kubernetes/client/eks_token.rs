//! Authenticates to EKS when the kubeconfig's exec plugin is not installed, as in the container image. The token is a
//! presigned `GetCallerIdentity` URL.
//! <https://github.com/kubernetes-sigs/aws-iam-authenticator#api-authorization-from-outside-a-cluster>

use std::path::Path;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kube::config::ExecConfig;

use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::values::arn::region_from_name;
use model::AwsRole;

/// EKS accepts a token for 15 minutes, but not beyond the expiry of the credentials that signed it.
const TOKEN_REFRESH_INTERVAL: Duration = Duration::from_secs(4 * 60);
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(10);

impl Clients {
    /// Replaces a missing `aws eks get-token` or `aws-iam-authenticator token` plugin with a token. Returns the time at
    /// which the token must be refreshed, or `None` if `config` is unchanged.
    ///
    /// # Errors
    /// Returns [`Failure`] if there are no credentials or the region cannot be determined.
    pub async fn sign_in_to_eks(&self, config: &mut kube::Config) -> Result<Option<Instant>, Failure> {
        let Some(plugin) = config.auth_info.exec.as_ref().filter(|plugin| is_missing_aws_plugin(plugin)) else {
            return Ok(None);
        };
        let Some(cluster) = flag_value(plugin, &["--cluster-name", "--cluster-id", "-i"]) else { return Ok(None) };
        let region = flag_value(plugin, &["--region"])
            .or_else(|| env_value(plugin, "AWS_REGION"))
            .or_else(|| region_from_name(config.cluster_url.host()?))
            .or(self.home().region.as_deref());
        let region =
            region.ok_or_else(|| Failure::refused(format!("add `--region` to the kubeconfig's user of {cluster}")))?;
        let role = AwsRole {
            arn: flag_value(plugin, &["--role-arn", "--role", "-r"]).map(str::to_owned),
            profile: flag_value(plugin, &["--profile"]).or_else(|| env_value(plugin, "AWS_PROFILE")).map(str::to_owned),
            external_id: flag_value(plugin, &["--external-id", "-e"]).map(str::to_owned),
        };
        let deadline = Instant::now() + CREDENTIALS_TIMEOUT;
        let region = self.acting_as(Some(&role)).aws(region, deadline).await?;
        let query = [("Action", "GetCallerIdentity"), ("Version", "2011-06-15")];
        let url =
            region.presign("sts", &query, &[("x-k8s-aws-id", cluster)], Duration::from_secs(60), deadline).await?;
        config.auth_info.token = Some(format!("k8s-aws-v1.{}", URL_SAFE_NO_PAD.encode(url)).into());
        config.auth_info.exec = None;
        Ok(Some(Instant::now() + TOKEN_REFRESH_INTERVAL))
    }
}

fn is_missing_aws_plugin(plugin: &ExecConfig) -> bool {
    let command = Path::new(plugin.command.as_deref().unwrap_or_default());
    let path = env_value(plugin, "PATH").map(Into::into).or_else(|| std::env::var_os("PATH")).unwrap_or_default();
    (command.ends_with("aws") || command.ends_with("aws-iam-authenticator"))
        && !std::env::split_paths(&path).any(|dir| dir.join(command).is_file())
}

fn flag_value<'p>(plugin: &'p ExecConfig, names: &[&str]) -> Option<&'p str> {
    let mut args = plugin.args.iter().flatten().map(String::as_str);
    let matched = args.find(|arg| names.contains(&arg.split('=').next().unwrap_or_default()))?;
    matched.split_once('=').map(|(_, value)| value).or_else(|| args.next())
}

fn env_value<'p>(plugin: &'p ExecConfig, name: &str) -> Option<&'p str> {
    let entry = plugin.env.iter().flatten().find(|pair| pair.get("name").is_some_and(|key| key == name))?;
    entry.get("value").map(String::as_str)
}
