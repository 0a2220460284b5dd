//! Sends clients away from a node that is cut off from the majority.
//!
//! Client libraries look for another node only when their connection breaks. After an error reply,
//! they keep the connection, and subscribers and blocked workers would not even get an error.

use std::time::Duration;

use redis_replica::Answer;
use resp_server::{Client, Clients};
use tokio::time::{sleep, timeout};

use crate::node::cluster_state::Shared;
use crate::node::request_queue::NodeHandle;

/// Time without a leader after which a node counts as cut off, in election timeouts. It covers an
/// election that needs a second round.
const GRACE_TIMEOUTS: u32 = 6;
/// Minimum of that time. It is shorter than the timeout of a request, so a waiting client sees a
/// closed connection, after which libraries repeat the request, and not an error.
const MIN_GRACE: Duration = Duration::from_secs(3);
/// Time between two test reads.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of failed test reads in a row after which a node counts as behind. A single one also
/// fails if the process was paused.
const MAX_FAILED_PROBES: u32 = 2;
/// Pause after a test read that has failed while the node is cut off.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Closes the connections of clients whenever this node loses contact with the majority. Never
/// completes.
pub(super) async fn watch_contact(
    shared: &Shared,
    inbox: &NodeHandle,
    clients: &Clients,
    election_timeout: Duration,
) {
    let grace = MIN_GRACE.max(election_timeout * GRACE_TIMEOUTS);
    loop {
        // The clients of a single node have no other node to go to.
        while !can_read(inbox).await {
            shared.set_cut_off(shared.has_peers());
            if shared.has_peers() {
                // A client that accepts stale reads can begin to wait for changes at any time.
                clients.close_where(Client::waits_for_changes);
            }
            sleep(RETRY_PAUSE).await;
        }
        shared.set_cut_off(false);

        tokio::select! {
            () = until_leaderless(shared, grace) => {}
            () = until_leader_is_silent(inbox, clients) => {}
        }

        if shared.has_peers() {
            shared.set_cut_off(true);
            let connections = clients.close_where(Client::needs_leader);
            tracing::warn!(
                connections,
                "this node has no contact with a leader, and has closed the connections of its clients: check the network and the other nodes"
            );
        }
    }
}

/// Returns true if the node has caught up with the leader in time.
pub(super) async fn can_read(inbox: &NodeHandle) -> bool {
    matches!(inbox.catch_up().await, Answer::Replies(_))
}

/// Waits until the node has known no leader for the time `grace`.
async fn until_leaderless(shared: &Shared, grace: Duration) {
    loop {
        shared.until(|it| it.leadership.leader.is_none()).await;

        let elected = shared.until(|it| it.leadership.leader.is_some());
        if timeout(grace, elected).await.is_err() {
            return;
        }
    }
}

/// Waits until reads keep failing because the leader does not answer. This notices a follower that
/// hears its leader but cannot reach it, and a learner, which never forgets its leader.
///
/// If the leader does answer, the node is behind, for example because its disk is full. Commands
/// then get an error, so it closes only the connections that wait for changes.
async fn until_leader_is_silent(inbox: &NodeHandle, clients: &Clients) {
    let mut failures = 0;
    loop {
        sleep(PROBE_INTERVAL).await;

        // The watchdog has already closed the connections of a stuck node.
        if can_read(inbox).await || inbox.is_stuck() {
            failures = 0;
            continue;
        }
        failures += 1;
        if failures < MAX_FAILED_PROBES {
            continue;
        }

        if let Some(report) = inbox.report().await
            && let Some(leader) = report.status.leader
            && report.silent_members.contains(&leader)
        {
            return;
        }

        let connections = clients.close_where(Client::waits_for_changes);
        if connections > 0 {
            tracing::warn!(
                connections,
                "this node is behind its leader, and has closed the connections that wait for changes: check its disk and network"
            );
        }
    }
}
