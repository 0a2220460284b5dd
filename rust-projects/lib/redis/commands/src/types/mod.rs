//! The data structures behind the commands. A [`Sketch`] is stored as a string. Each of the
//! others is a layout of the records of a [`Collection`].
//!
//! ```text
//!   type         record key                   record value
//!   hash         m digest(field)              field, value
//!   set          m digest(member)             member
//!   sorted set   m digest(member)             member, score
//!                s score member               (empty)
//!                q start of keys              a reference for long members
//!                r c id                       the children of a node in the tree of ranks
//!                r s id                       the number of members below each of them
//!   list         e0                           the head: a page of elements
//!                e1 position length size      an inner page
//!                e2                           the tail
//!                c bucket                     number of elements in the bucket's inner pages
//!   stream       e0, e1, e2                   pages of entries, as in a list
//!                g group                      last delivered id, counters, name
//!                n group consumer             time of last activity, pending entries, name
//!                o group consumer id          (empty)
//!                p group id                   time of delivery, deliveries, consumer's name
//!                x                            greatest deleted id
//! ```
//!
//! In a key, `group` and `consumer` are the digests of the names. [`pages`] explains positions
//! and buckets. A small hash, set or sorted set has [packed](crate::keyspace::Packed) fields
//! instead.

mod collection;
mod groups;
pub(crate) mod invariants;
mod list;
mod long_members;
mod page;
pub(crate) mod pages;
pub(crate) mod ranks;
mod sketch;
mod sorted_set;
mod stream;
mod table;
pub(crate) mod visits;

pub(crate) use collection::Collection;
pub(crate) use groups::{Group, PendingEntry};
pub(crate) use list::{End, List};
pub(crate) use sketch::{PagedSketch, Sketch};
pub(crate) use sorted_set::{Cut, Entry, Side, SortedSet, decode_score};
pub(crate) use stream::{Stream, Threshold};
pub(crate) use table::{Operation, TAG as MEMBER_TAG, Table};

pub(crate) use crate::keyspace::Id;

/// An iterator over stored items.
pub(crate) type Stored<'a, T> = Box<dyn Iterator<Item = crate::Result<T>> + 'a>;

/// Sorts `items` stably by a byte string. Comparing the first bytes as a number is several times as
/// fast as comparing the strings.
fn sort_by_bytes<T>(items: &mut [T], bytes: impl Fn(&T) -> &[u8]) {
    if items.is_sorted_by(|one, other| bytes(one) <= bytes(other)) {
        return;
    }

    let head = |item: &T| {
        let bytes = bytes(item);
        let mut head = [0; size_of::<u128>()];
        let len = bytes.len().min(head.len());
        head[..len].copy_from_slice(&bytes[..len]);
        u128::from_be_bytes(head)
    };
    items.sort_by_cached_key(head);
    // This sort takes linear time if no heads are equal.
    items.sort_by(|one, other| bytes(one).cmp(bytes(other)));
}
