//! XGROUP, which manages groups and consumers.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use super::{error, open, parse_bound, parse_id};
use crate::Context;
use crate::error::{CommandResult, Stop, refuse};
use crate::families::replies::count;
use crate::parse::arguments::{integer, one_line};
use crate::parse::options::upper;
use crate::parse::subcommand;
use crate::types::{Group, Stream};

/// Returns the error of XGROUP and XINFO for a missing group.
pub(super) fn no_group(stream: &Stream<'_>, group: &[u8]) -> Stop {
    let key = one_line(stream.collection.key);
    let group = one_line(group);
    error(format!(
        "NOGROUP No such consumer group '{group}' for key name '{key}'"
    ))
}

/// Returns the error of the other commands for a missing group. It ends with `suffix`.
pub(super) fn no_key_or_group(stream: &Stream<'_>, group: &[u8], suffix: &str) -> Stop {
    let key = one_line(stream.collection.key);
    let group = one_line(group);
    error(format!(
        "NOGROUP No such key '{key}' or consumer group '{group}'{suffix}"
    ))
}

/// Returns the error for invalid options of `args[1]`, a subcommand of `command`.
pub(super) fn invalid_options(command: &str, args: &[Bytes]) -> Stop {
    let name = one_line(&args[1]);
    error(format!(
        "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {command} HELP."
    ))
}

/// Records that a consumer is active now. Returns the event to publish if the consumer is new.
pub(super) fn touch_consumer(
    stream: &mut Stream<'_>,
    group: &mut Group,
    name: &[u8],
) -> crate::Result<Option<&'static str>> {
    let is_new = stream.touch_consumer(group, name, stream.collection.context.now.unix_ms())?;
    Ok(is_new.then_some("xgroup-createconsumer"))
}

/// `XGROUP subcommand key group ...`: changes a group or a consumer. Returns OK or a count.
pub(crate) fn xgroup(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let name = subcommand::check("XGROUP", args)
        .map_err(Stop::Refuse)?
        .name;
    if name == "HELP" {
        return Ok(subcommand::help("XGROUP"));
    }

    let (creates_stream, entries_read) = parse_options(name, args)?;
    let mut stream = open(context, &args[2])?;
    if !stream.collection.exists() && !creates_stream {
        return refuse(
            "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may \
             want to use the MKSTREAM option to create an empty stream automatically.",
        );
    }

    let reply = match (name, stream.group(&args[3])?) {
        ("CREATE", old) => {
            let last_id = match &args[4][..] {
                b"$" => stream.last_id(),
                id => parse_id(id)?,
            };
            if old.is_some() {
                return refuse("BUSYGROUP Consumer Group name already exists");
            }
            stream.put_group(Group::new(args[3].clone(), last_id, entries_read))?;
            Reply::OK
        }
        ("DESTROY", None) => count(0),
        ("DESTROY", Some(group)) => {
            stream.remove_group(&group)?;
            count(1)
        }
        (_, None) => return Err(no_group(&stream, &args[3])),
        ("SETID", Some(mut group)) => {
            group.entries_read = entries_read;
            group.last_id = match &args[4][..] {
                b"$" => stream.last_id(),
                id => parse_bound(id, 0)?,
            };
            stream.put_group(group)?;
            stream.collection.touch();
            Reply::OK
        }
        ("CREATECONSUMER", Some(group)) if stream.consumer(&group, &args[4])?.is_some() => count(0),
        ("CREATECONSUMER", Some(mut group)) => {
            touch_consumer(&mut stream, &mut group, &args[4])?;
            stream.put_group(group)?;
            count(1)
        }
        // Only DELCONSUMER is left.
        (_, Some(mut group)) => {
            let pending = stream.remove_consumer(&mut group, &args[4])?;
            stream.put_group(group)?;
            count(pending)
        }
    };

    let event = format!("xgroup-{}", name.to_ascii_lowercase());
    stream.collection.save(batch, &[&event])?;
    Ok(reply)
}

/// Returns whether MKSTREAM is given, and the value of ENTRIESREAD.
fn parse_options(subcommand: &str, args: &[Bytes]) -> CommandResult<(bool, Option<u64>)> {
    let mut creates_stream = false;
    let mut entries_read = None;
    let invalid = || invalid_options("XGROUP", args);

    let mut options = args.iter().skip(5);
    while let Some(name) = options.next() {
        match &upper(name)[..] {
            b"MKSTREAM" if subcommand == "CREATE" => creates_stream = true,
            b"ENTRIESREAD" => {
                entries_read = match integer(options.next().ok_or_else(invalid)?)? {
                    ..-1 => return refuse("ERR value for ENTRIESREAD must be positive or -1"),
                    count => u64::try_from(count).ok(),
                };
            }
            _ => return Err(invalid()),
        }
    }
    Ok((creates_stream, entries_read))
}
