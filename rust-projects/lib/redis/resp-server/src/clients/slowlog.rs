//! SLOWLOG: the latest commands that took long.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use commands::Command;
use resp::Reply;

use super::monitor::shown_arguments;
use crate::settings::Setting;
use crate::state::Session;
use crate::{Client, integer, parse};

/// Limits of an entry, as in Redis: number of arguments, and bytes per argument.
const MAX_ARGUMENTS: usize = 32;
const MAX_ARGUMENT_BYTES: usize = 128;
/// Number of entries that `SLOWLOG GET` returns without a count.
const DEFAULT_COUNT: i64 = 10;

/// The entries of the slow log as SLOWLOG GET returns them, the newest first.
#[derive(Debug, Default)]
pub(crate) struct SlowLog {
    entries: VecDeque<Reply>,
}

impl SlowLog {
    /// `SLOWLOG GET [count]`: returns the newest entries; all entries if `count` is -1.
    pub(crate) fn get(&self, args: &[Bytes]) -> Reply {
        let count = match args {
            [] => Some(DEFAULT_COUNT),
            [count] => parse(count),
            _ => return Reply::error("ERR wrong number of arguments for 'slowlog|get' command"),
        };
        let Some(count @ -1..) = count else {
            return Reply::error("ERR count should be greater than or equal to -1");
        };
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        Reply::Array(self.entries.iter().take(count).cloned().collect())
    }

    /// `SLOWLOG LEN`: returns the number of entries.
    pub(crate) fn count(&self) -> Reply {
        integer(self.entries.len())
    }

    /// `SLOWLOG RESET`: removes all entries.
    pub(crate) fn reset(&mut self) -> Reply {
        self.entries.clear();
        Reply::OK
    }
}

impl Client {
    /// Records the duration of the request `args` for the statistics and the slow log. `others` is
    /// the number of further commands that were executed together with it in this time.
    pub(crate) fn record_duration(
        &self,
        session: &Session,
        args: &[Bytes],
        others: usize,
        took: Duration,
    ) {
        let clients = &self.clients;
        let is_slow = clients.settings().is_slow(took);
        if took.is_zero() && !is_slow {
            return;
        }

        // An unknown command may be a mistyped AUTH with a password.
        let Ok(command) = Command::parse(args) else {
            return;
        };
        clients.stats.commands.add_duration(command.id(), took);
        if !is_slow {
            return;
        }

        let mut shown = shown_arguments(args, MAX_ARGUMENTS, MAX_ARGUMENT_BYTES);
        if others > 0 {
            shown.push(format!("... ({others} more commands)").into());
        }

        let entries = &mut clients.slow_log.lock().entries;
        entries.push_front(Reply::Array(vec![
            integer(clients.stats.slow_commands.fetch_add(1, Ordering::Relaxed)),
            integer(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()),
            integer(took.as_micros()),
            Reply::Array(shown.into_iter().map(Reply::bulk).collect()),
            Reply::bulk(self.peer.clone()),
            Reply::Bulk(session.summary().name),
        ]));
        entries.truncate(clients.settings().get(Setting::SlowlogEntries) as usize);
    }
}
