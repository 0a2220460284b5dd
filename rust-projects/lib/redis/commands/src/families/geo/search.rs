//! GEOSEARCH, and the older commands that find the places in an area.

use std::ops::Range;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction};

use super::earth::{Point, Shape};
use super::{distance_reply, locate, parse_point, parse_unit, point_reply};
use crate::Context;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::families::replies::{Items, SizeLimit};
use crate::families::sorted_sets::{read, store};
use crate::parse::arguments::{float, integer, one_line};
use crate::parse::options::upper;
use crate::types::{Cut, Entry, Side, SortedSet};

/// The commands differ in the options that they accept.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Radius,
    RadiusReadOnly,
    Search,
    SearchStore,
}

/// The way in which the client has given the center.
#[derive(Clone, Copy)]
enum Origin {
    Member,
    Point,
}

/// The arguments of a search.
#[derive(Default)]
struct Query<'a> {
    /// `None` if the center is a member of a key that does not exist.
    center: Option<Point>,
    origin: Option<Origin>,
    shape: Option<Shape>,
    /// Length of the client's unit in metres.
    unit: f64,
    order: Option<Direction>,
    count: Option<usize>,
    /// True if the search stops as soon as it has found `count` places.
    takes_any: bool,
    with_distance: bool,
    with_score: bool,
    with_point: bool,
    target: Option<&'a Bytes>,
    stores_distance: bool,
}

/// An entry within the area.
struct Match {
    entry: Entry,
    /// Distance from the center in metres.
    distance: f64,
}

impl<'a> Query<'a> {
    fn set_point(&mut self, longitude: &[u8], latitude: &[u8]) -> CommandResult<()> {
        self.center = Some(parse_point(longitude, latitude)?);
        self.origin = Some(Origin::Point);
        Ok(())
    }

    fn set_member(&mut self, set: &SortedSet<'_>, member: &[u8]) -> CommandResult<()> {
        self.center = locate(set, member)?;
        self.origin = Some(Origin::Member);
        if self.center.is_none() && set.len() > 0 {
            return refuse("ERR could not decode requested zset member");
        }
        Ok(())
    }

    fn set_circle(&mut self, radius: &[u8], unit: &[u8]) -> CommandResult<()> {
        let radius = float(radius).or_else(|_| refuse("ERR need numeric radius"))?;
        if radius < 0.0 {
            return refuse("ERR radius cannot be negative");
        }

        self.unit = parse_unit(unit)?;
        let radius = radius * self.unit;
        self.shape = Some(Shape::Circle { radius });
        Ok(())
    }

    fn set_box(&mut self, width: &[u8], height: &[u8], unit: &[u8]) -> CommandResult<()> {
        let width = float(width).or_else(|_| refuse("ERR need numeric width"))?;
        let height = float(height).or_else(|_| refuse("ERR need numeric height"))?;
        if width < 0.0 || height < 0.0 {
            return refuse("ERR height or width cannot be negative");
        }

        self.unit = parse_unit(unit)?;
        let width = width * self.unit;
        let height = height * self.unit;
        self.shape = Some(Shape::Box { width, height });
        Ok(())
    }

    fn parse_options(
        &mut self,
        mut args: &'a [Bytes],
        form: Form,
        set: &SortedSet<'_>,
    ) -> CommandResult<()> {
        while let Some(name) = args.split_off_first() {
            match (&upper(name)[..], args) {
                (b"WITHDIST", _) => self.with_distance = true,
                (b"WITHHASH", _) => self.with_score = true,
                (b"WITHCOORD", _) => self.with_point = true,
                (b"ANY", _) => self.takes_any = true,
                (b"ASC", _) => self.order = Some(Direction::Forward),
                (b"DESC", _) => self.order = Some(Direction::Reverse),
                (b"COUNT", [count, rest @ ..]) => match usize::try_from(integer(count)?) {
                    Ok(count @ 1..) => {
                        self.count = Some(count);
                        args = rest;
                    }
                    _ => return refuse("ERR COUNT must be > 0"),
                },
                (name @ (b"STORE" | b"STOREDIST"), [key, rest @ ..]) if form == Form::Radius => {
                    self.target = Some(key);
                    self.stores_distance = name == b"STOREDIST";
                    args = rest;
                }
                (b"STOREDIST", _) if form == Form::SearchStore => self.stores_distance = true,
                (name, _) if matches!(form, Form::Search | Form::SearchStore) => {
                    args = self.parse_area(name, args, set)?;
                }
                _ => return refuse(SYNTAX),
            }
        }
        Ok(())
    }

    /// Parses an option that sets the center or the shape. Returns the arguments after it.
    fn parse_area(
        &mut self,
        name: &[u8],
        args: &'a [Bytes],
        set: &SortedSet<'_>,
    ) -> CommandResult<&'a [Bytes]> {
        // An option may be repeated, but not be combined with its alternative.
        match (name, args, self.origin, self.shape) {
            (b"FROMMEMBER", [member, rest @ ..], None | Some(Origin::Member), _) => {
                self.set_member(set, member).map(|()| rest)
            }
            (b"FROMLONLAT", [longitude, latitude, rest @ ..], None | Some(Origin::Point), _) => {
                self.set_point(longitude, latitude).map(|()| rest)
            }
            (b"BYRADIUS", [radius, unit, rest @ ..], _, None | Some(Shape::Circle { .. })) => {
                self.set_circle(radius, unit).map(|()| rest)
            }
            (b"BYBOX", [width, height, unit, rest @ ..], _, None | Some(Shape::Box { .. })) => {
                self.set_box(width, height, unit).map(|()| rest)
            }
            _ => refuse(SYNTAX),
        }
    }

    fn has_details(&self) -> bool {
        self.with_distance || self.with_score || self.with_point
    }

    /// Refuses options that are missing or that exclude each other.
    fn check(&self, form: Form, command: &[u8]) -> CommandResult<()> {
        let is_search = matches!(form, Form::Search | Form::SearchStore);
        let one_of = |options| {
            format!(
                "exactly one of {options} can be specified for {}",
                one_line(command)
            )
        };

        let reason = if self.target.is_some() && self.has_details() {
            let subject = if is_search {
                "GEOSEARCHSTORE"
            } else {
                "STORE option in GEORADIUS"
            };
            format!("{subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
        } else if is_search && self.origin.is_none() {
            one_of("FROMMEMBER or FROMLONLAT")
        } else if is_search && self.shape.is_none() {
            one_of("BYRADIUS and BYBOX")
        } else if self.takes_any && self.count.is_none() {
            "the ANY argument requires COUNT argument".to_owned()
        } else {
            return Ok(());
        };
        Err(Stop::Refuse(Reply::error(format!("ERR {reason}"))))
    }

    fn find(&self, context: &Context<'_>, set: &SortedSet<'_>) -> CommandResult<Vec<Match>> {
        let Some((center, shape)) = self.center.zip(self.shape) else {
            return Ok(Vec::new());
        };

        // The cells cover more than the area, so each of their entries is tested.
        let cut = |score: i64| Cut::at_score(score as f64, Side::Before);
        let cell = |scores: Range<i64>| {
            set.between(cut(scores.start)..cut(scores.end), Direction::Forward)
        };

        let limit = SizeLimit::new(context, "the result", "search a smaller area");
        let mut found = Vec::new();
        let mut bytes = 0;
        for entry in shape.score_ranges(center).flat_map(cell) {
            let entry = entry?;
            let point = Point::from_score(entry.score);
            if shape.contains(center, point) {
                bytes += size_of::<Match>() + entry.member.len();
                limit.check_fits(bytes)?;
                let distance = center.distance(point);
                found.push(Match { entry, distance });
                if self.takes_any && self.count == Some(found.len()) {
                    break;
                }
            }
        }

        let wants_nearest = self.count.is_some() && !self.takes_any;
        match self.order.or(wants_nearest.then_some(Direction::Forward)) {
            Some(Direction::Forward) => found.sort_by(|a, b| a.distance.total_cmp(&b.distance)),
            Some(Direction::Reverse) => found.sort_by(|a, b| b.distance.total_cmp(&a.distance)),
            None => {}
        }
        found.truncate(self.count.unwrap_or(usize::MAX));
        Ok(found)
    }

    fn item(&self, found: Match) -> Reply {
        let Entry { member, score } = found.entry;
        if !self.has_details() {
            return Reply::Bulk(member);
        }

        let mut parts = Vec::with_capacity(4);
        parts.push(Reply::Bulk(member));
        if self.with_distance {
            parts.push(distance_reply(found.distance / self.unit));
        }
        if self.with_score {
            parts.push(Reply::Integer(score as i64));
        }
        if self.with_point {
            parts.push(point_reply(Point::from_score(score)));
        }
        Reply::Array(parts)
    }
}

/// Executes a search. `parse_start` parses the arguments that have fixed positions, and returns the
/// options after them.
fn run<'a>(
    args: &'a [Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    form: Form,
    parse_start: fn(&mut Query<'a>, &'a [Bytes], &SortedSet<'_>) -> CommandResult<&'a [Bytes]>,
) -> CommandResult {
    let (key, event) = match form {
        Form::SearchStore => (&args[2], "geosearchstore"),
        _ => (&args[1], "georadiusstore"),
    };
    let set = read(context, key)?;

    let mut query = Query::default();
    let options = parse_start(&mut query, args, &set)?;
    query.parse_options(options, form, &set)?;
    query.check(form, &args[0])?;

    let found = query.find(context, &set)?.into_iter();
    let Some(target) = query.target else {
        let items = Items::from_elements(context, found.map(Ok), |found| query.item(found))?;
        return Ok(items.into_reply());
    };

    let entries = found.map(|found| {
        let mut entry = found.entry;
        if query.stores_distance {
            entry.score = found.distance / query.unit;
        }
        Ok(entry)
    });
    store(context, target, entries, batch, event)
}

fn around_point<'a>(
    query: &mut Query<'a>,
    args: &'a [Bytes],
    _: &SortedSet<'_>,
) -> CommandResult<&'a [Bytes]> {
    query.set_point(&args[2], &args[3])?;
    query.set_circle(&args[4], &args[5])?;
    Ok(&args[6..])
}

fn around_member<'a>(
    query: &mut Query<'a>,
    args: &'a [Bytes],
    set: &SortedSet<'_>,
) -> CommandResult<&'a [Bytes]> {
    if set.len() > 0 {
        query.set_member(set, &args[2])?;
        query.set_circle(&args[3], &args[4])?;
    }
    Ok(&args[5..])
}

/// `GEOSEARCH key center shape [options]`: returns the members in a circle or a box.
pub(crate) fn geosearch(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    run(args, context, batch, Form::Search, |_, args, _| {
        Ok(&args[2..])
    })
}

/// `GEOSEARCHSTORE target key ...`: stores the result of GEOSEARCH and returns its length.
pub(crate) fn geosearchstore(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    run(args, context, batch, Form::SearchStore, |query, args, _| {
        query.target = Some(&args[1]);
        Ok(&args[3..])
    })
}

/// `GEORADIUS key longitude latitude radius unit ...`: returns or stores the members in a circle.
pub(crate) fn georadius(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    run(args, context, batch, Form::Radius, around_point)
}

/// `GEORADIUS_RO`: works like GEORADIUS, but cannot store the result.
pub(crate) fn georadius_ro(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    run(args, context, batch, Form::RadiusReadOnly, around_point)
}

/// `GEORADIUSBYMEMBER key member radius unit ...`: works like GEORADIUS, around a member.
pub(crate) fn by_member(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    run(args, context, batch, Form::Radius, around_member)
}

/// `GEORADIUSBYMEMBER_RO`: works like GEORADIUSBYMEMBER, but cannot store the result.
pub(crate) fn by_member_ro(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    run(args, context, batch, Form::RadiusReadOnly, around_member)
}

/// Finds the key after the last STORE or STOREDIST of GEORADIUS and GEORADIUSBYMEMBER. In a valid
/// command, only such a key can look like one of these options.
pub(crate) fn target_key(args: &[Bytes]) -> Option<Range<usize>> {
    // The options of GEORADIUSBYMEMBER begin here. GEORADIUS has its unit at this position.
    const FIRST_OPTION: usize = 5;

    let mut options = FIRST_OPTION..args.len();
    let mut found = 0..0;
    while let Some(at) = options.next() {
        if matches!(&upper(&args[at])[..], b"STORE" | b"STOREDIST") {
            found = options.next().map(|at| at..at + 1)?;
        }
    }
    Some(found)
}
