//! A small world whose databases have contents, and what happens in it without a daemon.

/// A set of batches of acknowledged writes. One batch is what the RPO allows to lose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Batches(u8);

/// Maximum number of batches that some region lacks. Clients make no more until the regions have caught up.
const MAX_OPEN_BATCHES: u32 = 4;

impl Batches {
    pub(super) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn count(self) -> u32 {
        self.0.count_ones()
    }

    /// Renumbers the batches so that only those of `kept` remain.
    fn compact(self, kept: Self) -> Self {
        let bits = (0..8).filter(|bit| kept.0 & (1 << bit) != 0).enumerate();
        Self(bits.map(|(new, old)| ((self.0 >> old) & 1) << new).sum())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Primary,
    /// A primary that the daemon has fenced.
    Fenced,
    StandbyOf(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Site {
    pub(super) is_up: bool,
    pub(super) is_application_up: bool,
    /// True while the daemon keeps the application stopped.
    pub(super) is_stopped: bool,
    pub(super) role: Role,
    pub(super) log: Batches,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Api {
    Works,
    Silent,
    /// It answers questions, and refuses changes.
    Refuses,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct World {
    pub(super) sites: Vec<Site>,
    pub(super) traffic: usize,
    pub(super) api: Api,
    /// The acknowledged writes that nobody has rightly given up.
    pub(super) owed: Batches,
}

impl World {
    pub(super) fn new(regions: usize) -> Self {
        let site = |region| Site {
            is_up: true,
            is_application_up: true,
            is_stopped: false,
            role: if region == 0 { Role::Primary } else { Role::StandbyOf(0) },
            log: Batches::default(),
        };
        Self { sites: (0..regions).map(site).collect(), traffic: 0, api: Api::Works, owed: Batches::default() }
    }

    pub(super) fn is_writable(&self, region: usize) -> bool {
        self.sites[region].is_up && self.sites[region].role == Role::Primary
    }

    pub(super) fn works(&self, region: usize) -> bool {
        self.sites[region].is_up && self.sites[region].is_application_up
    }

    pub(super) fn is_served(&self) -> bool {
        self.is_writable(self.traffic) && self.works(self.traffic) && !self.sites[self.traffic].is_stopped
    }

    /// True if the region with the traffic works and has every write, but is fenced or stopped.
    pub(super) fn is_kept_from_serving(&self) -> bool {
        let site = self.sites[self.traffic];
        (site.role == Role::Fenced || site.is_stopped) && self.works(self.traffic) && self.lacks(self.traffic) == 0
    }

    /// Returns the source that a standby is receiving from.
    pub(super) fn source_of(&self, region: usize) -> Option<usize> {
        let Role::StandbyOf(source) = self.sites[region].role else { return None };
        let (standby, upstream) = (self.sites[region], self.sites[source]);
        (standby.is_up && upstream.is_up && standby.log.without(upstream.log).count() == 0).then_some(source)
    }

    /// Returns the number of owed batches that a region lacks.
    pub(super) fn lacks(&self, region: usize) -> u32 {
        self.owed.without(self.sites[region].log).count()
    }

    /// Gives up what a region lacks.
    pub(super) fn settle_on(&mut self, region: usize) {
        self.owed = self.owed.and(self.sites[region].log);
    }

    pub(super) fn replicate(&mut self) {
        for region in 0..self.sites.len() {
            if let Some(source) = self.source_of(region) {
                self.sites[region].log = self.sites[source].log;
            }
        }
    }

    /// Lets time pass: the standbys catch up, and the clients write what they then lack.
    pub(super) fn advance(&mut self) {
        self.replicate();
        self.forget_common_batches();
        let open = self.sites.iter().fold(self.owed, |all, site| all.or(site.log)).count();
        if self.is_served() && open < MAX_OPEN_BATCHES {
            let batch = Batches(1 << open);
            self.sites[self.traffic].log = self.sites[self.traffic].log.or(batch);
            self.owed = self.owed.or(batch);
        }
    }

    /// Drops the batches that every region has, and those that are gone, so that equal worlds compare equal.
    pub(super) fn forget_common_batches(&mut self) {
        let logs = || self.sites.iter().map(|site| site.log);
        let kept = logs().fold(self.owed, Batches::or).without(logs().fold(Batches(u8::MAX), Batches::and));
        self.sites.iter_mut().for_each(|site| site.log = site.log.compact(kept));
        self.owed = self.owed.compact(kept);
    }
}
