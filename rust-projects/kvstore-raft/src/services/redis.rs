//! Redis commands over the replicated store. Every node accepts every command.
//!
//! Pipelined requests are executed in groups: consecutive writes become one entry of the Raft log,
//! and consecutive reads need one confirmation of the leader. A read waits for the writes before
//! it, so a client sees its own writes, in order. After READONLY this node answers reads from its
//! own state, without asking the leader.

mod attest;
mod failover;

use std::collections::VecDeque;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::{
    Admitted, Command, CommandKind, Connections, Database, ServerInfo, Session, Topology,
};
use raft::Refused;
use replica::{Answer, Request};
use resp::{Limits, Protocol, Reply};
use resp_server::overload::{MAX_WAIT, Queue, SLOW_PIPELINE};
use resp_server::{
    Client, ClientOptions, Clients, Event, Handler, Memory, Next, REDIS_VERSION, Requests, Turns,
    coarse_time,
};
use tokio::net::TcpListener;

use crate::auth::access::Guard;
use crate::auth::handshake::handshake;
use crate::metrics::Consistency;
use crate::node::cluster_state::Shared;
use crate::node::request_queue::{self, ARGUMENT_OVERHEAD_BYTES, DataStatus, NodeHandle, Status};
use failover::Failover;

/// Maximum number of pipelined commands that are executed together.
const MAX_GROUP_COMMANDS: usize = 256;
const MAX_GROUP_BYTES: usize = 1 << 20;
/// Memory of the planned steps, in bytes, at which they are executed before more requests are read.
const MAX_PLANNED_BYTES: usize = 4 << 20;
/// Size of the replies, in bytes, at which they are sent before more requests are executed.
const MAX_UNSENT_BYTES: usize = 1 << 20;
/// Time after which the replies are sent before more requests are executed.
const MAX_UNSENT_TIME: Duration = Duration::from_millis(50);
/// Maximum number of late requests that are planned together. Thousands of connections may wait
/// behind them.
const MAX_LATE_REQUESTS: usize = 64;
/// Number of steps for which an idle connection keeps memory.
const IDLE_STEPS: usize = 16;
/// Maximum size of a request in bytes.
const MAX_REQUEST_BYTES: usize = 16 << 20;
/// Maximum memory of a transaction. The whole transaction is one log entry, which every node
/// receives in one message and executes without interruption.
const MAX_TRANSACTION_BYTES: usize = 32 << 20;
/// Maximum number of WATCH commands before one transaction.
const MAX_WATCHES: usize = 4096;

/// Accepts and serves Redis clients. Their TLS handshakes run on the runtime `handshakes`.
pub(crate) async fn serve(
    listener: TcpListener,
    shared: Shared,
    inbox: NodeHandle,
    guard: Guard,
    max_connections: usize,
    options: ClientOptions,
    handshakes: tokio::runtime::Handle,
) {
    let config = resp_server::Config {
        max_connections,
        connection_bytes: match guard.client_tls {
            None => resp_server::CONNECTION_BYTES,
            Some(_) => resp_server::TLS_CONNECTION_BYTES,
        },
        options,
        port: listener.local_addr().map_or(0, |addr| addr.port()),
        idle_timeout: None,
        password: guard.password.as_deref().cloned(),
        limits: Limits {
            max_arg_bytes: MAX_REQUEST_BYTES,
            max_request_bytes: MAX_REQUEST_BYTES,
            ..Limits::default()
        },
    };
    let stats = Arc::clone(&inbox.metrics().clients);
    let clients = Arc::new(Clients::new(config, stats));
    let all = Arc::clone(&clients);
    // This future never completes, so the server never shuts down.
    let close_on_stalls = async {
        let mut stalls = inbox.stalls();
        while stalls.changed().await.is_ok() {
            all.close_all();
        }
    };
    let queue = Arc::new(Queue::default());
    let handler = |client| {
        let (all, queue) = (Arc::clone(&all), Arc::clone(&queue));
        ClientHandler::new(client, shared.clone(), inbox.clone(), all, queue)
    };
    match guard.client_tls {
        None => {
            let plain = |socket, _: &_| ready(Ok(socket));
            resp_server::serve(listener, clients, plain, handler, close_on_stalls).await;
        }
        Some(acceptor) => {
            let turns = Turns::default();
            let encrypted = move |socket, client: &_| {
                let socket = resp_server::Throttled::of_client(socket, client);
                handshake(acceptor.clone(), socket, turns.clone(), handshakes.clone())
            };
            resp_server::serve(listener, clients, encrypted, handler, close_on_stalls).await;
        }
    }
}

/// Executes the requests of one client in two stages: `plan` turns requests into steps, and
/// `handle` executes the steps. Between two steps, replies can be sent.
struct ClientHandler {
    session: Session,
    client: Arc<Client>,
    host: NodeHost,
    shared: Shared,
    inbox: NodeHandle,
    queue: Arc<Queue>,
    /// Each step with the protocol for its replies; `None` if the client wants no replies.
    steps: VecDeque<(Option<Protocol>, Step)>,
    /// A request that is planned after `steps`, because its reply must show their effects.
    postponed: Option<resp::Request>,
    /// The database in which all of `steps` start.
    database: Database,
    /// The ids of the client's watches. `None` if a WATCH has failed, so that the next transaction
    /// must be aborted.
    watches: Option<Vec<raft::Index>>,
    /// The action after the last step: keep the connection open, or close it.
    next: Next,
}

/// A part of the pipelined requests.
enum Step {
    /// A reply that needs no access to the store.
    Reply(Reply),
    /// The command WATCH.
    Watch(Vec<Bytes>),
    /// The command ATTEST.
    Attest(Vec<Bytes>),
    /// The reply to a command that ends all watches.
    Unwatch(Reply),
    /// A script. It is not part of a group, because the commands of a group share their limits and
    /// fail together.
    Script(Vec<Bytes>),
    /// A transaction. Its replies are one array.
    Transaction(Request, Consistency),
    /// Consecutive commands that all write, or all read.
    Group(Group),
}

impl Step {
    /// Returns the approximate memory of the step in bytes.
    fn memory_bytes(&self) -> usize {
        match self {
            Self::Reply(reply) | Self::Unwatch(reply) => reply.memory_bytes(),
            Self::Watch(command) | Self::Attest(command) | Self::Script(command) => size(command),
            Self::Transaction(commands, _) => request_queue::size(commands),
            Self::Group(group) => group.bytes,
        }
    }
}

#[derive(Default)]
struct Group {
    commands: Request,
    bytes: usize,
    kind: Consistency,
}

impl Handler for ClientHandler {
    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        if self.steps.is_empty() {
            self.database = self.session.database();
            self.next = self.plan(requests).await;
            self.report_memory();
            if !self.steps.is_empty() {
                self.client.record_session(&self.session);
            }
        }
        let deadline = coarse_time() + MAX_UNSENT_TIME;
        while let Some((protocol, step)) = self.steps.pop_front() {
            match step {
                Step::Reply(reply) => encode(&reply, protocol, replies),
                Step::Watch(command) => encode(&self.watch(command).await, protocol, replies),
                Step::Attest(command) => {
                    let (Ok(reply) | Err(reply)) = Box::pin(self.attest(&command)).await;
                    encode(&reply, protocol, replies);
                }
                Step::Script(command) => encode(&self.write_one(command).await, protocol, replies),
                Step::Unwatch(reply) => {
                    self.watches = Some(Vec::new());
                    encode(&reply, protocol, replies);
                }
                Step::Transaction(commands, kind) => {
                    let reply = self.exec(commands, kind).await;
                    encode(&reply, protocol, replies);
                }
                Step::Group(group) => {
                    let rest = self.execute(group, protocol, replies).await;
                    if let Some(rest) = rest {
                        self.steps.push_front((protocol, Step::Group(rest)));
                    }
                }
            }
            if !self.steps.is_empty()
                && (replies.len() >= MAX_UNSENT_BYTES || coarse_time() >= deadline)
            {
                // The connection may receive more requests before the next call, so they must be
                // planned after the last step.
                if self.next == Next::Read {
                    self.next = Next::Again;
                }
                return Next::Again;
            }
        }
        self.steps.shrink_to(IDLE_STEPS);
        if self.session.is_subscribed()
            && let Some(messages) = self.host.failover.take_messages(&self.session)
        {
            messages.encode(self.session.protocol(), replies);
        }
        self.report_memory();
        self.next
    }

    fn next_message(&self) -> Option<Event> {
        self.session
            .is_subscribed()
            .then(|| self.host.failover.leader_change())
    }
}

impl ClientHandler {
    fn new(
        client: Arc<Client>,
        shared: Shared,
        inbox: NodeHandle,
        clients: Arc<Clients>,
        queue: Arc<Queue>,
    ) -> Self {
        let failover = Failover::new(shared.clone(), client.local.ip());
        Self {
            session: Session::new(client.id()),
            client,
            host: NodeHost {
                clients,
                status: None,
                failover,
                is_late: false,
            },
            shared,
            inbox,
            queue,
            steps: VecDeque::new(),
            postponed: None,
            database: Database::default(),
            watches: Some(Vec::new()),
            next: Next::Read,
        }
    }

    /// Counts the session and the planned steps towards the memory budget.
    fn report_memory(&self) {
        let steps = self.steps.iter().map(|(_, step)| step.memory_bytes());
        let bytes = self.session.memory_bytes() + steps.sum::<usize>();
        self.client.set_memory(Memory::Session, bytes);
    }

    async fn ask(&self, commands: Request, kind: Consistency) -> Answer {
        let client = Some(Arc::clone(&self.client));
        self.inbox.ask_for(client, commands, kind).await
    }

    /// Turns requests into steps until no requests are left, or until their total size reaches
    /// [`MAX_PLANNED_BYTES`]. Returns what to do with the connection afterwards.
    ///
    /// Commands such as CLIENT LIST run on this thread, which also carries heartbeats. So planning
    /// ends at each tick of the clock, and the connections then take turns: see
    /// [`resp_server::overload`].
    async fn plan(&mut self, requests: &mut Requests) -> Next {
        let queue = Arc::clone(&self.queue);
        let (mut bytes, mut count, mut began, mut turn) = (0, 0, Duration::ZERO, None);
        while let Some(request) = self.postponed.take().or_else(|| requests.take_detached()) {
            // A connection must not wait for the node's thread while it has the turn.
            let must_wait = turn.is_some() && needs_node(&request.args);
            if must_wait || (count > 0 && shows_earlier_commands(&request.args)) {
                self.postponed = Some(request);
                return Next::Again;
            }
            self.prepare(&request.args).await;
            if count == 0 {
                let arrived = coarse_time();
                if queue.is_used(arrived) {
                    turn = queue.wait().await;
                }
                began = coarse_time();
                self.host.is_late = began - arrived > MAX_WAIT;
            }
            count += 1;
            bytes += size(&request.args);
            let (step, is_last) = self.admit(request.args);
            if self.session.is_authenticated() {
                requests.lift_restrictions();
            }
            let protocol = self.session.reply_protocol();
            bytes += step.as_ref().map_or(0, Step::memory_bytes);
            let is_slow = matches!(step, Some(Step::Reply(_))) && coarse_time() != began;
            self.steps.extend(step.map(|step| (protocol, step)));
            if is_last {
                return Next::Close;
            }
            if is_slow {
                let duration = (coarse_time() - began).max(SLOW_PIPELINE);
                queue.admit_others(turn, duration).await;
                return Next::Again;
            }
            let is_full =
                bytes >= MAX_PLANNED_BYTES || (self.host.is_late && count >= MAX_LATE_REQUESTS);
            if is_full || self.may_change_database() {
                return Next::Again;
            }
        }
        Next::Read
    }

    /// Returns the step for a request, or `None` if the request was added to a group. Also returns
    /// whether the connection closes after it.
    fn admit(&mut self, args: Vec<Bytes>) -> (Option<Step>, bool) {
        let admitted = self.session.admit(&args, &self.host, MAX_TRANSACTION_BYTES);
        self.client.record_command(&self.session, &args);
        let step = match admitted {
            Admitted::Reply(reply) => Step::Reply(reply),
            Admitted::Unwatch(reply) => Step::Unwatch(reply),
            Admitted::Close(reply) => return (Some(Step::Reply(reply)), true),
            Admitted::Execute(command) if command.name() == "WATCH" => Step::Watch(args),
            Admitted::Execute(command) if command.name() == "ATTEST" => Step::Attest(args),
            Admitted::Execute(command) if command.flow() == CommandKind::Script => {
                Step::Script(args)
            }
            Admitted::Execute(command) => {
                let writes = command.is_write();
                self.add(args, writes);
                return (None, false);
            }
            Admitted::Exec(commands) => {
                let is_write = |args: &Vec<Bytes>| {
                    Command::parse(args).is_ok_and(|command| command.is_write())
                };
                let kind = self.kind(commands.iter().any(is_write));
                Step::Transaction(commands, kind)
            }
        };
        (Some(step), false)
    }

    /// Gets the facts that the session needs for a request from the node's thread.
    async fn prepare(&mut self, args: &[Bytes]) {
        // A client without the password must not cause work for the node's thread.
        match args.first().filter(|_| self.is_allowed()) {
            Some(name) if name.eq_ignore_ascii_case(b"INFO") => {
                self.host.status = self.inbox.status().await;
            }
            Some(name) if Failover::is_needed_for(name) => {
                self.host.failover.refresh(&self.inbox, &self.session).await;
            }
            _ => {}
        }
    }

    /// Returns true if the planned steps may select another database for the next request.
    fn may_change_database(&self) -> bool {
        let selects = matches!(self.steps.back(), Some((_, Step::Transaction(commands, _))) if last_selected(commands).is_some());
        selects || self.session.database() != self.database
    }

    /// Returns true if the client has authenticated, or needs no password.
    fn is_allowed(&self) -> bool {
        self.session.is_authenticated() || !self.host.requires_password()
    }

    /// Executes commands in the selected database.
    async fn ask_in_database(&self, mut commands: Request, kind: Consistency) -> Answer {
        let first = commands.first().cloned().unwrap_or_default();
        let (others, began) = (commands.len().saturating_sub(1), coarse_time());
        let selects = self.database != Database::default();
        if selects {
            commands.insert(0, select(self.database.number()));
        }
        let mut answer = self.ask(commands, kind).await;
        self.client
            .record_duration(&self.session, &first, others, coarse_time() - began);
        if selects
            && let Answer::Replies(replies) = &mut answer
            && !replies.is_empty()
        {
            replies.remove(0);
        }
        answer
    }

    /// Adds a command to the last group of commands, or begins a new group. `writes` is true if the
    /// command may write.
    fn add(&mut self, request: Vec<Bytes>, writes: bool) {
        let (kind, protocol) = (self.kind(writes), self.session.reply_protocol());
        let group = match self.steps.back_mut() {
            Some((last, Step::Group(group)))
                if *last == protocol && group.kind == kind && !group.is_full() =>
            {
                group
            }
            _ => {
                let group = Group {
                    kind,
                    ..Group::default()
                };
                self.steps.push_back((protocol, Step::Group(group)));
                let Some((_, Step::Group(group))) = self.steps.back_mut() else {
                    unreachable!("the last step is the group that was just added");
                };
                group
            }
        };
        group.bytes += size(&request);
        group.commands.push(request);
    }

    /// Returns `Write` if `writes` is true. Otherwise returns `Read`, or `StaleRead` after
    /// READONLY.
    fn kind(&self, writes: bool) -> Consistency {
        match (writes, self.session.reads_stale()) {
            (true, _) => Consistency::Write,
            (false, false) => Consistency::Read,
            (false, true) => Consistency::StaleRead,
        }
    }

    async fn watch(&mut self, command: Vec<Bytes>) -> Reply {
        let before = self.watches.take();
        if before.as_ref().is_some_and(|ids| ids.len() >= MAX_WATCHES) {
            return Reply::error(format!(
                "ERR more than {MAX_WATCHES} WATCH commands for one transaction: pass several keys to each"
            ));
        }
        match self.write_one(command).await {
            Reply::Integer(id) => {
                self.watches = before.map(|ids| [ids, vec![id.cast_unsigned()]].concat());
                Reply::OK
            }
            error => error,
        }
    }

    /// Executes one command in a log entry of its own.
    async fn write_one(&self, command: Vec<Bytes>) -> Reply {
        match self
            .ask_in_database(vec![command], Consistency::Write)
            .await
        {
            Answer::Replies(mut replies) => replies.swap_remove(0),
            other => refusal(&other),
        }
    }

    /// Returns the reply to EXEC. A queued UNWATCH has no effect, so this node answers it and does
    /// not send it to other nodes.
    async fn exec(&mut self, mut commands: Request, kind: Consistency) -> Reply {
        let is_unwatch = |args: &Vec<Bytes>| matches!(&args[..], [name] if name.eq_ignore_ascii_case(b"UNWATCH"));
        let own_replies: Vec<_> = commands
            .iter()
            .map(|args| is_unwatch(args).then_some(Reply::OK))
            .collect();
        commands.retain(|args| !is_unwatch(args));
        match self.execute_transaction(commands, kind).await {
            Reply::Array(replies) => {
                let mut replies = replies.into_iter();
                let merged = own_replies
                    .into_iter()
                    .filter_map(|own| own.or_else(|| replies.next()));
                Reply::Array(merged.collect())
            }
            other => other,
        }
    }

    async fn execute_transaction(&mut self, mut commands: Request, mut kind: Consistency) -> Reply {
        let Some(watches) = self.watches.replace(Vec::new()) else {
            return Reply::NullArray;
        };
        if !watches.is_empty() {
            commands.push(replica::exec_command(&watches));
            kind = Consistency::Write;
        } else if commands.is_empty() {
            return Reply::Array(Vec::new());
        }
        let count = commands.len();
        let selected = last_selected(&commands);
        match self.ask_in_database(commands, kind).await {
            Answer::Replies(replies) if replies.len() < count => {
                Reply::error("ERR this transaction reads too much: read fewer keys at a time")
            }
            Answer::Replies(mut replies) => {
                match replies.pop_if(|_| !watches.is_empty()) {
                    Some(Reply::Null) => return Reply::NullArray,
                    Some(error @ Reply::Error(_)) => return error,
                    _ => {}
                }
                // If the leader has refused the whole transaction, SELECT has an error reply too.
                if let Some(database) = selected.filter(|_| replies.contains(&Reply::OK)) {
                    self.session.select(database);
                }
                Reply::Array(replies)
            }
            other => refusal(&other),
        }
    }

    /// Executes a group and appends its replies. If the replies to reads are too large for one
    /// answer, returns the reads that were not answered.
    async fn execute(
        &self,
        group: Group,
        protocol: Option<Protocol>,
        replies: &mut Vec<u8>,
    ) -> Option<Group> {
        let Group { commands, kind, .. } = group;
        let count = commands.len();
        // Keep a copy of the reads. If their replies are too large for one answer, the remaining
        // reads are executed again.
        let reads = match kind {
            Consistency::Write => Request::new(),
            Consistency::Read | Consistency::StaleRead => commands.clone(),
        };
        let mut answer = self.ask_in_database(commands, kind).await;
        if answer == Answer::Unknown && !reads.is_empty() {
            // A repair of the state has interrupted the reads. It is safe to repeat them.
            answer = self.ask_in_database(reads.clone(), kind).await;
        }
        let results = match answer {
            Answer::Replies(results) => results,
            other => vec![refusal(&other); count],
        };
        for result in &results {
            encode(result, protocol, replies);
        }
        (results.len() < count).then(|| Group {
            commands: reads[results.len()..].to_vec(),
            bytes: 0,
            kind,
        })
    }
}

impl Group {
    fn is_full(&self) -> bool {
        self.commands.len() >= MAX_GROUP_COMMANDS || self.bytes >= MAX_GROUP_BYTES
    }
}

/// Returns true for the commands that the connection answers itself, although their replies depend
/// on earlier reads and writes.
fn shows_earlier_commands(args: &[Bytes]) -> bool {
    matches!(args, [name, ..] if name.eq_ignore_ascii_case(b"INFO") || name.eq_ignore_ascii_case(b"SLOWLOG"))
}

/// Returns true for the commands for which [`ClientHandler::prepare`] may wait for the node's
/// thread.
fn needs_node(args: &[Bytes]) -> bool {
    args.first()
        .is_some_and(|name| name.eq_ignore_ascii_case(b"INFO") || Failover::is_needed_for(name))
}

fn select(database: u8) -> Vec<Bytes> {
    vec!["SELECT".into(), database.to_string().into()]
}

/// Returns the database that the last valid SELECT of a transaction names.
fn last_selected(commands: &Request) -> Option<Database> {
    commands
        .iter()
        .rev()
        .find_map(|args| Command::parse(args).ok()?.selected())
}

/// Returns the approximate memory of a request's arguments in bytes.
fn size(request: &[Bytes]) -> usize {
    request.iter().map(Bytes::len).sum::<usize>() + request.len() * ARGUMENT_OVERHEAD_BYTES
}

/// Appends a reply, unless the client has turned replies off.
fn encode(reply: &Reply, protocol: Option<Protocol>, replies: &mut Vec<u8>) {
    if let Some(protocol) = protocol {
        reply.encode(protocol, replies);
    }
}

/// Returns the error reply for a request that was refused, or whose outcome is unknown.
fn refusal(answer: &Answer) -> Reply {
    match answer {
        Answer::Refused(Refused::Busy) => Reply::error(
            "BUSY this node or the leader is overloaded; nothing was done, try again later",
        ),
        Answer::Refused(why) => Reply::error(format!("ERR {why}; nothing was done")),
        Answer::NoLeader => Reply::error(
            "CLUSTERDOWN no leader was found in time; nothing was done, try again later",
        ),
        _ => Reply::error(
            "UNKNOWN outcome: the request may have been applied, or may be applied later; read the data before you retry",
        ),
    }
}

/// The connections and the status of the node, for commands such as AUTH and INFO.
struct NodeHost {
    failover: Failover,
    clients: Arc<Clients>,
    /// Status of the node at the client's last INFO command.
    status: Option<(Status, DataStatus)>,
    /// True if the requests that are being planned have waited too long for other connections.
    is_late: bool,
}

impl ServerInfo for NodeHost {
    fn connections(&self) -> &dyn Connections {
        &*self.clients
    }

    fn info(&self, sections: &[String]) -> String {
        let mut info = self.clients.info(sections);
        info.set("Server", "kvs_node_version", env!("CARGO_PKG_VERSION"));
        if let Some((status, data)) = &self.status {
            info.set_data(&data.summary);
            info.set("Stats", "evicted_keys", data.evicted_keys);
            let leader = status
                .leader
                .map_or("none".to_owned(), |leader| leader.to_string());
            let role = format!("{:?}", status.role).to_lowercase();
            for (name, value) in [
                ("raft_node", status.id.to_string()),
                ("raft_role", role),
                ("raft_term", status.term.to_string()),
                ("raft_leader", leader),
                ("raft_last_index", status.last.index.to_string()),
                ("raft_committed", status.committed.to_string()),
                ("raft_applied", status.applied.to_string()),
                ("raft_state_hash", format!("{:016x}", status.hash)),
            ] {
                info.set("Raft", name, value);
            }
            if let Some(ms) = status.clock_skew_ms {
                info.set("Server", "clock_skew_ms", ms);
            }
        }
        info.into_text()
    }

    fn topology(&self, _: &Session) -> Result<Topology, Reply> {
        self.failover.topology.clone()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        let mut parameters = self.clients.parameters();
        parameters.extend([
            ("appendfsync", "always".to_owned()),
            ("proto-max-bulk-len", MAX_REQUEST_BYTES.to_string()),
        ]);
        parameters
    }

    fn version(&self) -> &'static str {
        REDIS_VERSION
    }

    fn is_overloaded(&self) -> bool {
        self.is_late
    }

    fn is_replicated(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;
    use crate::auth::access::Access;
    use crate::node::cluster_state::ClusterState;
    use crate::node::request_queue::{Limit, NodeRequest};

    async fn start(inbox: NodeHandle, password: Option<&[u8]>) -> std::net::SocketAddr {
        start_with(ClusterState::default(), inbox, password).await
    }

    async fn start_with(
        state: ClusterState,
        inbox: NodeHandle,
        password: Option<&[u8]>,
    ) -> std::net::SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let mut guard = Access::default().guard(addr, addr).unwrap();
        guard.password = password.and_then(secrets::Secret::new).map(Arc::new);
        let shared = Shared::new(state);
        tokio::spawn(serve(
            listener,
            shared,
            inbox,
            guard,
            10,
            ClientOptions::default(),
            tokio::runtime::Handle::current(),
        ));
        addr
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn each_pipelined_script_is_a_request_of_its_own() {
        let limit = Limit {
            count: 10,
            bytes: 1 << 20,
        };
        let (inbox, incoming) = NodeHandle::with_limits(limit, limit);
        let mut client = TcpStream::connect(start(inbox, None).await).await.unwrap();
        let pipeline = b"SET a 1\r\nEVAL return 0\r\nEVALSHA f 0\r\nDEL a\r\n";
        client.write_all(pipeline).await.unwrap();
        for name in ["SET", "EVAL", "EVALSHA", "DEL"] {
            let next = || incoming.next(Duration::from_secs(60));
            let Some(NodeRequest::Execute(_, request, asker)) = tokio::task::block_in_place(next)
            else {
                panic!("expected a request with {name}");
            };
            let names: Vec<_> = request.iter().map(|command| command[0].clone()).collect();
            assert_eq!(names, [name]);
            asker.tell(Answer::Replies(vec![Reply::OK]));
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn request_that_arrives_between_two_steps_is_executed() {
        const TIMEOUT: Duration = Duration::from_secs(30);
        let (inbox, incoming) = NodeHandle::new();
        let stats = Arc::clone(&inbox.metrics().clients);
        let mut client = TcpStream::connect(start(inbox, None).await).await.unwrap();
        let answer = |reply| match tokio::task::block_in_place(|| incoming.next(TIMEOUT)) {
            Some(NodeRequest::Execute(.., asker)) => asker.tell(Answer::Replies(vec![reply])),
            _ => panic!("expected a client's request"),
        };
        client.write_all(b"GET a\nMULTI\n").await.unwrap();
        // The socket cannot take this reply at once, so the server receives the next request while
        // MULTI waits.
        answer(Reply::bulk(vec![b'x'; 32 << 20]));
        client.write_all(b"QUIT\n").await.unwrap();
        let deadline = std::time::Instant::now() + TIMEOUT;
        while stats.bytes_in.load(Ordering::Relaxed) < 17 {
            assert!(std::time::Instant::now() < deadline, "QUIT is not read");
            tokio::task::yield_now().await;
        }
        let mut replies = Vec::new();
        let read = tokio::time::timeout(TIMEOUT, client.read_to_end(&mut replies));
        read.await.expect("QUIT closes the connection").unwrap();
        assert!(replies.ends_with(b"x\r\n+OK\r\n+OK\r\n"));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn pipelined_info_waits_for_the_earlier_writes() {
        let (inbox, incoming) = NodeHandle::new();
        let mut client = TcpStream::connect(start(inbox, None).await).await.unwrap();
        client.write_all(b"FLUSHALL\nINFO\n").await.unwrap();
        let next = || tokio::task::block_in_place(|| incoming.next(Duration::from_secs(60)));
        let Some(NodeRequest::Execute(.., asker)) = next() else {
            panic!("expected FLUSHALL first");
        };
        asker.tell(Answer::Replies(vec![Reply::OK]));
        assert!(matches!(next(), Some(NodeRequest::Status(_))));
    }

    /// The test's runtime has one thread, so no connection runs while the clients send their
    /// requests.
    #[tokio::test]
    async fn connections_with_long_pipelines_take_turns_with_other_tasks() {
        let (inbox, _incoming) = NodeHandle::new();
        let addr = start(inbox, None).await;
        let mut clients = Vec::new();
        for _ in 0..10 {
            let mut client = TcpStream::connect(addr).await.unwrap();
            client.write_all(b"CLIENT SETNAME a\n").await.unwrap();
            client.read_exact(&mut [0; 5]).await.unwrap();
            clients.push(client);
        }
        let pipeline = "COMMAND DOCS\n".repeat(200);
        for client in &clients {
            assert_eq!(
                client.try_write(pipeline.as_bytes()).unwrap(),
                pipeline.len()
            );
        }
        let answered = || {
            clients
                .iter()
                .filter(|it| it.try_read(&mut [0]).is_ok())
                .count()
        };
        let mut first = 0;
        while first == 0 {
            tokio::task::yield_now().await;
            first = answered();
        }
        assert!(first < clients.len(), "all connections ran in one round");
    }

    #[tokio::test]
    async fn client_without_the_password_cannot_reach_the_node_thread() {
        let limit = Limit {
            count: 10,
            bytes: 1 << 20,
        };
        let (inbox, incoming) = NodeHandle::with_limits(limit, limit);
        let mut client = TcpStream::connect(start(inbox, Some(b"s3cret")).await)
            .await
            .unwrap();
        client
            .write_all(b"INFO\r\nSELECT 1\r\nROLE\r\nQUIT\r\n")
            .await
            .unwrap();
        let mut replies = String::new();
        let read =
            tokio::time::timeout(Duration::from_secs(30), client.read_to_string(&mut replies));
        read.await.unwrap().unwrap();
        assert_eq!(replies.matches("-NOAUTH").count(), 3);
        assert!(incoming.try_next().is_none());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn redis_command_returns_busy_when_the_queue_is_full() {
        let clients = Limit {
            count: 1,
            bytes: 1 << 20,
        };
        let (inbox, incoming) = NodeHandle::with_limits(clients, clients);
        let addr = start(inbox, None).await;
        let mut first = TcpStream::connect(addr).await.unwrap();
        first.write_all(b"SET first x\r\n").await.unwrap();
        // Take the request in place of the node's thread, and do not answer it yet.
        let next = || incoming.next(Duration::from_secs(10));
        let Some(NodeRequest::Execute(_, request, asker)) = tokio::task::block_in_place(next)
        else {
            panic!("expected the first client's request");
        };
        assert_eq!(request[0][1], "first");
        let mut second = TcpStream::connect(addr).await.unwrap();
        second.write_all(b"SET second x\r\n").await.unwrap();
        let mut told = [0; 5];
        second.read_exact(&mut told).await.unwrap();
        assert_eq!(&told, b"-BUSY");
        assert!(incoming.try_next().is_none());
        asker.tell(Answer::Replies(vec![Reply::OK]));
        first.read_exact(&mut told).await.unwrap();
        assert_eq!(&told, b"+OK\r\n");
    }

    #[tokio::test]
    async fn busy_node_runs_no_command_in_the_wrong_database() {
        let full = Limit { count: 0, bytes: 1 };
        let (inbox, _incoming) = NodeHandle::with_limits(full, full);
        let state = ClusterState::default();
        let addr = start_with(state, inbox, None).await;
        let mut client = TcpStream::connect(addr).await.unwrap();
        let pipeline = b"SELECT 1\r\nFLUSHDB\r\nQUIT\r\n";
        client.write_all(pipeline).await.unwrap();
        let mut replies = String::new();
        client.read_to_string(&mut replies).await.unwrap();
        let codes = replies.lines().filter_map(|line| line.split(' ').next());
        assert_eq!(codes.collect::<Vec<_>>(), ["+OK", "-BUSY", "+OK"]);
    }
}
