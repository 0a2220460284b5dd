//! The requests that write a pair.

use std::collections::BTreeSet;

use bytes::Bytes;
use commands::Pair;
use commands::rdb::{Stream, StreamId, Value};

/// The weight at which a part is full. The servers accept several times as much in one
/// transaction; the lowest limit is that of TiKV, 8 MiB.
pub(super) const PART_WEIGHT: usize = 512 << 10;
/// The weight of an element in addition to its bytes. So a part has at most 1,024 elements.
const ELEMENT_WEIGHT: usize = 512;
/// Length of the pieces of a string, in bytes.
const PIECE_BYTES: usize = 4 << 20;

/// The name of a command and its arguments.
pub(super) type Request = Vec<Bytes>;

/// Requests that may be sent together.
#[derive(Debug, Default)]
pub(super) struct Part {
    /// The requests. All have the key as their first argument.
    pub(super) requests: Vec<Request>,
    /// The work for the server: the number of bytes, plus a constant for each element.
    pub(super) weight: usize,
}

/// Returns the requests that replace a key by `pair`, in the selected database. The first part has
/// one request. Send a further part only after the previous one has succeeded.
pub(super) fn parts(pair: &Pair) -> Vec<Part> {
    let mut parts = Parts {
        key: &pair.key,
        all: Vec::new(),
    };
    // RESTORE and SET do not accept the time 0.
    let expiry = pair.expires_at_ms.map(|at| text(at.max(1)));
    let weight = weight(&pair.value);

    match &pair.value {
        Value::String(string) if string.len() <= PIECE_BYTES => {
            let options = expiry.into_iter().flat_map(|at| ["PXAT".into(), at]);
            parts.add_part("SET", [string.clone()].into_iter().chain(options), weight);
            return parts.all;
        }
        value if weight <= PART_WEIGHT && is_portable(value) => {
            parts.restore(value, expiry);
            return parts.all;
        }
        Value::String(string) => {
            for (index, piece) in string.chunks(PIECE_BYTES).enumerate() {
                let command = if index == 0 { "SET" } else { "APPEND" };
                parts.add_part(command, [string.slice_ref(piece)], piece.len());
            }
        }
        Value::List(elements) => parts.fill("RPUSH", elements.iter().map(|item| [item.clone()])),
        Value::Set(members) => parts.fill("SADD", members.iter().map(|member| [member.clone()])),
        Value::Hash(fields) => parts.fill("HSET", fields.clone().into_iter().map(Into::into)),
        Value::SortedSet(scores) => {
            let entries = scores
                .iter()
                .map(|(member, score)| [text(format!("{score:e}")), member.clone()]);
            parts.fill("ZADD", entries);
        }
        Value::Stream(stream) => parts.stream(stream),
    }

    // The expiry comes last, because the next part would create an expired key again.
    if let Some(at) = expiry {
        parts.add_part("PEXPIREAT", [at], ELEMENT_WEIGHT);
    }
    parts.all
}

/// A builder of the parts for one key.
struct Parts<'a> {
    key: &'a Bytes,
    all: Vec<Part>,
}

impl Parts<'_> {
    fn request(&self, command: &'static str, args: impl IntoIterator<Item = Bytes>) -> Request {
        let head = [command.into(), self.key.clone()];
        head.into_iter().chain(args).collect()
    }

    /// Adds a part with one request.
    fn add_part(
        &mut self,
        command: &'static str,
        args: impl IntoIterator<Item = Bytes>,
        weight: usize,
    ) {
        self.all.push(Part {
            requests: vec![self.request(command, args)],
            weight: self.key.len() + weight,
        });
    }

    /// Returns the requests of a part that has room for `weight` more, and is not the first.
    fn with_room(&mut self, weight: usize) -> &mut Vec<Request> {
        if !matches!(&self.all[..], [_, .., last] if last.weight + weight <= PART_WEIGHT) {
            self.all.push(Part::default());
        }
        let last = self.all.last_mut().expect("a part was added");
        last.weight += weight;
        &mut last.requests
    }

    fn add(&mut self, command: &'static str, args: impl IntoIterator<Item = Bytes>) {
        let request = self.request(command, args);
        self.with_room(element_weight(&request)).push(request);
    }

    fn restore(&mut self, value: &Value, expiry: Option<Bytes>) {
        // For RESTORE, the time 0 means that the key does not expire.
        let at = expiry.unwrap_or("0".into());
        let payload = value.to_payload().into();
        let args = [at, payload, "REPLACE".into(), "ABSTTL".into()];
        self.add_part("RESTORE", args, weight(value));
    }

    /// Replaces the key by `elements`. `command` takes any number of them.
    fn fill<const N: usize>(
        &mut self,
        command: &'static str,
        elements: impl Iterator<Item = [Bytes; N]>,
    ) {
        self.add_part("UNLINK", [], ELEMENT_WEIGHT);

        // Each further part is one request, with as many elements as fit.
        let head = self.request(command, []);
        for element in elements {
            let requests = self.with_room(element_weight(&element));
            if requests.is_empty() {
                requests.push(head.clone());
            }
            requests[0].extend(element);
        }
    }

    /// Replaces the key by `stream`, entry by entry.
    fn stream(&mut self, stream: &Stream) {
        let first_entry = stream.entries.keys().next();
        let is_trimmed = |id: &StreamId| first_entry.is_none_or(|first| id < first);
        // Redis 6 does not record deletions, so XDEL would change the greatest deleted id.
        let needs_restore = |id: &StreamId| {
            !stream.entries.contains_key(id) && !is_trimmed(id) && *id > stream.max_deleted_id
        };

        // Create the groups, with the pending entries that only RESTORE can write.
        let mut groups = stream.groups.clone();
        for group in groups.values_mut() {
            group.pending.retain(|id, _| needs_restore(id));
        }
        let only_groups = Stream {
            groups,
            entries_added: stream.entries_added,
            ..Stream::default()
        };
        self.restore(&Value::Stream(Box::new(only_groups)), None);

        // Add the entries and the other pending entries, in the order of their ids.
        let pending = stream
            .groups
            .values()
            .flat_map(|group| group.pending.keys());
        let pending = pending.filter(|id| !needs_restore(id));
        for id in BTreeSet::from_iter(stream.entries.keys().chain(pending)) {
            // XCLAIM needs the entry, so a deleted one gets a placeholder for a moment.
            let fields = stream.entries.get(id).cloned();
            let is_deleted = fields.is_none();
            let fields = fields.unwrap_or_else(|| vec![Bytes::new(); 2]);
            self.add("XADD", [text(id)].into_iter().chain(fields));
            self.claim(stream, id);

            if is_trimmed(id) {
                self.add("XTRIM", split_arguments("MAXLEN 0"));
            } else if is_deleted {
                self.add("XDEL", [text(id)]);
            }
        }

        // The commands above change the counters, so these come last.
        let counters = format!(
            "{} ENTRIESADDED {} MAXDELETEDID {}",
            stream.last_id, stream.entries_added, stream.max_deleted_id
        );
        self.add("XSETID", split_arguments(&counters));
    }

    /// Makes the entry `id` pending in the groups in which it is pending in `stream`.
    fn claim(&mut self, stream: &Stream, id: &StreamId) {
        for (name, group) in &stream.groups {
            if let Some(pending) = group.pending.get(id) {
                let at = pending.delivered_ms;
                let count = pending.deliveries;
                let options = format!("0 {id} TIME {at} RETRYCOUNT {count} FORCE JUSTID");
                let names = [name.clone(), pending.consumer.clone()];
                self.add("XCLAIM", names.into_iter().chain(split_arguments(&options)));
            }
        }
    }
}

/// Returns false for a stream with a string of 16,378 bytes. Redis 7.0 and Valkey 9.1 encode its
/// size differently, and Valkey crashes when it reads the payload for Redis.
fn is_portable(value: &Value) -> bool {
    let Value::Stream(stream) = value else {
        return true;
    };
    let mut strings = stream.entries.values().flatten();
    strings.all(|string| string.len() != 16_378)
}

pub(super) fn text(value: impl std::fmt::Display) -> Bytes {
    value.to_string().into()
}

fn split_arguments(line: &str) -> impl Iterator<Item = Bytes> {
    line.split(' ').map(text)
}

fn element_weight<'a>(strings: impl IntoIterator<Item = &'a Bytes>) -> usize {
    ELEMENT_WEIGHT + strings.into_iter().map(Bytes::len).sum::<usize>()
}

fn weight(value: &Value) -> usize {
    let single = |string| element_weight([string]);
    match value {
        Value::String(string) => single(string),
        Value::List(elements) => elements.iter().map(single).sum(),
        Value::Set(members) => members.iter().map(single).sum(),
        Value::Hash(fields) => fields
            .iter()
            .map(|(field, value)| element_weight([field, value]))
            .sum(),
        Value::SortedSet(scores) => scores.keys().map(single).sum(),
        Value::Stream(stream) => {
            let names = stream.groups.iter().flat_map(|(name, group)| {
                let owners = group.pending.values().map(|pending| &pending.consumer);
                owners.chain(group.consumers.keys()).chain([name])
            });
            let entries = stream.entries.values().map(element_weight);
            ELEMENT_WEIGHT + entries.chain(names.map(single)).sum::<usize>()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts_of(stream: Stream) -> Vec<Part> {
        parts(&Pair {
            database: commands::Database::default(),
            key: "key".into(),
            value: Value::Stream(stream.into()),
            expires_at_ms: None,
        })
    }

    #[test]
    fn pending_entries_of_a_trimmed_stream_are_written_in_parts() {
        let pending = commands::rdb::PendingEntry {
            consumer: "worker".into(),
            delivered_ms: 1,
            deliveries: 1,
        };
        let mut stream = Stream::default();
        let ids = (1..5000).map(|ms| (StreamId { ms, seq: 0 }, pending.clone()));
        let group = stream.groups.entry("group".into()).or_default();
        group.pending.extend(ids);
        assert!(
            parts_of(stream)
                .iter()
                .all(|part| part.weight <= PART_WEIGHT)
        );
    }

    #[test]
    fn stream_that_would_crash_valkey_is_written_with_xadd() {
        for (len, uses_xadd) in [(16_377, false), (16_378, true)] {
            let mut stream = Stream::default();
            let id = StreamId { ms: 1, seq: 0 };
            stream.entries = [(id, vec!["field".into(), vec![0; len].into()])].into();
            let parts = parts_of(stream);
            let mut requests = parts.iter().flat_map(|part| &part.requests);
            assert_eq!(requests.any(|request| request[0] == "XADD"), uses_xadd);
        }
    }
}
