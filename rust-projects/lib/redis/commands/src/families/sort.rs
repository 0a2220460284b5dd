//! SORT: orders the elements of a list, a set or a sorted set, by themselves or by other keys.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

use crate::Context;
use crate::context::user::User;
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::replies::{Items, SizeLimit};
use crate::keyspace::Kind;
use crate::parse::arguments::{float, integer};
use crate::parse::options::upper;
use crate::types::{Collection, Cut, End, List, SortedSet, Stored, Table};

/// The treatment of the option STORE: SORT allows it, and SORT_RO refuses it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StoreOption {
    Allowed,
    Refused,
}

/// The options of SORT.
#[derive(Default)]
struct Options<'a> {
    by: Option<&'a Bytes>,
    /// True after a BY whose pattern has no `*`.
    keeps_order: bool,
    gets: Vec<&'a Bytes>,
    offset: usize,
    count: Option<usize>,
    is_descending: bool,
    compares_bytes: bool,
    /// Position of the key after STORE among the arguments.
    target: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(args: &'a [Bytes], store: StoreOption) -> CommandResult<Self> {
        let mut options = Self::default();
        let mut rest = &args[2..];

        while let Some(name) = rest.split_off_first() {
            match (&upper(name)[..], rest) {
                (b"ASC", _) => options.is_descending = false,
                (b"DESC", _) => options.is_descending = true,
                (b"ALPHA", _) => options.compares_bytes = true,
                (b"LIMIT", [offset, count, after @ ..]) => {
                    options.offset = integer(offset)?.try_into().unwrap_or(0);
                    options.count = integer(count)?.try_into().ok();
                    rest = after;
                }
                (b"STORE", [_, after @ ..]) if store == StoreOption::Allowed => {
                    options.target = Some(args.len() - rest.len());
                    rest = after;
                }
                (b"BY", [pattern, after @ ..]) => {
                    options.keeps_order |= !pattern.contains(&b'*');
                    options.by = Some(pattern);
                    rest = after;
                }
                (b"GET", [pattern, after @ ..]) => {
                    options.gets.push(pattern);
                    rest = after;
                }
                _ => return refuse(SYNTAX),
            }
        }
        Ok(options)
    }

    /// Refuses patterns unless the user may read all keys, because they can lead to any key.
    fn check_access(&self, context: &Context<'_>) -> CommandResult<()> {
        if context.user.is_none_or(User::may_read_all_keys) {
            Ok(())
        } else if self.by.is_some_and(|pattern| pattern.contains(&b'*')) {
            refuse("ERR BY option of SORT denied due to insufficient ACL permissions.")
        } else if !self.gets.is_empty() {
            refuse("ERR GET option of SORT denied due to insufficient ACL permissions.")
        } else {
            Ok(())
        }
    }

    /// Sorts `elements`, and returns those within the limit.
    fn select(
        &self,
        context: &Context<'_>,
        elements: Stored<'_, Bytes>,
    ) -> CommandResult<Vec<Bytes>> {
        let limit = SizeLimit::new(context, "sorting", "sort a smaller collection");
        let mut rows = Vec::new();
        let mut bytes = 0;
        let count = self.count.unwrap_or(usize::MAX);
        let needed = if self.keeps_order {
            self.offset.saturating_add(count)
        } else {
            usize::MAX
        };

        for element in elements.take(needed) {
            let element = element?;
            let (number, text) = self.weight(context, &element)?;
            bytes += size_of::<Row>() + element.len() + text.as_ref().map_or(0, Bytes::len);
            limit.check_fits(bytes)?;
            rows.push(Row {
                number,
                text,
                element,
            });
        }

        if !self.keeps_order {
            if self.is_descending {
                rows.sort_by(|a, b| b.compare(a));
            } else {
                rows.sort_by(Row::compare);
            }
        }
        let rows = rows.into_iter().skip(self.offset).take(count);
        Ok(rows.map(|row| row.element).collect())
    }

    /// Returns the number or the text by which `element` is sorted.
    fn weight(
        &self,
        context: &Context<'_>,
        element: &Bytes,
    ) -> CommandResult<(f64, Option<Bytes>)> {
        let text = match self.by {
            _ if self.keeps_order => None,
            Some(pattern) => look_up(context, pattern, element)?,
            None => Some(element.clone()),
        };
        match text {
            _ if self.compares_bytes => Ok((0.0, text)),
            Some(text) if !text.is_empty() => match float(text.trim_ascii_start()) {
                // Adding 0 turns -0 into 0.
                Ok(number) => Ok((number + 0.0, None)),
                Err(_) => refuse("ERR One or more scores can't be converted into double"),
            },
            _ => Ok((0.0, None)),
        }
    }
}

/// An element and its weight.
struct Row {
    number: f64,
    text: Option<Bytes>,
    element: Bytes,
}

impl Row {
    fn compare(&self, other: &Self) -> Ordering {
        let texts = || (&self.text, &self.element).cmp(&(&other.text, &other.element));
        self.number.total_cmp(&other.number).then_with(texts)
    }
}

/// Returns the value that a pattern names for `element`: the element itself for `#`, a string for
/// `a*b`, and a field of a hash for `a*b->field`.
fn look_up(context: &Context<'_>, pattern: &[u8], element: &Bytes) -> CommandResult<Option<Bytes>> {
    let Some(star) = pattern.iter().position(|&byte| byte == b'*') else {
        return Ok((pattern == b"#").then(|| element.clone()));
    };
    let prefix = &pattern[..star];
    let rest = &pattern[star + 1..];
    // The window has a third byte, because `->` counts only if the name of a field follows.
    let (suffix, field) = match rest.windows(3).position(|bytes| bytes.starts_with(b"->")) {
        Some(arrow) => (&rest[..arrow], Some(&rest[arrow + 2..])),
        None => (rest, None),
    };

    let key = [prefix, &element[..], suffix].concat();
    let Some(metadata) = context.use_key(&key)? else {
        return Ok(None);
    };

    let kind = metadata.collection().map(|descriptor| descriptor.kind);
    Ok(match (kind, field) {
        (None, None) => {
            SizeLimit::new(context, "a value", "use smaller values").check_fits(metadata.len())?;
            Some(metadata.into_payload(context.reader, &key)?)
        }
        (Some(Kind::Hash), Some(field)) => {
            Table::new(Collection::open(context, &key, Kind::Hash)?).get(field)?
        }
        _ => None,
    })
}

/// Returns the elements of `key` that the options select, in their order.
fn elements(
    context: &Context<'_>,
    key: &[u8],
    options: &mut Options<'_>,
) -> CommandResult<Vec<Bytes>> {
    let source = Collection::read_any(context, key, &[Kind::List, Kind::Set, Kind::SortedSet])?;
    let direction = if options.is_descending {
        Direction::Reverse
    } else {
        Direction::Forward
    };

    match source.kind {
        Kind::List => {
            let list = List::new(source);
            options.select(context, list.range(0..list.len(), direction))
        }
        Kind::SortedSet => {
            let set = SortedSet::new(source);
            let entries = set.between(Cut::FIRST..Cut::LAST, direction);
            options.select(context, Box::new(entries.map(|entry| Ok(entry?.member))))
        }
        _ => {
            // A set has no order to keep, and Redis stores its members in the order of their bytes.
            if options.keeps_order && options.target.is_some() {
                options.keeps_order = false;
                options.by = None;
                options.compares_bytes = true;
            }
            let set = Table::new(source);
            let members = set.fields()?.map(|field| field.map(|(member, _)| member));
            options.select(context, Box::new(members))
        }
    }
}

fn run(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    store: StoreOption,
) -> CommandResult {
    let mut options = Options::parse(args, store)?;
    options.check_access(context)?;
    let elements = elements(context, &args[1], &mut options)?;

    let itself = Bytes::from("#");
    let gets = if options.gets.is_empty() {
        &[&itself]
    } else {
        &options.gets[..]
    };
    let values = elements.iter().flat_map(|element| {
        gets.iter()
            .map(move |pattern| look_up(context, pattern, element))
    });

    let Some(target) = options.target else {
        let mut items = Items::new(context, "the reply", "use LIMIT");
        for value in values {
            items.push(value?.map_or(Reply::Null, Reply::Bulk))?;
        }
        return Ok(items.into_reply());
    };

    let mut result = Vec::new();
    let mut bytes = 0;
    for value in values {
        let value = value?.unwrap_or_default();
        bytes += size_of::<Bytes>() + value.len();
        context.check_written(bytes)?;
        result.push(value);
    }

    let mut list = List::new(Collection::replacing(context, &args[target], Kind::List)?);
    list.push(End::Right, &result)?;
    list.collection.save_result(batch, "sortstore")
}

/// `SORT key [options]`: returns the sorted elements, or stores them and returns their number.
pub(crate) fn sort(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    run(args, context, batch, StoreOption::Allowed)
}

/// `SORT_RO key [options]`: works like SORT, but cannot store the result.
pub(crate) fn sort_ro(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    run(args, context, batch, StoreOption::Refused)
}

/// Finds the key after STORE.
pub(crate) fn target_key(args: &[Bytes]) -> Option<Range<usize>> {
    let target = Options::parse(args, StoreOption::Allowed).ok()?.target;
    Some(target.map_or(0..0, |at| at..at + 1))
}
