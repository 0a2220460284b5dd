//! Requests and replies as bytes, for a node that passes a request to its leader.
//!
//! Numbers are big-endian. A list or a byte string begins with its length as `u32`, and each
//! variant with one byte. RESP would not do: it cannot tell a missing array from a missing value.
//!
//! A request is its database (`u8`), its user's record (empty for the default user), its
//! `noloop_id` (`u64`, 0 for none) and its body. A reply begins with its type byte of RESP3, or
//! with a letter if RESP3 has no such type. The frequent reply `OK` is only the letter `k`.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use commands::Database;
use commands::acl::User;
use commands::messages::{put_field as put_bytes, take_field as get_bytes};
use resp::Reply;

use crate::blocking::Stage;
use crate::request::{Body, Call};
use crate::{Request, Version, Watch};

/// Maximum nesting of a decoded reply. It is above the limit for the replies of scripts.
const MAX_DEPTH: usize = 256;

/// The first byte of each variant of `Body`.
mod tag {
    pub(super) const COMMAND: u8 = 0;
    pub(super) const TRANSACTION: u8 = 1;
    pub(super) const WATCH: u8 = 2;
    pub(super) const EXPIRE: u8 = 3;
    pub(super) const EXPIRE_ENTRIES: u8 = 4;
    pub(super) const EVICT: u8 = 5;
    pub(super) const RECLAIM: u8 = 6;
    pub(super) const BLOCKING: u8 = 7;
}

impl Request {
    /// Appends the request to `out`. A stale read becomes an ordinary read.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let user_record = self.user.as_ref().map_or(&[][..], |user| user.record());
        out.push(self.database.number());
        put_bytes(user_record, out);
        out.put_u64(self.noloop_id.unwrap_or(0));

        match &self.body {
            Body::Command(call) => put_call(call, tagged(tag::COMMAND, out)),
            Body::Transaction(calls, watches) => {
                out.push(tag::TRANSACTION);
                put_list(calls, put_call, out);
                put_list(watches, put_watch, out);
            }
            Body::Watch(keys) => put_strings(keys, tagged(tag::WATCH, out)),
            Body::Blocking(call, stage) => {
                out.push(tag::BLOCKING);
                out.push(*stage as u8);
                put_call(call, out);
            }
            Body::Expire => out.push(tag::EXPIRE),
            Body::ExpireEntries(entries) => put_strings(entries, tagged(tag::EXPIRE_ENTRIES, out)),
            Body::Evict => out.push(tag::EVICT),
            Body::Reclaim => out.push(tag::RECLAIM),
        }
    }

    /// Takes a request from the start of `input`. Returns `None` if the bytes are invalid, or if
    /// this version does not know a command.
    pub fn decode(input: &mut Bytes) -> Option<Self> {
        let database = Database::new(input.try_get_u8().ok()?)?;
        let user_record = get_bytes(input)?;
        let user = if user_record.is_empty() {
            None
        } else {
            Some(Arc::new(User::from_record(user_record).ok()?))
        };
        let noloop_id = Some(input.try_get_u64().ok()?).filter(|&id| id > 0);

        let body = match input.try_get_u8().ok()? {
            tag::COMMAND => Body::Command(get_call(input)?),
            tag::TRANSACTION => {
                Body::Transaction(get_list(input, get_call)?, get_list(input, get_watch)?)
            }
            tag::WATCH => Body::Watch(get_list(input, get_bytes)?),
            tag::BLOCKING => {
                let stage = *Stage::ALL.get(usize::from(input.try_get_u8().ok()?))?;
                Body::Blocking(get_call(input)?, stage)
            }
            tag::EXPIRE => Body::Expire,
            tag::EXPIRE_ENTRIES => Body::ExpireEntries(get_list(input, get_bytes)?),
            tag::EVICT => Body::Evict,
            tag::RECLAIM => Body::Reclaim,
            _ => return None,
        };

        Some(Self {
            user,
            noloop_id,
            ..Self::new(database, body)
        })
    }
}

/// Appends `reply` to `out`. This takes at most [`Reply::memory_bytes`].
pub fn encode_reply(reply: &Reply, out: &mut Vec<u8>) {
    let put_pair = |(key, value): &(Reply, Reply), out: &mut Vec<u8>| {
        encode_reply(key, out);
        encode_reply(value, out);
    };

    match reply {
        Reply::Simple(text) if text == "OK" => out.push(b'k'),
        Reply::Simple(text) => put_bytes(text.as_bytes(), tagged(b'+', out)),
        Reply::Error(text) => put_bytes(text.as_bytes(), tagged(b'-', out)),
        Reply::Integer(number) => tagged(b':', out).put_i64(*number),
        Reply::Bulk(bytes) => put_bytes(bytes, tagged(b'$', out)),
        Reply::Null => out.push(b'_'),
        Reply::NullArray => out.push(b'n'),
        Reply::Array(items) => put_list(items, encode_reply, tagged(b'*', out)),
        Reply::Map(pairs) => put_list(pairs, put_pair, tagged(b'%', out)),
        Reply::Pairs(pairs) => put_list(pairs, put_pair, tagged(b'p', out)),
        Reply::NestedMap(pairs) => put_list(pairs, put_pair, tagged(b'm', out)),
        Reply::Set(items) => put_list(items, encode_reply, tagged(b'~', out)),
        Reply::Push(items) => put_list(items, encode_reply, tagged(b'>', out)),
        Reply::Several(items) => put_list(items, encode_reply, tagged(b's', out)),
        Reply::Double(number) => tagged(b',', out).put_f64(*number),
        Reply::Boolean(value) => tagged(b'#', out).push(u8::from(*value)),
        Reply::BigNumber(digits) => put_bytes(digits, tagged(b'(', out)),
        Reply::Verbatim { format, text } => {
            put_bytes(format, tagged(b'=', out));
            put_bytes(text, out);
        }
    }
}

/// Takes a reply from the start of `input`. Returns `None` if the bytes are invalid.
pub fn decode_reply(input: &mut Bytes) -> Option<Reply> {
    get_reply(input, MAX_DEPTH)
}

/// Takes a reply that may contain `depth` further levels of replies.
fn get_reply(input: &mut Bytes, depth: usize) -> Option<Reply> {
    let item = |input: &mut Bytes| get_reply(input, depth.checked_sub(1)?);
    let pair = |input: &mut Bytes| Some((item(input)?, item(input)?));
    let text = |input: &mut Bytes| String::from_utf8(get_bytes(input)?.to_vec()).ok();

    Some(match input.try_get_u8().ok()? {
        b'k' => Reply::OK,
        b'+' => Reply::Simple(text(input)?.into()),
        b'-' => Reply::error(text(input)?),
        b':' => Reply::Integer(input.try_get_i64().ok()?),
        b'$' => Reply::Bulk(get_bytes(input)?),
        b'_' => Reply::Null,
        b'n' => Reply::NullArray,
        b'*' => Reply::Array(get_list(input, item)?),
        b'%' => Reply::Map(get_list(input, pair)?),
        b'p' => Reply::Pairs(get_list(input, pair)?),
        b'm' => Reply::NestedMap(get_list(input, pair)?),
        b'~' => Reply::Set(get_list(input, item)?),
        b'>' => Reply::Push(get_list(input, item)?),
        b's' => Reply::Several(get_list(input, item)?),
        b',' => Reply::Double(input.try_get_f64().ok()?),
        b'#' => Reply::Boolean(input.try_get_u8().ok()? == 1),
        b'(' => Reply::BigNumber(get_bytes(input)?),
        b'=' => Reply::Verbatim {
            format: *get_bytes(input)?.first_chunk()?,
            text: get_bytes(input)?,
        },
        _ => return None,
    })
}

fn put_call(call: &Call, out: &mut Vec<u8>) {
    put_strings(&call.args, out);
}

fn get_call(input: &mut Bytes) -> Option<Call> {
    Call::parse(get_list(input, get_bytes)?).ok()
}

fn put_strings(strings: &[Bytes], out: &mut Vec<u8>) {
    put_list(strings, |string, out| put_bytes(string, out), out);
}

fn put_watch(watch: &Watch, out: &mut Vec<u8>) {
    put_bytes(&watch.key, out);
    out.put_u64(watch.since.epoch);
    out.put_u64(watch.since.position);
    out.push(watch.existed.into());
}

fn get_watch(input: &mut Bytes) -> Option<Watch> {
    Some(Watch {
        key: get_bytes(input)?,
        since: Version {
            epoch: input.try_get_u64().ok()?,
            position: input.try_get_u64().ok()?,
        },
        existed: input.try_get_u8().ok()? == 1,
    })
}

/// Appends `tag`, and returns `out` for the content that follows it.
fn tagged(tag: u8, out: &mut Vec<u8>) -> &mut Vec<u8> {
    out.push(tag);
    out
}

fn put_list<T>(items: &[T], put: impl Fn(&T, &mut Vec<u8>), out: &mut Vec<u8>) {
    out.put_u32(items.len() as u32);
    items.iter().for_each(|item| put(item, out));
}

fn get_list<T>(input: &mut Bytes, get: impl Fn(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    (0..input.try_get_u32().ok()?).map(|_| get(input)).collect()
}
