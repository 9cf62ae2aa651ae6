//! Makes and observes the changes of steps.

use super::World;
use super::server::{Access, Software};
use super::services::Size;
use super::work::{Change, ProcessId};
use kernel::model::Epoch;

impl World<'_> {
    fn size(&self, process: ProcessId) -> Size {
        self.services[process.service].applications[process.region].processes[process.part].size
    }

    /// True if the change starts a process that crashes.
    pub(super) fn starts_in_vain(&self, change: &Change) -> bool {
        matches!(change, Change::Resize { process, size }
            if *size != Size::Stopped && self.services[process.service].applications[process.region].crashes)
    }

    /// Returns whether the world is as the change leaves it, or `None` if it leaves nothing to observe.
    pub(super) fn is_made(&self, change: &Change) -> Option<bool> {
        let databases = &self.databases;
        Some(match change {
            Change::Fence(server) => databases[*server].access == Access::ReadOnly,
            Change::LiftFence(server) | Change::Promote(server) | Change::SwapRoles(server) => {
                databases[*server].is_open_primary()
            }
            Change::Follow { server, source } => {
                databases[*server].source == Some(*source) && databases.is_streaming(*server)
            }
            Change::Disconnect(_) => return None,
            Change::Route { record, to } => self.records[*record].target == *to,
            Change::Resize { process, size } => self.size(*process) == *size && !self.starts_in_vain(change),
        })
    }

    /// Returns the change that would bring back the present state after this one.
    pub(super) fn inverse(&self, change: &Change) -> Option<Change> {
        match *change {
            Change::Fence(server) => Some(Change::LiftFence(server)),
            Change::Route { record, .. } => Some(Change::Route { record, to: self.records[record].target.clone() }),
            Change::Resize { process, .. } => Some(Change::Resize { process, size: self.size(process) }),
            _ => None,
        }
    }

    /// Returns the epoch that the target of a change holds.
    pub(super) fn epoch_mut(&mut self, change: &Change) -> Option<&mut Epoch> {
        match *change {
            Change::Fence(server)
            | Change::LiftFence(server)
            | Change::Promote(server)
            | Change::SwapRoles(server)
            | Change::Follow { server, .. } => Some(&mut self.databases[server].epoch),
            Change::Route { record, .. } => Some(&mut self.records[record].epoch),
            Change::Disconnect(_) | Change::Resize { .. } => None,
        }
    }

    pub(super) fn make(&mut self, change: &Change) {
        let databases = &mut self.databases;
        match *change {
            Change::Fence(server) => {
                databases[server].access = Access::ReadOnly;
                databases[server].disconnects += u32::from(databases[server].software != Software::Redis);
            }
            Change::LiftFence(server) if databases[server].source.is_none() => {
                databases[server].access = Access::Writable
            }
            Change::LiftFence(_) => {}
            Change::Promote(server) => databases.promote(server),
            Change::SwapRoles(server) => {
                databases.promote(server);
                databases.peers(server).into_iter().for_each(|peer| databases.follow(peer, server));
            }
            Change::Follow { server, source } if databases[server].cannot_be_saved => {
                databases.follow_without_saving(server, source)
            }
            Change::Follow { server, source } => databases.follow(server, source),
            Change::Disconnect(server) => databases[server].disconnects += 1,
            Change::Route { record, ref to } => {
                self.records[record].set(to.clone(), self.now);
                self.react_at(self.records[record].cached_until);
            }
            Change::Resize { process, size } => {
                self.services[process.service].applications[process.region].processes[process.part].size = size;
            }
        }
    }
}
