//! The policy for clients that together exceed their memory budget. It has no lock and no clock.
//!
//! Clients that have not authenticated, or have been behind with reading for [`PATIENCE`], are
//! *evicted* until the others fit. Much of the remaining excess *drains* by itself: replies and
//! messages for prompt clients. The server waits for that in a *pause*, in which it executes
//! only requests with small replies. Only if the other memory exceeds the budget too are further
//! clients evicted.

use std::time::Duration;

/// The time for which the server waits for a client that has not read all its output.
pub(super) const PATIENCE: Duration = Duration::from_secs(1);
/// Messages from other nodes arrive during a pause too. They do not count as draining once the
/// memory is this multiple of the budget.
pub(super) const MAX_OVERSHOOT: usize = 2;

/// A client that holds memory. All sizes are in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Holder {
    pub(super) id: u64,
    /// Commands that are not executed yet, which an error reply frees.
    pub(super) unexecuted: usize,
    /// Replies that are not sent yet, and the spare room of their buffer.
    pub(super) replies: usize,
    /// Messages that are not sent yet. Other clients may share them.
    pub(super) backlog: usize,
    /// All other memory, such as that of a blocking command.
    pub(super) other: usize,
    pub(super) activity: Activity,
    /// The time since the client last had no unread output.
    pub(super) behind: Duration,
    pub(super) is_slow_sender: bool,
    pub(super) is_authenticated: bool,
    /// True after `CLIENT NO-EVICT`. The client is then evicted last.
    pub(super) is_protected: bool,
}

/// What a connection does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Activity {
    /// It receives requests, or sends replies.
    #[default]
    Serving,
    /// It waits for the backend, so it sends nothing while the server pauses.
    Submitted,
    /// The backend has computed its replies, but has not handed them over.
    Answered,
    Closing,
}

/// The eviction of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Eviction {
    /// It gets an error for the commands that are not executed, which frees them at once.
    Refuse,
    Close,
}

/// The answer to an exceeded budget.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) evicted: Vec<(u64, Eviction)>,
    pub(super) pauses: bool,
}

impl Holder {
    fn bytes(&self) -> usize {
        self.unexecuted + self.replies + self.backlog + self.other
    }

    fn is_at_fault(&self) -> bool {
        !self.is_authenticated || self.behind > PATIENCE
    }

    /// Returns the memory that will soon be free even if the server pauses.
    fn draining(&self, is_overshot: bool) -> usize {
        match self.activity {
            Activity::Closing => self.bytes(),
            Activity::Submitted => 0,
            _ if self.is_at_fault() => 0,
            _ if is_overshot => self.replies,
            _ => self.replies + self.backlog,
        }
    }

    /// Returns the eviction that frees the client's other memory, and that memory.
    fn eviction(&self, is_overshot: bool) -> Option<(Eviction, usize)> {
        let lasting = match self.activity {
            Activity::Closing => 0,
            Activity::Serving => self.bytes() - self.draining(is_overshot),
            // A request frees its own memory, and its client must learn the outcome.
            _ if is_overshot || self.behind > PATIENCE => self.backlog,
            Activity::Submitted | Activity::Answered => 0,
        };

        let can_refuse = self.is_authenticated && self.activity == Activity::Serving;
        match lasting {
            0 => None,
            _ if can_refuse && self.unexecuted > lasting / 2 => {
                Some((Eviction::Refuse, self.unexecuted))
            }
            _ => Some((Eviction::Close, lasting)),
        }
    }
}

/// Returns the memory at which a pause that begins at `total` also holds small requests. They can
/// publish messages, or have large replies on another node.
pub(super) fn pause_limit(total: usize, max: usize) -> usize {
    (total + max / 2).min(MAX_OVERSHOOT * max)
}

/// Decides about `holders`, the newest first, which use `total` bytes. That has been more than the
/// allowed `max` for the time `exceeded`.
pub(super) fn decide(
    mut total: usize,
    max: usize,
    exceeded: Duration,
    holders: &[Holder],
) -> Decision {
    let is_overshot = total > MAX_OVERSHOOT * max;
    let mut draining: usize = holders.iter().map(|it| it.draining(is_overshot)).sum();

    // The last one is evicted first. The sort is stable, so that is the oldest of equal ones.
    let mut candidates = Vec::from_iter(
        holders
            .iter()
            .filter_map(|it| Some((it, it.eviction(is_overshot)?))),
    );
    candidates.sort_by_key(|&(it, (_, bytes))| {
        let is_stalled = it.is_slow_sender || it.behind > PATIENCE;
        (!it.is_authenticated, !it.is_protected, is_stalled, bytes)
    });

    let is_closing = |it: &&Holder| it.activity == Activity::Closing;
    let mut closing: usize = holders.iter().filter(is_closing).map(Holder::bytes).sum();

    let mut evicted = Vec::new();
    for (holder, (eviction, bytes)) in candidates.into_iter().rev() {
        // Prompt clients do not wait for the sake of one that is at fault.
        let awaited = if holder.is_at_fault() {
            closing
        } else {
            draining
        };
        if total <= max + awaited {
            continue;
        }

        match eviction {
            Eviction::Refuse => total -= bytes,
            // Other clients may share its backlog. The next decision then evicts one of them.
            Eviction::Close => (draining, closing) = (draining + bytes, closing + bytes),
        }
        evicted.push((holder.id, eviction));
    }

    // Without draining memory, only executing the waiting requests can free any. A long pause needs
    // replies that are on their way: messages from other nodes may never stop, and a connection may
    // keep its buffer until the pause ends.
    let has_replies = holders.iter().any(|it| match it.activity {
        Activity::Answered => it.draining(true) > 0,
        Activity::Serving => it.draining(true) > 0 && !it.behind.is_zero(),
        Activity::Submitted | Activity::Closing => false,
    });
    let pauses = total > max && draining > 0 && (exceeded <= PATIENCE || has_replies);
    Decision { evicted, pauses }
}

#[cfg(test)]
mod simulation;
