//! Values of all types, and their payloads.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};

use super::input::{Input, Numbers, payload_body};
use super::output::Output;
use super::{Error, Result, Stream, ensure};

const STRING: u8 = 0;
const LIST: u8 = 1;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
pub(super) const MODULE: u8 = 7;
const SET_AS_INTSET: u8 = 11;
const SORTED_SET_AS_ZIPLIST: u8 = 12;
const HASH_AS_ZIPLIST: u8 = 13;
const LIST_OF_ZIPLISTS: u8 = 14;
const STREAM_1: u8 = 15;
const HASH_AS_LISTPACK: u8 = 16;
const SORTED_SET_AS_LISTPACK: u8 = 17;
const LIST_OF_LISTPACKS: u8 = 18;
const STREAM_2: u8 = 19;
const SET_AS_LISTPACK: u8 = 20;
const STREAM_3: u8 = 21;
const FIRST_EXPIRING_HASH: u8 = 22;
const LAST_EXPIRING_HASH: u8 = 25;
const STREAM_4: u8 = 26;
const STREAM_5: u8 = 27;

const DUPLICATE: &str = "an element occurs twice";

/// The content of a key. It does not depend on the encoding from which it was read.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// A string, which may be a bitmap or a HyperLogLog.
    String(Bytes),
    /// The elements of a list, from left to right.
    List(Vec<Bytes>),
    /// The members of a set.
    Set(BTreeSet<Bytes>),
    /// The fields of a hash, and their values.
    Hash(BTreeMap<Bytes, Bytes>),
    /// The members of a sorted set, and their scores, which are never NaN or -0.
    SortedSet(BTreeMap<Bytes, f64>),
    /// A stream with its consumer groups.
    Stream(Box<Stream>),
}

impl Value {
    /// Returns the name of the type, as TYPE reports it.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::List(_) => "list",
            Self::Set(_) => "set",
            Self::Hash(_) => "hash",
            Self::SortedSet(_) => "zset",
            Self::Stream(_) => "stream",
        }
    }

    /// Returns true if no key can have this value, because it has no elements.
    pub fn is_void(&self) -> bool {
        match self {
            Self::String(_) | Self::Stream(_) => false,
            Self::List(elements) => elements.is_empty(),
            Self::Set(members) => members.is_empty(),
            Self::Hash(fields) => fields.is_empty(),
            Self::SortedSet(scores) => scores.is_empty(),
        }
    }

    /// Decodes a reply of DUMP, using about `max_bytes` of memory at most.
    ///
    /// # Errors
    /// The payload is damaged, or its value is too large or not supported.
    pub fn from_payload(payload: &[u8], max_bytes: usize) -> Result<Self> {
        let mut body = payload_body(payload)?;
        let kind = body.byte()?;
        let mut input = Input {
            bytes: &mut body,
            free_bytes: max_bytes,
        };
        let value = input.value(kind)?;

        ensure(body.is_empty(), "bytes follow the value")?;
        ensure(!value.is_void(), "a collection is empty")?;
        Ok(value)
    }

    /// Encodes the value for RESTORE. Equal values have equal payloads.
    pub fn to_payload(&self) -> Vec<u8> {
        match self {
            Self::String(string) => {
                let mut out = Output::begin(STRING, string.len());
                out.bytes.extend_from_slice(string);
                out.into_payload()
            }
            Self::List(elements) => {
                payload(LIST, elements.iter(), |out, element| out.string(element))
            }
            Self::Set(members) => Self::set_payload(members.iter()),
            Self::Hash(fields) => Self::hash_payload(fields.iter()),
            Self::SortedSet(scores) => Self::sorted_set_payload(scores.iter()),
            Self::Stream(stream) => {
                let mut out = Output::default();
                out.bytes.push(STREAM_2);
                out.stream(stream);
                out.into_payload()
            }
        }
    }

    /// Returns the payload of a set with these different `members`, in any order.
    pub(crate) fn set_payload<'a>(members: impl ExactSizeIterator<Item = &'a Bytes>) -> Vec<u8> {
        payload(SET, members, |out, member| out.string(member))
    }

    /// Works like [`Value::set_payload`] for a hash.
    pub(crate) fn hash_payload<'a>(
        fields: impl ExactSizeIterator<Item = (&'a Bytes, &'a Bytes)>,
    ) -> Vec<u8> {
        payload(HASH, fields, |out, (field, value)| {
            out.string(field);
            out.string(value);
        })
    }

    /// Works like [`Value::set_payload`] for a sorted set.
    pub(crate) fn sorted_set_payload<'a>(
        scores: impl ExactSizeIterator<Item = (&'a Bytes, &'a f64)>,
    ) -> Vec<u8> {
        payload(SORTED_SET, scores, |out, (member, score)| {
            out.string(member);
            out.bytes.put_f64_le(*score);
        })
    }
}

/// Returns the payload of a collection of this `kind`.
fn payload<T>(
    kind: u8,
    elements: impl ExactSizeIterator<Item = T>,
    write: impl Fn(&mut Output, T),
) -> Vec<u8> {
    let mut out = Output::begin(kind, elements.len());
    for element in elements {
        write(&mut out, element);
    }
    out.into_payload()
}

impl Input<'_> {
    /// Reads the value that follows the type `kind`.
    pub(super) fn value(&mut self, kind: u8) -> Result<Value> {
        match kind {
            STRING => self.string().map(Value::String),
            LIST => self.counted(Self::string).map(Value::List),
            LIST_OF_ZIPLISTS => Ok(list(self.counted(Self::ziplist)?)),
            LIST_OF_LISTPACKS => Ok(list(self.counted(Self::list_node)?)),
            SET => set(self.counted(Self::string)?),
            SET_AS_INTSET => set(self.intset()?),
            SET_AS_LISTPACK => set(self.listpack()?),
            HASH => hash(self.counted(|input| Ok((input.string()?, input.string()?)))?),
            HASH_AS_ZIPLIST => hash(pairs(self.ziplist()?)?),
            HASH_AS_LISTPACK => hash(pairs(self.listpack()?)?),
            SORTED_SET => sorted_set(self.counted(Self::scored_member)?),
            SORTED_SET_AS_ZIPLIST => sorted_set(scored(self.ziplist()?)?),
            SORTED_SET_AS_LISTPACK => sorted_set(scored(self.listpack()?)?),
            STREAM_1 => self.stream(1).map(Value::Stream),
            STREAM_2 => self.stream(2).map(Value::Stream),
            STREAM_3 => self.stream(3).map(Value::Stream),
            STREAM_4 => self.stream(4).map(Value::Stream),
            STREAM_5 => self.stream(5).map(Value::Stream),
            MODULE => Err(Error::Unsupported("values of modules")),
            FIRST_EXPIRING_HASH..=LAST_EXPIRING_HASH => {
                Err(Error::Unsupported("hash fields with their own expiry"))
            }
            _ => Err(Error::UnknownType(kind)),
        }
    }

    /// Reads a count, and so many items.
    pub(super) fn counted<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        for _ in 0..self.length()? {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads a part of a list: one large element, or a listpack.
    fn list_node(&mut self) -> Result<Vec<Bytes>> {
        const PLAIN: u64 = 1;
        const PACKED: u64 = 2;

        match self.length()? {
            PLAIN => Ok(vec![self.string()?]),
            PACKED => self.listpack(),
            _ => Err(Error::Damaged("a part of a list has an unknown form")),
        }
    }

    fn scored_member(&mut self) -> Result<(Bytes, f64)> {
        Ok((self.string()?, f64::from_le_bytes(self.bytes.array()?)))
    }
}

fn pairs(items: Vec<Bytes>) -> Result<Vec<(Bytes, Bytes)>> {
    ensure(items.len().is_multiple_of(2), "a value is missing")?;
    let mut items = items.into_iter();
    Ok(std::iter::from_fn(|| items.next().zip(items.next())).collect())
}

/// Converts members and the digits of their scores. An invalid score becomes NaN.
fn scored(items: Vec<Bytes>) -> Result<Vec<(Bytes, f64)>> {
    let parse = |text: &[u8]| str::from_utf8(text).ok()?.parse().ok();
    let entry = |(member, text): (_, Bytes)| (member, parse(&text).unwrap_or(f64::NAN));
    Ok(pairs(items)?.into_iter().map(entry).collect())
}

fn list(nodes: Vec<Vec<Bytes>>) -> Value {
    Value::List(nodes.into_iter().flatten().collect())
}

fn set(members: Vec<Bytes>) -> Result<Value> {
    let len = members.len();
    let members = BTreeSet::from_iter(members);
    ensure(members.len() == len, DUPLICATE)?;
    Ok(Value::Set(members))
}

pub(super) fn hash(fields: Vec<(Bytes, Bytes)>) -> Result<Value> {
    map(fields).map(Value::Hash)
}

fn sorted_set(mut scores: Vec<(Bytes, f64)>) -> Result<Value> {
    for (_, score) in &mut scores {
        ensure(!score.is_nan(), "a score is not a number")?;
        // This turns -0 into 0.
        *score += 0.0;
    }
    map(scores).map(Value::SortedSet)
}

fn map<T>(pairs: Vec<(Bytes, T)>) -> Result<BTreeMap<Bytes, T>> {
    let len = pairs.len();
    let map = BTreeMap::from_iter(pairs);
    ensure(map.len() == len, DUPLICATE)?;
    Ok(map)
}
