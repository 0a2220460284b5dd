//! Writes [streams](super::stream) in version 2, part by part, so that a stream need not be in
//! memory.

use std::collections::BTreeMap;
use std::io::{self, Write};

use bytes::Bytes;

use super::output::Output;
use super::packed::{Item, write_listpack};
use super::{Stream, StreamId};

/// Number of entries, and their size in bytes, after which a new node begins.
const NODE_ENTRIES: usize = 100;
const NODE_BYTES: usize = 4 << 10;

/// Writes the parts of a stream. The methods are in the order of the format.
pub(crate) trait StreamOutput: Write + Sized {
    /// Writes the entries and their number. It reads `entries` twice, because the number of nodes
    /// comes first. Returns the number of entries and the first id.
    fn entries<I, F, E>(&mut self, entries: impl Fn() -> I) -> Result<(u64, StreamId), E>
    where
        I: Iterator<Item = Result<(StreamId, F), E>>,
        F: AsRef<[Bytes]>,
        E: From<io::Error>,
    {
        let node_count = nodes(entries()).map(|node| node.map(|_| 1));
        self.length(node_count.sum::<Result<_, _>>()?)?;

        let mut len = 0;
        let mut first_id = None;
        for node in nodes(entries()) {
            let node = node?;
            len += node.len() as u64;
            first_id.get_or_insert(node[0].0);
            write_node(&node, self)?;
        }
        self.length(len)?;
        Ok((len, first_id.unwrap_or_default()))
    }

    /// Writes the last, the first and the greatest deleted id, and the counters. So many `groups`
    /// must follow.
    fn counters(&mut self, ids: [StreamId; 3], added: u64, groups: usize) -> io::Result<()> {
        for id in ids {
            write_id(id, self)?;
        }
        self.length(added.min(i64::MAX.cast_unsigned()))?;
        self.length(groups as u64)
    }

    /// Begins a group that has `read` so many of the `added` entries. The lists of its pending
    /// entries and of its consumers must follow, each after its length.
    fn group(
        &mut self,
        name: &[u8],
        last_id: StreamId,
        read: Option<u64>,
        added: u64,
    ) -> io::Result<()> {
        self.string(name)?;
        write_id(last_id, self)?;
        // A client can set a higher count, for which Redis 8.12 would reject the whole file.
        self.length(read.map_or(u64::MAX, |read| read.min(added)))
    }

    fn pending(&mut self, id: StreamId, delivered_ms: u64, deliveries: u64) -> io::Result<()> {
        self.pending_id(id)?;
        self.write_all(&delivered_ms.to_le_bytes())?;
        self.length(deliveries)
    }

    /// Begins a consumer. The list of its pending ids must follow, after its length.
    fn consumer(&mut self, name: &[u8], seen_ms: u64) -> io::Result<()> {
        self.string(name)?;
        self.write_all(&seen_ms.to_le_bytes())
    }

    fn pending_id(&mut self, id: StreamId) -> io::Result<()> {
        self.write_all(&id.to_bytes())
    }
}

impl<W: Write> StreamOutput for W {}

impl Stream {
    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let entry = |(&id, fields)| io::Result::Ok((id, fields));
        let (_, first_id) = out.entries(|| self.entries.iter().map(entry))?;
        let ids = [self.last_id, first_id, self.max_deleted_id];
        out.counters(ids, self.entries_added, self.groups.len())?;

        for (name, group) in &self.groups {
            out.group(name, group.last_id, group.entries_read, self.entries_added)?;

            out.length(group.pending.len() as u64)?;
            let mut owned = BTreeMap::<_, Vec<_>>::new();
            for (&id, pending) in &group.pending {
                out.pending(id, pending.delivered_ms, pending.deliveries)?;
                owned.entry(&pending.consumer).or_default().push(id);
            }

            out.length(group.consumers.len() as u64)?;
            for (name, &seen_ms) in &group.consumers {
                out.consumer(name, seen_ms)?;
                let ids = owned.remove(name).unwrap_or_default();
                out.length(ids.len() as u64)?;
                ids.into_iter().try_for_each(|id| out.pending_id(id))?;
            }
        }
        Ok(())
    }
}

/// Divides `entries` into nodes, none of which is empty.
fn nodes<F: AsRef<[Bytes]>, E>(
    entries: impl Iterator<Item = Result<(StreamId, F), E>>,
) -> impl Iterator<Item = Result<Vec<(StreamId, F)>, E>> {
    let mut entries = entries.fuse();
    let mut next_node = move || {
        let mut node = Vec::new();
        let mut bytes = 0;
        while node.len() < NODE_ENTRIES
            && bytes < NODE_BYTES
            && let Some((id, fields)) = entries.next().transpose()?
        {
            bytes += fields.as_ref().iter().map(Bytes::len).sum::<usize>();
            node.push((id, fields));
        }
        Ok((!node.is_empty()).then_some(node))
    };
    std::iter::from_fn(move || next_node().transpose())
}

/// Writes a node without common fields.
fn write_node(entries: &[(StreamId, impl AsRef<[Bytes]>)], out: &mut impl Write) -> io::Result<()> {
    let (base, _) = entries[0];
    // The numbers of live entries, deleted entries and common fields, and the closing 0.
    let mut items = Vec::from([entries.len() as u64, 0, 0, 0].map(Item::Integer));

    for (id, fields) in entries {
        let fields = fields.as_ref();
        let len = fields.len() as u64;
        // No flags, both parts of the id relative to the base, and the number of fields.
        let head = [0, id.ms - base.ms, id.seq.wrapping_sub(base.seq), len / 2];
        items.extend(head.map(Item::Integer));
        items.extend(fields.iter().map(|string| Item::String(string)));
        items.push(Item::Integer(head.len() as u64 + len));
    }

    out.string(&base.to_bytes())?;
    write_listpack(&items, out)
}

fn write_id(id: StreamId, out: &mut impl Write) -> io::Result<()> {
    out.length(id.ms)?;
    out.length(id.seq)
}
