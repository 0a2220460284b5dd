//! The error replies for requests without a result.

use raft::Refused;
use redis_replica::Answer;
use resp::Reply;
use resp_server::Refusal;

/// Returns the error reply for a request that was refused, or whose outcome is unknown.
pub(super) fn refusal(answer: &Answer) -> Reply {
    match answer {
        Answer::Refused(Refused::Busy) => Refusal::Busy.to_reply(),
        Answer::Refused(why) => Reply::error(format!("ERR {why}; nothing was done")),
        Answer::NoLeader => Refusal::Unavailable("no leader was found in time".into()).to_reply(),
        _ => Refusal::Unknown("this node has not seen the commit".into()).to_reply(),
    }
}
