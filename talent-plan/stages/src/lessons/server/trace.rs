//! Finds the order of requests, writes, syncs and replies in the output of `strace`.
//!
//! `strace` prints the start of a call before the call runs, and its end before the thread
//! continues. So if one call causes another one, the end of the first is on an earlier line than
//! the start of the second.

use std::collections::{HashMap, HashSet};

use crate::strace;

/// The value of the option `-e` for all calls that [`Trace::parse`] needs. A `?` allows that the
/// machine does not have the call.
pub(super) const CALLS: &str = "trace=read,readv,recvfrom,recvmsg,write,writev,pwrite64,pwritev,pwritev2,sendto,sendmsg,fsync,fdatasync,sync,syncfs,mmap,?open,openat,?io_uring_setup";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Receive,
    Send,
    Write,
    Sync,
}

/// A system call on a socket or on a file of the store.
#[derive(Debug)]
pub(super) struct Call {
    kind: Kind,
    /// The socket or the path of the file. It is empty for a sync of all files.
    target: String,
    /// The arguments, as `strace` printed them.
    pub(super) text: String,
    /// The numbers of the lines on which the call starts and ends.
    start: usize,
    pub(super) end: usize,
}

impl Call {
    /// Returns the numbers of the keys such as `key07` in the bytes of this call.
    fn keys(&self) -> impl Iterator<Item = &str> {
        let (_, bytes) = self.text.split_once('"').unwrap_or_default();
        let numbers = bytes.split("key").skip(1);
        // Keys have two digits, because a value may follow them without a separator.
        let numbers = numbers.filter_map(|rest| rest.get(..2));
        numbers.filter(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
    }

    /// Returns true if this write certainly contains only the changes of other requests.
    fn is_for_other_keys(&self, request: &Call) -> bool {
        let is_shortened = self.text.contains("\"...") || self.text.contains("...]");
        let lacks = |own| self.keys().all(|key| key != own);
        !is_shortened && self.keys().next().is_some() && request.keys().any(lacks)
    }
}

/// The calls of a server, in the order of their starts.
#[derive(Default)]
pub(super) struct Trace {
    calls: Vec<Call>,
    /// The files that were opened with `O_SYNC` or `O_DSYNC`. Each write to them is also a sync.
    pub(super) synchronous: HashSet<String>,
    /// A technique of the server that hides writes or syncs from `strace`.
    pub(super) hidden_by: Option<&'static str>,
}

impl Trace {
    /// Parses the output of `strace -f -y`. `data` is a part of the paths of all files of the
    /// store.
    pub(super) fn parse(output: &str, data: &str) -> Self {
        let mut trace = Self::default();
        for entry in strace::entries(output) {
            trace.add(&entry.text, entry.start, entry.end, data);
        }
        trace.calls.sort_by_key(|call| call.start);
        trace
    }

    fn add(&mut self, text: &str, start: usize, end: usize, data: &str) {
        // `strace -y` prints a descriptor as `3</path>`.
        let target_in = |text: &str| {
            let (_, rest) = text.split_once('<')?;
            let (target, _) = rest.split_once('>')?;
            Some(target.to_owned())
        };
        let name = text.split('(').next().unwrap_or_default();
        let result = text.rsplit_once(" = ").map_or("", |(_, result)| result);
        let target = target_in(text).unwrap_or_default();
        let is_socket = target.starts_with("socket:");
        let is_file = target.contains(data);
        let is_read = name.starts_with("read") || name.starts_with("recv");
        let has_bytes = result.parse().is_ok_and(|bytes: usize| bytes > 0);

        let mut push = |kind, target: &str| {
            self.calls.push(Call {
                kind,
                target: target.to_owned(),
                text: text.to_owned(),
                start,
                end,
            });
        };

        match name {
            _ if result.starts_with('-') => {}
            "mmap" if is_file && text.contains("PROT_WRITE") && text.contains("MAP_SHARED") => {
                self.hidden_by = Some("memory-mapped files");
            }
            "io_uring_setup" => self.hidden_by = Some("io_uring"),
            "open" | "openat" if text.contains("O_SYNC") || text.contains("O_DSYNC") => {
                self.synchronous.extend(target_in(result));
            }
            "open" | "openat" | "mmap" => {}
            "sync" | "syncfs" => push(Kind::Sync, ""),
            "fsync" | "fdatasync" => push(Kind::Sync, &target),
            _ if is_read && is_socket && has_bytes => push(Kind::Receive, &target),
            _ if is_read => {}
            _ if is_socket => push(Kind::Send, &target),
            _ if is_file => {
                push(Kind::Write, &target);
                if text.contains("RWF_DSYNC") || text.contains("RWF_SYNC") {
                    self.synchronous.insert(target);
                }
            }
            _ => {}
        }
    }

    fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(move |call| call.kind == kind)
    }

    /// Returns the last read of each request and the first write of its reply, in the order of the
    /// replies.
    ///
    /// It leaves out the first request of each connection, which must be a PING. A client must wait
    /// for each reply.
    pub(super) fn exchanges(&self) -> Vec<(&Call, &Call)> {
        let mut requests = HashMap::new();
        let mut greeted = HashSet::new();
        let mut exchanges = Vec::new();
        // A read may start long before its bytes arrive.
        let mut calls: Vec<_> = self
            .of_kind(Kind::Receive)
            .chain(self.of_kind(Kind::Send))
            .collect();
        calls.sort_by_key(|call| match call.kind {
            Kind::Receive => call.end,
            _ => call.start,
        });

        // A reply begins with a type byte of RESP. `greeted.insert` returns true only for the first
        // reply on a connection, which is the PONG.
        for call in calls {
            let (_, bytes) = call.text.split_once('"').unwrap_or_default();
            if call.kind == Kind::Receive {
                requests.insert(&call.target, call);
            } else if bytes.starts_with(['+', ':', '$'])
                && let Some(request) = requests.remove(&call.target)
                && !greeted.insert(&call.target)
            {
                exchanges.push((request, call));
            }
        }
        exchanges
    }

    /// Returns the first write to a socket that contains `text`.
    pub(super) fn first_send_of(&self, text: &str) -> Option<&Call> {
        self.of_kind(Kind::Send)
            .find(|call| call.text.contains(text))
    }

    /// Returns what the server did wrong between a request and a reply, or `None` if it wrote to a
    /// file and then synced this file.
    pub(super) fn missing_step(&self, request: &Call, reply: &Call) -> Option<&'static str> {
        let from = request.end;
        let to = reply.start;
        let writes = self
            .of_kind(Kind::Write)
            .filter(|write| !write.is_for_other_keys(request));

        let mut problem = "a reply before a write to a file";
        for write in writes.filter(|write| write.start > from && write.end < to) {
            let covers = |sync: &&Call| {
                sync.start > write.end && (sync.target.is_empty() || sync.target == write.target)
            };
            problem = match self.of_kind(Kind::Sync).find(covers) {
                _ if self.synchronous.contains(&write.target) => return None,
                Some(sync) if sync.end < to => return None,
                Some(sync) if sync.start < to => "a reply while the sync was still running",
                _ => "a reply after a write, but before a sync of this file",
            };
        }
        Some(problem)
    }

    /// Returns a request, the writes and syncs of files that follow, and a reply, as lines for the
    /// learner.
    pub(super) fn story(&self, request: &Call, reply: &Call) -> Vec<String> {
        let bytes = |call: &Call| call.text.split('"').nth(1).unwrap_or_default().to_owned();
        let mut events = vec![(request.end, format!("reads {}", bytes(request)))];
        for call in &self.calls {
            let file = call.target.rsplit('/').next().unwrap_or_default();
            match call.kind {
                Kind::Write => events.push((call.end, format!("writes to {file}"))),
                Kind::Sync => events.extend([
                    (call.start, format!("starts a sync of {file}")),
                    (call.end, format!("finishes a sync of {file}")),
                ]),
                Kind::Receive | Kind::Send => {}
            }
        }

        events.push((reply.start, format!("sends {}", bytes(reply))));
        events.retain(|(line, _)| (request.end..=reply.start).contains(line));
        events.sort_by_key(|(line, _)| *line);
        events.dedup_by(|(_, later), (_, earlier)| later == earlier);
        let line = |(_, event)| format!("the server {event}");
        events.into_iter().map(line).collect()
    }

    /// Returns true if the server has read from a socket while a sync was running.
    pub(super) fn receives_during_sync(&self) -> bool {
        let is_sync = |call: &&Call| self.is_sync(call);
        self.calls.iter().filter(is_sync).any(|sync| {
            let mut receives = self.of_kind(Kind::Receive);
            receives.any(|receive| (sync.start..sync.end).contains(&receive.end))
        })
    }

    /// Returns the number of syncs that start after the line `from`.
    pub(super) fn syncs_after(&self, from: usize) -> usize {
        let syncs = self.calls.iter().filter(|call| self.is_sync(call));
        syncs.filter(|call| call.start > from).count()
    }

    fn is_sync(&self, call: &Call) -> bool {
        match call.kind {
            Kind::Write => self.synchronous.contains(&call.target),
            kind => kind == Kind::Sync,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the mistake of a server that makes `calls` between a SET and its reply.
    fn mistake(calls: &str) -> Option<&'static str> {
        let output = format!(
            r#"1 read(4<socket:[9]>, "PING", 64) = 4
1 write(4<socket:[9]>, "+PONG", 5) = 5
1 read(4<socket:[9]>,  <unfinished ...>
2 write(3</d/data/log>, "earlier", 7) = 7
2 fsync(3</d/data/log>) = 0
1 <... read resumed>"SET", 64) = 3
{calls}
1 write(4<socket:[9]>, "+OK", 3"#
        );
        let trace = Trace::parse(&output, "/data/");
        let [(request, reply)] = trace.exchanges()[..] else {
            panic!("one exchange");
        };
        trace.missing_step(request, reply)
    }

    const WRITE: &str = "1 write(3</d/data/log>, \"a\", 1) = 1";
    const SYNC: &str = "2 fsync(3</d/data/log>) = 0 (DELAYED)";

    #[test]
    fn write_and_then_sync_is_durable() {
        assert_eq!(mistake(&format!("{WRITE}\n{SYNC}")), None);
    }

    #[test]
    fn write_to_a_synchronous_file_is_durable() {
        let open = "1 openat(AT_FDCWD</d/data>, \"log\", O_WRONLY|O_DSYNC) = 3</d/data/log>";
        assert_eq!(mistake(&format!("{open}\n{WRITE}")), None);
    }

    #[test]
    fn early_unfinished_or_other_sync_is_not_enough() {
        for calls in [
            SYNC.to_owned(),
            format!("{SYNC}\n{WRITE}"),
            format!("{WRITE}\n2 fsync(3</d/data/log> <unfinished ...>"),
            format!("{WRITE}\n2 fsync(5</d/data>) = 0"),
        ] {
            assert!(mistake(&calls).is_some(), "{calls}");
        }
    }
}
