//! The actions that need only a connection. Those on a server's files are in `follow`, `reprotect` and `backup`.

pub(crate) mod fence;
pub(crate) mod promote;
pub(crate) mod sql;
pub(crate) mod verify_write;
