//! The arguments of `failoverd declare`.

use clap::Args;

use kernel::model::{HumanDuration, WallTime};

/// `failoverd declare`.
#[derive(Clone, Debug, Args)]
pub struct Declare {
    /// Severity: one of those in the configuration
    pub severity: String,
    /// What has happened, in one line
    pub what: String,
    /// When it began: RFC 3339, or how long ago, for example 20m [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    pub since: Option<Since>,
    /// Also tell customers and the status page, which read only that there is a disruption
    #[arg(long)]
    pub public: bool,
}

/// An absolute time, or a duration before now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Since {
    /// An absolute time.
    At(WallTime),
    /// A duration before now.
    Ago(HumanDuration),
}

fn parse_since(text: &str) -> Result<Since, String> {
    if let Ok(ago) = text.parse() {
        return Ok(Since::Ago(ago));
    }
    let at: jiff::Timestamp =
        text.parse().map_err(|_| "write a time such as 2026-02-05T10:14:00Z, or how long ago: 20m".to_owned())?;
    Ok(Since::At(WallTime(at.as_millisecond())))
}
