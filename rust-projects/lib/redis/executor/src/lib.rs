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
//! A request takes effect as a whole or not at all. If it exceeds its [`Budget`], it changes
//! nothing. [`execute`] never writes, so a backend may discard the effects and execute the request
//! again. It uses no thread, and only the clock of the budget, so a simulator can run it.
//!
//! # Limits
//!
//! Isolation and durability are the tasks of the [`Backend`].
//!
//! # How it works
//!
//! ```text
//!   ClientHandler --requests--> Backend::submit
//!        ^                        1. execute(request, view, budget) -> reply, effects
//!        |                        2. commit the effects: engine | Raft log | TiKV transaction
//!        `-------replies--------- 3. return the replies
//! ```
//!
//! A backend knows no command names. If it is the only writer of its data, it calls [`execute`]
//! through an [`Executor`], which also keeps the watched keys and plans expiry and eviction.

mod backend;
mod blocking;
mod budget;
mod codec;
mod execute;
mod handler;
mod pipeline;
mod records;
mod request;
pub mod scripting;
mod serial;
mod servers;
mod watch;

pub use crate::scripting::{Interpreter, RunningScripts};
pub use backend::{Backend, MAX_WAIT, Refusal};
pub use budget::Budget;
pub use codec::{decode_reply, encode_reply};
pub use commands::{Error, Result};
#[cfg(feature = "test-clock")]
pub use execute::TEST_CLOCK;
pub use execute::{Effects, View, execute, warm_up};
pub use handler::ClientHandler;
pub use pipeline::Pipeline;
pub use records::follow_records;
pub use request::{Access, Request};
pub use serial::{EXPIRY_INTERVAL, Executor};
pub use watch::{Version, Watch, Watcher};
