//! The ways in which a request can fail, and the pauses before it is repeated.

use std::time::Duration;

use proto::tikv::{errorpb, pdpb as pd};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status};

/// Time limit for the first attempt of a request. A node that hangs is given up after this time.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LAST_PAUSE: Duration = Duration::from_millis(128);
/// The shortest pause for a store that is overloaded.
const MIN_BUSY_PAUSE: Duration = Duration::from_millis(250);
const MAX_BUSY_PAUSE: Duration = Duration::from_secs(5);

pub(crate) type Attempt<T> = Result<T, Failure>;

/// The reason why one attempt of a request has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// Another attempt may succeed. This one may still take effect.
    #[error("{0}")]
    Temporary(String),
    /// The region is changing, and the request had no effect.
    #[error("{0}")]
    Moved(String),
    /// The store is overloaded, and the request had no effect. Has the pause that the store asks
    /// for.
    #[error("{0}")]
    Busy(String, Duration),
    /// The caller must ask for less.
    #[error("the reply of the cluster is too long")]
    TooLong,
    #[error("{0}")]
    Permanent(String),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        // TiKV often leaves the message empty.
        let message = match (status.message(), status.code()) {
            ("", Code::Unimplemented) => {
                "the server does not know this request: pass the address of the placement driver (usually port 2379), not of a store"
            }
            ("", code) => code.description(),
            (message, _) => message,
        };
        let message = message.to_owned();

        match status.code() {
            Code::OutOfRange => Self::TooLong,
            Code::InvalidArgument
            | Code::PermissionDenied
            | Code::Unimplemented
            | Code::Unauthenticated => Self::Permanent(message),
            _ => Self::Temporary(message),
        }
    }
}

impl From<&errorpb::Error> for Failure {
    fn from(error: &errorpb::Error) -> Self {
        let text = describe(name_of(error), &error.message);
        if error.disk_full.is_some() || error.raft_entry_too_large.is_some() {
            Self::Permanent(text)
        } else if let Some(busy) = &error.server_is_busy {
            Self::Busy(text, Duration::from_millis(busy.backoff_ms))
        } else if error.epoch_not_match.is_some() {
            Self::Moved(text)
        } else {
            // This includes `region_not_found`: a replica that is being removed also sends it for
            // the writes that it has already proposed.
            Self::Temporary(text)
        }
    }
}

fn name_of(error: &errorpb::Error) -> &'static str {
    macro_rules! first_of {
        ($($field:ident)*) => {
            $(if error.$field.is_some() {
                return stringify!($field);
            })*
        };
    }
    first_of!(not_leader region_not_found key_not_in_region epoch_not_match server_is_busy
        stale_command store_not_match raft_entry_too_large max_timestamp_not_synced
        read_index_not_ready proposal_in_merging_mode disk_full undetermined_result);
    "region error"
}

/// Joins the name of an error and its message, which TiKV often leaves empty.
fn describe(name: &str, message: &str) -> String {
    if message.is_empty() {
        name.to_owned()
    } else {
        format!("{name}: {message}")
    }
}

/// Fails if a reply of the placement driver has an error in its header.
pub(crate) fn check_header(header: Option<&pd::ResponseHeader>) -> Attempt<()> {
    let error = header.and_then(|header| header.error.as_ref());
    let Some(error) = error.filter(|error| **error != pd::Error::default()) else {
        return Ok(());
    };

    let name = error
        .r#type()
        .as_str_name()
        .trim_start_matches("ERROR_TYPE_");
    Err(Failure::Temporary(describe(name, &error.message)))
}

/// Runs `attempt`, and fails if it has not finished at `until`.
pub(crate) async fn within<T>(
    until: Instant,
    attempt: impl Future<Output = Attempt<T>>,
) -> Attempt<T> {
    let answer = timeout_at(until, attempt).await;
    answer.unwrap_or_else(|_| Err(Failure::Temporary("no reply before the time limit".into())))
}

/// The pauses between the attempts of one operation. They are random, so that clients in conflict
/// do not meet again, and they grow.
#[derive(Default)]
pub(crate) struct Backoff {
    limit: Duration,
    /// Sum of the pauses after failures.
    total: Duration,
}

impl Backoff {
    /// Returns the pause after a conflict; `None` if it would not end before `until`.
    pub(crate) fn next(&mut self, until: Instant) -> Option<Duration> {
        let pause = self.short_pause();
        (Instant::now() + pause < until).then_some(pause)
    }

    fn short_pause(&mut self) -> Duration {
        self.limit = (self.limit * 2).clamp(FIRST_PAUSE, LAST_PAUSE);
        self.limit.mul_f64(rand::random())
    }

    /// Returns the pause after a failure; `None` if another attempt would fail too.
    fn after(&mut self, failure: &Failure) -> Option<Duration> {
        let pause = match failure {
            Failure::TooLong | Failure::Permanent(_) => return None,
            // In a long outage, the pause grows with the time that was already spent waiting.
            Failure::Temporary(_) | Failure::Moved(_) => self.short_pause().max(self.total / 16),
            Failure::Busy(_, asked) => {
                let pause = self.total.max(*asked).clamp(MIN_BUSY_PAUSE, MAX_BUSY_PAUSE);
                pause.mul_f64(rand::random_range(1.0..1.5))
            }
        };
        self.total += pause;
        Some(pause)
    }

    /// Pauses after a failure. Returns false if there is no time or no hope for another attempt.
    pub(crate) async fn wait_after(&mut self, failure: &Failure, until: Instant) -> bool {
        match self.after(failure) {
            Some(pause) if Instant::now() + pause < until => {
                sleep(pause).await;
                true
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_without_a_message_is_explained() {
        let text = |code| Failure::from(Status::new(code, "")).to_string();
        assert!(text(Code::Unimplemented).contains("placement driver"));
        assert_ne!(text(Code::PermissionDenied), "");
    }

    #[test]
    fn busy_store_gets_few_requests() {
        let busy = |seconds| Failure::Busy(String::new(), Duration::from_secs(seconds));
        let mut backoff = Backoff::default();
        let total: Duration = (0..8).filter_map(|_| backoff.after(&busy(0))).sum();
        assert!(total > Duration::from_secs(15), "{total:?}");
        assert!(Backoff::default().after(&busy(3)) >= Some(Duration::from_secs(3)));
    }
}
