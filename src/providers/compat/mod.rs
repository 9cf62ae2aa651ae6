//! Public paths and names of earlier releases, so that programs written against them keep compiling. Do not use them in
//! new code.

#![allow(missing_docs, deprecated, clippy::all, reason = "each item is documented and linted under its present name")]

pub(crate) mod api_calls;
pub mod aws;
pub mod clients;
pub mod halt;
pub mod health_switch;
pub(crate) mod journal;
mod kubernetes;
pub mod layers;
mod methods;
pub(crate) mod probe;
pub(crate) mod scheduler;

/// Declares the former `build` function of a family of actions, which returned its error as a string.
#[doc(hidden)]
#[macro_export]
macro_rules! former_build {
    ($family:ident, $actions:ty) => {
        #[deprecated = "use `ActionConfig::build`"]
        pub fn build(
            action: $actions,
            clients: std::sync::Arc<$crate::sdk::clients::Clients>,
        ) -> Result<Box<dyn $crate::sdk::traits::AnyAction>, String> {
            $crate::ActionConfig::$family(action).build(clients)
        }
    };
}
