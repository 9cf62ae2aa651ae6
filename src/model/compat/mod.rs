//! Public types, paths and names of earlier releases, so that programs written against them keep compiling. Do not use
//! them in new code.

#![allow(deprecated, clippy::all, reason = "each item is linted under its present name")]

pub(crate) mod facts;
mod methods;
pub(crate) mod observation;
pub(crate) mod paths;
mod records;
mod renamed;
pub(crate) mod sizing;
