//! A backend in memory, and a client without a socket.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::{LocalState, ServerInfo, Session};
use executor::{Backend, Budget, Effects, Executor, Pipeline, Request, Watch};
use resp::{Protocol, Reply};
use storage::{Direction, Engine, KeyRange, MemoryEngine, Reader};

use crate::script::TestHost;

pub(crate) struct Store {
    pub(crate) data: MemoryEngine,
    /// Replaces `data` for reads.
    pub(crate) reader: Option<Box<dyn Reader + Send>>,
    pub(crate) now: StoreTime,
    pub(crate) local: Arc<LocalState>,
    pub(crate) executor: Executor,
    /// [`Effects::needs_space`] of the last request.
    pub(crate) needs_space: bool,
}

impl Store {
    pub(crate) fn new() -> Arc<Mutex<Self>> {
        let local = Arc::default();
        Arc::new(Mutex::new(Self {
            data: MemoryEngine::new(),
            reader: None,
            now: StoreTime::default(),
            executor: Executor::new(Arc::clone(&local), 0, Default::default),
            local,
            needs_space: false,
        }))
    }

    pub(crate) fn records(&self) -> usize {
        self.data
            .scan_keys(&KeyRange::all(), Direction::Forward)
            .count()
    }

    /// Executes a request. It and its reply are encoded and decoded, as between two nodes.
    fn run(&mut self, request: &Request, budget: &Budget) -> Reply {
        let (mut sent, mut returned, mut effects) = (Vec::new(), Vec::new(), Effects::default());
        request.encode(&mut sent);
        let request = Request::decode(&mut sent.into()).unwrap();
        let reader = self.reader.as_deref().unwrap_or(&self.data);
        let result = self
            .executor
            .execute(&request, reader, self.now, budget, &mut effects);
        self.data.write(&effects.batch).unwrap();
        self.needs_space = effects.needs_space;
        executor::encode_reply(
            &result.unwrap_or_else(|error| error.to_reply()),
            &mut returned,
        );
        executor::decode_reply(&mut returned.into()).unwrap()
    }
}

pub(crate) struct TestBackend {
    store: Arc<Mutex<Store>>,
    pub(crate) host: TestHost,
    pub(crate) budget: Budget,
}

impl Backend for TestBackend {
    fn server(&self) -> &dyn ServerInfo {
        &self.host
    }

    fn budget(&self) -> &Budget {
        &self.budget
    }

    async fn submit(&mut self, requests: &[Request], replies: &mut Vec<Reply>) {
        let mut store = self.store.lock().unwrap();
        while let Some(step) = store.executor.next_maintenance() {
            store.run(&step, &self.budget);
        }
        replies.push(store.run(&requests[0], &self.budget));
    }

    fn unwatch(&mut self, watches: &[Watch]) {
        self.store.lock().unwrap().executor.unwatch(watches);
    }
}

pub(crate) struct Client(pub(crate) Pipeline<TestBackend>);

impl Client {
    pub(crate) fn new(store: &Arc<Mutex<Store>>, id: u64) -> Self {
        Self::with_session(store, Session::new(id))
    }

    pub(crate) fn with_session(store: &Arc<Mutex<Store>>, session: Session) -> Self {
        let backend = TestBackend {
            store: Arc::clone(store),
            host: TestHost::default(),
            budget: Budget {
                clock: Default::default,
                ..Budget::default()
            },
        };
        Self(Pipeline::new(None, session, backend))
    }

    pub(crate) fn budget(&mut self) -> &mut Budget {
        &mut self.0.backend_mut().budget
    }

    /// Sends `commands` as one pipeline.
    pub(crate) fn pipeline(&mut self, commands: Vec<Vec<Bytes>>) -> Vec<(Reply, Protocol)> {
        let (mut commands, mut replies) = (commands.into_iter(), Vec::new());
        while commands.len() > 0 || !self.0.is_empty() {
            while self.0.has_room()
                && let Some(args) = commands.next()
            {
                self.0.push(args);
            }
            let work = pin!(
                self.0
                    .advance(|reply, protocol| replies.push((reply.clone(), protocol)))
            );
            assert!(
                work.poll(&mut Context::from_waker(Waker::noop()))
                    .is_ready()
            );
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
