//! The end of a transaction: EXEC, DISCARD, and refused commands.

use bytes::Bytes;
use resp::Reply;

use super::{Admitted, Session};
use crate::state::Transaction;

impl Session {
    /// Notes that a WATCH has failed, so that the next EXEC aborts. A client that pipelines its
    /// transaction must not run it unguarded.
    pub(crate) fn fail_watch(&mut self) {
        self.has_failed_watch = true;
    }

    pub(super) fn unwatch(&mut self, reply: Reply) -> Admitted<'static> {
        self.has_failed_watch = false;
        Admitted::Unwatch(reply)
    }

    pub(super) fn discard(&mut self) -> Admitted<'static> {
        match self.transaction.take() {
            None => Admitted::Reply(Reply::error("ERR DISCARD without MULTI")),
            Some(_) => self.unwatch(Reply::OK),
        }
    }

    /// Ends the transaction for EXEC. Returns the queued requests, or an error reply if one of them
    /// was refused.
    pub(super) fn take_transaction(&mut self) -> Admitted<'static> {
        match self.transaction.take() {
            None => Admitted::Reply(Reply::error("ERR EXEC without MULTI")),
            Some(Transaction {
                unreported_error: Some(error),
                ..
            }) => self.abort_exec(&error),
            Some(transaction) if transaction.has_failed => self.unwatch(Reply::error(
                "EXECABORT Transaction discarded because of previous errors.",
            )),
            Some(_) if self.has_failed_watch => self.unwatch(Reply::NullArray),
            Some(transaction) => Admitted::Exec(transaction.requests),
        }
    }

    /// Refuses the request `args` with the error `reply`, before its execution. Ends the
    /// transaction if the request was EXEC, otherwise marks the transaction or the WATCH as failed.
    pub(super) fn reject(&mut self, args: &[Bytes], reply: Reply) -> Admitted<'static> {
        let is_exec = |name: &Bytes| name.eq_ignore_ascii_case(b"EXEC");
        if !args.first().is_some_and(is_exec) {
            if let Some(transaction) = &mut self.transaction {
                transaction.fail();
            } else if matches!(args, [name, _, ..] if name.eq_ignore_ascii_case(b"WATCH")) {
                self.fail_watch();
            }
            return Admitted::Reply(reply);
        }

        self.abort_exec(&reply)
    }

    /// Ends the transaction, and gives EXEC the `error` as the reason.
    fn abort_exec<'a>(&mut self, error: &Reply) -> Admitted<'a> {
        self.transaction = None;
        let reason = match error {
            Reply::Error(message) => message.strip_prefix("ERR ").unwrap_or(message),
            _ => "",
        };
        self.unwatch(Reply::error(format!(
            "EXECABORT Transaction discarded because of: {reason}"
        )))
    }
}
