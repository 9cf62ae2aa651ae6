//! Who reaches whom. Clients reach every region that is not lost.

use std::collections::BTreeSet;

use crate::simulation::script::{DAEMON, RouterState};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::simulation) struct Network {
    /// The regions and zones that are lost.
    pub(in crate::simulation) lost: BTreeSet<String>,
    /// The places that reach no other: regions, or [`DAEMON`].
    pub(in crate::simulation) cut_off: BTreeSet<String>,
    /// The links that are down, each with its ends in order.
    pub(in crate::simulation) cuts: BTreeSet<[String; 2]>,
    pub(in crate::simulation) router: RouterState,
}

impl Network {
    pub(in crate::simulation) fn is_lost(&self, place: &str) -> bool {
        self.lost.contains(place)
    }

    pub(in crate::simulation) fn is_daemon_isolated(&self) -> bool {
        self.cut_off.contains(DAEMON)
    }

    /// True unless a partition separates the two places.
    pub(in crate::simulation) fn are_linked(&self, place: &str, other: &str) -> bool {
        if (self.cut_off.is_empty() && self.cuts.is_empty()) || place == other {
            return true;
        }
        let is_cut = self.cuts.iter().any(|ends| *ends == [place.min(other), place.max(other)]);
        !is_cut && !self.cut_off.contains(place) && !self.cut_off.contains(other)
    }
}

/// Puts a value into a set, or takes it out.
pub(super) fn set_member<T: Ord>(set: &mut BTreeSet<T>, value: T, is_member: bool) {
    if is_member {
        set.insert(value);
    } else {
        set.remove(&value);
    }
}
