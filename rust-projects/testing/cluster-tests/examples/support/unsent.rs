//! Counts how often the published TiKV client reported success for a request that it had not sent.
//!
//! Version 0.4.0 of the client does this if it cannot find the region of the keys. The only sign is
//! a line in the client's log at level debug (from `request/plan.rs`).

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

use log::{LevelFilter, Log, Metadata, Record};

/// The module and text of the log line that the client writes if it does not send a request.
const TARGET: &str = "tikv_client::request::plan";
const WORDS: &str = "single_plan_handler, shards: 0";

static UNSENT: AtomicU64 = AtomicU64::new(0);

struct Listener;

impl Log for Listener {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == TARGET
    }

    fn log(&self, record: &Record<'_>) {
        if self.enabled(record.metadata()) && record.args().to_string() == WORDS {
            UNSENT.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn flush(&self) {}
}

/// Starts to listen to the client's log. Further calls have no effect.
pub(super) fn listen() {
    static LISTENING: Once = Once::new();
    LISTENING.call_once(|| {
        log::set_logger(&Listener).expect("this process has no other logger");
        log::set_max_level(LevelFilter::Debug);
    });
}

/// Returns how often the clients of this process did not send a request.
pub(super) fn count() -> u64 {
    UNSENT.load(Ordering::SeqCst)
}
