//! The running node: a thread that owns the replica and its log, and the connections to other
//! nodes.

mod announcements;
mod arrivals;
pub(crate) mod cluster_state;
mod events;
mod gathered;
mod keep_alive;
mod log_syncs;
pub(crate) mod peers;
pub(crate) mod quota;
pub(crate) mod request_queue;
pub(crate) mod signer;
pub(crate) mod signing_key;
mod slow_disk;
pub(crate) mod snapshots;
pub(crate) mod supervisor;
pub(crate) mod thread;
mod timed_files;
mod watchdog;
mod workers;
