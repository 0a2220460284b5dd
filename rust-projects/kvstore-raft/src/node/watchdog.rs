//! Sends clients to other nodes while the node's thread is stuck, for example in a system call on a
//! disk that hangs.
//!
//! The other nodes elect a new leader by themselves. But the services of this node would keep
//! naming the old one, and clients without a timeout would wait for ever.
//!
//! If a file operation hangs on another thread, such as that of the scripts, the node transfers its
//! leadership as for a slow disk.

use std::time::{Duration, Instant};

use super::cluster_state::Shared;
use super::request_queue::NodeHandle;

/// Time between two checks. A running thread looks at its queue more often.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Shortest pause of the thread that counts as stuck, however short the election timeout is.
const MIN_PAUSE: Duration = Duration::from_secs(5);

/// Watches the node's thread. Never completes.
pub(super) async fn watch_thread(shared: Shared, inbox: NodeHandle, election_timeout: Duration) {
    let max_pause = MIN_PAUSE.max(election_timeout * raft::MAX_BUSY_TIMEOUTS);
    let mut turn = inbox.turn();
    let mut pause = Duration::ZERO;
    let mut is_stuck = false;
    let mut hang = Duration::ZERO;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;

        // A very large entry may take longer. The short delays that a script announces excuse
        // nothing, because the script may be waiting for a disk that hangs.
        if !is_stuck && inbox.remaining_delay() > max_pause {
            continue;
        }

        hang = if inbox.disk_speeds().has_old_operation() {
            hang + CHECK_INTERVAL
        } else {
            Duration::ZERO
        };
        if hang >= max_pause {
            inbox.disk_speeds().record_hang(Instant::now());
        }

        let previous = std::mem::replace(&mut turn, inbox.turn());
        // The clients of a single node have no other node to go to.
        let has_peers = shared.has_peers();
        // Add up the checks instead of reading the clock, so that a pause of the whole process does
        // not count.
        pause = if turn == previous && has_peers && inbox.has_started() {
            pause + CHECK_INTERVAL
        } else {
            Duration::ZERO
        };

        if is_stuck == (pause >= max_pause) {
            continue;
        }
        is_stuck = !is_stuck;
        shared.hide_leader(is_stuck);
        inbox.set_stuck(is_stuck);
        if is_stuck {
            tracing::warn!(
                seconds = pause.as_secs(),
                "this node has stopped processing requests, and refuses clients until it continues: check its disk"
            );
        } else {
            tracing::info!("this node processes requests again");
        }
    }
}
