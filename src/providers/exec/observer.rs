//! The `observe` program of `exec.run`, and what its exit code means.

/// The first word of an `observe` list that holds a status command.
pub(super) const RUNNING: &str = "running";
pub(super) const STOPPED: &str = "stopped";

/// What an `observe` program is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Whether the change was made.
    Done,
    /// Whether a process runs, for a step that starts it.
    Running,
    /// The same, for a step that stops it.
    Stopped,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Observer<'a> {
    pub(super) question: Question,
    pub(super) argv: &'a [String],
}

impl<'a> Observer<'a> {
    pub(super) fn parse(observe: &'a [String]) -> Self {
        match observe.split_first() {
            Some((word, argv)) if word == RUNNING => Self { question: Question::Running, argv },
            Some((word, argv)) if word == STOPPED => Self { question: Question::Stopped, argv },
            _ => Self { question: Question::Done, argv: observe },
        }
    }

    /// Returns whether the change is in effect; `None` if the exit code does not say. A status command has the codes of
    /// an init script, as `systemctl is-active` does. ssh's own failure is 255.
    /// <https://refspecs.linuxfoundation.org/LSB_5.0.0/LSB-Core-generic/LSB-Core-generic/iniscrptact.html>
    pub(super) fn is_in_effect(self, code: i32) -> Option<bool> {
        match (self.question, code) {
            (Question::Done | Question::Running, 0) | (Question::Stopped, 1..=3) => Some(true),
            (Question::Done, 1) | (Question::Running, 1..=3) | (Question::Stopped, 0) => Some(false),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_cannot_be_reached_is_neither_running_nor_stopped() {
        let answers = |first: &str| {
            let observe = [first.to_owned(), "/usr/bin/ssh".to_owned()];
            [0, 1, 3, 4, 255].map(|code| Observer::parse(&observe).is_in_effect(code))
        };
        assert_eq!(answers(RUNNING), [Some(true), Some(false), Some(false), None, None]);
        assert_eq!(answers(STOPPED), [Some(false), Some(true), Some(true), None, None]);
        assert_eq!(answers("/usr/bin/test"), [Some(true), Some(false), None, None, None]);
    }
}
