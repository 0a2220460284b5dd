//! Exchanges the numbers of subscribers with the other nodes, so that PUBLISH counts all of them.

use std::sync::Arc;
use std::time::Duration;

use commands::Database;
use commands::messages::send_command;
use executor::Request;
use redis_replica::Answer;
use resp::Reply;
use resp_server::Clients;
use tokio::time::sleep;

use super::contact::{RETRY_PAUSE, can_read};
use crate::node::cluster_state::Shared;
use crate::node::request_queue::NodeHandle;

/// Pause after a failed report, and between two checks which nodes answer.
const PAUSE: Duration = Duration::from_secs(1);

/// Reports this node's subscribers, and ignores those of failed nodes. Never completes.
pub(super) async fn run(shared: &Shared, inbox: &NodeHandle, clients: &Clients) {
    tokio::join!(
        send_reports(shared, inbox, clients),
        follow_members(shared, inbox, clients)
    );
}

async fn send_reports(shared: &Shared, inbox: &NodeHandle, clients: &Clients) {
    // Only a node that has caught up knows its id and the members.
    while !can_read(inbox).await {
        sleep(RETRY_PAUSE).await;
    }
    let own_node = shared.read().identity.node;
    clients.start_census(own_node);

    loop {
        let mut report = clients.next_census_report().await;
        let messages = std::mem::take(&mut report.messages);

        // A node that joins later asks for all numbers.
        let is_needed = !messages.is_empty() && shared.has_peers();
        if is_needed && !publish(messages, inbox).await {
            drop(report);
            clients.restart_census();
            sleep(PAUSE).await;
        }
    }
}

/// Commits encoded messages. Returns false if they may be lost.
async fn publish(messages: Vec<u8>, inbox: &NodeHandle) -> bool {
    let request = Request::command(Database::default(), send_command(messages));
    let request = request.expect("internal commands are valid");

    let answer = inbox
        .write_internal(redis_replica::encode(&[request]))
        .await;
    matches!(answer, Answer::Replies(replies) if replies == [Reply::OK])
}

async fn follow_members(shared: &Shared, inbox: &NodeHandle, clients: &Clients) {
    loop {
        sleep(PAUSE).await;

        if let Some(report) = inbox.report().await {
            let registry = Arc::clone(&shared.read().registry);
            clients.set_live_nodes(|node| {
                !registry.is_removed(node) && !report.silent_members.contains(&node)
            });
        }
    }
}
