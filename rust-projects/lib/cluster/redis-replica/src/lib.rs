//! Redis commands on a [`replica::Replica`].
//!
//! # What it is
//!
//! [`RedisReplica`] joins two independent crates: `executor` turns a request into effects, and
//! `replica` commits effects. Like them, it is sans-I/O, so `kvs-node` and the simulator run the
//! same code.
//!
//! # What it guarantees
//!
//! A request takes effect atomically and at most once. Reads are linearizable unless the client
//! accepts stale reads. Scripts and other long requests never run on the thread that runs Raft.
//!
//! # Limits
//!
//! A request can write at most [`MAX_EFFECT_BYTES`]. A slow script that may write delays all
//! writes. Only the leader knows the watched keys, so a leader change aborts watched transactions.
//!
//! # How it works
//!
//! ```text
//!   write --encode--> leader: Job --short--> this thread ----.
//!                              '----slow---> Task::run ------+--> effects --> log --> replies
//!
//!   read --> Readable --short--> this thread --.
//!               |-----script---> a shared Task +
//!               '-------long---> its own Task -+--> replies, or a barrier if a key has just expired
//! ```

mod reads;
mod server;
mod snapshot;
mod writes;

pub use reads::attested_value;
pub use server::{Answer, Finished, RedisReplica, Task, Work};
pub use writes::{MAX_EFFECT_BYTES, Removed, encode, write_budget};
