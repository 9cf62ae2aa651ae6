//! Lets a recovery to a point in time be checked before anybody has named the time.

use kernel::model::{ActionSpec, Reference};

/// Returns the action with the newest possible time in place of a parameter. A backup that is missing for that time is
/// missing for every other.
pub(super) fn with_newest_time(spec: &ActionSpec) -> Option<ActionSpec> {
    let (pointer, reference) =
        Reference::find_all(&spec.params).into_iter().find(|(pointer, _)| newest(pointer).is_some())?;
    let (mut spec, time) = (spec.clone(), newest(&pointer)?);
    spec.target = spec.target.replace(&reference.to_string(), "now");
    *spec.params.pointer_mut(&pointer)? = time.into();
    Some(spec)
}

fn newest(pointer: &str) -> Option<String> {
    match pointer {
        "/postgres/restore_point_in_time/time" => Some(jiff::Timestamp::now().to_string()),
        "/rds/restore_point_in_time/restore_time" | "/rds/restore_copy/time" | "/postgres/restore_copy/time" => {
            Some("latest".to_owned())
        }
        _ => None,
    }
}
