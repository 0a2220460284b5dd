//! The load with large collections. Each has thousands of elements, and one client that changes it.
//! The client compares every reply with a [`model`], so it detects a lost, duplicated or reordered
//! element.
//!
//! A change may have an unknown outcome, and may take effect much later. So each change has a
//! number, and a script makes it only if the previous change was the last one. The client repeats
//! it until it gets a reply.

mod model;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use resp::Reply;
use serde::Serialize;
use simulation::history::Operation;
use test_support::Resp;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::model::{Command, Kind, Model};
use super::load::Shared;
use super::{director, locked, record};

const KINDS: [Kind; 6] = [
    Kind::List,
    Kind::List,
    Kind::Stream,
    Kind::SortedSet,
    Kind::Hash,
    Kind::Set,
];
/// Time after which a client sends its request to another node.
const TIME_LIMIT: Duration = Duration::from_secs(4);
/// Pause of a client after each change, and after each failed request.
const PAUSE: Duration = Duration::from_millis(40);
/// Number of changes after which a client reads all elements.
const READ_ALL_INTERVAL: u64 = 100;

/// Executes commands if `ARGV[1]` changes were made so far. Each command follows the number of its
/// words. Returns the number of earlier changes, and the replies.
const CHANGE: &str = "
local changes = redis.call('GET', KEYS[2]) or '0'
local replies = {changes}
if changes == ARGV[1] then
  local at = 2
  while at <= #ARGV do
    local last = at + ARGV[at]
    table.insert(replies, redis.call(unpack(ARGV, at + 1, last)))
    at = last + 1
  end
  redis.call('INCR', KEYS[2])
end
return replies";

/// The work of all clients.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Totals {
    pub(crate) changes: u64,
    /// Number of times that a client has read and compared a whole collection.
    pub(crate) comparisons: u64,
    /// Number of elements in these comparisons.
    pub(crate) compared_elements: u64,
}

/// Starts a client for each collection. They end soon after the run is stopped.
pub(crate) fn spawn(tasks: &mut JoinSet<()>, shared: &Arc<Shared>, seed: u64) {
    let mut seeds = SmallRng::seed_from_u64(seed);
    for (number, kind) in KINDS.into_iter().enumerate() {
        let key = format!("large:{number}:{kind:?}");
        let mut client = Client {
            shared: Arc::clone(shared),
            model: Model::new(kind, key, SmallRng::from_rng(&mut seeds)),
            changes: 0,
            connection: None,
            rng: SmallRng::from_rng(&mut seeds),
        };

        tasks.spawn(async move {
            if let Err(what) = client.run().await {
                let Client { model, changes, .. } = &client;
                let what = format!("{}, after {changes} changes: {what}", model.key);
                client.shared.report_violation(what);
            }
        });
    }
}

/// The only client of a collection. Its methods return the description of a violation as an error.
struct Client {
    shared: Arc<Shared>,
    model: Model,
    /// Number of changes that are known to be made.
    changes: u64,
    connection: Option<Resp>,
    rng: SmallRng,
}

impl Client {
    async fn run(&mut self) -> Result<(), String> {
        while !self.shared.is_stopped() {
            self.change().await?;

            let read = self.model.read_some();
            let reply = self.call(&read.words, None).await?;
            compare(&read.words[0], &read.reply, &reply)?;

            if self.changes.is_multiple_of(READ_ALL_INTERVAL) {
                self.read_all(None).await?;
                self.connection = None;
            }
            sleep(PAUSE).await;
        }

        for addr in self.shared.addrs.clone() {
            self.connection = None;
            self.read_all(Some(addr)).await?;
        }
        Ok(())
    }

    /// Makes one to three changes in one script, exactly once.
    async fn change(&mut self) -> Result<(), String> {
        let count = self.rng.random_range(1..=3);
        let commands: Vec<Command> = (0..count).flat_map(|_| self.model.change()).collect();

        let key = &self.model.key;
        let mut words = Vec::from(["EVAL", CHANGE, "2", key].map(str::to_owned));
        words.push(format!("{key}:changes"));
        words.push(self.changes.to_string());

        let mut names = Vec::new();
        let mut expected = vec![self.changes.to_string()];
        for command in commands {
            names.push(command.words[0].clone());
            words.push(command.words.len().to_string());
            words.extend(command.words);
            expected.extend(command.reply);
        }
        names.dedup();

        let reply = self.call(&words, None).await?;
        let was_made_earlier = reply == [(self.changes + 1).to_string()];
        if !was_made_earlier {
            let name = format!("the script with {}", names.join(", "));
            compare(&name, &expected, &reply)?;
        }

        self.changes += 1;
        locked(&self.shared.collections).changes += 1;
        Ok(())
    }

    async fn read_all(&mut self, addr: Option<SocketAddr>) -> Result<(), String> {
        let read = self.model.read_all();
        let mut reply = self.call(&read.words, addr).await?;
        if matches!(self.model.kind, Kind::Hash | Kind::Set) {
            reply.sort();
        }
        compare(&read.words[0], &read.reply, &reply)?;

        let mut totals = locked(&self.shared.collections);
        totals.comparisons += 1;
        totals.compared_elements += self.model.len() as u64;
        Ok(())
    }

    /// Repeats a request until a node executes it, and returns the strings and numbers of the
    /// reply. New connections go to `addr`, or else to a random node.
    async fn call(
        &mut self,
        words: &[String],
        addr: Option<SocketAddr>,
    ) -> Result<Vec<String>, String> {
        let mut stopped_at = None;
        loop {
            match timeout(TIME_LIMIT, self.call_once(words, addr)).await {
                Ok(Ok(reply @ Reply::Error(_)))
                    if record::outcome(Operation::Get, &reply).is_err() =>
                {
                    return Err(format!("unexpected reply to {}: {reply:?}", words[0]));
                }
                Ok(Ok(Reply::Error(_)) | Err(_)) | Err(_) => self.connection = None,
                Ok(Ok(reply)) => return Ok(flatten(reply)),
            }

            if self.shared.is_stopped()
                && stopped_at.get_or_insert_with(Instant::now).elapsed() > director::TIMEOUT
            {
                return Err(format!("{} fails although all faults have ended", words[0]));
            }
            sleep(PAUSE).await;
        }
    }

    async fn call_once(
        &mut self,
        words: &[String],
        addr: Option<SocketAddr>,
    ) -> std::io::Result<Reply> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            none => {
                let addrs = &self.shared.addrs;
                let addr = addr.unwrap_or(addrs[self.rng.random_range(0..addrs.len())]);
                none.insert(Resp::connect(addr, TIME_LIMIT).await?)
            }
        };

        let words: Vec<_> = words.iter().map(String::as_bytes).collect();
        connection.call(&words).await
    }
}

/// Returns the strings and numbers in `reply`.
fn flatten(reply: Reply) -> Vec<String> {
    match reply {
        Reply::Array(items) => items.into_iter().flat_map(flatten).collect(),
        Reply::Bulk(text) => vec![String::from_utf8_lossy(&text).into_owned()],
        Reply::Simple(text) => vec![text.to_string()],
        Reply::Integer(number) => vec![number.to_string()],
        other => vec![format!("{other:?}")],
    }
}

/// Describes the first difference between the `expected` and the `actual` reply to `request`.
fn compare(request: &str, expected: &[String], actual: &[String]) -> Result<(), String> {
    if expected == actual {
        return Ok(());
    }

    let pairs = expected.iter().zip(actual);
    let at = pairs.take_while(|(one, other)| one == other).count();
    let item = |items: &[String]| match items.get(at) {
        Some(item) => format!("`{item:.40}`"),
        None => "nothing".to_owned(),
    };
    Err(format!(
        "the reply to {request} has {} items and {} at index {at}; expected {} items and {}",
        actual.len(),
        item(actual),
        expected.len(),
        item(expected)
    ))
}
