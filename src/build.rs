//! Gives an optimized build its commit, and the linker flags that make it smaller where the system supports them.
//! Gives any other build the crash points that the tests need.
//!
//! `cargo install` ignores a project's cargo configuration, but runs this script.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Packed relocations need glibc 2.36. Merging identical functions needs lld, gold or mold.
const LINKER_FLAGS: [&str; 2] = ["-Wl,-z,pack-relative-relocs", "-Wl,--icf=all"];

fn main() {
    println!("cargo::rerun-if-changed=src/build.rs");
    let is_optimized = env::var("PROFILE").map_or(true, |profile| profile == "release");
    println!("cargo::rustc-check-cfg=cfg(crash_points)");
    if !is_optimized || env::var_os("CARGO_FEATURE_CRASH_POINTS").is_some() {
        println!("cargo::rustc-cfg=crash_points");
    }
    let mut version = env!("CARGO_PKG_VERSION").to_owned();
    // Other builds go without the commit, or each commit would compile the crate again.
    if is_optimized {
        if let Some(commit) = commit() {
            version += &format!(" ({commit})");
        }
        for flag in LINKER_FLAGS.into_iter().filter(|flag| try_flag(flag).is_some()) {
            println!("cargo::rustc-link-arg-bins={flag}");
        }
    }
    println!("cargo::rustc-env=FAILOVERD_BUILD_VERSION={version}");
}

/// Returns the output of a command that succeeds.
fn output_of(command: &mut Command) -> Option<String> {
    let output = command.output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn commit() -> Option<String> {
    // An unpacked archive may lie within somebody else's repository.
    if !Path::new(".git").exists() {
        return None;
    }
    let log = output_of(Command::new("git").args(["rev-parse", "--git-path", "logs/HEAD"]))?;
    println!("cargo::rerun-if-changed={log}");
    output_of(Command::new("git").args(["rev-parse", "--short=8", "HEAD"]))
}

/// Links an empty program with the flag, and runs it: a linker may accept what the C library cannot load.
fn try_flag(flag: &str) -> Option<()> {
    if env::var("HOST") != env::var("TARGET") {
        return None;
    }
    let program = PathBuf::from(env::var_os("OUT_DIR")?).join("empty");
    let source = program.with_extension("rs");
    std::fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.args(env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default().split_terminator('\x1f'));
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    output_of(rustc.arg(format!("-Clink-arg={flag}")).arg(&source).arg("-o").arg(&program))?;
    output_of(&mut Command::new(program)).map(drop)
}
