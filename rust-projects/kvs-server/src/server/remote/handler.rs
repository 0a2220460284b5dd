//! Executes the requests of one connection. Consecutive reads of a pipeline share a transaction,
//! and so do consecutive writes.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::{Admitted, Command, CommandKind, Session};
use resp::{Protocol, Reply};
use resp_server::overload::MAX_WAIT;
use resp_server::{Client, Event, Handler, Memory, Next, Requests, coarse_time};
use storage::{Batch, MemoryEngine};

use super::transaction::{Done, Task, Watched, context};
use super::{Host, Server, queues};

/// Maximum number of requests that are taken from the connection at once.
const MAX_STEPS: usize = 256;
/// Maximum memory for the watched keys of a connection, in bytes.
const MAX_WATCHED_BYTES: usize = 1 << 20;

pub(super) struct RemoteHandler {
    server: Arc<Server>,
    client: Arc<Client>,
    session: Session,
    /// The requests that the session has admitted, but that have no reply yet.
    steps: VecDeque<Step>,
    watched: Watched,
    watched_bytes: usize,
    /// True after a WATCH has failed. A client that pipelines its transaction must not run it
    /// unguarded.
    has_failed_watch: bool,
}

struct Step {
    action: Action,
    /// `None` if the client wants no reply.
    protocol: Option<Protocol>,
}

enum Action {
    Reply(Reply),
    Close(Reply),
    Run(Arc<Task>),
}

impl RemoteHandler {
    pub(super) fn new(client: Arc<Client>, server: &Arc<Server>) -> Self {
        Self {
            server: Arc::clone(server),
            session: Session::new(client.id()),
            client,
            steps: VecDeque::new(),
            watched: Watched::new(),
            watched_bytes: 0,
            has_failed_watch: false,
        }
    }

    /// Takes requests as long as they only read or write data. Any other request is the last one,
    /// because its result may change the session.
    async fn admit_all(&mut self, requests: &mut Requests) {
        while self.steps.len() < MAX_STEPS
            && let Some(request) = requests.take()
        {
            let command = Command::parse(&request.args).ok();
            let is_last = command.is_some_and(|command| command.flow() == CommandKind::Connection);
            let action = if command.is_some_and(is_slow_locally) {
                self.admit_slow(&request.args).await
            } else {
                self.admit(&request.args, false)
            };
            self.steps.push_back(Step {
                action,
                protocol: self.session.reply_protocol(),
            });
            self.client.record_command(&self.session, &request.args);
            if self.session.is_authenticated() {
                requests.lift_restrictions();
            }
            if is_last {
                break;
            }
        }
    }

    /// Admits a request after the slow commands of other connections.
    async fn admit_slow(&mut self, args: &[Bytes]) -> Action {
        let (server, arrived) = (Arc::clone(&self.server), coarse_time());
        self.report_memory();
        let _turn = server.slow_command.lock().await;
        tokio::task::yield_now().await;
        self.client.wait_for_memory().await;
        let action = self.admit(args, coarse_time() - arrived > MAX_WAIT);
        if let Action::Reply(reply) = &action {
            self.client
                .set_memory(Memory::Replies, reply.memory_bytes());
        }
        action
    }

    fn admit(&mut self, args: &[Bytes], is_late: bool) -> Action {
        let server = Arc::clone(&self.server);
        let host = Host {
            server: &server,
            is_late,
        };
        match self.session.admit(args, &host, server.limits.batch_bytes) {
            Admitted::Reply(reply) => Action::Reply(reply),
            Admitted::Close(reply) => Action::Close(reply),
            Admitted::Unwatch(reply) => {
                self.take_watched();
                Action::Reply(reply)
            }
            // These commands work without the cluster.
            Admitted::Execute(command) if matches!(command.name(), "PING" | "ECHO") => {
                let nothing = MemoryEngine::new();
                let reply = commands::execute(
                    &command,
                    &context(&server, &nothing, StoreTime::default()),
                    &mut Batch::new(),
                );
                Action::Reply(reply.unwrap_or_else(|error| error.to_reply()))
            }
            Admitted::Execute(_) => Action::Run(Arc::new(Task::single(
                self.session.database(),
                args.to_vec(),
            ))),
            Admitted::Exec(requests) => match self.take_watched() {
                None => Action::Reply(Reply::NullArray),
                watched => Action::Run(Arc::new(Task {
                    database: self.session.database(),
                    requests,
                    watched,
                })),
            },
        }
    }

    /// Ends all watches. Returns the watched keys; `None` if a WATCH has failed.
    fn take_watched(&mut self) -> Option<Watched> {
        self.watched_bytes = 0;
        let watched = std::mem::take(&mut self.watched);
        (!std::mem::take(&mut self.has_failed_watch)).then_some(watched)
    }

    /// Returns the tasks of the first steps that all read, or all write.
    fn next_tasks(&self) -> Vec<Arc<Task>> {
        let mut tasks: Vec<Arc<Task>> = Vec::new();
        for step in &self.steps {
            let Action::Run(task) = &step.action else {
                break;
            };
            // A flush may need further transactions, before which no later command may run.
            if tasks
                .last()
                .is_some_and(|last| last.writes() != task.writes() || flushed(last).is_some())
            {
                break;
            }
            // A task without keys may be slow, so it must not enter the queue of a key.
            let has_keys = |task: &Task| task.metadata_keys().next().is_some();
            if !has_keys(task) && tasks.first().is_some_and(|first| has_keys(first)) {
                break;
            }
            tasks.push(Arc::clone(task));
        }
        tasks
    }

    /// Returns the reply to a task, and updates the session. Returns `None` if the connection must
    /// be closed.
    async fn finish(&mut self, task: &Task, done: Done) -> Option<Reply> {
        if task.watched.is_some() {
            return Some(match done.reply {
                Reply::Array(replies) => self.finish_exec(task, replies).await,
                refusal => refusal,
            });
        }
        if task.commands().any(|command| command.name() == "WATCH") {
            return Some(self.watch(task, done));
        }
        match flushed(task) {
            Some(databases) if done.is_too_large => self.flush_in_parts(databases).await,
            _ => Some(done.reply),
        }
    }

    /// Executes the commands about the connection in a committed transaction, and puts their
    /// results into `replies`. If the replies become too large, refuses a transaction that only
    /// reads. In another transaction, refuses only the remaining commands about the connection.
    async fn finish_exec(&mut self, task: &Task, mut replies: Vec<Reply>) -> Reply {
        let (server, arrived) = (Arc::clone(&self.server), coarse_time());
        // Hold `slow_command` until the end, because the memory budget counts the new replies only
        // then.
        let mut turn = None;
        let (mut size, mut refusal) = (self.server.exec_size(), None);
        let is_late = || coarse_time() - arrived > MAX_WAIT;
        for (args, reply) in task.requests.iter().zip(&mut replies) {
            if let Some(command) = Command::parse(args)
                .ok()
                .filter(|command| command.flow() == CommandKind::Connection)
            {
                if is_slow_locally(command) && !is_late() {
                    if turn.is_none() {
                        turn = Some(server.slow_command.lock().await);
                    }
                    tokio::task::yield_now().await;
                }
                // The following commands have already used the database of a SELECT.
                if let Some(refusal) = refusal.as_ref().filter(|_| command.name() != "SELECT") {
                    reply.clone_from(refusal);
                } else if let Action::Reply(own) = self.admit(args, is_late()) {
                    *reply = own;
                }
            }
            refusal = refusal.or_else(|| size.add(reply, &[]).err());
        }
        match refusal {
            Some(refusal) if !task.writes() => {
                self.session.select(task.database);
                refusal
            }
            _ => Reply::Array(replies),
        }
    }

    fn watch(&mut self, task: &Task, done: Done) -> Reply {
        let new = task
            .metadata_keys()
            .filter(|key| !self.watched.contains_key(key));
        let bytes = self.watched_bytes + new.map(|key| key.len() + 128).sum::<usize>();
        match done.at {
            Some(at) if bytes <= MAX_WATCHED_BYTES => {
                self.watched_bytes = bytes;
                task.metadata_keys()
                    .for_each(|key| _ = self.watched.entry(key).or_insert(at));
                return Reply::OK;
            }
            _ => self.has_failed_watch = true,
        }
        let too_many = |_| {
            Reply::error(format!(
                "ERR the watched keys take more than {MAX_WATCHED_BYTES} bytes"
            ))
        };
        done.at.map_or(done.reply, too_many)
    }

    /// Deletes all keys of `databases` with SCAN and DEL, in many transactions.
    async fn flush_in_parts(&self, databases: Vec<commands::Database>) -> Option<Reply> {
        let failed = |reply| match reply {
            Reply::Error(text) => Reply::error(format!(
                "ERR only some keys were deleted, try again: {text}"
            )),
            other => other,
        };
        for database in databases {
            let run = async |args: Vec<Bytes>| {
                let tasks = [Arc::new(Task::single(database, args))];
                queues::submit(&self.server, &self.client, &tasks)
                    .await?
                    .pop()
            };
            let mut cursor = Bytes::from("0");
            loop {
                let page = run(vec!["SCAN".into(), cursor, "COUNT".into(), "100".into()])
                    .await?
                    .reply;
                let Reply::Array(parts) = &page else {
                    return Some(failed(page));
                };
                let [Reply::Bulk(next), Reply::Array(keys)] = &parts[..] else {
                    return None;
                };
                let keys = keys.iter().filter_map(|key| {
                    if let Reply::Bulk(key) = key {
                        Some(key.clone())
                    } else {
                        None
                    }
                });
                let keys: Vec<_> = keys.collect();
                let mut groups = vec![&keys[..]];
                while let Some(group) = groups.pop().filter(|group| !group.is_empty()) {
                    let done = run([&["DEL".into()], group].concat()).await?;
                    // Long values have many records.
                    if done.is_too_large && group.len() > 1 {
                        groups.extend(group.chunks(group.len().div_ceil(2)));
                    } else if let Reply::Error(_) = done.reply {
                        return Some(failed(done.reply));
                    }
                }
                cursor = next.clone();
                if cursor == "0" {
                    break;
                }
            }
        }
        Some(Reply::OK)
    }

    /// Executes the first steps, and appends their replies.
    async fn step(&mut self, replies: &mut Vec<u8>) -> Option<Next> {
        let (tasks, began) = (self.next_tasks(), coarse_time());
        let mut results = Vec::new().into_iter();
        if let Some(first) = tasks.first() {
            results = queues::submit(&self.server, &self.client, &tasks)
                .await?
                .into_iter();
            let args = first.requests.first().map_or(&[][..], Vec::as_slice);
            self.client.record_duration(
                &self.session,
                args,
                results.len() - 1,
                coarse_time() - began,
            );
        }
        drop(tasks);
        while let Some(mut step) = self
            .steps
            .pop_front_if(|step| results.len() > 0 || !matches!(step.action, Action::Run(_)))
        {
            let is_last = matches!(step.action, Action::Close(_));
            let reply = match step.action {
                Action::Reply(reply) | Action::Close(reply) => reply,
                Action::Run(task) => {
                    let reply = self.finish(&task, results.next()?).await?;
                    // A HELLO in a transaction also applies to the reply to EXEC.
                    if task.watched.is_some() {
                        step.protocol = step.protocol.map(|_| self.session.protocol());
                    }
                    reply
                }
            };
            if let Some(protocol) = step.protocol {
                reply.encode(protocol, replies);
            }
            if is_last {
                return Some(Next::Close);
            }
        }
        Some(Next::Again)
    }

    fn report_memory(&self) {
        let tasks = self.steps.iter().filter_map(|step| {
            if let Action::Run(task) = &step.action {
                Some(task)
            } else {
                None
            }
        });
        let waiting: usize = tasks
            .flat_map(|task| &task.requests)
            .flatten()
            .map(|arg| arg.len() + size_of::<Bytes>())
            .sum();
        self.client.set_memory(
            Memory::Session,
            self.session.memory_bytes() + self.watched_bytes + waiting,
        );
    }
}

/// Returns true if a command can be slow, and does not run on a thread for transactions.
fn is_slow_locally(command: Command<'_>) -> bool {
    command.flow() == CommandKind::Connection && commands::can_be_slow(&command)
}

/// Returns the databases that a task empties, if it is FLUSHDB or FLUSHALL outside of a
/// transaction.
fn flushed(task: &Task) -> Option<Vec<commands::Database>> {
    match task
        .commands()
        .next()
        .filter(|_| task.watched.is_none())?
        .name()
    {
        "FLUSHDB" => Some(vec![task.database]),
        "FLUSHALL" => Some(commands::Database::all().collect()),
        _ => None,
    }
}

impl Handler for RemoteHandler {
    fn next_message(&self) -> Option<Event> {
        // The server stays the master, so a subscriber never gets a message.
        self.session
            .is_subscribed()
            .then(|| Box::pin(std::future::pending()) as Event)
    }

    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        if self.steps.is_empty() {
            self.admit_all(requests).await;
        }
        if self.steps.is_empty() {
            return Next::Read;
        }
        self.report_memory();
        if self.client.is_budget_exceeded() {
            self.client.wait_for_memory().await;
        }
        let next = self.step(replies).await;
        self.report_memory();
        self.client.set_memory(Memory::Replies, replies.len());
        self.client.record_session(&self.session);
        next.unwrap_or(Next::Close)
    }
}
