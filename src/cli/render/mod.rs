//! Text output. Renderers are pure functions of a view and a time, with no access to the clock or the terminal.

pub mod backtest;
pub mod changes;
pub mod check;
pub mod drill;
pub mod evidence;
pub mod explain;
pub mod incident;
pub mod matrix;
pub mod members;
pub mod people;
pub mod plan;
pub mod readiness;
pub mod region;
pub mod run;
pub mod scorecard;
pub mod status;
pub mod story;
pub mod style;
pub mod time;

pub use style::Style;
