//! Sets of writes. Whoever writes does so every millisecond, so a set is a list of periods.

use std::time::Duration;

/// The writes that one server has acknowledged from `from` up to `to`, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) server: usize,
    pub(super) from: u64,
    pub(super) to: u64,
}

/// Writes, in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::simulation) struct Writes(Vec<Span>);

impl Writes {
    pub(super) fn count(&self) -> u64 {
        self.0.iter().map(|span| span.to - span.from).sum()
    }

    /// Returns the time that it took to make these writes.
    pub(in crate::simulation) fn duration(&self) -> Duration {
        Duration::from_millis(self.count())
    }

    pub(in crate::simulation) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the time of the last write.
    pub(in crate::simulation) fn end(&self) -> u64 {
        self.0.last().map_or(0, |span| span.to)
    }

    pub(super) fn push(&mut self, span: Span) {
        if span.from >= span.to {
            return;
        }
        // Two primaries take turns in adding to what clients were promised.
        match self.0.iter_mut().rfind(|own| own.server == span.server) {
            Some(last) if last.to == span.from => last.to = span.to,
            _ => self.0.push(span),
        }
    }

    pub(in crate::simulation) fn add(&mut self, other: &Self) {
        other.without(self).0.into_iter().for_each(|span| self.push(span));
    }

    pub(in crate::simulation) fn without(&self, other: &Self) -> Self {
        if self == other {
            return Self::default();
        }
        let mut rest = self.0.clone();
        for cut in &other.0 {
            let overlaps = |span: &Span| span.server == cut.server && span.from < cut.to && cut.from < span.to;
            while let Some(index) = rest.iter().position(overlaps) {
                let pieces = [Span { to: cut.from, ..rest[index] }, Span { from: cut.to, ..rest[index] }];
                rest.splice(index..=index, pieces.into_iter().filter(|piece| piece.from < piece.to));
            }
        }
        Self(rest)
    }

    pub(in crate::simulation) fn shared_with(&self, other: &Self) -> Self {
        self.without(&self.without(other))
    }

    /// Drops the writes of a log from this time on.
    pub(in crate::simulation) fn truncate(&mut self, time: u64) {
        while self.0.pop_if(|last| last.from >= time).is_some() {}
        if let Some(last) = self.0.last_mut() {
            last.to = last.to.min(time);
        }
    }

    /// True if the log `other` begins with this one.
    pub(super) fn is_prefix_of(&self, other: &Self) -> bool {
        let Some((last, earlier)) = self.0.split_last() else { return true };
        let continues = |span: &Span| span.server == last.server && span.from == last.from && span.to >= last.to;
        other.0.starts_with(earlier) && other.0.get(earlier.len()).is_some_and(continues)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn members(writes: &Writes) -> BTreeSet<(usize, u64)> {
        writes.0.iter().flat_map(|span| (span.from..span.to).map(|time| (span.server, time))).collect()
    }

    #[test]
    fn periods_behave_as_sets_of_single_writes() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..500 {
            let [mut first, second] = [(); 2].map(|()| {
                let mut writes = Writes::default();
                for from in 0..20 {
                    writes.push(Span { server: rng.usize(..2), from, to: from + rng.u64(..2) });
                }
                writes
            });
            let (of_first, of_second) = (members(&first), members(&second));
            assert_eq!(members(&first.without(&second)), &of_first - &of_second);
            assert_eq!(members(&first.shared_with(&second)), &of_first & &of_second);
            first.add(&second);
            assert_eq!(first.count(), (&of_first | &of_second).len() as u64);
        }
    }
}
