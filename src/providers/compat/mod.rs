//! Public paths and names of earlier releases, so that programs written against them keep compiling. Do not use them in
//! new code.

#![allow(missing_docs, clippy::all, reason = "each item is documented and linted under its present name")]

mod methods;
