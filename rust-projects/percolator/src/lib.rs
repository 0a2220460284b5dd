//! Percolator transactions over a key-value store: multi-version concurrency control (MVCC),
//! client-coordinated two-phase commit (2PC), and the timestamp oracle (TSO).
//!
//! # What it is
//!
//! The server side of transactions, as pure functions. [`Request::execute`] gets a view of the
//! stored data, and returns the reply and the changes to write. There are no threads, clocks,
//! files, sockets or random numbers; the time is an argument.
//!
//! # The paper
//!
//! Daniel Peng and Frank Dabek, *Large-scale Incremental Processing Using Distributed Transactions
//! and Notifications*, OSDI 2010. "Section" and "Figure" refer to this paper. Extensions (lock
//! TTLs, minimum commit timestamps, protected rollbacks, pessimistic locking, async commit and
//! one-phase commit) follow TiKV, so that TiKV's clients work.
//!
//! # What it guarantees
//!
//! Snapshot isolation (section 2.2): a transaction reads the snapshot at its start timestamp, and
//! of two concurrent transactions that write the same key at most one commits, which prevents lost
//! updates. Requests may be duplicated or delayed. Two conditions must hold: between reading the
//! data for a request and applying its changes, no other request changes the same keys
//! ([`Latches`]), and timestamps are strictly increasing ([`Oracle`], section 2.3).
//! `docs/internals/transactions.md` lists everything that a server must do.
//!
//! # Limits
//!
//! Snapshot isolation is weaker than serializability, because it allows *write skew*: two
//! concurrent transactions write different keys, each having read the key that the other writes,
//! and both commit. The crate writes nothing; the caller must write the changes as one atomic
//! batch. Observers and notifications (section 2.4) are not implemented.
//!
//! # How it works
//!
//! ```text
//!   client              store, keys a (primary) and b                          columns of a              columns of b
//!   begin   --> oracle: 10
//!   prewrite a, b --->  no foreign lock, nothing committed after 10            lock: put, by 10          lock: put, by 10, see a
//!   commit  --> oracle: 15
//!   commit a at 15 -->  own lock there: the transaction is committed now       write 15: put, by 10      lock: put, by 10, see a
//!   commit b at 15 -->  (may be lost, or done by a client that meets the lock) write 15: put, by 10      write 15: put, by 10
//! ```
//!
//! The *commit point* is the write that replaces the primary's lock by a write record. *Lock
//! resolution* is lazy: a client that finds a crashed client's lock checks the primary, and then
//! rolls the key forward or back to match it.
//!
//! # Example
//!
//! Two transactions change the same account. The first one to commit wins.
//!
//! ```
//! use std::time::{Duration, UNIX_EPOCH};
//!
//! use percolator::client::{CommitOutcome, Config};
//! use percolator::{Client, Clock, Local};
//! use storage::MemoryEngine;
//!
//! struct WallClock;
//!
//! impl Clock for WallClock {
//!     fn now_ms(&self) -> u64 {
//!         UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
//!     }
//!
//!     fn pause(&self, ms: u64) {
//!         std::thread::sleep(Duration::from_millis(ms));
//!     }
//! }
//!
//! let store = Local::open(MemoryEngine::new(), WallClock)?;
//! let client = Client::new(store, Config::default());
//! let mut first = client.begin()?;
//! let mut second = client.begin()?;
//!
//! first.set("bob", "3");
//! first.set("joe", "9");
//! assert!(first.commit().is_committed());
//!
//! // The second transaction still reads its snapshot, and aborts on a write-write conflict.
//! assert_eq!(second.get(b"bob")?, None);
//! second.set("bob", "100");
//! assert!(matches!(second.commit(), CommitOutcome::Aborted(_)));
//!
//! let mut reader = client.begin()?;
//! assert_eq!(reader.get(b"bob")?, Some("3".into()));
//! assert_eq!(reader.get(b"joe")?, Some("9".into()));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Files to read, in order
//!
//! 1. `tests/scenarios/two_phases.txt`: the changes that each request of a transaction makes.
//! 2. `layout.rs` and `columns.rs`: how values, locks and commit records are stored.
//! 3. `read.rs`, `prewrite.rs` and `commit.rs`: the store's part of the paper's Figure 6.
//! 4. `client/transaction.rs` and `client/commit.rs`: the client's part.
//! 5. `client/locks.rs`, `status.rs` and `rollback.rs`: lock resolution after a client crash.
//! 6. `oracle.rs` and `local.rs`: timestamps, and the smallest complete server.
//!
//! Then read TiKV's extensions: `pessimistic.rs`, `secondaries.rs` and `garbage.rs`.

pub mod client;
mod codec;
mod columns;
mod commit;
mod deadlock;
mod effects;
mod error;
mod garbage;
mod in_flight;
mod last_changes;
mod latches;
mod layout;
mod local;
mod lock;
mod memcomparable;
mod oracle;
mod pessimistic;
mod prewrite;
mod read;
mod request;
mod resolve;
mod rollback;
mod safe_points;
mod secondaries;
mod status;
mod timestamp;
mod waiting;
mod write;

pub use client::Client;
pub use codec::SHORT_VALUE_BYTES;
pub use columns::{Fate, MvccReader};
pub use commit::Commit;
pub use deadlock::{Deadlock, WaitFor, WaitGraph};
pub use effects::Effects;
pub use error::{ConflictReason, Error, Refusal, Result};
pub use garbage::{Collect, Garbage, deletions_per_batch, destroy, garbage};
pub use in_flight::ConcurrencyManager;
pub use last_changes::LastChanges;
pub use latches::{Latches, Ticket};
pub use layout::{Column, decode_key, default_key, lock_key, write_key};
pub use local::{Clock, Local};
pub use lock::{Lock, LockInfo, LockKind};
pub use memcomparable::{decoded as memcomparable_decoded, encoded as memcomparable_key};
pub use oracle::{MAX_BATCH, Oracle, OracleError, Timestamps, WINDOW_MS};
pub use pessimistic::{Acquire, Release};
pub use prewrite::{Intent, Mode, Mutation, Prewrite, Prewritten};
pub use read::{BatchGet, Get, Pair, ReadAt, Scan};
pub use request::Request;
pub use resolve::{Resolve, ResolveRolledBack, ScanLocks, scan_locks};
pub use rollback::Rollback;
pub use safe_points::SafePoints;
pub use secondaries::{CheckSecondaries, Secondaries};
pub use status::{CheckStatus, Heartbeat, RollbackCause, TxnStatus};
pub use timestamp::{LOGICAL_BITS, Timestamp};
pub use waiting::{WaitQueues, Waiter};
pub use write::{Write, WriteKind};
