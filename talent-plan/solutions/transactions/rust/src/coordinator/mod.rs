//! The coordinator runs transactions for Redis clients. It has no files, and may die at any time.

mod network;

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use kvs::{Reply, ThreadPool};
use my_cluster::Options;
use my_percolator::{Client, Network, Outcome, Request, Response, Server};

use network::ClusterNetwork;

/// The number of requests that can wait for the cluster at the same time.
const THREADS: usize = 16;

/// Serves Redis clients, with one Percolator client for each transaction.
pub fn run(options: &Options) -> io::Result<()> {
    let pool = ThreadPool::new(THREADS);
    let coordinator = Coordinator {
        network: ClusterNetwork::new(options.nodes.values().copied().collect()),
        open: Arc::default(),
    };

    for job in kvs::listen(options.address)? {
        let mut coordinator = coordinator.clone();
        pool.spawn(move || {
            let reply = coordinator.execute(&job.request);
            job.reply(reply.unwrap_or_else(|error| Reply::Error(error.into())));
        });
    }
    Ok(())
}

/// A result whose error is the text of an error reply.
type Result<T> = std::result::Result<T, &'static str>;

#[derive(Clone)]
struct Coordinator {
    network: ClusterNetwork,
    /// The transactions that wait for their next request, by their ids.
    open: Arc<Mutex<HashMap<String, Client>>>,
}

impl Coordinator {
    fn execute(&mut self, request: &[String]) -> Result<Reply> {
        let name = request.first().map(|name| name.to_uppercase());
        match (name.as_deref(), request) {
            (Some("PING"), [_]) => Ok(Reply::Status("PONG".into())),
            (Some("BEGIN"), [_]) => Ok(self.begin()),
            (Some("GET"), [_, id, key]) => self.get(id, key),
            (Some("SET"), [_, id, key, value]) => self.set(id, key, value),
            (Some("COMMIT"), [_, id]) => self.commit(id),
            _ => Err("ERR unknown command or wrong number of arguments"),
        }
    }

    fn begin(&mut self) -> Reply {
        // A counter of this process would repeat its ids after a restart.
        let id = loop {
            let response = self.network.request(Server::Oracle, &Request::Timestamp);
            if let Some(Response::Timestamp { ts }) = response {
                break ts;
            }
        };

        let mut client = Client::default();
        client.begin(&mut self.network);
        self.open().insert(id.to_string(), client);
        Reply::Integer(id as i64)
    }

    fn get(&mut self, id: &str, key: &str) -> Result<Reply> {
        let mut client = self.take(id)?;
        let value = client.get(&mut self.network, key);
        self.open().insert(id.into(), client);
        Ok(value.map_or(Reply::Null, Reply::Bulk))
    }

    fn set(&mut self, id: &str, key: &str, value: &str) -> Result<Reply> {
        let mut client = self.take(id)?;
        client.set(key, value);
        self.open().insert(id.into(), client);
        Ok(Reply::Status("OK".into()))
    }

    fn commit(&mut self, id: &str) -> Result<Reply> {
        match self.take(id)?.commit(&mut self.network) {
            Outcome::Committed => Ok(Reply::Status("OK".into())),
            Outcome::Aborted => Err("ABORTED nothing was changed; begin again"),
            Outcome::Unknown => Err("UNKNOWN the cluster has not answered"),
        }
    }

    /// Takes a transaction out of the table, so that the table is not locked while it waits.
    fn take(&self, id: &str) -> Result<Client> {
        self.open().remove(id).ok_or("ERR no such transaction")
    }

    fn open(&self) -> MutexGuard<'_, HashMap<String, Client>> {
        self.open.lock().expect("no thread panics with the lock")
    }
}
