//! Commands for a range of ranks, of scores or of members.

use std::ops::Range;

use bytes::Bytes;
use resp::Reply;
use storage::Batch;
use storage::Direction::{self, Forward, Reverse};

use super::{Scores, entries_reply, open, read, store};
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::replies::count;
use crate::parse::arguments::{indexes, integer, parse_float};
use crate::parse::options::upper;
use crate::types::{Cut, Entry, Side, SortedSet, Stored};
use crate::{Context, Result};

/// Number of entries up to which a scan is faster than a binary search by rank.
const MAX_SCANNED_ENTRIES: u64 = 64;

/// The unit of the two bounds of a range.
#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Member,
}

/// A parsed range.
enum Bounds {
    /// The first and the last rank. Negative ones count from the end.
    Ranks(i64, i64),
    Scores(Range<Cut>),
    Members(MemberBound, MemberBound),
}

enum MemberBound {
    First,
    Last,
    /// The point directly before or after a member.
    At(Bytes, Side),
}

impl Bounds {
    fn parse(by: By, min: &Bytes, max: &Bytes) -> CommandResult<Self> {
        Ok(match by {
            By::Rank => Self::Ranks(integer(min)?, integer(max)?),
            By::Score => {
                Self::Scores(score_bound(min, Side::Before)?..score_bound(max, Side::After)?)
            }
            By::Member => Self::Members(
                member_bound(min, Side::Before)?,
                member_bound(max, Side::After)?,
            ),
        })
    }

    /// Returns the bounds as points in `set`; `None` for ranks.
    fn cuts(&self, set: &SortedSet<'_>) -> Result<Option<Range<Cut>>> {
        let (min, max) = match self {
            Self::Ranks(..) => return Ok(None),
            Self::Scores(cuts) => return Ok(Some(cuts.clone())),
            Self::Members(min, max) => (min, max),
        };

        let Some([first, last]) = outer_entries(set)? else {
            return Ok(Some(Cut::FIRST..Cut::FIRST));
        };

        // Like Redis, compare with the outer members first, even if the scores differ.
        if !min.precedes(&last.member) || max.precedes(&first.member) {
            return Ok(Some(Cut::FIRST..Cut::FIRST));
        }
        let cut = |bound: &MemberBound| match bound {
            MemberBound::First => Ok(Cut::FIRST),
            MemberBound::Last => Ok(Cut::LAST),
            MemberBound::At(member, side) if first.score.total_cmp(&last.score).is_eq() => {
                Ok(Cut::at_member(first.score, member, *side))
            }
            MemberBound::At(..) => bound.search(set),
        };
        Ok(Some(cut(min)?..cut(max)?))
    }

    /// Returns false if `entry` lies outside of a range of members. If the scores differ, such
    /// entries can lie between the [cuts](Self::cuts).
    fn admits(&self, entry: &Entry) -> bool {
        match self {
            Self::Members(min, max) => min.precedes(&entry.member) && !max.precedes(&entry.member),
            Self::Ranks(..) | Self::Scores(_) => true,
        }
    }

    /// Removes the entries in the range, and returns their number.
    fn remove(&self, set: &mut SortedSet<'_>) -> Result<u64> {
        if matches!(self, Self::Members(..))
            && outer_entries(set)?.is_some_and(|[first, last]| first.score < last.score)
        {
            let entries: Vec<_> = self.entries(set, Forward, 0)?.collect::<Result<_>>()?;
            set.remove_run(&entries)?;
            return Ok(entries.len() as u64);
        }

        let cuts = match self.cuts(set)? {
            Some(cuts) => cuts,
            None => match self.ranks(set, Forward)? {
                ranks if ranks.is_empty() => return Ok(0),
                // One entry needs no second search for a rank.
                ranks if ranks.end - ranks.start == 1 && ranks.start > 0 => {
                    let entry = set.entry_at(ranks.start)?;
                    return set.remove_run(&[entry]).map(|()| 1);
                }
                ranks => set.cut_at(ranks.start)?..set.cut_at(ranks.end)?,
            },
        };
        set.remove_between(&cuts)
    }

    /// Returns the ranks of the entries in the range, counted from the lowest score.
    fn ranks(&self, set: &SortedSet<'_>, direction: Direction) -> Result<Range<u64>> {
        if let Self::Ranks(first, last) = *self {
            let ranks = indexes(first, last, set.len());
            let len = set.len();
            return Ok(match direction {
                Forward => ranks,
                Reverse => len - ranks.end..len - ranks.start,
            });
        }

        match self.cuts(set)?.filter(|cuts| !cuts.is_empty()) {
            Some(cuts) => Ok(set.rank(&cuts.start)?..set.rank(&cuts.end)?),
            None => Ok(0..0),
        }
    }

    /// Returns the entries in the range, without the first `offset` of them.
    fn entries<'a>(
        &'a self,
        set: &'a SortedSet<'_>,
        direction: Direction,
        offset: u64,
    ) -> Result<Stored<'a, Entry>> {
        // With an offset, go by ranks: the index of ranks skips entries without reading each one.
        let entries = if offset == 0
            && let Some(cuts) = self.cuts(set)?
        {
            set.between(cuts, direction)
        } else {
            let Range { start, end } = self.ranks(set, direction)?;
            let ranks = match direction {
                Forward => start.saturating_add(offset)..end,
                Reverse => start..end.saturating_sub(offset),
            };
            set.at_ranks(ranks, direction)?
        };

        let is_outside =
            |entry: &Result<Entry>| entry.as_ref().is_ok_and(|entry| !self.admits(entry));
        Ok(Box::new(
            entries.take_while(move |entry| !is_outside(entry)),
        ))
    }
}

impl MemberBound {
    /// Returns true if this point lies before `member`.
    fn precedes(&self, member: &Bytes) -> bool {
        match self {
            Self::First => true,
            Self::Last => false,
            Self::At(bound, Side::After) => bound < member,
            Self::At(bound, Side::Before) => bound <= member,
        }
    }

    /// Finds this point in a set with different scores. Like Redis, this searches as if the members
    /// were in order.
    fn search(&self, set: &SortedSet<'_>) -> Result<Cut> {
        let mut ranks = 0..set.len();
        while ranks.end - ranks.start > MAX_SCANNED_ENTRIES {
            let middle = ranks.start.midpoint(ranks.end);
            if self.precedes(&set.entry_at(middle)?.member) {
                ranks.end = middle;
            } else {
                ranks.start = middle + 1;
            }
        }

        for entry in set.at_ranks(ranks.clone(), Forward)? {
            let Entry { member, score } = entry?;
            if self.precedes(&member) {
                return Ok(Cut::at_member(score, &member, Side::Before));
            }
        }
        set.cut_at(ranks.end)
    }
}

/// Returns the first and the last entry; `None` if the set is empty.
fn outer_entries(set: &SortedSet<'_>) -> Result<Option<[Entry; 2]>> {
    let entry = |direction| {
        set.between(Cut::FIRST..Cut::LAST, direction)
            .next()
            .transpose()
    };
    Ok(entry(Forward)?.zip(entry(Reverse)?).map(Into::into))
}

/// Parses an end of a range of scores. It lies on `inclusive_side`, unless it begins with `(`.
fn score_bound(text: &[u8], inclusive_side: Side) -> CommandResult<Cut> {
    let (number, side) = match text.strip_prefix(b"(") {
        Some(number) => (number, inclusive_side.opposite()),
        None => (text, inclusive_side),
    };

    // Redis reads an empty number as 0.
    match parse_float(if number.is_empty() { b"0" } else { number }) {
        Some(score) => Ok(Cut::at_score(score, side)),
        None => refuse("ERR min or max is not a float"),
    }
}

/// Works like [`score_bound`], for a range of members.
fn member_bound(text: &Bytes, inclusive_side: Side) -> CommandResult<MemberBound> {
    match &text[..] {
        b"-" => Ok(MemberBound::First),
        b"+" => Ok(MemberBound::Last),
        [b'[', ..] => Ok(MemberBound::At(text.slice(1..), inclusive_side)),
        [b'(', ..] => Ok(MemberBound::At(text.slice(1..), inclusive_side.opposite())),
        _ => refuse("ERR min or max not valid string range item"),
    }
}

/// The arguments of ZRANGE after the key.
struct Query {
    bounds: Bounds,
    direction: Direction,
    offset: u64,
    limit: usize,
    reply_scores: Scores,
}

impl Query {
    /// Parses `args`. The older commands have a `fixed` order, and accept no option for it.
    fn parse(args: &[Bytes], fixed: Option<(By, Direction)>) -> CommandResult<Self> {
        let (mut by, mut direction) = fixed.unzip();
        let mut offset = 0;
        let mut limit = -1;
        let mut reply_scores = Scores::Omit;
        let mut rest = &args[2..];

        while let Some(name) = rest.split_off_first() {
            match (&upper(name)[..], rest) {
                (b"WITHSCORES", _) => reply_scores = Scores::Include,
                (b"REV", _) if direction.is_none() => direction = Some(Reverse),
                (b"BYSCORE", _) if by.is_none() => by = Some(By::Score),
                (b"BYLEX", _) if by.is_none() => by = Some(By::Member),
                (b"LIMIT", [first, count, after @ ..]) => {
                    offset = integer(first)?;
                    limit = integer(count)?;
                    rest = after;
                }
                _ => return refuse(SYNTAX),
            }
        }

        let by = by.unwrap_or(By::Rank);
        let direction = direction.unwrap_or(Forward);
        let bounds = match (by, direction) {
            (By::Rank, _) if limit != -1 => {
                return refuse("ERR syntax error, LIMIT needs BYSCORE or BYLEX");
            }
            (By::Member, _) if reply_scores == Scores::Include => {
                return refuse("ERR syntax error, WITHSCORES cannot be combined with BYLEX");
            }
            (By::Rank, _) | (_, Forward) => Bounds::parse(by, &args[0], &args[1])?,
            // A reversed range of scores or members has its maximum first.
            (_, Reverse) => Bounds::parse(by, &args[1], &args[0])?,
        };

        Ok(Self {
            bounds,
            direction,
            // A negative offset skips all entries, and a negative limit means none.
            offset: if by == By::Rank {
                0
            } else {
                offset.try_into().unwrap_or(u64::MAX)
            },
            limit: limit.try_into().unwrap_or(usize::MAX),
            reply_scores,
        })
    }

    fn entries<'a>(&'a self, set: &'a SortedSet<'_>) -> Result<Stored<'a, Entry>> {
        let entries = self.bounds.entries(set, self.direction, self.offset)?;
        Ok(Box::new(entries.take(self.limit)))
    }
}

fn range(args: &[Bytes], context: &Context<'_>, fixed: Option<(By, Direction)>) -> CommandResult {
    let query = Query::parse(&args[2..], fixed)?;
    let set = read(context, &args[1])?;
    entries_reply(context, query.entries(&set)?, query.reply_scores)
}

/// `ZRANGE key start stop [options]`: returns the members in a range of ranks, scores or names.
pub(crate) fn zrange(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    range(args, context, None)
}

/// `ZREVRANGE key start stop [WITHSCORES]`: works like ZRANGE with REV.
pub(crate) fn zrevrange(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    range(args, context, Some((By::Rank, Reverse)))
}

/// `ZRANGEBYSCORE key min max [options]`: works like ZRANGE with BYSCORE.
pub(crate) fn zrangebyscore(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    range(args, context, Some((By::Score, Forward)))
}

/// `ZREVRANGEBYSCORE key max min [options]`: works like ZRANGE with BYSCORE and REV.
pub(crate) fn zrevrangebyscore(
    args: &[Bytes],
    context: &Context<'_>,
    _: &mut Batch,
) -> CommandResult {
    range(args, context, Some((By::Score, Reverse)))
}

/// `ZRANGEBYLEX key min max [options]`: works like ZRANGE with BYLEX.
pub(crate) fn zrangebylex(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    range(args, context, Some((By::Member, Forward)))
}

/// `ZREVRANGEBYLEX key max min [options]`: works like ZRANGE with BYLEX and REV.
pub(crate) fn zrevrangebylex(
    args: &[Bytes],
    context: &Context<'_>,
    _: &mut Batch,
) -> CommandResult {
    range(args, context, Some((By::Member, Reverse)))
}

/// `ZRANGESTORE target key ...`: stores the result of ZRANGE and returns its length.
pub(crate) fn zrangestore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    let query = Query::parse(&args[3..], None)?;
    if query.reply_scores == Scores::Include {
        return refuse(SYNTAX);
    }

    let set = read(context, &args[2])?;
    let entries = query.entries(&set)?;
    store(context, &args[1], entries, batch, "zrangestore")
}

/// `ZCOUNT key min max`: returns the number of members in a range of scores.
pub(crate) fn zcount(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    count_range(args, context, By::Score)
}

/// `ZLEXCOUNT key min max`: returns the number of members in a range of names.
pub(crate) fn zlexcount(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    count_range(args, context, By::Member)
}

fn count_range(args: &[Bytes], context: &Context<'_>, by: By) -> CommandResult<Reply> {
    let bounds = Bounds::parse(by, &args[2], &args[3])?;
    let ranks = bounds.ranks(&read(context, &args[1])?, Forward)?;
    Ok(count(ranks.end.saturating_sub(ranks.start)))
}

/// `ZREMRANGEBYRANK key start stop`: removes a range of ranks. Returns the number of its members.
pub(crate) fn zremrangebyrank(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    remove_range(args, context, batch, By::Rank, "zremrangebyrank")
}

/// `ZREMRANGEBYSCORE key min max`: removes a range of scores. Returns the number of its members.
pub(crate) fn zremrangebyscore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    remove_range(args, context, batch, By::Score, "zremrangebyscore")
}

/// `ZREMRANGEBYLEX key min max`: removes a range of names. Returns the number of its members.
pub(crate) fn zremrangebylex(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    remove_range(args, context, batch, By::Member, "zremrangebylex")
}

fn remove_range(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    by: By,
    event: &str,
) -> CommandResult {
    let bounds = Bounds::parse(by, &args[2], &args[3])?;
    let mut set = open(context, &args[1])?;
    let removed = bounds.remove(&mut set)?;
    set.into_collection().save(batch, &[event])?;
    Ok(count(removed))
}
