//! The options of `failoverd man`. They have a file of their own because the manual is generated from the whole command
//! line, which contains them.

use std::path::PathBuf;

use clap::Args;

/// `failoverd man`.
#[derive(Clone, Debug, Args)]
pub struct ManArgs {
    /// Page to print, for example failoverd.toml [default: failoverd]
    #[arg(conflicts_with = "out")]
    pub page: Option<String>,
    /// Use the Markdown pages of the reference instead of man pages
    #[arg(long)]
    pub markdown: bool,
    /// Write all pages to this folder
    #[arg(long, value_name = "FOLDER")]
    pub out: Option<PathBuf>,
}
