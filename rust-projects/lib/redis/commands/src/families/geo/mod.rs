//! Commands for places: members of a sorted set whose scores stand for points.

mod earth;
mod search;

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::families::hashes::look_up_names;
use crate::families::sorted_sets::{read, zadd};
use crate::parse::arguments::float;
use crate::parse::options::upper;
use crate::types::{SortedSet, decode_score};
use crate::{Context, Result};
use earth::Point;

pub(crate) use search::*;

fn parse_point(longitude: &[u8], latitude: &[u8]) -> CommandResult<Point> {
    let longitude = float(longitude)?;
    let latitude = float(latitude)?;
    let point = Point {
        longitude,
        latitude,
    };
    if !point.is_valid() {
        return Err(Stop::Refuse(Reply::error(format!(
            "ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
        ))));
    }
    Ok(point)
}

/// Returns the length of a unit in metres.
fn parse_unit(name: &[u8]) -> CommandResult<f64> {
    match &upper(name)[..] {
        b"M" => Ok(1.0),
        b"KM" => Ok(1000.0),
        b"FT" => Ok(0.3048),
        b"MI" => Ok(1609.34),
        _ => refuse("ERR unsupported unit provided. please use M, KM, FT, MI"),
    }
}

fn locate(set: &SortedSet<'_>, member: &[u8]) -> Result<Option<Point>> {
    Ok(set.score(member)?.map(Point::from_score))
}

fn distance_reply(distance: f64) -> Reply {
    Reply::bulk(format!("{distance:.4}"))
}

/// Returns the coordinates, rounded to 17 digits after the point as in Redis.
fn point_reply(point: Point) -> Reply {
    let round = |degrees: f64| Reply::Double(format!("{degrees:.17}").parse().unwrap_or(degrees));
    Reply::Array(vec![round(point.longitude), round(point.latitude)])
}

/// `GEOADD key [NX | XX] [CH] longitude latitude member ...`: executes ZADD with points as scores.
pub(crate) fn geoadd(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let is_option = |arg: &&Bytes| matches!(&upper(arg)[..], b"NX" | b"XX" | b"CH");
    let (head, rest) = args.split_at(2 + args[2..].iter().take_while(is_option).count());
    let has = |name: &[u8]| head[2..].iter().any(|arg| arg.eq_ignore_ascii_case(name));
    let (places, remainder) = rest.as_chunks();
    if !remainder.is_empty() || (has(b"NX") && has(b"XX")) {
        return refuse(SYNTAX);
    }

    let mut args = head.to_vec();
    for [longitude, latitude, member] in places {
        let score = parse_point(longitude, latitude)?.score();
        args.extend([score.to_string().into(), member.clone()]);
    }
    zadd(&args, context, batch)
}

/// `GEOPOS key member ...`: returns the longitude and the latitude of each member.
pub(crate) fn geopos(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    describe(args, context, |point| {
        point.map_or(Reply::NullArray, point_reply)
    })
}

/// `GEOHASH key member ...`: returns the geohash of each member.
pub(crate) fn geohash(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    describe(args, context, |point| {
        point.map_or(Reply::Null, |point| Reply::bulk(point.geohash()))
    })
}

/// Returns one item for each of the members in `args`.
fn describe(
    args: &[Bytes],
    context: &Context<'_>,
    item: fn(Option<Point>) -> Reply,
) -> CommandResult {
    let set = read(context, &args[1])?;
    look_up_names(&set.members, &args[2..], |score| {
        item(score.map(|score| Point::from_score(decode_score(&score))))
    })
}

/// `GEODIST key member member [unit]`: returns the distance, or null if a member is missing.
pub(crate) fn geodist(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let unit = match &args[4..] {
        [] => 1.0,
        [name] => parse_unit(name)?,
        _ => return refuse(SYNTAX),
    };

    let set = read(context, &args[1])?;
    let ends = locate(&set, &args[2])?.zip(locate(&set, &args[3])?);
    Ok(ends.map_or(Reply::Null, |(from, to)| {
        distance_reply(from.distance(to) / unit)
    }))
}
