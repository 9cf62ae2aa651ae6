//! Validates `[witnesses]` and `[vantage_tls]`, and that the quorum is reachable both normally and during an outage of
//! each region.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use url::Url;

use crate::config::raw::{File, Witness};
use kernel::model::{FailureDomain, OnSilentWitnesses, RegionName, Settings, WitnessSettings};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::secret_validators::validate_secret_file;
use providers::sdk::config::validators::{validate_file, validate_name_value};

/// Validates the witnesses and returns their settings.
pub fn validate(file: &File, report: &mut Report<'_>) -> Vec<WitnessSettings> {
    let base = Path::from_keys(&["witnesses"]);
    let mut witnesses = Vec::new();
    for (name, witness) in &file.witnesses {
        let at = base.key(name);
        if *name == file.daemon.name {
            report.error_at_key(
                "ambiguous_name",
                &at,
                format!("`{name}` is this daemon's own name, so its votes would count as the daemon's"),
                "give the witness, or the daemon, another name",
            );
        }
        validate_vantage(report, &at, witness);
        witnesses.push(WitnessSettings { name: name.as_str().into(), domain: witness.domain.as_str().into() });
    }
    let tls = Path::from_keys(&["vantage_tls"]);
    let base = if file.witnesses.is_empty() { Path::from_keys(&["members"]) } else { base };
    let has_remote_vantages = !file.witnesses.is_empty() || file.members.len() > 1;
    match &file.vantage_tls {
        None if has_remote_vantages && !report.overlaps_broken(&tls) => report.error(
            "missing_key",
            &base,
            "other vantages are contacted over mutual TLS, and there is no [vantage_tls]",
            "add [vantage_tls] with ca_file, certificate_file and key_file; `failoverd certs` makes them",
        ),
        None => {
            let agent = file.probes.iter().find(|(_, probe)| probe.agent.is_some());
            if let Some((name, _)) = agent
                && !report.overlaps_broken(&tls)
            {
                report.error(
                    "missing_key",
                    &Path::from_keys(&["probes", name, "agent"]),
                    "an agent is called over mutual TLS, and there is no [vantage_tls]",
                    "add [vantage_tls] with ca_file, certificate_file and key_file; `failoverd certs` makes them",
                );
            }
        }
        Some(files) => {
            validate_file(report, &tls.key("ca_file"), Some(&files.ca_file));
            validate_file(report, &tls.key("certificate_file"), Some(&files.certificate_file));
            validate_secret_file(report, &tls.key("key_file"), &files.key_file);
        }
    }
    witnesses
}

/// Validates the domain and addresses of a witness or member.
pub fn validate_vantage(report: &mut Report<'_>, at: &Path, witness: &Witness) {
    validate_name_value(report, &at.key("domain"), &witness.domain);
    let is_valid_url = Url::parse(&witness.url).is_ok_and(|url| {
        url.scheme() == "https"
            && url.host_str().is_some_and(|host| !host.is_empty())
            && matches!(url.path(), "" | "/")
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
    });
    if !is_valid_url {
        report.error(
            "bad_address",
            &at.key("url"),
            format!("`{}` is not the URL of a witness", witness.url),
            "write `https://host:port`, for example `https://witness.example:7946`",
        );
    }
    if let Some(listen) = &witness.listen
        && listen.parse::<SocketAddr>().is_err()
    {
        report.error(
            "bad_address",
            &at.key("listen"),
            format!("`{listen}` is not an address to listen on"),
            "write `address:port`, for example `0.0.0.0:7946`",
        );
    }
}

/// Validates that the quorum is reachable with all vantages, and with those that survive a regional outage.
pub fn validate_quorum(settings: &Settings, file: &File, report: &mut Report<'_>) {
    let at = Path::from_keys(&["quorum", "vantages"]);
    let required = file.quorum.vantages;
    if report.overlaps_broken(&Path::from_keys(&["witnesses"])) {
        return;
    }
    let domains = voting_domains(settings, None);
    if usize::try_from(required).is_ok_and(|required| required > domains.len()) {
        let available = if settings.witnesses.is_empty() {
            "and only this daemon votes".into()
        } else {
            format!("and there are {} ({})", domains.len(), format_domains(&domains))
        };
        report.error(
            "impossible_quorum",
            &at,
            format!("{required} vantages of distinct failure domains must agree, {available}: there would never be a verdict"),
            format!("write {} or less, or add [witnesses.NAME] in another domain", domains.len()),
        );
        return;
    }
    if required == 1 && !settings.witnesses.is_empty() {
        report.warn(
            "unheard_witnesses",
            &at,
            format!("one vantage is enough, so the {} witnesses decide nothing", settings.witnesses.len()),
            format!("write {} to have most of them agree", domains.len() / 2 + 1),
        );
    }
    for region in protected_regions(settings) {
        let surviving = voting_domains(settings, Some(&region));
        if usize::try_from(required).is_ok_and(|required| required > surviving.len()) {
            let (consequence, fix) = describe_quorum_loss(settings, surviving.len());
            report.warn(
                "no_third_vantage",
                &at,
                format!(
                    "an outage of {region} silences the vantages in it: {} of {required} are left ({}), and no verdict comes: {consequence}",
                    surviving.len(),
                    format_domains(&surviving)
                ),
                fix,
            );
        }
    }
}

/// Returns the consequence of losing the quorum, and the suggested fix.
fn describe_quorum_loss(settings: &Settings, surviving: usize) -> (&'static str, &'static str) {
    let manual_only = "it pages, and fails over only on command";
    match settings.on_silent_witnesses {
        OnSilentWitnesses::Hold => {
            (manual_only, "add a witness in a third failure domain; or write quorum.on_silent_witnesses = \"approve\"")
        }
        OnSilentWitnesses::Approve if settings.anchors.is_empty() => (
            manual_only,
            "add a witness in a third failure domain; or [anchors], which show that this daemon is not isolated, so that it can ask for approval",
        ),
        OnSilentWitnesses::Approve
            if usize::try_from(settings.quorum).is_ok_and(|required| required > surviving + 1) =>
        {
            (manual_only, "add a witness in a third failure domain, or let fewer vantages be enough")
        }
        OnSilentWitnesses::Approve => (
            "approval is requested, whatever the mode and `on_no_answer`, and nothing is done without it",
            "add a witness in a third failure domain; or accept that an approver decides",
        ),
    }
}

/// Returns the regions whose outage triggers a plan. A single daemon has to run somewhere, so without other vantages
/// the regions that a service only moves to, or that serve side by side, are left out.
fn protected_regions(settings: &Settings) -> BTreeSet<RegionName> {
    let acting = settings.scenarios.iter().filter(|scenario| scenario.plan.is_some());
    let acting = acting.filter(|scenario| {
        let is_home = scenario.regions.as_ref().map_or(scenario.failback_after.is_none(), |pair| pair.is_initial);
        is_home || !settings.witnesses.is_empty()
    });
    let down = acting.flat_map(|scenario| scenario.when.down_probes());
    down.filter_map(|probe| settings.probe(&probe)?.region.clone()).collect()
}

/// Returns the failure domains that vote, excluding that of the region `without`.
fn voting_domains(settings: &Settings, without: Option<&RegionName>) -> BTreeSet<FailureDomain> {
    let domains = settings.witnesses.iter().map(|witness| witness.domain.clone()).chain([settings.domain.clone()]);
    domains.filter(|domain| without.is_none_or(|region| region.as_str() != domain.as_str())).collect()
}

fn format_domains(domains: &BTreeSet<FailureDomain>) -> String {
    if domains.is_empty() {
        return "none".into();
    }
    domains.iter().map(FailureDomain::as_str).collect::<Vec<_>>().join(", ")
}
