//! A declared service on each database system, under writes: its active region is lost again and again, or it is
//! switched over. `fleet::two_way::campaign` is the referee.

mod cloudnativepg;
mod every_part;
mod mysql;
mod pairs;
mod patroni;
pub mod protection;
mod sentinel;
mod twin;

const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");
