//! A backend in memory, and a client without a socket.

use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use bytes::Bytes;
use commands::LocalState;
use commands::clock::StoreTime;
use executor::{Budget, Effects, Executor, Request, Watch};
use resp::{Protocol, Reply};
use storage::{Direction, Engine, KeyRange, MemoryEngine, Reader};
use tokio::runtime::{Builder, Runtime};

use crate::clients::tests::{connect, without_sockets};
use crate::pipeline::Pipeline;
use crate::session::ServerInfo;
use crate::{Backend, ClientOptions, Clients, Executed, Session};

/// The runtime of all clients without a socket.
pub(crate) static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());

pub(crate) struct Store {
    pub(crate) data: MemoryEngine,
    /// Replaces `data` for reads.
    pub(crate) reader: Option<Box<dyn Reader + Send>>,
    pub(crate) now: StoreTime,
    pub(crate) local: Arc<LocalState>,
    pub(crate) executor: Executor,
    /// [`Effects::needs_space`] of the last request.
    pub(crate) needs_space: bool,
    pub(crate) clients: Arc<Clients>,
    /// Number of requests in each call of [`Backend::submit`].
    pub(crate) batches: Vec<usize>,
    /// A test locks this to delay the replies, as a slow commit does.
    pub(crate) commit: Arc<tokio::sync::Mutex<()>>,
}

impl Store {
    pub(crate) fn new() -> Arc<Mutex<Self>> {
        let local = Arc::default();
        let epoch = 0;
        let stopped_clock = || Duration::ZERO;
        Arc::new(Mutex::new(Self {
            data: MemoryEngine::new(),
            reader: None,
            now: StoreTime::default(),
            executor: Executor::new(Arc::clone(&local), epoch, stopped_clock),
            local,
            needs_space: false,
            clients: without_sockets(ClientOptions::default()),
            batches: Vec::new(),
            commit: Arc::default(),
        }))
    }

    pub(crate) fn records(&self) -> usize {
        self.data
            .scan_keys(&KeyRange::all(), Direction::Forward)
            .count()
    }

    /// Executes a request. It and its reply are encoded and decoded, as between two nodes.
    fn run(&mut self, request: &Request, budget: &Budget) -> Reply {
        let mut sent = Vec::new();
        request.encode(&mut sent);
        let request = Request::decode(&mut sent.into()).unwrap();

        let mut effects = Effects::default();
        let reader = self.reader.as_deref().unwrap_or(&self.data);
        let result = self
            .executor
            .execute(&request, reader, self.now, budget, &mut effects);
        self.data.write(&effects.batch).unwrap();
        self.clients.waiters().wake(effects.batch.ops());
        self.needs_space = effects.needs_space;

        let reply = result.unwrap_or_else(|error| error.to_reply());
        let mut returned = Vec::new();
        executor::encode_reply(&reply, &mut returned);
        executor::decode_reply(&mut returned.into()).unwrap()
    }
}

#[derive(Clone)]
pub(crate) struct TestBackend {
    store: Arc<Mutex<Store>>,
    clients: Arc<Clients>,
    pub(crate) budget: Budget,
    /// Number of other servers. They never answer a question.
    pub(crate) other_servers: usize,
}

impl TestBackend {
    pub(crate) fn new(store: &Arc<Mutex<Store>>) -> Self {
        Self {
            store: Arc::clone(store),
            clients: Arc::clone(&store.lock().unwrap().clients),
            budget: Budget {
                clock: || Duration::ZERO,
                ..Budget::default()
            },
            other_servers: 0,
        }
    }
}

impl ServerInfo for TestBackend {
    fn clients(&self) -> &Clients {
        &self.clients
    }

    fn info(&self, sections: &[String]) -> String {
        format!("# {}\r\n", sections.join(","))
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        vec![
            ("appendonly", "no".to_owned()),
            ("databases", "1".to_owned()),
            ("save", String::new()),
        ]
    }
}

impl Backend for TestBackend {
    fn server(&self) -> &dyn ServerInfo {
        self
    }

    fn budget(&self) -> &Budget {
        &self.budget
    }

    async fn submit(&mut self, requests: &[Request], executed: &mut Executed) {
        let replies = &mut executed.replies;
        let commit = {
            let mut store = self.store.lock().unwrap();
            store.batches.push(requests.len());
            for request in requests {
                while let Some(step) = store.executor.next_maintenance() {
                    store.run(&step, &self.budget);
                }
                replies.push(store.run(request, &self.budget));
            }
            Arc::clone(&store.commit)
        };
        drop(commit.lock().await);
    }

    fn unwatch(&mut self, watches: &[Watch]) {
        self.store.lock().unwrap().executor.unwatch(watches);
    }

    async fn other_servers(&mut self) -> Result<usize, Reply> {
        Ok(self.other_servers)
    }
}

impl<B: Backend> Pipeline<B> {
    /// Submits the waiting requests once, and passes their replies to `send`.
    pub(crate) async fn advance(&mut self, send: impl FnMut(&Reply, Protocol) + Send) {
        self.submit().await;
        self.wait_for_commit().await;
        self.answer(send).await;
    }
}

pub(crate) struct Client {
    pub(crate) connection: Arc<crate::Client>,
    pub(crate) pipeline: Pipeline<TestBackend>,
}

impl Client {
    pub(crate) fn new(store: &Arc<Mutex<Store>>, id: u64) -> Self {
        let _runtime = RUNTIME.enter();
        let backend = TestBackend::new(store);
        let connection = connect(&backend.clients, id);
        let pipeline = Pipeline::new(Arc::clone(&connection), Session::new(id), backend);
        Self {
            connection,
            pipeline,
        }
    }

    pub(crate) fn budget(&mut self) -> &mut Budget {
        &mut self.pipeline.backend.budget
    }

    /// Sends `commands` as one pipeline.
    pub(crate) fn pipeline(&mut self, commands: Vec<Vec<Bytes>>) -> Vec<(Reply, Protocol)> {
        let mut commands = commands.into_iter();
        let mut replies = Vec::new();
        while commands.len() > 0 || !self.pipeline.is_empty() {
            while self.pipeline.has_room()
                && let Some(args) = commands.next()
            {
                self.pipeline.push(args);
            }

            let collect = |reply: &Reply, protocol| replies.push((reply.clone(), protocol));
            RUNTIME.block_on(self.pipeline.advance(collect));

            // Let a blocking command time out at once.
            self.connection.unblock(Reply::NullArray);
        }
        replies
    }

    pub(crate) fn call(&mut self, args: Vec<Bytes>) -> Reply {
        self.pipeline(vec![args]).remove(0).0
    }

    /// Sends commands that are separated by semicolons, and returns the last reply.
    pub(crate) fn send(&mut self, commands: &str) -> Reply {
        self.pipeline(commands.split("; ").map(words).collect())
            .pop()
            .unwrap()
            .0
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.connection.clients.remove(&self.connection);
    }
}

/// Splits a request at its spaces.
pub(crate) fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| word.to_owned().into()).collect()
}

#[track_caller]
pub(crate) fn assert_error(reply: &Reply, part: &str) {
    assert!(
        matches!(reply, Reply::Error(text) if text.contains(part)),
        "{reply:?}"
    );
}
