//! What the parameters of every action tell of it, without any call.

use serde::Serialize;

use crate::settings::SecretText;
use crate::settings::arn::Partition;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{EffectKind, HumanDuration, Repeat, Syntax, Touch};

/// What an action's parameters tell of it, without any call.
pub trait Parameters {
    /// What it changes, for the guards.
    fn effect(&self) -> EffectKind;

    /// How an unknown outcome is resolved.
    fn repeat(&self) -> Repeat {
        Repeat::ByObservation
    }

    /// The service whose writable copy it moves; `Some` exactly where the effect is `Promote`.
    fn service(&self) -> Option<String> {
        None
    }

    /// The region that it calls, where it calls one.
    fn region(&self) -> Option<String> {
        None
    }

    /// All regions are in this partition of AWS: an action without a region of its own calls the control plane there.
    /// The default is not written down, so that a plan keeps its hash.
    fn use_partition(&mut self, _partition: Partition) {}

    /// Where it promotes: does it choose among copies in one region, so that the primary region is as
    /// good a place for it as any?
    fn within_region(&self) -> bool {
        false
    }

    /// One line for people: what it touches. Without a secret.
    fn target(&self) -> String;

    /// What it changes: the things themselves, whatever they are changed to. Nothing where it only looks.
    fn touches(&self) -> Vec<Touch>;

    /// How long it is expected to take, until runs have measured it.
    fn estimate(&self) -> HumanDuration;

    /// The values that later steps can use, told by `verify`.
    fn outputs(&self) -> &'static [Output] {
        &[]
    }

    /// The same, where the file gives them their names.
    fn named_outputs(&self) -> Vec<String> {
        Vec::new()
    }

    /// Does it destroy what nobody can bring back (a store is emptied, tables are dropped), so that a
    /// person has to say yes first? `check` refuses a plan where no `approval` comes before it.
    fn needs_approval(&self) -> bool {
        false
    }

    /// Does it make things that later steps need to be there? A dry run does not hold their absence
    /// against those.
    fn makes(&self) -> bool {
        false
    }

    /// Is the work done by the call itself, and not by whoever is called? Then it has the whole time of its step.
    fn works(&self) -> bool {
        false
    }

    /// The parameters that are messages, as JSON pointers (one to a table or a list means each text
    /// in it): templates that are filled in when the step
    /// begins.
    fn messages(&self) -> &'static [&'static str] {
        &[]
    }

    /// By which rules the text at a place is read (a JSON pointer from the parameters on), so that a value in
    /// it stays one.
    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        let url = ["/url", "/source"].iter().any(|end| pointer.ends_with(end));
        url.then_some(Syntax::Url)
    }

    /// Tells what can be seen to be wrong before an outage; `at` is the path of the parameters.
    fn check(&self, at: &Path, report: &mut Report<'_>);
}

/// A value that an action hands to later steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Output {
    /// Its name: `endpoint`.
    pub name: &'static str,
    /// What it is.
    pub meaning: &'static str,
    /// A value of its form, which stands for it in `check`.
    pub sample: &'static str,
}

/// What parameters without `OUTPUTS` of their own hand on; where they have them, those go before these.
pub trait HandsOnNothing {
    /// Nothing.
    const OUTPUTS: &'static [Output] = &[];
}

impl<T: Parameters> HandsOnNothing for T {}

/// The name of a service for the guard "one promotion per service and epoch".
pub fn service(report: &mut Report<'_>, at: &Path, service: Option<&str>) {
    if let Some(service) = service {
        crate::settings::common::plain_value(report, &at.key("service"), service);
    }
}

/// An address without what may be secret in it: its user, query and fragment are left out.
pub fn shown(text: &SecretText) -> String {
    match text {
        SecretText::Reference(secret) => format!("the address in {secret}"),
        SecretText::Plain(plain) => match url::Url::parse(plain) {
            Ok(mut url) => {
                let _ = url.set_password(None);
                let _ = url.set_username("");
                url.set_query(None);
                url.set_fragment(None);
                url.to_string()
            }
            Err(_) => crate::outside::redact::redact(plain, &[]),
        },
    }
}
