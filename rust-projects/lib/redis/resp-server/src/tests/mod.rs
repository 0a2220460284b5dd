//! Tests of the whole path of a command, with a backend in memory.

mod budget;
mod bursts;
mod full_disk;
mod memory;
mod scenarios;
mod script;
mod session;
mod sockets;
mod support;
