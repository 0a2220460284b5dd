//! The load with single keys. Each client sends one request at a time to one node. After a failure,
//! and sometimes at random, it connects to another node.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use simulation::history;
use simulation::history::Call;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::collections::{self, Totals};
use super::locked;
use super::record::{CallResult, Recorder, Ticket, Verdicts, name, outcome};
use test_support::Resp;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which a client gives up a request. Half of the clients use the first value, which is
/// shorter than a node's own time limit.
const TIME_LIMITS: [Duration; 2] = [Duration::from_millis(1500), Duration::from_secs(8)];
/// Pause of a client after a request that failed or was refused.
const PAUSE: Duration = Duration::from_millis(50);
/// Probability that a client drops a working connection before a request.
const RECONNECT_PROBABILITY: f64 = 0.002;
/// Maximum number of states that the check of one history stores. They take about 50 MB.
const MAX_STATES: usize = 200_000;

/// The state that all clients of a run share with the fault injection.
pub(crate) struct Shared {
    pub(crate) recorder: Recorder,
    /// For each node, the address for clients.
    pub(crate) addrs: Vec<SocketAddr>,
    pub(crate) stop: AtomicBool,
    /// Number of requests that nodes have refused because of a full disk.
    pub(crate) refused_by_full_disk: AtomicU64,
    pub(crate) verdicts: Mutex<Verdicts>,
    pub(crate) collections: Mutex<Totals>,
    /// Descriptions of the violations that were found.
    violations: Mutex<Vec<String>>,
}

impl Shared {
    pub(crate) fn new(addrs: Vec<SocketAddr>) -> Self {
        Self {
            recorder: Recorder::new(),
            addrs,
            stop: AtomicBool::new(false),
            refused_by_full_disk: AtomicU64::new(0),
            verdicts: Mutex::default(),
            collections: Mutex::default(),
            violations: Mutex::default(),
        }
    }

    /// Records a violation of the guarantees, and stops the run.
    pub(crate) fn report_violation(&self, what: String) {
        eprintln!("faults: VIOLATION: {what}");
        locked(&self.violations).push(what);
        self.stop.store(true, Ordering::Relaxed);
    }

    pub(crate) fn violations(&self) -> Vec<String> {
        locked(&self.violations).clone()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Checks whether the history of a key is linearizable, and records the result. A later result
    /// for the same key replaces an earlier one. `when` is a text for the description of a
    /// violation, such as "during the run".
    pub(crate) fn check_history(&self, key: usize, calls: &[Call], when: &str) {
        let verdict = history::search(calls, MAX_STATES);
        let is_violated = locked(&self.verdicts).add(key, verdict);
        if is_violated {
            self.report_violation(format!(
                "the history of key {} is not linearizable {when}",
                name(key)
            ));
        }
    }
}

/// Runs the clients until the run is stopped, and also those of the [`collections`]. The others
/// together send up to `per_s` requests per second.
pub(crate) async fn run(shared: Arc<Shared>, clients: usize, per_s: u32, seed: u64) {
    let pace = Duration::from_secs(1) * u32::try_from(clients).unwrap_or(u32::MAX) / per_s;
    let mut tasks = JoinSet::new();
    collections::spawn(&mut tasks, &shared, seed);
    for client in 0..clients {
        let rng = SmallRng::seed_from_u64(seed ^ (client as u64 + 1) << 32);
        tasks.spawn(run_client(
            Arc::clone(&shared),
            rng,
            pace,
            TIME_LIMITS[client % 2],
        ));
    }

    while let Some(ended) = tasks.join_next().await {
        if let Err(error) = ended {
            shared.report_violation(format!("a client task failed: {error}"));
        }
    }
}

/// Sends one request in each interval of `pace`, and records it, until the run is stopped.
async fn run_client(shared: Arc<Shared>, mut rng: SmallRng, pace: Duration, time_limit: Duration) {
    let mut connection = None;
    let mut ticks = interval(pace);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Start at a random offset, so that the clients do not send at the same moment.
    ticks.reset_after(pace.mul_f64(rng.random_range(0.0..1.0)));

    while !shared.is_stopped() {
        ticks.tick().await;
        if rng.random_bool(RECONNECT_PROBABILITY) {
            connection = None;
        }
        let node = match connection.take() {
            Some(node) => node,
            None => {
                let addr = shared.addrs[rng.random_range(0..shared.addrs.len())];
                match Resp::connect(addr, CONNECT_TIMEOUT).await {
                    Ok(node) => node,
                    Err(_) => {
                        tokio::time::sleep(PAUSE).await;
                        continue;
                    }
                }
            }
        };

        let ticket = shared.recorder.begin(&mut rng);
        let (outcome, node) = send_request(&shared, node, &ticket, time_limit).await;
        connection = node;
        let is_good = matches!(outcome, CallResult::Response(_));
        if let Some((key, calls)) = shared.recorder.end(&ticket, outcome) {
            let shared = Arc::clone(&shared);
            tokio::task::spawn_blocking(move || {
                shared.check_history(key, &calls, "during the run");
            });
        }
        if !is_good {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Sends a request to a node. Returns the outcome, and the connection if the client can use it
/// again.
async fn send_request(
    shared: &Shared,
    mut node: Resp,
    ticket: &Ticket,
    time_limit: Duration,
) -> (CallResult, Option<Resp>) {
    let words: Vec<_> = ticket.words.iter().map(Vec::as_slice).collect();
    let Ok(Ok(reply)) = timeout(time_limit, node.call(&words)).await else {
        return (CallResult::Unknown, None);
    };
    if matches!(&reply, resp::Reply::Error(error) if error.contains("disk full")) {
        shared.refused_by_full_disk.fetch_add(1, Ordering::Relaxed);
    }

    match outcome(ticket.operation, &reply) {
        // Keep the connection only if the node has executed the request. Otherwise the client
        // connects to another node.
        Ok(outcome @ CallResult::Response(_)) => (outcome, Some(node)),
        Ok(outcome) => (outcome, None),
        Err(what) => {
            shared.report_violation(what);
            (CallResult::Unknown, None)
        }
    }
}

/// Reads each key once more at the end of a run, and checks all histories again. Records a
/// violation if a key cannot be read within `time_limit`. All nodes must serve requests, and no
/// other client may be active.
pub(crate) async fn read_all(shared: &Arc<Shared>, time_limit: Duration) {
    check_all_histories(shared, "during the run").await;

    let deadline = Instant::now() + time_limit;
    for key in 0..shared.recorder.keys() {
        if shared.recorder.history(key).is_empty() {
            continue;
        }
        let addr = shared.addrs[key % shared.addrs.len()];
        while !read_once(shared, addr, key).await {
            if Instant::now() > deadline {
                shared.report_violation(format!(
                    "{} cannot be read although all faults have ended",
                    name(key)
                ));
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    check_all_histories(shared, "with a read at the end").await;
}

async fn read_once(shared: &Shared, addr: SocketAddr, key: usize) -> bool {
    let Ok(node) = Resp::connect(addr, CONNECT_TIMEOUT).await else {
        return false;
    };
    let ticket = shared.recorder.begin_last_read(key);
    let (outcome, _) = send_request(shared, node, &ticket, TIME_LIMITS[1]).await;
    shared.recorder.end(&ticket, outcome);
    matches!(outcome, CallResult::Response(_))
}

/// Checks the histories of all keys, on all processor cores.
async fn check_all_histories(shared: &Arc<Shared>, when: &'static str) {
    let cores = std::thread::available_parallelism().map_or(1, Into::into);
    let mut tasks = JoinSet::new();
    for core in 0..cores {
        let shared = Arc::clone(shared);
        tasks.spawn_blocking(move || {
            for key in (core..shared.recorder.keys()).step_by(cores) {
                let calls = shared.recorder.history(key);
                if !calls.is_empty() {
                    shared.check_history(key, &calls, when);
                }
            }
        });
    }
    while let Some(ended) = tasks.join_next().await {
        if let Err(error) = ended {
            shared.report_violation(format!("a task that checks a history failed: {error}"));
        }
    }
}
