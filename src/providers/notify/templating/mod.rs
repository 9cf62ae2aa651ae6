//! Message templates, and the rendering of notices for each audience.

pub(super) mod notifier;
pub mod renderer;
pub(super) mod templates;
