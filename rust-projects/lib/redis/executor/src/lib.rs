//! Executes each Redis request once, and passes its effects to a backend.
//!
//! # What it is
//!
//! The only path from a client's command to the data, in `kvs-server` and in `kvs-node`. A
//! [`Request`] is one command, one script or one transaction. The removal of expired or evicted
//! keys is a request too.
//!
//! # What it guarantees
//!
//! A request is atomic. If it exceeds its [`Budget`], it changes nothing. [`execute`] never writes,
//! so a backend may discard the effects and execute the request again. It uses no thread, and only
//! the clock of the budget, so a simulator can run it.
//!
//! # Limits
//!
//! Isolation and durability are the responsibility of the caller, the *backend*. The crate
//! `resp-server` connects clients to a backend.
//!
//! # How it works
//!
//! ```text
//!   connection ----requests---> backend
//!        ^                        1. execute(request, view, budget) -> reply, effects
//!        |                        2. commit the effects: engine | Raft log | TiKV transaction
//!        `-------replies--------- 3. return the replies
//! ```
//!
//! A backend knows no data commands. If it is the only writer of its data, it calls [`execute`]
//! through an [`Executor`], which also keeps the watched keys and plans expiry and eviction.
//! Read-only requests can run beside it on snapshots, through [`Readers`].

mod blocking;
mod budget;
mod clock;
mod codec;
mod execute;
mod readers;
mod request;
mod reserve;
mod scripting;
mod serial;
mod settings;
mod watch;

pub use blocking::Stage;
pub use budget::Budget;
pub use clock::coarse_time;
pub use codec::{decode_reply, encode_reply};
pub use commands::{Error, Result};
pub use execute::{Effects, View, execute, warm_up};
#[cfg(debug_assertions)]
pub use execute::{TEST_CLOCK, TEST_PANIC_KEY};
pub use readers::{FollowUp, Readers};
pub use request::{Access, Body, Call, Request};
pub use scripting::{Interpreter, NOT_BUSY, RunningScripts, stored_libraries};
pub use serial::{EXPIRY_INTERVAL, Executor, MAX_WAIT};
pub use settings::DataSettings;
pub use watch::{Version, Watch, Watcher};
