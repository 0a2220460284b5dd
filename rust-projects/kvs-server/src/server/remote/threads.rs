//! The threads that execute transactions. Their number is limited, because each one needs memory
//! outside of the budget for clients.
//!
//! A transaction can wait for seconds for a lock or for a failed region. So if all regular threads
//! are busy, spare threads let the tasks that need little memory pass.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Time for which work waits for a regular thread before a spare thread may take it.
const SPARE_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Thread {
    Regular,
    Spare,
}

/// A function that does one step, and returns true if it has more to do.
type Work = Box<dyn FnMut(Thread) -> bool + Send>;

/// A pool that starts its threads when they are needed. Both arrays are indexed by [`Thread`].
pub(super) struct Threads {
    state: Mutex<State>,
    has_work: [Condvar; 2],
    all_done: Condvar,
}

struct State {
    /// The work that waits for a thread, with the time since which it waits.
    ready: VecDeque<(Work, Instant)>,
    /// Number of functions that wait or run.
    unfinished: usize,
    idle: [usize; 2],
    not_started: [usize; 2],
}

impl Threads {
    /// Creates a pool with at most this many threads of each kind, and starts the first one.
    pub(super) fn start(regular: usize, spare: usize) -> std::io::Result<Arc<Self>> {
        let threads = Arc::new(Self {
            state: Mutex::new(State {
                ready: VecDeque::new(),
                unfinished: 0,
                idle: [0; 2],
                not_started: [regular, spare],
            }),
            has_work: Default::default(),
            all_done: Condvar::new(),
        });
        threads.add_thread(&mut threads.lock(), Thread::Regular)?;
        Ok(threads)
    }

    /// Calls `step` until it returns false. After each call, the work that already waits comes
    /// first.
    pub(super) fn repeat(self: &Arc<Self>, step: impl FnMut(Thread) -> bool + Send + 'static) {
        let mut state = self.lock();
        state.ready.push_back((Box::new(step), Instant::now()));
        state.unfinished += 1;
        self.wake_one(&mut state);
    }

    /// Waits until all work is done, but at most for `timeout`.
    pub(super) fn wait_until_done(&self, timeout: Duration) {
        let has_work = |state: &mut State| state.unfinished > 0;
        drop(
            self.all_done
                .wait_timeout_while(self.lock(), timeout, has_work),
        );
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes or starts a thread for the waiting work, if possible a regular one.
    fn wake_one(self: &Arc<Self>, state: &mut State) {
        for kind in [Thread::Regular, Thread::Spare] {
            if state.idle[kind as usize] > 0 {
                return self.has_work[kind as usize].notify_one();
            }
            if state.not_started[kind as usize] > 0 && self.add_thread(state, kind).is_ok() {
                return;
            }
        }
    }

    fn add_thread(self: &Arc<Self>, state: &mut State, kind: Thread) -> std::io::Result<()> {
        let threads = Arc::clone(self);
        let builder = std::thread::Builder::new().name("transactions".into());
        builder.spawn(move || threads.work(kind))?;
        state.not_started[kind as usize] -= 1;
        state.idle[kind as usize] += 1;
        Ok(())
    }

    fn work(self: &Arc<Self>, kind: Thread) {
        let mut state = self.lock();
        loop {
            let mut step;
            (state, step) = self.take(state, kind);
            state.idle[kind as usize] -= 1;
            if !state.ready.is_empty() {
                self.wake_one(&mut state);
            }
            drop(state);
            let has_more = step(kind);
            state = self.lock();
            state.idle[kind as usize] += 1;
            if has_more {
                state.ready.push_back((step, Instant::now()));
                if kind == Thread::Spare {
                    self.wake_one(&mut state);
                }
            } else {
                state.unfinished -= 1;
                if state.unfinished == 0 {
                    self.all_done.notify_all();
                }
            }
        }
    }

    /// Waits until a thread of this kind may take the first work.
    fn take<'a>(
        &self,
        mut state: MutexGuard<'a, State>,
        kind: Thread,
    ) -> (MutexGuard<'a, State>, Work) {
        let delay = match kind {
            Thread::Regular => Duration::ZERO,
            Thread::Spare => SPARE_DELAY,
        };
        loop {
            if let Some((step, _)) = state
                .ready
                .pop_front_if(|(_, since)| since.elapsed() >= delay)
            {
                return (state, step);
            }
            let remaining = |(_, since): &(Work, Instant)| delay.saturating_sub(since.elapsed());
            let timeout = state.ready.front().map_or(Duration::MAX, remaining);
            let woken = self.has_work[kind as usize].wait_timeout(state, timeout);
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use test_support::DEADLINE;

    use super::*;

    #[test]
    fn spare_thread_takes_work_only_while_the_regular_ones_are_stuck() {
        let threads = Threads::start(1, 1).unwrap();
        let (started, starts) = channel();
        let stuck = |name: &'static str| {
            let (started, (release, released)) = (started.clone(), channel::<()>());
            threads.repeat(move |thread| {
                started.send((name, thread)).unwrap();
                released.recv().is_ok()
            });
            release
        };
        let next = || starts.recv_timeout(DEADLINE).unwrap();
        let first = stuck("first");
        assert_eq!(next(), ("first", Thread::Regular));
        let _second = stuck("second");
        assert_eq!(next(), ("second", Thread::Spare));
        let third = stuck("third");
        first.send(()).unwrap();
        assert_eq!(next(), ("third", Thread::Regular));
        drop(third);
        assert_eq!(next(), ("first", Thread::Regular));
    }

    #[test]
    fn waiting_ends_after_the_last_step() {
        let threads = Threads::start(1, 0).unwrap();
        let (done, steps) = channel();
        let mut left = 10_000;
        threads.repeat(move |_| {
            done.send(()).unwrap();
            left -= 1;
            left > 0
        });
        threads.wait_until_done(DEADLINE);
        assert_eq!(steps.try_iter().count(), 10_000);
    }
}
