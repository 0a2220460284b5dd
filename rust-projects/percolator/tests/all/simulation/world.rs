//! The simulated world of a run: a store, an oracle, messages, clients, and the time.
//!
//! Each client is a thread, and at most one runs at a time: the scheduler picks it, and it stops at
//! its next message or wait. So the seed alone determines the run. The store handles a message in
//! three steps: it grants the latches, computes the changes, and applies them. Other clients may
//! run between these steps.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use bytes::Bytes;
use percolator::client::{AskError, Store};
use percolator::{
    ConcurrencyManager, Error, Latches, MvccReader, Oracle, OracleError, Request, Ticket,
    Timestamp, WINDOW_MS,
};
use simulation::Random;
use storage::{Batch, Engine, KeyRange, MemoryEngine};

use super::checker::{check_records, is_in_future};
use super::workload::Seen;

/// Maximum delay of a message that must overlap with the next steps of its sender, in milliseconds.
const LATE_MS: u64 = 60;

/// Probabilities of faults, in events per thousand. The default is a run without faults.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Faults {
    pub(crate) crash: u64,
    pub(crate) request_lost: u64,
    pub(crate) reply_lost: u64,
    pub(crate) duplicate: u64,
    pub(crate) delay: u64,
    pub(crate) cut_off: u64,
    pub(crate) leader_change: u64,
    pub(crate) oracle_failover: u64,
    pub(crate) long_wait: u64,
    pub(crate) mode_change: u64,
    pub(crate) range_deletion: u64,
    pub(crate) invented_timestamp: u64,
    /// A bug of the store: it deletes a range although other changes are computed and not applied
    /// yet.
    pub(crate) deletes_without_waiting: bool,
}

/// Number of events, by name of the event.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters(pub(crate) BTreeMap<&'static str, u64>);

impl Counters {
    pub(crate) fn count(&mut self, what: &'static str) {
        *self.0.entry(what).or_default() += 1;
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (what, count) in &other.0 {
            *self.0.entry(what).or_default() += count;
        }
    }
}

/// A function that executes a request and keeps the reply for the sender. Returns the changes to
/// apply, or `None` if the request was refused.
type Execute =
    Arc<dyn Fn(Ticket, &MemoryEngine, &mut ConcurrencyManager) -> Option<Batch> + Send + Sync>;

enum Stage {
    /// The message is in the network.
    Sent,
    /// The store has the message, which waits for its latches.
    Queued,
    /// The message holds its latches, but its changes are not computed yet.
    Granted,
    /// The changes of the message, and the leader's term in which they were computed. The message
    /// holds its latches until the changes are applied.
    Effects(Batch, u64),
    /// The changes of a message that deletes a range. It has no latches, and waits until no other
    /// message is [`Stage::Effects`].
    Deletion(Batch),
}

struct Message {
    keys_to_latch: BTreeSet<Bytes>,
    execute: Execute,
    stage: Stage,
    arrives_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Waits {
    /// The client waits for its next turn.
    Turn,
    /// The client waits for the reply to the message with this number.
    Message(u64),
    /// The client waits until this time, in milliseconds.
    Until(u64),
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Scheduler,
    Client(usize),
}

pub(crate) struct State {
    pub(crate) engine: MemoryEngine,
    latches: Latches,
    in_flight: ConcurrencyManager,
    messages: BTreeMap<u64, Message>,
    next_message: u64,
    /// Messages whose changes were discarded, because the leader changed before they were applied.
    thrown_away: BTreeSet<u64>,
    term: u64,
    oracle: Oracle,
    /// End of the oracle's persisted window, from which a new oracle continues, in milliseconds.
    window_ms: u64,
    pub(crate) now_ms: u64,
    clock_error_ms: u64,
    clients: Vec<Waits>,
    turn: Turn,
    pub(crate) random: Random,
    pub(crate) faults: Faults,
    pub(crate) counters: Counters,
    /// Number of turns so far; orders the observations of the clients.
    pub(crate) moment: u64,
    /// The first lock or commit record that the store has written against its rules.
    pub(crate) damage: Option<String>,
    /// The reads that clients have made in the middle of another transaction.
    pub(crate) single_reads: Vec<Seen>,
}

/// State shared between the clients and the scheduler.
pub(crate) struct World {
    state: Mutex<State>,
    turned: Condvar,
}

impl World {
    pub(crate) fn new(seed: u64, clients: usize, faults: Faults) -> Self {
        let state = State {
            engine: MemoryEngine::new(),
            latches: Latches::new(),
            in_flight: ConcurrencyManager::new(),
            messages: BTreeMap::new(),
            next_message: 0,
            thrown_away: BTreeSet::new(),
            term: 1,
            oracle: Oracle::recover(0),
            window_ms: 0,
            now_ms: 1_000_000,
            clock_error_ms: 0,
            clients: vec![Waits::Turn; clients],
            turn: Turn::Scheduler,
            random: Random::new(seed),
            faults,
            counters: Counters::default(),
            moment: 0,
            damage: None,
            single_reads: Vec::new(),
        };
        Self {
            state: Mutex::new(state),
            turned: Condvar::new(),
        }
    }

    /// Starts a new run with new clients and faults, on the stored data of the previous run.
    pub(crate) fn begin_anew(&mut self, faults: Faults) {
        let state = self.state.get_mut().unwrap();
        state.clients.fill(Waits::Turn);
        state.faults = faults;
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Picks clients and messages, one at a time, until all clients are done and no message is
    /// left.
    pub(crate) fn run(&self) {
        let mut state = self.state();
        loop {
            state.moment += 1;
            state.inject_faults();

            let clients = state.runnable();
            let messages = state.movable();
            let choices = clients.len() + messages.len();
            if choices == 0 {
                match state.next_waking() {
                    Some(at_ms) => state.now_ms = at_ms,
                    None => break,
                }
                continue;
            }

            let choice = state.random.below(choices as u64) as usize;
            if let Some(&client) = clients.get(choice) {
                state.turn = Turn::Client(client);
                self.turned.notify_all();
                while state.turn != Turn::Scheduler {
                    state = self.turned.wait(state).unwrap();
                }
            } else {
                let message = messages[choice - clients.len()];
                state.advance_message(message);
            }
        }

        assert!(
            state.messages.is_empty(),
            "messages wait for latches that are free"
        );
        assert!(state.latches.is_idle());
    }

    /// Ends the client's turn. Returns when the event for which the client waits has happened.
    fn wait(&self, client: usize, waits: Waits) {
        let mut state = self.state();
        state.clients[client] = waits;
        state.turn = Turn::Scheduler;
        self.turned.notify_all();
        while state.turn != Turn::Client(client) {
            state = self.turned.wait(state).unwrap();
        }
    }

    /// Runs the program of one client, from its first turn to its last.
    pub(crate) fn run_client(&self, client: usize, program: impl FnOnce()) {
        // Returns the turn to the scheduler when dropped. This also happens if the program panics,
        // so that the run ends and reports the panic.
        struct Leave<'a> {
            world: &'a World,
            client: usize,
        }
        impl Drop for Leave<'_> {
            fn drop(&mut self) {
                let mut state = self.world.state();
                state.clients[self.client] = Waits::Done;
                state.turn = Turn::Scheduler;
                self.world.turned.notify_all();
            }
        }

        let mut state = self.state();
        while state.turn != Turn::Client(client) {
            state = self.turned.wait(state).unwrap();
        }
        drop(state);

        let _leave = Leave {
            world: self,
            client,
        };
        program();
    }
}

impl State {
    fn runnable(&self) -> Vec<usize> {
        let may_run = |waits: &Waits| match *waits {
            Waits::Turn => true,
            Waits::Message(id) => !self.messages.contains_key(&id),
            Waits::Until(at_ms) => at_ms <= self.now_ms,
            Waits::Done => false,
        };
        let clients = self.clients.iter().enumerate();
        clients
            .filter(|(_, waits)| may_run(waits))
            .map(|(client, _)| client)
            .collect()
    }

    fn movable(&self) -> Vec<u64> {
        let is_decided = |message: &Message| matches!(message.stage, Stage::Effects(..));
        let must_wait =
            !self.faults.deletes_without_waiting && self.messages.values().any(is_decided);
        let messages = self.messages.iter();
        let movable = messages.filter(|(_, message)| match message.stage {
            Stage::Queued => false,
            Stage::Deletion(_) if must_wait => false,
            _ => message.arrives_ms <= self.now_ms,
        });
        movable.map(|(&id, _)| id).collect()
    }

    fn next_waking(&self) -> Option<u64> {
        let wakings = self.clients.iter().filter_map(|waits| match *waits {
            Waits::Until(at_ms) => Some(at_ms),
            _ => None,
        });
        let under_way = self.messages.values();
        let arrivals = under_way.map(|message| message.arrives_ms);
        let later = wakings.chain(arrivals).filter(|&at_ms| at_ms > self.now_ms);
        later.min()
    }

    /// Advances the time, and changes the leader or the oracle at random.
    fn inject_faults(&mut self) {
        self.now_ms += self.random.below(3);
        let faults = self.faults;
        if self.random.chance(faults.leader_change) {
            self.term += 1;
            // The new leader does not know the reads of earlier leaders, so it takes a timestamp
            // from the oracle.
            self.in_flight = ConcurrencyManager::new();
            let now = self.timestamp();
            self.in_flight.update_max_ts(now);
            self.counters.count("leader changes");
        }
        if self.random.chance(faults.oracle_failover) {
            // The new oracle knows only the persisted window, and its clock shows another time.
            self.oracle = Oracle::recover(self.window_ms);
            self.clock_error_ms = self.random.below(2000);
            // The time of the new oracle stands still until its clock reaches the end of the
            // window; often the failover itself takes that long.
            self.now_ms += self.random.below(2 * WINDOW_MS);
            self.counters.count("oracle failovers");
        }
    }

    /// Moves a message to its next stage.
    fn advance_message(&mut self, id: u64) {
        let Some(message) = self.messages.get_mut(&id) else {
            return;
        };
        let stage = std::mem::replace(&mut message.stage, Stage::Queued);
        match stage {
            Stage::Sent => {
                let keys_to_latch = message.keys_to_latch.clone();
                if self.latches.acquire(id, keys_to_latch) {
                    message.stage = Stage::Granted;
                } else {
                    self.counters.count("waits for latches");
                }
            }
            Stage::Queued => {}
            Stage::Deletion(changes) => {
                self.engine.write(&changes).unwrap();
                self.counters.count("ranges deleted");
                self.finish(id);
            }
            Stage::Granted => match (message.execute)(id, &self.engine, &mut self.in_flight) {
                Some(changes) => message.stage = Stage::Effects(changes, self.term),
                None => self.finish(id),
            },
            Stage::Effects(changes, term) => {
                if term == self.term {
                    self.engine.write(&changes).unwrap();
                    let found = check_records(&changes, &self.engine, &self.oracle);
                    self.damage = self.damage.take().or(found.err());
                } else {
                    // An earlier leader computed these changes, so do not apply them (bug class P9
                    // in `docs/internals/bug-classes.md`).
                    self.thrown_away.insert(id);
                    self.counters.count("decisions thrown away");
                }
                self.finish(id);
            }
        }
    }

    fn finish(&mut self, id: u64) {
        self.messages.remove(&id);
        self.in_flight.done(id);
        for ready in self.latches.release(id) {
            if let Some(message) = self.messages.get_mut(&ready) {
                message.stage = Stage::Granted;
            }
        }
    }

    fn send(&mut self, keys_to_latch: BTreeSet<Bytes>, execute: Execute) -> u64 {
        let id = self.next_message;
        self.next_message += 1;
        let delay = self.faults.delay;
        let delay_ms = if self.random.chance(delay) {
            self.random.below(200)
        } else {
            0
        };
        let message = Message {
            keys_to_latch,
            execute,
            stage: Stage::Sent,
            arrives_ms: self.now_ms + delay_ms,
        };
        self.messages.insert(id, message);
        id
    }

    /// Lets a message arrive up to [`LATE_MS`] later.
    fn delay(&mut self, id: u64) -> &mut Message {
        let message = self.messages.get_mut(&id).unwrap();
        message.arrives_ms += self.random.below(LATE_MS);
        message
    }

    /// Sends a message that deletes a range.
    pub(crate) fn send_deletion(&mut self, range: &KeyRange) {
        let id = self.send(BTreeSet::new(), Arc::new(|_, _, _| None));
        self.delay(id).stage = Stage::Deletion(percolator::destroy(range));
    }

    /// Advances the time so far that all locks have expired, even if the oracle's clock is slow.
    pub(crate) fn advance_past_lock_expiry(&mut self) {
        self.now_ms = self.now_ms.max(self.window_ms) + 10_000;
    }

    fn timestamp(&mut self) -> Timestamp {
        let now_ms = self.now_ms - self.clock_error_ms;
        loop {
            match self.oracle.allocate(now_ms, 1) {
                Ok(given) => return given.first,
                Err(OracleError::NeedsWindow { upto_ms }) => {
                    self.window_ms = upto_ms;
                    self.oracle.window_persisted(upto_ms);
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}

/// A client's connection to the store. After the client has crashed, its requests have no effect.
pub(crate) struct Link<'a> {
    pub(crate) world: &'a World,
    pub(crate) client: usize,
    crashed: Cell<bool>,
    /// Time until which the client receives no replies.
    cut_off_until_ms: Cell<u64>,
}

/// The fate of a message that a client sends.
enum Sending {
    Lost,
    /// The request arrives, and the reply is lost.
    ReplyLost,
    Answered(u64),
}

impl<'a> Link<'a> {
    pub(crate) fn new(world: &'a World, client: usize) -> Self {
        Self {
            world,
            client,
            crashed: Cell::new(false),
            cut_off_until_ms: Cell::new(0),
        }
    }

    pub(crate) fn has_crashed(&self) -> bool {
        self.crashed.get()
    }

    /// Returns a random number below `limit`.
    pub(crate) fn below(&self, limit: u64) -> u64 {
        self.world.state().random.below(limit)
    }

    /// Sends a request that gets no reply, and that the client's next requests may overtake.
    pub(crate) fn send_late<R: Request>(&self, request: &R) {
        if !self.crashed.get() {
            let mut state = self.world.state();
            let unread_reply = Arc::default();
            let id = state.send(request.keys_to_latch(), execute(request, unread_reply));
            state.delay(id);
        }
    }

    /// Ends the client's turn before its next step. The client may crash here.
    fn step(&self, waits: Waits) -> Result<(), AskError> {
        if self.crashed.get() {
            return Err(AskError::Lost);
        }
        self.world.wait(self.client, waits);
        let mut state = self.world.state();
        let crash = state.faults.crash;
        if state.random.chance(crash) {
            self.crashed.set(true);
            state.counters.count("crashes");
            return Err(AskError::Lost);
        }
        Ok(())
    }

    fn send(&self, keys_to_latch: BTreeSet<Bytes>, execute: Execute) -> Sending {
        let mut state = self.world.state();
        let faults = state.faults;
        if state.random.chance(faults.cut_off) {
            let ms = state.random.below(1000);
            self.cut_off_until_ms.set(state.now_ms + ms);
            state.counters.count("clients cut off");
        }
        if state.random.chance(faults.request_lost) {
            state.counters.count("requests lost");
            return Sending::Lost;
        }

        let id = state.send(keys_to_latch.clone(), Arc::clone(&execute));
        if state.random.chance(faults.duplicate) {
            state.counters.count("requests duplicated");
            state.send(keys_to_latch, execute);
        }

        let is_cut_off = self.cut_off_until_ms.get() > state.now_ms;
        if is_cut_off || state.random.chance(faults.reply_lost) {
            state.counters.count("replies lost");
            return Sending::ReplyLost;
        }
        Sending::Answered(id)
    }
}

/// The place for the reply to a request.
type Slot<T> = Arc<Mutex<Option<Result<T, AskError>>>>;

fn execute<R: Request>(request: &R, slot: Slot<R::Reply>) -> Execute {
    let request = request.clone();
    Arc::new(move |ticket, engine, in_flight| {
        let mut request = request.clone();
        let announced = request.announce(ticket, in_flight).map_err(Error::from);
        let effects = announced.and_then(|()| request.execute(MvccReader::new(engine)));
        let (reply, changes) = match effects {
            Ok(effects) => (Ok(effects.reply), Some(effects.changes)),
            Err(error) => (Err(AskError::Decision(error)), None),
        };
        *slot.lock().unwrap() = Some(reply);
        changes
    })
}

impl Store for Link<'_> {
    fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, AskError> {
        self.step(Waits::Turn)?;
        if is_in_future(&self.world.state().oracle, request.highest_ts()) {
            self.world
                .state()
                .counters
                .count("invented timestamps refused");
            return Err(AskError::Lost);
        }

        let slot = Arc::default();
        match self.send(request.keys_to_latch(), execute(request, Arc::clone(&slot))) {
            Sending::Lost | Sending::ReplyLost => Err(AskError::Lost),
            Sending::Answered(id) => {
                self.step(Waits::Message(id))?;
                if self.world.state().thrown_away.contains(&id) {
                    return Err(AskError::Lost);
                }
                let reply = slot.lock().unwrap().take();
                reply.expect("a message that was dealt with has a reply")
            }
        }
    }

    fn timestamp(&self) -> Result<Timestamp, AskError> {
        self.step(Waits::Turn)?;
        let mut state = self.world.state();
        let timestamp = state.timestamp();
        let lost = state.faults.reply_lost;
        if state.random.chance(lost) {
            Err(AskError::Lost)
        } else {
            Ok(timestamp)
        }
    }

    fn pause(&self, ms: u64) {
        let mut state = self.world.state();
        let mut ms = ms;
        let long_wait = state.faults.long_wait;
        if state.random.chance(long_wait) {
            ms += 500;
            state.counters.count("clients that stood still");
        }
        let until_ms = state.now_ms + ms;
        drop(state);
        // Ignore the error, which means that the client has crashed: its next message reports the
        // crash too.
        let _ = self.step(Waits::Until(until_ms));
    }
}
