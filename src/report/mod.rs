//! Renders an incident report as a document, for the command line and the console.

mod chart;
pub mod page;
