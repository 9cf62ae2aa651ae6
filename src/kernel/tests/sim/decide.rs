//! The kernel's pure files on where a service runs, under their own paths. They are private to it, so the model check
//! compiles them a second time.

#![allow(dead_code, reason = "the engine reads more of them than the model check does")]

#[path = "../../decide/placement"]
pub(crate) mod placement {
    mod adoption;
    pub(crate) mod choices;
    pub(crate) mod decision;
    pub(crate) mod offers;
    pub(crate) mod service_state;
    pub(crate) mod situation;
    pub(crate) mod work;
}
