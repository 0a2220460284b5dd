//! Decides when a stopping server closes a connection.
//!
//! Each executed request still gets its reply, so a client can resend the others. Many clients
//! never resend a request, but check a pooled connection before they use it. So a connection closes
//! when no request is likely to be under way: together with the reply that ends an exchange, or
//! after a silence.
//!
//! A connection works in *passes*: it executes the requests that have arrived, and then sends their
//! replies. [`Drain::decide`] runs between these two steps.

use std::time::{Duration, Instant};

use tokio::sync::SetOnce;

/// Silence after which a connection closes.
const SILENCE: Duration = Duration::from_millis(500);
/// Time for which the last reply is held back, in case the pipeline goes on. Libraries such as
/// redis-rb write a pipeline one command at a time, and do not resend it after its first reply.
const PIPELINE_GAP: Duration = Duration::from_millis(50);
/// Time after the stop from which the server no longer waits for the end of an exchange. A client
/// that never pauses must not keep it from stopping.
const GRACE: Duration = Duration::from_secs(2);
/// The commands with which a client prepares or checks a connection, right before it uses it.
const PREPARATIONS: [&str; 8] = [
    "AUTH", "CLIENT", "HELLO", "INFO", "PING", "ROLE", "SCRIPT", "SELECT",
];

/// The state of the exchange with a client, after a pass has executed its requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Exchange {
    /// True if the pass has replies to send.
    pub(crate) has_replies: bool,
    /// True if a request has arrived, at least in part, but has no reply yet.
    pub(crate) has_unanswered: bool,
    /// True after MULTI or WATCH, until the transaction ends.
    pub(crate) is_in_transaction: bool,
    /// The name of the client's latest command.
    pub(crate) last_command: Option<&'static str>,
}

impl Exchange {
    /// Returns true if the client will probably return the connection to its pool next.
    fn ends(self) -> bool {
        let is_prepared = self
            .last_command
            .is_some_and(|name| PREPARATIONS.contains(&name));
        self.has_replies && !self.has_unanswered && !self.is_in_transaction && !is_prepared
    }
}

/// The action that a connection takes on its pending replies while the server drains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Send them, and keep the connection open.
    Continue,
    /// Hold them back for this long. Continue if the client sends more, and otherwise close.
    WaitForMore(Duration),
    /// Send them together with the end of the stream.
    Close,
}

/// The progress of one connection towards its end.
#[derive(Debug, Default)]
pub(crate) struct Drain {
    is_last_pass: bool,
}

impl Drain {
    /// Begins a pass, `since_stop` after the server was told to stop.
    pub(crate) fn begin_pass(&mut self, since_stop: Duration) {
        self.is_last_pass |= since_stop > GRACE;
    }

    /// Records that [`silence`] has completed, so that a further pass is the last one.
    pub(crate) fn notice_silence(&mut self) {
        self.is_last_pass = true;
    }

    /// Ends a pass, `since_stop` after the server was told to stop.
    pub(crate) fn decide(&self, since_stop: Duration, exchange: Exchange) -> Decision {
        if self.is_last_pass {
            Decision::Close
        } else if !exchange.ends() {
            Decision::Continue
        } else if since_stop <= GRACE / 2 {
            Decision::WaitForMore(PIPELINE_GAP)
        } else {
            // A multiplexed connection may never pause. It still needs time to end an exchange.
            Decision::Close
        }
    }
}

/// Waits until [`SILENCE`] has passed since both `last_active` and the time in `stop`.
pub(crate) async fn silence(stop: &SetOnce<Instant>, last_active: Instant) {
    let stopped = *stop.wait().await;
    tokio::time::sleep_until((stopped.max(last_active) + SILENCE).into()).await;
}

#[cfg(test)]
mod tests {
    use super::Decision::{Close, Continue, WaitForMore};
    use super::*;

    const ENDED: Exchange = Exchange {
        has_replies: true,
        has_unanswered: false,
        is_in_transaction: false,
        last_command: Some("GET"),
    };

    fn changed(change: fn(&mut Exchange)) -> Exchange {
        let mut exchange = ENDED;
        change(&mut exchange);
        exchange
    }

    #[test]
    fn connection_closes_at_the_end_of_an_exchange_or_after_the_grace_period() {
        let blocked = changed(|it| it.has_replies = false);
        let pipelined = changed(|it| it.has_unanswered = true);
        let watching = changed(|it| it.is_in_transaction = true);
        let checked = changed(|it| it.last_command = Some("PING"));

        for (began_ms, ended_ms, exchange, expected) in [
            (0, 0, ENDED, WaitForMore(PIPELINE_GAP)),
            (0, 1000, ENDED, WaitForMore(PIPELINE_GAP)),
            (0, 1001, ENDED, Close),
            (0, 0, blocked, Continue),
            (0, 0, pipelined, Continue),
            (0, 0, checked, Continue),
            (2000, 2000, watching, Continue),
            (2001, 2001, watching, Close),
            // The requests that have arrived during a slow pass get another one.
            (0, 9000, pipelined, Continue),
        ] {
            let mut drain = Drain::default();
            drain.begin_pass(Duration::from_millis(began_ms));
            let decision = drain.decide(Duration::from_millis(ended_ms), exchange);
            assert_eq!(decision, expected, "{began_ms}..{ended_ms}: {exchange:?}");
        }
    }

    #[test]
    fn blocked_client_gets_one_more_pass_after_a_silence() {
        let mut drain = Drain::default();
        drain.notice_silence();
        drain.begin_pass(SILENCE);
        let blocked = changed(|it| it.has_unanswered = true);
        assert_eq!(drain.decide(SILENCE, blocked), Close);
    }
}
