//! A model of a public provider: many honest Ethereum nodes behind one URL.
//!
//! For each request, a seed chooses the node that answers it.
//!
//! | node | behaviour |
//! |---|---|
//! | lagging | is one to three blocks behind, and leaves out newer logs without an error |
//! | pruned | has no old states, transactions, logs and receipts; it says so with an error, `[]` and `null` |
//! | without an index | answers queries for logs with `[]`, and most others with `null` |
//! | on another branch | still has the logs and receipts of replaced blocks |
//! | failing | gives an error, limits the rate, or loses the request or the reply |
//! | repeating | takes a transaction, and replies with the error of a second attempt |
//!
//! The seed also chooses the limit on queries for logs, the fee spikes and the reorganisations. The
//! order of the requests depends on timing, so two runs with one seed are similar, but not equal.

mod backend;
mod miner;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fastrand::Rng;
use serde_json::{Value, json};

use self::backend::{Backend, Upstream};
pub use self::miner::Mined;
use self::miner::Miner;
use crate::{Fault, RpcProxy};

/// Number of blocks after which a block is final. No reorganisation and no lag is as deep.
const FINAL_AFTER: u64 = 8;
const MAX_LAG: u64 = 3;

/// A provider with all faults, in front of an anvil that does not mine by itself.
pub struct Provider {
    proxy: RpcProxy,
    model: Arc<Mutex<Model>>,
}

/// A request that the provider has received.
#[derive(Debug, Clone)]
pub struct Seen {
    /// The parameters as JSON.
    pub params: String,
    /// The last final block at that time.
    pub final_block: u64,
}

struct Model {
    node: Upstream,
    miner: Miner,
    random: Rng,
    has_faults: bool,
    /// Maximum number of blocks in a query for logs.
    max_span: u64,
    seen: Vec<Seen>,
}

impl RpcProxy {
    /// Starts a proxy that answers a third of the requests from up to three blocks behind.
    pub fn lagging(node_url: &str, seed: u64) -> Self {
        let node = Upstream::new(node_url);
        let mut random = Rng::with_seed(seed);

        let proxy = Self::start(node_url);
        proxy.inject(move |request| {
            let lag = (random.u8(..3) == 0).then(|| random.u64(1..=MAX_LAG))?;
            let backend = Backend {
                node: &node,
                head: node.number("latest")?.saturating_sub(lag),
                finalized: node.number("finalized")?.saturating_sub(lag),
                is_behind: true,
                oldest: 0,
            };
            Some(backend.answer(request))
        });
        proxy
    }
}

impl Provider {
    /// Starts a provider. It mines while it gets requests.
    pub fn start(node_url: &str, seed: u64) -> Self {
        let node = Upstream::new(node_url);
        let mut random = Rng::with_seed(seed);

        let model = Arc::new(Mutex::new(Model {
            miner: Miner::new(node.clone(), random.fork()),
            max_span: [10, 50, 10_000][random.usize(..3)],
            has_faults: true,
            seen: Vec::new(),
            random,
            node,
        }));

        let proxy = RpcProxy::start(node_url);
        let shared = Arc::clone(&model);
        proxy.inject(move |request| Some(lock(&shared).answer(request)));
        Self { proxy, model }
    }

    /// Returns the provider's URL.
    pub fn url(&self) -> String {
        self.proxy.url()
    }

    /// Ends the faults, and makes the waiting transactions final.
    pub fn end_faults(&self) {
        let mut model = lock(&self.model);
        model.has_faults = false;
        model.miner.finalise();
    }

    /// Begins the faults again.
    pub fn begin_faults(&self) {
        lock(&self.model).has_faults = true;
    }

    /// Returns all transactions that have ever taken effect, also in blocks that were replaced.
    pub fn mined(&self) -> Vec<Mined> {
        lock(&self.model).miner.mined.clone()
    }

    /// Returns all requests so far.
    pub fn seen(&self) -> Vec<Seen> {
        lock(&self.model).seen.clone()
    }
}

impl Model {
    fn answer(&mut self, request: &Value) -> Fault {
        if self.miner.mine_if_due() && self.has_faults {
            self.miner.disturb();
        }

        let healthy = Backend {
            node: &self.node,
            head: self.miner.head,
            finalized: self.miner.head - FINAL_AFTER,
            is_behind: false,
            oldest: 0,
        };
        self.seen.push(Seen {
            params: request["params"].to_string(),
            final_block: healthy.finalized,
        });

        let blocks = backend::blocks_of_query(request);
        if blocks.is_some_and(|blocks| blocks.count() as u64 > self.max_span) {
            return Fault::Error("the block range is too wide".into());
        }
        if !self.has_faults {
            return healthy.answer(request);
        }

        let is_broadcast = request["method"] == "eth_sendRawTransaction";
        if is_broadcast && self.random.u8(..6) == 0 {
            self.miner.begin_spike();
        }
        if is_broadcast && self.random.u8(..4) == 0 {
            healthy.answer(request);
            self.miner.mine();

            let errors = [
                "nonce too low",
                "insufficient funds",
                "request timed out",
                "method not found",
            ];
            return Fault::Error(errors[self.random.usize(..errors.len())].into());
        }

        match self.random.u8(..100) {
            0..20 => healthy.behind(self.random.u64(1..=MAX_LAG)).answer(request),
            20..28 => healthy.pruned().answer(request),
            28..33 if request["method"] == "eth_getLogs" => Fault::Result(json!([])),
            28..33 => Fault::Result(Value::Null),
            33..40 => healthy.answer_from_branch(request, &self.miner.replaced_receipts),
            40..43 => Fault::Error("internal error".into()),
            43 => Fault::Status(429),
            44 => Fault::Status(502),
            45 => Fault::LoseRequest,
            46 => Fault::LoseReply,
            _ => healthy.answer(request),
        }
    }
}

fn lock(model: &Mutex<Model>) -> MutexGuard<'_, Model> {
    model.lock().unwrap_or_else(PoisonError::into_inner)
}
