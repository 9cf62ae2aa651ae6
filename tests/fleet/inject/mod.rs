//! Fault injection into networks, disks and clocks.

pub mod line;
pub mod netns;
pub mod proxy;
pub mod slow_disk;
pub mod small_disk;
pub mod wall_clock;
