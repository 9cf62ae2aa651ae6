//! `address.set` and `address.read`.

use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};

use super::{AddressRead, AddressSet};
use crate::sdk::action::phases::{
    READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline, run_blocking, sanitize_output,
};
use crate::sdk::clients::Failure;
use crate::sdk::config::values::server_name::{HostPort, read_url_file};
use crate::sdk::host::private_file::replace_target;
use crate::sdk::net::url_host::with_host;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Outputs, Verified};

/// Replaces the host of a URL in a file. The URL may contain a password, so messages show only its host.
pub(crate) struct Set {
    pub(super) params: AddressSet,
}

/// The current and desired URL, with the host and port of each. Does not implement `Debug` because the URLs are secret.
struct UrlChange {
    current_url: String,
    desired_url: String,
    from: String,
    to: String,
}

impl Set {
    fn plan_change(path: &Path, host: &str) -> Result<UrlChange, Failure> {
        let url = read_url_file(path).map_err(Failure::refused)?;
        let refused = |reason: String| Failure::refused(format!("{} {reason}", path.display()));
        let desired_url = with_host(&url, host).map_err(|error| refused(error.to_string()))?;
        let address_of = |url: &str| HostPort::from_url(url).map(|server| server.to_string()).map_err(refused);
        let (from, to) = (address_of(&url)?, address_of(&desired_url)?);
        Ok(UrlChange { current_url: url, desired_url, from, to })
    }

    async fn read_change(&self, host: &str, deadline: Instant) -> Result<UrlChange, Failure> {
        let (path, host) = (self.params.file.clone(), host.to_owned());
        run_blocking(deadline, move || Self::plan_change(&path, &host)).await?
    }

    async fn write(&self, context: &ActionContext, host: &str) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let change = self.read_change(host, deadline).await?;
        let (path, text) = (self.params.file.clone(), format!("{}\n", change.desired_url));
        let permit = context.acquire_permit()?;
        replace_target(permit, path, text.into_bytes(), deadline).await?;
        Ok(Applied::Accepted { evidence: self.describe(&change.to) })
    }

    fn describe(&self, address: &str) -> String {
        format!("{} points to {address}", self.params.file.display())
    }
}

impl TryAction for Set {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.read_change(&self.params.host, call_deadline(context, READ_TIMEOUT)).await? {
            change if change.current_url == change.desired_url => {
                Observed::Done { evidence: self.describe(&change.to) }
            }
            change => {
                Observed::NotDone { evidence: self.describe(&change.from), before: json!({ "host": change.from }) }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        self.write(context, &self.params.host).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.try_observe(context).await.map(as_verified)
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        match before["host"].as_str() {
            Some(host) => self.write(context, host).await,
            None => Ok(Applied::Refused { reason: "the former host is not known".into(), again: false }),
        }
    }
}

/// Outputs the server address from the URL in a file.
pub(crate) struct Read {
    pub(super) params: AddressRead,
}

impl Read {
    async fn read_server(&self, context: &ActionContext) -> Result<(HostPort, Outputs), Failure> {
        let params = self.params.clone();
        run_blocking(call_deadline(context, READ_TIMEOUT), move || read_address(&params)).await?
    }
}

fn read_address(AddressRead { file, begins }: &AddressRead) -> Result<(HostPort, Outputs), Failure> {
    let url = read_url_file(file).map_err(Failure::refused)?;
    let server = HostPort::from_url(&url).map_err(|reason| Failure::refused(format!("{} {reason}", file.display())))?;
    let name = server.name().map(sanitize_output);
    let rest = name.as_ref().and_then(|name| name.strip_prefix(begins.as_str())).map(str::to_owned);
    if rest.is_none() && !begins.is_empty() {
        let reason = format!("{} points to {server}, whose name does not begin with {begins}", file.display());
        return Err(Failure::refused(reason));
    }
    let port = server.port.map(|port| port.to_string());
    let entries =
        [("host", Some(sanitize_output(&server.host))), ("port", port), ("name", name), (AddressRead::REST, rest)];
    let outputs = entries.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect();
    Ok((server, outputs))
}

impl TryAction for Read {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (server, _) = self.read_server(context).await?;
        Ok(Observed::InProgress { evidence: format!("it points to {server}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (server, outputs) = self.read_server(context).await?;
        Ok(Verified::Yes { evidence: format!("{} points to {server}", self.params.file.display()), outputs })
    }
}
