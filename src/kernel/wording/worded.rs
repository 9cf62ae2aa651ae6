//! Lets a fact quote one of a module that `wording` cannot import.

use std::fmt;

/// A value that words itself, such as the objection of a guard or the refusal for one of several services.
pub(crate) trait Worded: fmt::Display + fmt::Debug {}

impl<T: fmt::Display + fmt::Debug> Worded for T {}
