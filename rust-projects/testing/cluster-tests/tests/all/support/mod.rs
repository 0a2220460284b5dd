//! Starts clusters of node processes, and creates clients for them.

pub(crate) mod requests;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cluster_tests::{Regions, nested};
use kvstore_raft::{Credentials, Operator, Token};
use storage_tikv::{Options, TikvEngine};
use test_support::{Cluster, DEADLINE};
use tikv_client::{Config, RawClient, TransactionClient};

/// A cluster as TiKV clients see it: our own nodes, or a real TiKV.
pub(crate) struct TikvCluster {
    pub(crate) nodes: Cluster,
    node_count: usize,
    /// Additional arguments for each node.
    arguments: Vec<String>,
    /// For a cluster that the tests have not started: a namespace that only this value uses.
    external: Option<storage_tikv::Address>,
}

impl TikvCluster {
    /// Starts a cluster with this number of nodes.
    pub(crate) fn start(nodes: usize) -> Self {
        Self::start_with(nodes, Vec::new())
    }

    /// Starts a cluster with this number of nodes, and with additional arguments for each node.
    pub(crate) fn start_with(nodes: usize, arguments: Vec<String>) -> Self {
        let mut cluster = Self {
            arguments,
            ..Self::reserve(nodes)
        };
        (1..=nodes).for_each(|id| cluster.run(id));
        cluster
    }

    /// Starts a cluster with `--imitate-tikv`, and waits until it has a leader.
    pub(crate) fn imitation(nodes: usize, arguments: Vec<String>) -> Self {
        let mut cluster = Self {
            arguments,
            ..Self::reserve(nodes)
        };
        let faults = cluster.nodes.path().join("faults");
        cluster
            .arguments
            .push(format!("--imitate-tikv={}", faults.display()));
        (1..=nodes).for_each(|id| cluster.run(id));
        cluster.engine("shop");
        cluster
    }

    /// Starts an imitation that executes some requests, but replies with an error.
    pub(crate) fn losing_replies(arguments: Vec<String>) -> Self {
        let cluster = Self::imitation(1, arguments);
        cluster.inject("kv_ lose_replies 10");
        cluster
    }

    /// Replaces the faults of an imitation.
    pub(crate) fn inject(&self, faults: &str) {
        let [new, path] = ["new-faults", "faults"].map(|name| self.nodes.path().join(name));
        std::fs::write(&new, faults).unwrap();
        std::fs::rename(new, path).unwrap();
    }

    /// Returns the cluster at the address in the variable `TEST_STORE`, or else an imitation with
    /// these arguments. Only for tests that have `any_tikv` in their path, and affect nothing
    /// outside of their namespaces. A real cluster is split once, at each key of `--split-at`.
    pub(crate) fn any_tikv(arguments: Vec<String>) -> Self {
        let Ok(address) = std::env::var("TEST_STORE") else {
            return Self::imitation(1, arguments);
        };
        let address = address.parse::<storage_tikv::Address>();
        let address = address.unwrap_or_else(|error| panic!("TEST_STORE: {error}"));
        let own = format!("test-{:x}", rand::random::<u64>());
        let cluster = Self {
            external: Some(nested(&address, &own).unwrap()),
            ..Self::reserve(1)
        };
        if !arguments.is_empty() {
            split(&cluster.address("shop"), &arguments);
        }
        cluster
    }

    /// Reserves ports and directories for this number of nodes, without starting them.
    pub(crate) fn reserve(nodes: usize) -> Self {
        Self {
            nodes: Cluster::new(env!("CARGO_BIN_EXE_test-node"), nodes, nodes),
            node_count: nodes,
            arguments: Vec::new(),
            external: None,
        }
    }

    /// Starts or restarts a node.
    pub(crate) fn run(&mut self, id: usize) {
        let mut command = self.nodes.member_command(id, "--segment-mib=16");
        command.args(&self.arguments);
        self.nodes.run(id, command);
    }

    /// Returns the address of each node for TiKV clients.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        let ids = 1..=self.node_count;
        ids.map(|id| self.nodes.peer_addr(id)).collect()
    }

    /// Returns a client for administrative commands, as `kvs-admin` uses it.
    pub(crate) fn operator(&self) -> Operator {
        let token = Token::read(&self.nodes.token_file(1));
        let token = token.expect("a running node has a token file");
        let first = self.endpoints().swap_remove(0);
        Operator::new(first, Some(token), Credentials::default())
    }

    /// Returns the address with which the storage engine `tikv` opens a namespace in this cluster.
    pub(crate) fn address(&self, namespace: &str) -> storage_tikv::Address {
        if let Some(external) = &self.external {
            return nested(external, namespace).unwrap();
        }
        let nodes = self.endpoints().join(",");
        let address = format!("tikv://{nodes}/{namespace}").parse();
        address.expect("the address is valid")
    }

    /// Opens a namespace with the storage engine `tikv`. Waits until the cluster has a leader.
    pub(crate) fn engine(&self, namespace: &str) -> TikvEngine {
        self.engine_with(namespace, &Options::default())
    }

    /// Opens a namespace with the storage engine `tikv` and these options. Waits until the cluster
    /// has a leader.
    pub(crate) fn engine_with(&self, namespace: &str, options: &Options) -> TikvEngine {
        let address = self.address(namespace);
        test_support::until("an engine connects", || {
            TikvEngine::connect_with(&address, options).ok()
        })
    }

    pub(crate) async fn transactions(&self) -> TransactionClient {
        self.transactions_with(Config::default().with_default_keyspace())
            .await
    }

    pub(crate) async fn transactions_with(&self, config: Config) -> TransactionClient {
        until("a transactional client connects", async || {
            let config = config.clone();
            TransactionClient::new_with_config(self.endpoints(), config)
                .await
                .ok()
        })
        .await
    }

    pub(crate) async fn raw(&self) -> RawClient {
        self.raw_with(Config::default().with_default_keyspace())
            .await
    }

    pub(crate) async fn raw_with(&self, config: Config) -> RawClient {
        until("a raw client connects", async || {
            let config = config.clone();
            RawClient::new_with_config(self.endpoints(), config)
                .await
                .ok()
        })
        .await
    }
}

/// Splits a real cluster at the keys of `--split-at`, and spreads the leaders over its stores.
fn split(shop: &storage_tikv::Address, arguments: &[String]) {
    let regions = Regions::connect(shop, DEADLINE).unwrap();
    for key in arguments
        .iter()
        .filter_map(|it| it.strip_prefix("--split-at="))
    {
        let key = key
            .strip_prefix("keyproof/shop%00")
            .filter(|key| !key.contains('%'));
        let key = key.expect("a split key is plain text in the namespace `shop`");
        regions.split(&regions.key(key.as_bytes())).unwrap();
    }

    for (index, region) in regions.list().unwrap().iter().enumerate() {
        let stores = region.stores();
        let store = stores[index % stores.len()];
        // PD rejects the transfer while it is moving the region itself.
        if store != region.leader()
            && let Err(error) = regions.transfer_leader(region, store)
        {
            eprintln!("a leader was not transferred: {}", error.message());
        }
    }
}

/// Returns the path of an example program, which `cargo test` has built.
pub(crate) fn example(name: &str) -> PathBuf {
    let programs = Path::new(env!("CARGO_BIN_EXE_test-node")).parent();
    let path = programs
        .expect("the program has a parent directory")
        .join("examples");
    let path = path.join(name);
    assert!(
        path.exists(),
        "build it first: cargo build --workspace --example {name}"
    );
    path
}

/// Repeats `attempt` until it returns a value. Panics if there is no value within [`DEADLINE`].
/// `what` describes the expected event in the panic message.
pub(crate) async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(result) = attempt().await {
            return result;
        }
        assert!(
            began.elapsed() < DEADLINE,
            "timed out while waiting: {what}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
