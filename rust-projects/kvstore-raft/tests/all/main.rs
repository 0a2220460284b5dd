//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod access;
mod addresses;
mod client_tls;
mod cluster;
mod connections;
mod cut_off;
mod first_contact;
mod logs;
mod memory;
mod operating;
mod pipelines;
mod readme;
mod rollback;
mod scripts;
mod slow_disk;
mod snapshots;
mod status_page;
mod support;
mod tls;
mod waiting;
mod watch;
