//! An asynchronous interface to a blocking engine, with group commit.

use resp::Reply;
use resp::strings::Request;
use storage::Durability;
use storage::strings::{self, Error};
use tokio::sync::{mpsc, oneshot};
use tracing::error;

/// Length of the queue, and maximum number of requests that share a sync. If the queue is full, a
/// connection waits and reads no more requests. So a slow disk slows down the clients.
const MAX_GROUP: usize = 1024;

/// A request in the queue, with the channel on which its task waits.
struct Job {
    request: Request,
    reply_to: oneshot::Sender<Reply>,
}

/// A store of strings. A clone is a handle to the same store, for another task.
#[derive(Clone)]
pub struct Store {
    queue: mpsc::Sender<Job>,
}

impl Store {
    /// Starts the thread that owns `engine`. The thread ends after the last handle is dropped.
    ///
    /// # Panics
    /// The operating system cannot start a thread.
    pub fn start(engine: impl Durability) -> Self {
        let (queue, jobs) = mpsc::channel(MAX_GROUP);
        // A sync blocks its thread. On one of Tokio's few threads, it would delay other tasks.
        std::thread::spawn(move || commit_groups(&engine, jobs));
        Self { queue }
    }

    /// Executes `request`, and returns its reply when the engine has committed everything that the
    /// request wrote or read. The reply can be an error.
    ///
    /// If the caller drops the future, the request may still be executed.
    pub async fn execute(&self, request: Request) -> Reply {
        let (reply_to, reply) = oneshot::channel();
        // If the thread has panicked, the job is dropped, and waiting for the reply fails too.
        let _ = self.queue.send(Job { request, reply_to }).await;
        reply
            .await
            .unwrap_or_else(|_| Reply::error("ERR the store has stopped: restart the server"))
    }
}

/// Executes and commits one group of requests after another, until the queue is closed.
fn commit_groups(engine: &dyn Durability, mut jobs: mpsc::Receiver<Job>) {
    let mut group = Vec::new();
    // This call waits for one job, and takes all that are there. No timer is needed: the next group
    // grows while this thread waits for the disk.
    while jobs.blocking_recv_many(&mut group, MAX_GROUP) > 0 {
        let mut replies = Vec::with_capacity(group.len());
        for job in &group {
            let result = apply(engine, &job.request);
            replies.push(result.unwrap_or_else(|error| Reply::error(format!("ERR {error}"))));
        }

        if let Err(error) = engine.commit() {
            // The reads fail too, because they may have seen a write that is now lost.
            error!(%error, "cannot commit");
            replies.fill(Reply::error(format!("ERR {error}")));
        }

        for (job, reply) in group.drain(..).zip(replies) {
            // An error means that the task no longer waits.
            let _ = job.reply_to.send(reply);
        }
    }
}

/// Executes `request` without waiting for a sync. No lock is needed between a read and a write,
/// because only one thread calls this function.
fn apply(engine: &dyn Durability, request: &Request) -> Result<Reply, Error> {
    // This reader also sees the earlier writes of the group, which are not committed yet.
    let latest = engine.latest();

    Ok(match request {
        Request::Ping(None) => Reply::Simple("PONG".into()),
        Request::Ping(Some(message)) => Reply::Bulk(message.clone()),
        Request::Get(key) => strings::get(latest, key)?.map_or(Reply::Null, Reply::bulk),
        Request::Set(key, value) => {
            engine.submit(&strings::set_batch(key, value))?;
            Reply::OK
        }
        Request::Remove(keys) => {
            let mut removed = 0;
            for key in keys {
                if let Some(batch) = strings::remove_batch(latest, key)? {
                    engine.submit(&batch)?;
                    removed += 1;
                }
            }
            Reply::Integer(removed)
        }
        Request::Increment(key) => {
            let text = strings::get(latest, key)?.unwrap_or_else(|| "0".into());
            let Some(new) = parse_integer(&text).and_then(|old| old.checked_add(1)) else {
                return Ok(Reply::error("ERR value is not an integer or out of range"));
            };

            engine.submit(&strings::set_batch(key, &new.to_string()))?;
            Reply::Integer(new)
        }
    })
}

/// Parses an integer as strictly as Redis. Unlike Rust, Redis does not accept `+5` or `007`.
fn parse_integer(text: &str) -> Option<i64> {
    let number: i64 = text.parse().ok()?;
    if number.to_string() == text {
        Some(number)
    } else {
        None
    }
}
