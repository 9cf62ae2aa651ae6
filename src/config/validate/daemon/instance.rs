//! Validates `[daemon]`: the daemon's name, state and socket.

use std::path::Path as FilePath;

use crate::config::raw::{File, StateAddress};
use crate::config::validate::Names;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::trust;
use providers::sdk::config::trust::FilePurpose;
use providers::sdk::config::validators::{report_unknown_name, validate_name_value};

pub(super) fn validate(file: &File, names: &Names, report: &mut Report<'_>) {
    let base = Path::from_keys(&["daemon"]);
    validate_name_value(report, &base.key("name"), &file.daemon.name);
    if let Some(domain) = &file.daemon.failure_domain {
        validate_name_value(report, &base.key("failure_domain"), domain);
    }
    let state = base.key("state");
    if let Some(directory) = file.local_state().as_deref().filter(|path| path.is_absolute()).and_then(FilePath::parent)
    {
        trust::validate(report, &state, directory, FilePurpose::Ours);
    }
    match StateAddress::parse(&file.daemon.state) {
        Some(StateAddress::Sqlite(path)) if path.is_absolute() => {}
        Some(StateAddress::Sqlite(path)) => report.warn(
            "relative_path",
            &state,
            format!("`{}` depends on the folder that the daemon is started in", path.display()),
            "write an absolute path: `sqlite:/var/lib/failoverd/state.db`",
        ),
        Some(StateAddress::Etcd { endpoints, .. }) => {
            if endpoints.len() < 3 {
                report.warn(
                    "few_endpoints",
                    &state,
                    format!("an etcd cluster of {} cannot survive the loss of a member", endpoints.len()),
                    "name three, in different failure domains",
                );
            }
        }
        None => report.error(
            "bad_state",
            &state,
            format!("`{}` is not a state store", file.daemon.state),
            "write `sqlite:/var/lib/failoverd/state.db`, or for several daemons `etcd://HOST:PORT,HOST:PORT,HOST:PORT`",
        ),
    }
    if !file.daemon.socket.is_absolute() {
        report.warn(
            "relative_path",
            &base.key("socket"),
            "this depends on the folder that the daemon is started in",
            "write an absolute path: `/run/failoverd/failoverd.sock`",
        );
    }
    // <https://man7.org/linux/man-pages/man7/unix.7.html>
    let length = file.daemon.socket.as_os_str().len();
    if length > 107 {
        report.warn(
            "bad_path",
            &base.key("socket"),
            format!("this path is too long: it has {length} bytes, and the daemon cannot bind one of more than 107"),
            "choose a shorter one: `/run/failoverd/failoverd.sock`",
        );
    }
    if let Some(scenario) = &file.daemon.manual_scenario {
        let at = base.key("manual_scenario");
        match file.scenarios.get(scenario) {
            None if names.scenarios.contains(scenario) => {}
            None if file.services.get(scenario).is_some_and(|service| !service.regions.is_empty()) => {}
            None => report_unknown_name(report, &at, "scenario", scenario, &names.scenarios),
            Some(table) if table.plan.is_none() => report.error(
                "nothing_to_do",
                &at,
                format!("the scenario `{scenario}` has no plan, so SIGUSR1 would do nothing"),
                format!("add `plan = …` to [scenarios.{scenario}], or name another scenario"),
            ),
            Some(_) => {}
        }
    }
}
