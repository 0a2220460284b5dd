//! Records which requests were applied, so that a retry is not executed again (Raft paper, section
//! 8; thesis, 6.3).
//!
//! A session begins with each start of a server. For each server, only the latest session is kept.
//! It contains the numbers of the applied requests: all up to `low`, and those in `above`, because
//! requests of one server may overtake each other.
//!
//! ```text
//!    1 2 3 4 5 6 7 8 9      low = 4, above = {6, 9}
//!    x x x x . x . . x      request 5 may still arrive; if request 4 arrives again, it is not applied
//! ```

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;
use serde::{Deserialize, Serialize};

use crate::format::request::RequestId;

/// Maximum number of unanswered requests of one server. It limits the size of a session.
pub const WINDOW: u64 = 4096;

/// The applied requests since the latest start of one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Session {
    boot: u64,
    low: u64,
    above: BTreeSet<u64>,
}

/// The applied requests of each server since its latest start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sessions(BTreeMap<NodeId, Session>);

impl Sessions {
    /// Returns true if a request must not be executed: it is recorded, or its server no longer
    /// waits for it.
    pub(crate) fn contains(&self, origin: &RequestId) -> bool {
        self.0.get(&origin.node).is_some_and(|session| {
            origin.boot < session.boot
                || (origin.boot == session.boot && session.holds(origin.sequence))
        })
    }

    /// Records a request. Returns false if the sessions already contain it.
    pub(crate) fn insert(&mut self, origin: &RequestId) -> bool {
        if self.contains(origin) {
            return false;
        }

        let session = self.0.entry(origin.node).or_default();
        if origin.boot > session.boot {
            *session = Session {
                boot: origin.boot,
                ..Session::default()
            };
        }
        session.above.insert(origin.sequence);

        // Raise `low` as far as possible, so that `above` stays small.
        session.low = session.low.max(origin.oldest.saturating_sub(1));
        while let Some(next) = session.low.checked_add(1)
            && session.above.remove(&next)
        {
            session.low = next;
        }
        session
            .above
            .extract_if(..=session.low, |_| true)
            .for_each(drop);
        true
    }

    /// Returns whether a request was applied. `node` is the server that received the request,
    /// `boot` is the number of times that it had started, and `sequence` is the number of the
    /// request since that start. Returns false if the server has restarted since then and a newer
    /// request was applied.
    pub(crate) fn was_applied(&self, node: NodeId, boot: u64, sequence: u64) -> bool {
        let session = self.0.get(&node).filter(|session| session.boot == boot);
        session.is_some_and(|session| session.holds(sequence))
    }

    /// Returns the `boot` and the `sequence` of the latest applied request of server `node`.
    pub(crate) fn latest(&self, node: NodeId) -> Option<(u64, u64)> {
        self.0.get(&node).map(Session::latest)
    }

    /// Returns whether these sessions can result from `earlier` by applying further requests.
    pub(crate) fn follow(&self, earlier: &Self) -> bool {
        let mut sessions = earlier.0.iter();
        sessions.all(|(&node, session)| self.latest(node) >= Some(session.latest()))
    }
}

impl Session {
    fn latest(&self) -> (u64, u64) {
        (self.boot, self.above.last().copied().unwrap_or(self.low))
    }

    fn holds(&self, sequence: u64) -> bool {
        sequence <= self.low || self.above.contains(&sequence)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::format::codec;

    fn origin(boot: u64, sequence: u64, oldest: u64) -> RequestId {
        RequestId {
            node: 1,
            boot,
            sequence,
            oldest,
        }
    }

    #[test]
    fn request_from_before_a_server_restart_is_not_applied() {
        let mut sessions = Sessions::default();
        assert!(sessions.insert(&origin(2, 1, 1)));
        assert!(!sessions.insert(&origin(1, 7, 1)));
        assert!(
            sessions.insert(&origin(3, 1, 1)),
            "after a new start, requests must be counted from 1 again"
        );
    }

    #[test]
    fn largest_sequence_number_is_applied_once() {
        let mut sessions = Sessions::default();
        let last = origin(1, u64::MAX, u64::MAX);
        assert!(sessions.insert(&last));
        assert!(!sessions.insert(&last));
    }

    proptest! {
        #[test]
        fn requests_that_arrive_in_any_order_are_applied_once(order in prop::collection::vec(1..40_u64, 0..120)) {
            let mut sessions = Sessions::default();
            let mut seen = BTreeSet::new();
            for sequence in order {
                prop_assert_eq!(sessions.insert(&origin(1, sequence, 1)), seen.insert(sequence));
                prop_assert!(sessions.was_applied(1, 1, sequence));
                prop_assert!(!sessions.was_applied(1, 2, sequence));
            }
            prop_assert_eq!(codec::decode(&codec::encode(&sessions)), Ok(sessions));
        }
    }

    #[test]
    fn late_retry_of_an_answered_request_is_not_applied() {
        let mut sessions = Sessions::default();
        for sequence in (2..100).step_by(2) {
            assert!(sessions.insert(&origin(1, sequence, 1)));
        }
        assert!(sessions.insert(&origin(1, 100, 90)));
        assert_eq!(sessions.0[&1].low, 90, "89 was answered, 90 applied");
        assert!(sessions.0[&1].above.len() <= 6);
        assert!(
            !sessions.insert(&origin(1, 3, 1)),
            "request 3 was already answered, so a late retry must not be applied"
        );
    }
}
