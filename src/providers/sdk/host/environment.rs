//! Reads the environment of another process from `/proc`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::time::Duration;

/// A process that replaces its program has no environment until the new one is loaded. It is read again so often.
const ATTEMPTS: usize = 200;
const PAUSE: Duration = Duration::from_millis(1);

/// So much is read in one call. A later call finds nothing if the process has replaced its program in between.
const FIRST_READ_BYTES: usize = 64 * 1024;

/// The numbers of fields in proc_pid_stat(5).
const STATE: usize = 3;
const VIRTUAL_SIZE: usize = 23;
const CODE_END: usize = 27;
const ENVIRONMENT_START: usize = 50;
const ENVIRONMENT_END: usize = 51;

/// Returns the variables, each of which ends with a zero byte.
pub(super) fn read_environment(pid: i32) -> io::Result<Vec<u8>> {
    let mut environment = Vec::new();
    for _ in 0..ATTEMPTS {
        let mut file = BufReader::with_capacity(FIRST_READ_BYTES, File::open(format!("/proc/{pid}/environ"))?);
        file.fill_buf()?;
        file.read_to_end(&mut environment)?;
        if !environment.is_empty() || !may_have_environment(&std::fs::read_to_string(format!("/proc/{pid}/stat"))?) {
            break;
        }
        std::thread::sleep(PAUSE);
    }
    Ok(environment)
}

/// Returns false for a kernel thread, a zombie, and a loaded program without variables.
fn may_have_environment(stat: &str) -> bool {
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let field = |number: usize| after_name.split_whitespace().nth(number - STATE).unwrap_or("0");
    let is_loading = field(CODE_END) == "0";
    field(VIRTUAL_SIZE) != "0" && (is_loading || field(ENVIRONMENT_START) != field(ENVIRONMENT_END))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn process_that_replaces_its_program_keeps_its_environment() {
        let script = r#"exec /bin/sh -c "$SCRIPT""#;
        let mut child = Command::new("/bin/sh").args(["-c", script]).env_clear().env("SCRIPT", script).spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        let missed = (0..200).filter(|_| read_environment(pid).is_ok_and(|read| read.is_empty())).count();
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(missed, 0);
    }

    #[test]
    fn program_without_variables_is_not_waited_for() {
        let output = Command::new("/bin/cat").arg("/proc/self/stat").env_clear().output().unwrap();
        assert!(!may_have_environment(&String::from_utf8(output.stdout).unwrap()));
        assert!(may_have_environment(&std::fs::read_to_string("/proc/self/stat").unwrap()));
    }
}
