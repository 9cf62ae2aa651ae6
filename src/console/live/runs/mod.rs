//! The runs: when their steps happen (`schedule`), the chart of them (`gantt`), and their buttons (`controls`).

pub(super) mod controls;
pub(super) mod episode;
pub(super) mod gantt;
