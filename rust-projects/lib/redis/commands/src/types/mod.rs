//! The data structures behind the commands. A [`Sketch`] is stored as a string. Each of the
//! others is a layout of the records of a [`Collection`].
//!
//! ```text
//!   type         record key                   record value
//!   hash         m digest(field)              field, value
//!   set          m digest(member)             member
//!   sorted set   m digest(member)             member, score
//!                s score member               (empty)
//!                r level lower-bound          number of members from this bound to the next
//!   list         position                     element
//! ```

mod collection;
mod list;
mod ranks;
mod sketch;
mod sorted_set;
mod table;

pub(crate) use collection::Collection;
pub(crate) use list::{End, List};
pub(crate) use sketch::Sketch;
pub(crate) use sorted_set::{Cut, Entry, SortedSet, decode_score};
pub(crate) use table::{Operation, Table};

/// An iterator over stored items.
pub(crate) type Stored<'a, T> = Box<dyn Iterator<Item = crate::Result<T>> + 'a>;
