//! `failoverd audit` on intact, modified, rewritten and truncated journals.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result};
use failoverd::store::SqliteState;
use failoverd::store::journal::JournalStore;
use kernel::model::{JournalEntry, JournalRecord, WallTime};

struct Harness {
    dir: tempfile::TempDir,
}

impl Harness {
    fn new(records: u64, author: &str) -> Result<Self> {
        let harness = Self { dir: tempfile::tempdir()? };
        harness.write_journal(records, author)?;
        let example =
            std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples/first.toml"))?;
        let state = format!("[daemon]\nstate = \"sqlite:{}\"", harness.state_path().display());
        std::fs::write(harness.config_path(), example.replacen("[daemon]", &state, 1))?;
        Ok(harness)
    }

    fn state_path(&self) -> std::path::PathBuf {
        self.dir.path().join("state.db")
    }

    fn config_path(&self) -> std::path::PathBuf {
        self.dir.path().join("failoverd.toml")
    }

    fn write_journal(&self, records: u64, author: &str) -> Result<()> {
        let (mut journal, _outbox, _authority) = SqliteState::open(&self.state_path())?.split();
        journal.replay()?;
        for seq in 1..=records {
            let entry = JournalEntry::Command {
                by: author.into(),
                command: "pause".into(),
                result: "done".into(),
                orders: Vec::new(),
            };
            journal.append(&[JournalRecord::new(seq, WallTime(1_785_381_164_000), entry)])?;
        }
        Ok(())
    }

    fn audit(&self, args: &[&str]) -> Result<Output> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_failoverd"));
        Ok(command.arg("audit").args(args).arg("--config").arg(self.config_path()).output()?)
    }

    /// Returns the anchor that a successful verification prints.
    fn anchor(&self) -> Result<String> {
        let output = self.audit(&["verify"])?;
        let text = String::from_utf8(output.stdout)?;
        assert!(output.status.success() && text.contains("is intact: 5 records"), "{text}");
        let anchor = text.lines().find_map(|line| line.strip_prefix("Keep elsewhere: --checkpoint "));
        Ok(anchor.context("no anchor")?.to_owned())
    }
}

fn combined_output(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

#[test]
fn detects_modified_truncated_and_rewritten_journals() -> Result<()> {
    let harness = Harness::new(5, "root")?;
    let anchor = harness.anchor()?;
    assert_eq!(harness.audit(&["verify", "--anchor", &anchor])?.status.code(), Some(0));
    let listed = harness.audit(&["list", "--last", "2"])?;
    let text = combined_output(&listed);
    assert!(text.contains("command") && text.contains("root") && !text.contains(" 3 "), "{text}");
    assert_eq!(harness.audit(&["verify", "--anchor", "5:beef"])?.status.code(), Some(2));

    // Modify one word directly in the file.
    let sql = |text: &str| -> Result<()> {
        let status = Command::new("python3")
            .args([
                "-c",
                &format!(
                    "import sqlite3; c=sqlite3.connect('{}'); c.execute(\"{text}\"); c.commit()",
                    harness.state_path().display()
                ),
            ])
            .status()?;
        anyhow::ensure!(status.success(), "python3");
        Ok(())
    };
    sql("UPDATE journal SET entry = replace(entry, 'root', 'nobody') WHERE seq = 3")?;
    let changed = harness.audit(&["verify"])?;
    assert_eq!(changed.status.code(), Some(1));
    assert!(combined_output(&changed).contains("record 3"), "{}", combined_output(&changed));
    sql("UPDATE journal SET entry = replace(entry, 'nobody', 'root') WHERE seq = 3")?;

    // Truncate the journal. The hash chain alone cannot detect this.
    sql("DELETE FROM journal WHERE seq = 5")?;
    assert_eq!(harness.audit(&["verify"])?.status.code(), Some(0));
    let truncated = harness.audit(&["verify", "--anchor", &anchor])?;
    assert_eq!(truncated.status.code(), Some(1));
    assert!(combined_output(&truncated).contains("cut off"), "{}", combined_output(&truncated));

    // Rewrite the whole journal with valid checksums.
    let rewritten = Harness::new(5, "nobody")?;
    let output = rewritten.audit(&["verify", "--anchor", &anchor])?;
    assert_eq!(output.status.code(), Some(1));
    assert!(combined_output(&output).contains("rewritten"), "{}", combined_output(&output));
    Ok(())
}
