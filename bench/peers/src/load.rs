//! The load generator for all clusters. Each client runs one operation at a time, on random keys.

use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::seq::index::sample;
use rand::{Rng, SeedableRng};
use tokio::task::JoinSet;

use crate::data::VALUE_BYTES;
use crate::error::Result;
use crate::job::Figures;
use crate::report::percentile;

/// Number of keys in one operation while a store is filled.
const FILL_BATCH: usize = 500;

/// A key and its value.
pub(crate) type Pair = (Vec<u8>, Vec<u8>);

/// A client of a store, with the operation that it repeats.
pub(crate) trait Client: Send + 'static {
    /// Runs the operation on `pairs`; a read ignores their values. Returns false if the operation
    /// ended in a conflict.
    fn execute(&mut self, pairs: Vec<Pair>) -> impl Future<Output = Result<bool>> + Send;
}

/// The keys and the duration of a measurement.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    /// Number of keys to choose from.
    pub(crate) keys: usize,
    pub(crate) keys_per_operation: usize,
    /// The measured time. A warm-up of a quarter of this time precedes it.
    pub(crate) duration: Duration,
    pub(crate) seed: u64,
}

/// The operations that ended within the measured time.
#[derive(Default)]
struct Tally {
    latencies_s: Vec<f64>,
    conflicts: usize,
}

impl Load {
    /// Runs all `clients` at once. Returns the operations per second, the share of conflicts, and
    /// percentiles of the latency. The names of these figures begin with `name`.
    pub(crate) async fn measure(self, name: &str, clients: Vec<impl Client>) -> Result<Figures> {
        eprintln!("bench: {name}");
        let start = Instant::now() + self.duration / 4;
        let mut seeds = SmallRng::seed_from_u64(self.seed);
        let mut tasks = JoinSet::new();
        for client in clients {
            tasks.spawn(self.run_client(client, SmallRng::from_rng(&mut seeds), start));
        }

        let mut latencies_s = Vec::new();
        let mut conflicts = 0.0;
        for tally in tasks.join_all().await {
            let tally = tally?;
            latencies_s.extend(tally.latencies_s);
            conflicts += tally.conflicts as f64;
        }

        latencies_s.sort_by(f64::total_cmp);
        let successes = latencies_s.len() as f64;
        let per_s = successes / self.duration.as_secs_f64();
        let conflict_share = conflicts / (successes + conflicts).max(1.0);
        let mut figures = Figures::from([
            (format!("{name}_per_s"), per_s),
            (format!("{name}_conflicts"), conflict_share),
        ]);

        // Under contention, a short measurement can have no success, and thus no latency.
        for (label, share) in [("p50", 0.5), ("p99", 0.99)] {
            if let Some(latency_s) = percentile(&latencies_s, share) {
                figures.insert(format!("{name}_{label}_s"), latency_s);
            }
        }
        Ok(figures)
    }

    /// Lets `writers` write every key once, so that later reads find a value.
    pub(crate) async fn fill(self, writers: Vec<impl Client>) -> Result<()> {
        let step = writers.len();
        let mut tasks = JoinSet::new();
        for (first, mut writer) in writers.into_iter().enumerate() {
            let pairs = Vec::from_iter((first..self.keys).step_by(step).map(pair));
            tasks.spawn(async move {
                for batch in pairs.chunks(FILL_BATCH) {
                    if !writer.execute(batch.to_vec()).await? {
                        return Err("cannot fill the store: a write had a conflict".into());
                    }
                }
                Ok(())
            });
        }
        tasks.join_all().await.into_iter().collect()
    }

    /// Repeats the client's operation until the end of the measured time, which begins at `start`.
    async fn run_client(
        self,
        mut client: impl Client,
        mut rng: SmallRng,
        start: Instant,
    ) -> Result<Tally> {
        let measured = start..start + self.duration;
        let mut tally = Tally::default();
        while Instant::now() < measured.end {
            let numbers = sample(&mut rng, self.keys, self.keys_per_operation);
            let mut pairs = Vec::from_iter(numbers.into_iter().map(pair));
            for (_, value) in &mut pairs {
                rng.fill_bytes(value);
            }

            let began = Instant::now();
            let has_succeeded = client.execute(pairs).await?;
            let ended = Instant::now();

            if !measured.contains(&ended) {
                continue;
            }
            if has_succeeded {
                tally.latencies_s.push((ended - began).as_secs_f64());
            } else {
                tally.conflicts += 1;
            }
        }
        Ok(tally)
    }
}

fn pair(number: usize) -> Pair {
    (format!("load-{number:010}").into(), vec![b'x'; VALUE_BYTES])
}
