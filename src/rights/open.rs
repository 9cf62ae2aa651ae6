//! What has to be known of rights on things that only a run names: how wide they are, and how they get
//! narrower.

use std::collections::BTreeSet;

use crate::services::registry::possible;
use kernel::model::{ActionSpec, Parameter, Reference};

/// For each open value that decides what is permitted.
pub fn notes(spec: &ActionSpec, parameters: &[Parameter], whose: &str) -> BTreeSet<String> {
    let unknown = |of: &Parameter| Parameter { one_of: Vec::new(), value: None, ..of.clone() };
    let unknown: Vec<Parameter> = parameters.iter().map(unknown).collect();
    let permissions = |spec: &ActionSpec| {
        let needs = possible(spec, &unknown).ok()?.into_iter().map(|action| action.needs());
        Some(needs.map(|needs| (needs.aws, needs.kubernetes)).collect::<Vec<_>>())
    };
    let open = permissions(spec);
    let mut notes = BTreeSet::new();
    for (pointer, reference) in Reference::all_in(&spec.params) {
        let mut known = spec.clone();
        if let Some(value) = known.params.pointer_mut(&pointer) {
            *value = "known/known".into();
        }
        // Where it is no text, it decides nothing.
        if permissions(&known).is_some_and(|known| Some(known) != open) {
            let key = pointer.split('/').nth(3).unwrap_or_default();
            note(&reference, parameters, &format!("{whose}: `{key}`"), &mut notes);
        }
    }
    notes
}

fn note(reference: &Reference, parameters: &[Parameter], what: &str, notes: &mut BTreeSet<String>) {
    let parameter = match reference {
        Reference::Join(parts) => {
            parts.iter().filter_map(Reference::of).for_each(|part| note(&part, parameters, what, notes));
            return;
        }
        Reference::Parameter(name) => parameters.iter().find(|parameter| parameter.name == *name),
        Reference::Output { .. } | Reference::Item(_) => None,
    };
    match parameter {
        Some(parameter) if !parameter.one_of.is_empty() => {}
        Some(Parameter { name, value: Some(_), .. }) => {
            notes.insert(format!(
                "{what} is the parameter {name}, and only its default is permitted; name its values in `one_of` to have \
                 them all"
            ));
        }
        Some(Parameter { name, .. }) => {
            notes.insert(format!(
                "{what} is the parameter {name}, known only in a run: any is permitted; name its values in `one_of` to \
                 have no more than those"
            ));
        }
        None => {
            notes.insert(format!("{what} is {reference}, known only in a run: any is permitted"));
        }
    }
}
