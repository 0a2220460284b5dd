//! A transactional store within this process, over any engine.
//!
//! # What it is
//!
//! The smallest server for a [`crate::Client`]: it computes the changes of a request, writes them,
//! and replies. It is meant for tests and for programs without a network.
//!
//! # What it guarantees
//!
//! A request is as atomic and durable as a batch of the engine. After a restart, timestamps
//! continue above all earlier ones.
//!
//! # Limits
//!
//! Requests that write run one at a time, each with its own write to the engine; a server uses
//! [`crate::Latches`] and groups writes. No other code may write to the engine's columns.
//!
//! # How it works
//!
//! ```text
//!   ask   lock `changing` (shared to read, exclusive to write) -> announce -> execute -> engine.write -> reply
//! ```

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use storage::{Batch, Engine};

use crate::client::{AskError, Store};
use crate::{
    Column, ConcurrencyManager, Effects, Error, LastChanges, MvccReader, Oracle, OracleError,
    Request, Ticket, Timestamp,
};

/// Engine key under which the end of the oracle's reserved window is stored. The value is a time in
/// milliseconds since 1970: eight bytes, big-endian.
const WINDOW_KEY: &[u8] = b"owindow";

/// Source of time for transactions.
pub trait Clock {
    /// Returns the milliseconds since 1970.
    fn now_ms(&self) -> u64;

    /// Waits for `ms` milliseconds.
    fn pause(&self, ms: u64);
}

/// A transactional store over an engine, within this process.
pub struct Local<E, C> {
    engine: E,
    clock: C,
    /// Write-locked by each request that changes data, from its first read until its changes are
    /// written.
    changing: RwLock<()>,
    oracle: Mutex<Oracle>,
    /// Remembers the highest read timestamp: asynchronous and one-phase commits must get a higher
    /// timestamp.
    in_flight: Mutex<ConcurrencyManager>,
    last_changes: LastChanges,
}

/// Ticket of every request that changes data: only one such request runs at a time.
const TICKET: Ticket = 0;

impl<E: Engine, C: Clock> Local<E, C> {
    /// Opens a store over the data in `engine`.
    ///
    /// # Errors
    /// [`Error::Storage`]; [`Error::Corrupt`] if the oracle's window is malformed.
    pub fn open(engine: E, clock: C) -> crate::Result<Self> {
        let window_ms = match engine.get(WINDOW_KEY)? {
            None => 0,
            Some(bytes) => decode_window(&bytes)?,
        };

        let mut in_flight = ConcurrencyManager::new();
        // All timestamps issued before the restart lie below the end of the oracle's reserved
        // window.
        in_flight.update_max_ts(Timestamp::new(window_ms, 0));

        Ok(Self {
            engine,
            clock,
            changing: RwLock::new(()),
            oracle: Mutex::new(Oracle::recover(window_ms)),
            in_flight: Mutex::new(in_flight),
            last_changes: LastChanges::default(),
        })
    }

    /// Returns the engine.
    pub const fn engine(&self) -> &E {
        &self.engine
    }

    /// Returns the clock.
    pub const fn clock(&self) -> &C {
        &self.clock
    }

    /// Closes the store and returns its engine.
    pub fn into_engine(self) -> E {
        self.engine
    }

    /// Announces a request and computes its effects. The caller must hold `changing`.
    fn execute<R: Request>(&self, request: &R) -> Result<Effects<R::Reply>, AskError> {
        let mut request = request.clone();
        request
            .announce(TICKET, &mut self.in_flight.lock())
            .map_err(Error::from)?;
        Ok(request.execute(MvccReader::new(&self.engine).with_cache(&self.last_changes))?)
    }

    fn write(&self, changes: &Batch) -> Result<(), AskError> {
        use storage::Error as Cause;
        self.engine.write(changes).map_err(|error| match error {
            Cause::DiskFull { .. }
            | Cause::KeyTooLarge { .. }
            | Cause::ValueTooLarge { .. }
            | Cause::BatchTooLarge { .. } => AskError::Decision(error.into()),
            // The write failed, so it is unknown whether the changes are on disk.
            _ => AskError::Lost,
        })
    }
}

impl<E: Engine, C: Clock> Store for Local<E, C> {
    fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, AskError> {
        if request.keys_to_latch().is_empty() {
            let _reading = self.changing.read();
            return Ok(self.execute(request)?.reply);
        }

        let _changing = self.changing.write();
        let reply = self.execute(request).and_then(|effects| {
            self.write(&effects.changes)?;
            Ok(effects.reply)
        });
        self.in_flight.lock().done(TICKET);
        reply
    }

    fn timestamp(&self) -> Result<Timestamp, AskError> {
        let mut oracle = self.oracle.lock();
        let now_ms = self.clock.now_ms();
        loop {
            match oracle.allocate(now_ms, 1) {
                Ok(issued) => return Ok(issued.first),
                Err(OracleError::NeedsWindow { upto_ms }) => {
                    let mut batch = Batch::new();
                    batch.put(WINDOW_KEY, upto_ms.to_be_bytes().to_vec());
                    self.write(&batch)?;
                    oracle.window_persisted(upto_ms);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn pause(&self, ms: u64) {
        self.clock.pause(ms);
    }
}

/// Decodes the value of [`WINDOW_KEY`].
fn decode_window(bytes: &[u8]) -> crate::Result<u64> {
    let bytes = bytes.try_into().map_err(|_| Error::Corrupt {
        column: Column::Default,
        key: Bytes::from_static(WINDOW_KEY),
        what: "the stored upper limit of the timestamp oracle is not eight bytes long",
    })?;
    Ok(u64::from_be_bytes(bytes))
}
