//! The requests of one connection whose replies wait for their commits.
//!
//! A client that multiplexes, such as a worker of BullMQ, sends further requests meanwhile. They
//! are executed at once. Otherwise each would wait for the running commit, and then for its own.

use std::collections::VecDeque;
use std::future::{poll_fn, ready};
use std::task::Poll;
use std::time::Duration;

use executor::Request;
use resp::Reply;

use crate::{Commit, Executed};

/// A connection reads on while it waits for fewer commits than this, which hold fewer bytes.
const MAX_COMMITS: usize = 16;
const MAX_BYTES: usize = 64 << 10;

/// The commits of a connection, the oldest first.
#[derive(Default)]
pub(crate) struct Commits {
    queue: VecDeque<Held>,
    /// True if there were several since the queue was empty.
    have_overlapped: bool,
}

struct Held {
    commit: Commit,
    /// The result of the commit, once it has ended.
    replies: Option<Vec<Reply>>,
    /// See [`Executed::durations`].
    durations: Vec<Duration>,
    began: Duration,
    bytes: usize,
}

impl Commits {
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.queue.len() < MAX_COMMITS && self.bytes() < MAX_BYTES
    }

    pub(crate) fn requests(&self) -> usize {
        self.queue.iter().map(|held| held.commit.requests).sum()
    }

    fn bytes(&self) -> usize {
        self.queue.iter().map(|held| held.bytes).sum()
    }

    /// Returns the memory that the connection does not count already as its input and its replies.
    #[inline]
    pub(crate) fn extra_bytes(&self) -> usize {
        if self.have_overlapped {
            self.bytes()
        } else {
            0
        }
    }

    /// Takes what the backend has `executed` of the `requests`, in a call from the time `began`.
    pub(crate) fn push(&mut self, requests: &[Request], executed: &mut Executed, began: Duration) {
        let commit = match executed.commit.take() {
            Some(commit) => commit,
            None if executed.replies.is_empty() => return,
            // These replies wait only for their turn.
            None => Commit {
                requests: executed.replies.len(),
                reply_bytes: executed.replies.iter().map(Reply::memory_bytes).sum(),
                replies: Box::pin(ready(std::mem::take(&mut executed.replies))),
            },
        };

        let mut bytes = commit.reply_bytes;
        if !self.is_empty() {
            self.have_overlapped = true;
            let requests = requests[..commit.requests].iter();
            bytes += requests.map(Request::memory_bytes).sum::<usize>();
        }
        self.queue.push_back(Held {
            commit,
            replies: None,
            durations: std::mem::take(&mut executed.durations),
            began,
            bytes,
        });
    }

    /// Waits for the oldest commit, and moves its result to `executed`. Returns the time at which
    /// it began. Cancelling this changes nothing.
    pub(crate) async fn pop(&mut self, executed: &mut Executed) -> Duration {
        let (held, replies) = poll_fn(|context| {
            // A later commit may begin only when it is polled.
            for held in self.queue.iter_mut().filter(|it| it.replies.is_none()) {
                if let Poll::Ready(replies) = held.commit.replies.as_mut().poll(context) {
                    held.replies = Some(replies);
                }
            }
            let replies = self.queue[0].replies.take();
            let oldest = self.queue.pop_front_if(|_| replies.is_some());
            oldest.zip(replies).map_or(Poll::Pending, Poll::Ready)
        })
        .await;

        if self.queue.is_empty() || replies.len() < held.commit.requests {
            *self = Self::default();
        }
        executed.replies = replies;
        executed.durations = held.durations;
        held.began
    }
}
