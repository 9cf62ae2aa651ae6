//! The layout of the keys in etcd.

/// Builds key names under a common prefix.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    prefix: String,
}

impl Keys {
    /// Creates the layout for `prefix`, ignoring trailing slashes.
    pub(crate) fn new(prefix: &str) -> Self {
        Self { prefix: prefix.trim_end_matches('/').to_owned() }
    }

    /// Key that names the leader. Its create revision is the term.
    pub(crate) fn leader(&self) -> String {
        format!("{}/leader", self.prefix)
    }

    /// Short-lived key that names the designated next leader.
    pub(crate) fn successor(&self) -> String {
        format!("{}/heir", self.prefix)
    }

    /// Key that holds the last record's sequence number and checksum.
    pub(crate) fn tail(&self) -> String {
        format!("{}/tail", self.prefix)
    }

    /// Key that holds the sequence number of the last record deleted after every member had it.
    pub(crate) fn trimmed(&self) -> String {
        format!("{}/trimmed", self.prefix)
    }

    /// Key that holds etcd's Raft index at the time the journal was last known to be complete.
    pub(crate) fn restore_marker(&self) -> String {
        format!("{}/mark", self.prefix)
    }

    /// Key that says which daemons the journal belongs to.
    pub(crate) fn cluster(&self) -> String {
        format!("{}/cluster", self.prefix)
    }

    /// Key that holds the journal schema version.
    pub(crate) fn schema(&self) -> String {
        format!("{}/schema", self.prefix)
    }

    /// Key of a record. Numbers have a fixed width, so keys sort in record order.
    pub(crate) fn record(&self, seq: u64) -> String {
        format!("{}/journal/{seq:016x}", self.prefix)
    }

    /// Exclusive upper bound of all record keys.
    pub(crate) fn records_end(&self) -> String {
        format!("{}/journal0", self.prefix)
    }

    /// Prefix of all member keys.
    pub(crate) fn members(&self) -> String {
        format!("{}/members/", self.prefix)
    }

    /// Key of a live member.
    pub(crate) fn member(&self, name: &str) -> String {
        format!("{}/members/{name}", self.prefix)
    }

    /// Prefix of all forwarded requests.
    pub(crate) fn requests(&self) -> String {
        format!("{}/asks/", self.prefix)
    }

    /// Key of a forwarded request.
    pub(crate) fn request(&self, id: &str) -> String {
        format!("{}/asks/{id}", self.prefix)
    }

    /// Key of the reply to a forwarded request.
    pub(crate) fn reply(&self, id: &str) -> String {
        format!("{}/answers/{id}", self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_in_record_order() {
        let keys = Keys::new("/failoverd/shop/");
        assert_eq!(keys.leader(), "/failoverd/shop/leader");
        assert!(keys.record(9) < keys.record(10) && keys.record(15) < keys.record(16));
        assert!(keys.record(u64::MAX) < keys.records_end() && keys.record(0) < keys.records_end());
    }
}
