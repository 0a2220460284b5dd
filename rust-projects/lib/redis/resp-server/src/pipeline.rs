//! The commands of one connection that have arrived, but have no reply yet.
//!
//! Their requests go to the backend together, so that they share a commit. A *barrier* is a command
//! whose result can change how later commands are handled, such as HELLO, SELECT or WATCH. No
//! command is added behind it until it has its reply. A blocking command is a barrier too, unless
//! the backend can serve it at once.
//!
//! While requests wait for their [commit](crate::commits), further ones can follow them.
//!
//! Consecutive commands that subscribe or unsubscribe form a *run*. In a cluster, a run needs one
//! exchange with the other nodes instead of one for each command.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::{CommandId, CommandKind, LocalState};
use executor::{Body, Budget, Call, Effects, Request, View, Watch, coarse_time, execute};
use resp::{Protocol, Reply};
use storage::MemoryEngine;

use crate::blocking::Blocked;
use crate::commits::Commits;
use crate::session::Admitted;
use crate::{Backend, Client, Executed, Memory, Session, consumers};

/// Maximum number of commands without a reply.
const MAX_STEPS: usize = 1024;
/// Number of commands for which an idle connection keeps memory, unless the server is crowded.
const IDLE_STEPS: usize = 64;
/// Memory of finished transactions at which a connection stops reading on, in bytes.
const MAX_COPIED_BYTES: usize = 64 << 10;
/// Maximum memory for the watched keys of a connection, in bytes.
const MAX_WATCHED_BYTES: usize = 8 << 20;
/// Maximum time for the commands about the connection or the server in one transaction.
const MAX_FINISH_TIME: Duration = Duration::from_secs(5);

/// Turns the commands of one connection into requests, and returns the replies in order.
pub(crate) struct Pipeline<B: Backend> {
    pub(crate) session: Session,
    pub(crate) backend: B,
    client: Arc<Client>,
    /// Each step with the protocol for its reply; `None` if the client wants no reply.
    steps: VecDeque<(Step, Option<Protocol>)>,
    /// One request for each [`Step::Submit`].
    requests: Vec<Request>,
    /// The first of these, if the backend has them already.
    commits: Commits,
    /// Empty lists for the backend, kept to save allocations.
    executed: Executed,
    /// Memory of the transactions and the blocking commands. Other requests are parts of the read
    /// buffer.
    copied_bytes: usize,
    /// Memory of the replies in [`Step::Uncommitted`], in bytes.
    served_bytes: usize,
    watched: Watched,
    /// The distinct commands in the current run.
    run: Vec<CommandId>,
    has_barrier: bool,
    /// True if a step is [`Step::Uncommitted`].
    needs_commit: bool,
    is_closed: bool,
}

/// The source of a command's reply.
enum Step {
    Reply(Reply),
    /// A reply that is valid only after [`Backend::commit`].
    Uncommitted(Reply),
    Submit,
    Connection(Call),
    Block(Box<Blocked>),
}

#[derive(Default)]
struct Watched {
    keys: BTreeMap<Bytes, Watch>,
    bytes: usize,
}

impl<B: Backend> Pipeline<B> {
    /// Creates an empty pipeline. `client` gets the statistics and the use of memory.
    pub(crate) fn new(client: Arc<Client>, session: Session, backend: B) -> Self {
        Self {
            session,
            backend,
            client,
            steps: VecDeque::new(),
            requests: Vec::new(),
            commits: Commits::default(),
            executed: Executed::default(),
            copied_bytes: 0,
            served_bytes: 0,
            watched: Watched::default(),
            run: Vec::new(),
            has_barrier: false,
            needs_commit: false,
            is_closed: false,
        }
    }

    /// Returns true if all commands have their replies.
    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Returns true after MULTI or WATCH, until the transaction ends.
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.session.transaction.is_some() || !self.watched.keys.is_empty()
    }

    /// Returns true if requests wait for the backend.
    pub(crate) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Returns true if another command may be added now.
    pub(crate) fn has_room(&self) -> bool {
        !self.has_barrier && !self.is_closed && self.steps.len() < MAX_STEPS
    }

    /// Returns true if the backend has accepted requests whose replies are not known yet.
    pub(crate) fn has_commits(&self) -> bool {
        !self.commits.is_empty()
    }

    /// Returns true if further requests could be executed while all present ones wait for commits.
    pub(crate) fn can_read_on(&self) -> bool {
        self.has_commits()
            && self.has_room()
            && self.commits.has_room()
            // This memory is freed only when the pipeline is empty.
            && self.copied_bytes < MAX_COPIED_BYTES
            && self.commits.requests() == self.requests.len()
    }

    /// Returns true if the connection must be closed, as after QUIT.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Returns the blocking command that is the next one to get its reply.
    pub(crate) fn blocked(&self) -> Option<&Blocked> {
        match self.steps.front() {
            Some((Step::Block(blocked), _)) => Some(blocked),
            _ => None,
        }
    }

    /// Returns true if the client waits for messages, or in a blocking command.
    pub(crate) fn is_waiting(&self) -> bool {
        self.blocked().is_some() || self.session.is_subscribed()
    }

    /// Returns the time at which a blocking command must continue, even if no key changes.
    pub(crate) fn alarm(&self) -> Option<Instant> {
        self.blocked()?.alarm()
    }

    /// Adds a command; `args` begin with its name. The pipeline must [have room](Self::has_room).
    pub(crate) fn push(&mut self, args: Vec<Bytes>) {
        let admitted = self
            .session
            .admit(&args, self.backend.server(), self.backend.budget());
        if !matches!(admitted, Admitted::Connection(_)) {
            self.client.record_command(&self.session, &args);
        }

        let step = match admitted {
            Admitted::Execute(command) if let Some(blocking) = command.blocking() => {
                let id = command.id();
                self.plan_blocking(Call { id, args }, blocking.timeout_ms)
            }
            Admitted::Execute(command) => {
                let id = command.id();
                let needs_data = command.needs_data();
                let request =
                    Request::new(self.session.database(), Body::Command(Call { id, args }));
                if needs_data || B::SUBMITS_PING {
                    // The usual case has its own `push_back`, which saves copying the step.
                    let step = self.plan(request);
                    return self.steps.push_back((step, self.session.reply_protocol()));
                }
                Step::Reply(execute_without_data(&request))
            }
            Admitted::Exec(commands) => self.plan_transaction(commands),
            Admitted::Watch(keys) => self.plan_watch(keys),
            Admitted::Connection(command) => {
                self.has_barrier = true;
                Step::Connection(Call {
                    id: command.id(),
                    args,
                })
            }
            Admitted::Reply(reply) => Step::Reply(reply),
            Admitted::Unwatch(reply) => {
                self.unwatch();
                Step::Reply(reply)
            }
            Admitted::Close(reply) => {
                self.is_closed = true;
                Step::Reply(reply)
            }
        };
        self.steps.push_back((step, self.session.reply_protocol()));
    }

    /// Returns true if the latest replies must not reach the client before [`Self::finish_run`].
    pub(crate) fn is_in_run(&self) -> bool {
        !self.run.is_empty()
    }

    /// Waits until the subscriptions of the current run are in effect on all servers.
    pub(crate) async fn finish_run(&mut self) {
        self.run.clear();
        self.client
            .confirm_messages(&self.session, &mut self.backend)
            .await;
    }

    /// Returns true if a run is open, and the next command does not belong to it.
    fn is_at_end_of_run(&self) -> bool {
        self.is_in_run()
            && !matches!(self.steps.front(), Some((Step::Connection(call), _)) if is_subscription(call))
    }

    /// Submits the waiting requests once. Repeat it, [`Self::wait_for_commit`] and
    /// [`Self::answer`] until the pipeline is empty.
    pub(crate) async fn submit(&mut self) {
        if self.is_at_end_of_run() {
            Box::pin(self.finish_run()).await;
        }
        if self.blocked().is_some() {
            Box::pin(self.advance_blocked()).await;
        }

        let submitted = self.commits.requests();
        if submitted < self.requests.len() && self.commits.has_room() {
            self.client.set_executing(self.requests.len());
            self.report_memory();
            let began = coarse_time();
            let (requests, executed) = (&self.requests[submitted..], &mut self.executed);
            if submitted == 0 {
                self.backend.submit(requests, executed).await;
            } else {
                self.backend.submit_next(requests, executed);
            }

            if submitted > 0 || executed.commit.is_some() {
                self.commits.push(requests, executed, began);
                self.report_memory();
            } else {
                self.finish_execution(began);
            }
        }
        if self.needs_commit {
            Box::pin(self.commit()).await;
        }
    }

    /// Waits for the oldest commit, if there is one. Cancelling this changes nothing.
    pub(crate) async fn wait_for_commit(&mut self) {
        if self.has_commits() {
            let began = self.commits.pop(&mut self.executed).await;
            self.finish_execution(began);
        }
    }

    /// Records that the backend has answered a call from the time `began`.
    fn finish_execution(&mut self, began: Duration) {
        self.client.set_executing(self.commits.requests());
        self.record_durations(&self.executed, coarse_time() - began);
    }

    /// Passes the replies that are known to `send`.
    pub(crate) async fn answer(&mut self, mut send: impl FnMut(&Reply, Protocol) + Send) {
        let mut executed = std::mem::take(&mut self.executed);

        // Send the replies in order, up to the first command that has none yet.
        let mut requests = std::mem::take(&mut self.requests);
        let replies = &mut executed.replies;
        let mut answered = 0;
        let is_known = |step: &Step, has_reply| match step {
            Step::Submit => has_reply,
            Step::Block(_) => false,
            Step::Reply(_) | Step::Uncommitted(_) | Step::Connection(_) => true,
        };
        while let Some((mut step, mut protocol)) = self
            .steps
            .pop_front_if(|(step, _)| is_known(step, answered < replies.len()))
        {
            // No command is added behind a barrier, so a barrier is always the last step.
            let is_barrier = self.has_barrier && self.steps.is_empty();
            let reply = match &mut step {
                Step::Reply(reply) | Step::Uncommitted(reply) => reply,
                Step::Connection(call) => &mut Box::pin(self.execute_alone(call)).await,
                Step::Block(_) => unreachable!("a blocking command stays until it has its reply"),
                Step::Submit => {
                    let request = &requests[answered];
                    let reply = &mut replies[answered];
                    if is_barrier {
                        Box::pin(self.finish(request, reply)).await;
                    }
                    answered += 1;
                    reply
                }
            };

            if let Reply::Error(message) = reply {
                self.client.clients.stats.count_error(message);
            }
            if is_barrier {
                self.has_barrier = false;
                // HELLO and CLIENT REPLY apply to their own replies.
                protocol = self.session.reply_protocol();
            }
            if let Some(protocol) = protocol {
                send(reply, protocol);
            } else if matches!(reply, Reply::Push(_) | Reply::Several(_)) {
                // CLIENT REPLY does not turn off the confirmations of SUBSCRIBE and UNSUBSCRIBE.
                send(reply, self.session.protocol());
            }
        }

        requests.drain(..answered);
        let was_immediate = executed.was_immediate;
        executed.clear();
        self.requests = requests;
        self.executed = executed;
        self.shrink_if_idle();
        self.report_memory();

        // With this pause, a client with many pipelined connections is woken once for many replies.
        // It comes last, so that the next connection reuses the freed memory while that is cached.
        if answered > 1 && was_immediate {
            tokio::task::yield_now().await;
        }
    }

    fn shrink_if_idle(&mut self) {
        if self.steps.is_empty() {
            let is_crowded = self.client.clients.is_crowded();
            let kept = if is_crowded { 0 } else { IDLE_STEPS };

            self.copied_bytes = 0;
            self.served_bytes = 0;
            self.steps.shrink_to(kept);
            self.requests.shrink_to(kept);
            self.executed.replies.shrink_to(kept);
            self.executed.durations.shrink_to(kept);
        }
    }

    async fn commit(&mut self) {
        self.needs_commit = false;
        let Err(error) = self.backend.commit().await else {
            return;
        };
        for (step, _) in &mut self.steps {
            if let Step::Uncommitted(reply) = step {
                reply.clone_from(&error);
            }
        }
    }

    async fn advance_blocked(&mut self) {
        self.report_memory();
        if let Some((step, _)) = self.steps.front_mut()
            && let Step::Block(blocked) = step
            && let Some(reply) = blocked
                .advance(&self.client, &self.session, &mut self.backend)
                .await
        {
            *step = Step::Reply(reply);
        }
    }

    /// Queues `request` for the next call of the backend.
    #[inline(always)]
    fn plan(&mut self, mut request: Request) -> Step {
        if self.session.tracks_reads() {
            self.client.track(request.read_keys());
        }
        if self.session.tracks_reads() || self.client.clients.trackers.broadcasts() {
            request.require_reported_changes();
        }
        if request.changes_users() {
            self.has_barrier = true;
            self.client.begin_user_change();
        }
        self.has_barrier |= consumers::deleted_by(&request).is_some();

        self.session.configure(&mut request);
        self.requests.push(request);
        Step::Submit
    }

    fn plan_blocking(&mut self, call: Call, timeout_ms: Option<u64>) -> Step {
        let blocked = match Blocked::new(call, timeout_ms) {
            Ok(blocked) => blocked,
            Err(refusal) => return Step::Reply(refusal),
        };

        // The command must not overtake earlier requests or subscriptions.
        if !self.has_requests()
            && !self.is_in_run()
            && !self.client.is_paused()
            && let Some(reply) = blocked.try_serve(&self.session, &mut self.backend)
        {
            self.needs_commit = true;
            self.served_bytes += reply.memory_bytes();
            self.client.count_replies(self.served_bytes);
            return Step::Uncommitted(reply);
        }

        self.has_barrier = true;
        self.copied_bytes += blocked.memory_bytes();
        Step::Block(Box::new(blocked))
    }

    fn plan_transaction(&mut self, commands: Vec<Vec<Bytes>>) -> Step {
        match Request::transaction(self.session.database(), commands, self.take_watches()) {
            Ok(request) => {
                self.has_barrier = request.calls().iter().any(is_about_connection);
                self.copied_bytes += request.memory_bytes();
                self.plan(request)
            }
            Err(refusal) => Step::Reply(refusal),
        }
    }

    fn plan_watch(&mut self, keys: &[Bytes]) -> Step {
        let bytes: usize = keys.iter().map(|key| Watch::memory_bytes(key)).sum();
        if self.watched.bytes + bytes > MAX_WATCHED_BYTES {
            self.session.fail_watch();
            return Step::Reply(Reply::error(format!(
                "ERR the watched keys take more than {MAX_WATCHED_BYTES} bytes"
            )));
        }
        if let Err(refusal) = self.client.clients.admit_session_memory(bytes) {
            self.session.fail_watch();
            return Step::Reply(refusal);
        }

        self.has_barrier = true;
        self.plan(Request::watch(self.session.database(), keys))
    }

    /// Completes the reply of a barrier. Applies the result of WATCH, EXEC or ACL to the
    /// connections.
    async fn finish(&mut self, request: &Request, reply: &mut Reply) {
        if request.changes_users() {
            self.client
                .finish_user_change(reply, &mut self.backend)
                .await;
        }
        consumers::finish_deletion(request, self.session.database(), reply, &mut self.backend)
            .await;

        if let Some(watches) = request.watches(reply) {
            self.add_watches(watches);
            *reply = Reply::OK;
        } else if let Body::Watch(_) = request.body() {
            self.session.fail_watch();
        } else if let Reply::Array(replies) = reply {
            self.finish_transaction(request.calls(), replies).await;
        }
    }

    /// Executes the commands about the connection or the server in a committed transaction.
    async fn finish_transaction(&mut self, calls: &[Call], replies: &mut [Reply]) {
        let budget = *self.backend.budget();
        let began = (budget.clock)();
        let mut bytes = 0;

        for (call, reply) in calls.iter().zip(replies) {
            if is_about_connection(call) {
                let fits =
                    bytes <= budget.reply_bytes && (budget.clock)() <= began + MAX_FINISH_TIME;
                // The following commands have already used the database of a SELECT.
                *reply = if fits || call.command().selected().is_some() {
                    self.execute(call).await
                } else {
                    Reply::error(
                        "ERR skipped, because the transaction asks too much about the server",
                    )
                };
            }
            bytes += reply.memory_bytes();
        }
    }

    async fn execute_alone(&mut self, call: &Call) -> Reply {
        let began = coarse_time();
        let reply = if call.command().kills_script() {
            kill_script(&mut self.backend).await
        } else {
            self.execute(call).await
        };
        self.client.record_command(&self.session, &call.args);
        self.client
            .record_duration(&self.session, &call.args, 0, coarse_time() - began);

        if call.command().changes_messages() && !self.is_in_run() {
            self.client
                .confirm_messages(&self.session, &mut self.backend)
                .await;
        }
        reply
    }

    async fn execute(&mut self, call: &Call) -> Reply {
        let command = call.command();
        // All commands of a run have arrived before it began, so they can share a preparation.
        if !self.run.contains(&call.id) {
            if let Some(reply) = self.backend.prepare(&command, &self.session).await {
                return reply;
            }
            if is_subscription(call) {
                self.run.push(call.id);
            }
        }

        let reply = self.session.execute(&command, self.backend.server());
        self.client
            .include_other_servers(&command, reply, &mut self.backend)
            .await
    }

    fn add_watches(&mut self, watches: Vec<Watch>) {
        for watch in watches {
            // Keep the older watch of a key: it also covers the changes before the new one.
            if self.watched.keys.contains_key(&watch.key) {
                self.backend.unwatch(&[watch]);
            } else {
                self.watched.bytes += Watch::memory_bytes(&watch.key);
                self.watched.keys.insert(watch.key.clone(), watch);
            }
        }
        self.session.set_watched_keys(self.watched.keys.len());
    }

    fn take_watches(&mut self) -> Vec<Watch> {
        self.session.set_watched_keys(0);
        std::mem::take(&mut self.watched)
            .keys
            .into_values()
            .collect()
    }

    fn unwatch(&mut self) {
        let watches = self.take_watches();
        if !watches.is_empty() {
            self.backend.unwatch(&watches);
        }
    }

    #[inline]
    fn report_memory(&self) {
        let queued_bytes = self.session.queued_bytes();
        self.client
            .set_buffer_memory(Memory::Transaction, queued_bytes);

        let held_bytes = self.copied_bytes + self.commits.extra_bytes();
        self.client.set_buffer_memory(Memory::Session, held_bytes);

        let bytes = (self.session.memory_bytes() + self.watched.bytes) as u64;
        if self.client.session_memory.bytes() != bytes {
            self.client.session_memory.resize(bytes);
        }
    }

    /// Records the time of the `executed` requests, which took `total` together.
    fn record_durations(&self, executed: &Executed, total: Duration) {
        static EXEC: [Bytes; 1] = [Bytes::from_static(b"EXEC")];
        let (durations, others) = match &executed.durations[..] {
            [] => (&[total][..], executed.replies.len().saturating_sub(1)),
            each => (each, 0),
        };

        for (request, &took) in self.requests.iter().zip(durations) {
            let args = match request.body() {
                Body::Command(call) => &call.args[..],
                Body::Transaction(..) => &EXEC,
                _ => continue,
            };
            self.client
                .record_duration(&self.session, args, others, took);
        }
    }
}

impl<B: Backend> Drop for Pipeline<B> {
    fn drop(&mut self) {
        self.unwatch();
        self.session.unsubscribe_all(&self.client.clients);
    }
}

async fn kill_script(backend: &mut impl Backend) -> Reply {
    match backend.kill_script().await {
        Ok(true) => Reply::OK,
        Ok(false) => Reply::error(executor::NOT_BUSY),
        Err(refusal) => refusal,
    }
}

/// Returns true for SUBSCRIBE, UNSUBSCRIBE and their variants.
fn is_subscription(call: &Call) -> bool {
    call.command().name().ends_with("SUBSCRIBE")
}

fn is_about_connection(call: &Call) -> bool {
    call.command().kind() == CommandKind::Connection
}

/// Executes a command such as PING on an empty engine, without the backend.
fn execute_without_data(request: &Request) -> Reply {
    static NO_DATA: LazyLock<(MemoryEngine, LocalState)> = LazyLock::new(Default::default);
    let (engine, local) = &*NO_DATA;
    let view = View::new(engine, StoreTime::default(), local);
    execute(request, &view, &Budget::default(), &mut Effects::default())
        .unwrap_or_else(|error| error.to_reply())
}
