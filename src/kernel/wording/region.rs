//! Notices that stand for those of several services.

use std::time::Duration;

use super::headline::{Headline, optional};
use crate::model::RegionName;
use crate::model::time_format::format_span;

/// Maximum number of services named in a list.
const MAX_NAMES: usize = 8;

/// Formats names as `auth, pay and 12 more`.
pub fn list_names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    let listed = names[..names.len().min(MAX_NAMES)].join(", ");
    match names.len().saturating_sub(MAX_NAMES) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

/// Formats a number as `1 service` or `14 services`.
pub fn count_services(count: usize) -> String {
    if count == 1 { "1 service".to_owned() } else { format!("{count} services") }
}

#[derive(Debug)]
pub(crate) enum RegionFact<'a> {
    AllBack { services: usize, after: Duration, to: &'a [&'a str], is_unprotected: bool },
    SomeBack { back: usize, down: &'a [&'a str], after: Duration, to: &'a [&'a str] },
    Returned { fenced: &'a [&'a str], needs_command: bool },
    Reprotected { services: &'a [&'a str], others: &'a [&'a str] },
    SwitchedTo { services: &'a [&'a str] },
}

impl RegionFact<'_> {
    pub(crate) fn of(&self, region: Option<&RegionName>) -> Headline {
        let (names, count) = (|names: &[&str]| list_names(names.iter().copied()), count_services);
        let (prefix, region) = (optional("", region, ": "), region.map_or("the region", RegionName::as_str));
        let moved =
            |after: Duration, to: &[&str]| format!("after {}, by failover to {}", format_span(after), names(to));
        Headline::new(match *self {
            Self::AllBack { services, after, to, is_unprotected } => format!(
                "{prefix}all {} are back {}{}",
                count(services),
                moved(after, to),
                optional(". They are unprotected until ", is_unprotected.then_some(region), " is a standby again")
            ),
            Self::SomeBack { back, down, after, to } => format!(
                "{prefix}{back} of {} are back {}. Still down: {}",
                count(back + down.len()),
                moved(after, to),
                names(down)
            ),
            Self::Returned { fenced, needs_command } => {
                let next = match needs_command {
                    true => format!("To make them standbys: `failoverd reprotect --region {region}`"),
                    false => "They become standbys by themselves".to_owned(),
                };
                let databases = match fenced {
                    [service] => format!("the databases of {service} there are fenced"),
                    _ => format!("the databases of {} there are fenced: {}", count(fenced.len()), names(fenced)),
                };
                format!("{region} has returned, and {databases}. {next}")
            }
            Self::Reprotected { services, others } => format!(
                "{region} is a standby again for {}: {}{}",
                count(services.len()),
                names(services),
                optional(". Not yet for ", (!others.is_empty()).then(|| names(others)), "")
            ),
            Self::SwitchedTo { services } => {
                format!("{prefix}{} switched over to it: {}", count(services.len()), names(services))
            }
        })
    }
}

/// What the one notice that is sent says about those of the other services.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Addition<'a> {
    OthersAreDown(&'a [&'a str]),
    OthersMayBeDown,
    OthersMayBeLate,
    IsStillLate { since: &'a str },
    OthersFollow,
    OthersMayHaveSome,
    WasTheLast,
}

impl Addition<'_> {
    pub(crate) fn after(self, subject: &str) -> String {
        let sentence = match self {
            Self::OthersAreDown(services) => &format!("Also down: {}", list_names(services.iter().copied())),
            Self::OthersMayBeDown => "Other services may be down too: `failoverd services`",
            Self::OthersMayBeLate => "Other services may be late at the same step: `failoverd services`",
            Self::IsStillLate { since } => {
                &format!("That was at {since}. The step has still not succeeded, perhaps for another reason by now")
            }
            Self::OthersFollow => "The other services are reported together",
            Self::OthersMayHaveSome => "Other services may have some too: `failoverd services`",
            Self::WasTheLast => "It was the last that this alert waited for",
        };
        format!("{subject}. {sentence}")
    }
}
