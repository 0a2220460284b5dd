//! SCRIPT KILL. It cannot go through the log, because all writes wait for the script.

use std::time::Duration;

use proto::peer as pb;
use proto::peer::peer_client::PeerClient;
use resp::Reply;
use resp_server::Refusal;

use crate::node::cluster_state::Shared;
use crate::node::request_queue::NodeHandle;

/// Time for which a follower waits for the leader's answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Kills the oldest script on this node, or else on the leader. Returns false if none runs. The
/// error is the reply for the client.
pub(super) async fn kill_script(shared: &Shared, inbox: &NodeHandle) -> Result<bool, Reply> {
    if inbox.running_scripts().kill_oldest() {
        return Ok(true);
    }

    let (channel, request) = {
        let view = shared.read();
        let leader = view.leadership.leader;
        if leader == Some(view.identity.node) {
            return Ok(false);
        }

        let address = leader.and_then(|leader| view.addresses(&view.registry).remove(&leader));
        let channel = address.and_then(|address| view.authenticator.channel(&address).ok());
        let request = pb::KillScriptRequest {
            cluster: view.cluster.clone(),
            from: view.identity.node,
        };
        (channel, request)
    };
    let Some(channel) = channel else {
        return Err(Refusal::Unavailable("this node knows no leader".into()).to_reply());
    };

    let mut leader = PeerClient::new(channel);
    match tokio::time::timeout(TIMEOUT, leader.kill_script(request)).await {
        Ok(Ok(reply)) => Ok(reply.get_ref().has_killed),
        Ok(Err(_)) | Err(_) => Err(Reply::error(
            "ERR the leader does not answer: try again, or send this command to the leader",
        )),
    }
}
