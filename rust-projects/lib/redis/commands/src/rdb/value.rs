//! Values of all types, and their payloads.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use bytes::Bytes;

use super::input::{Input, Numbers};
use super::output::{Output, payload};
use super::{Content, Error, Result, Stream, ensure};

pub(crate) const STRING: u8 = 0;
pub(crate) const LIST: u8 = 1;
pub(crate) const SET: u8 = 2;
pub(crate) const HASH: u8 = 4;
pub(crate) const SORTED_SET: u8 = 5;
const SET_AS_INTSET: u8 = 11;
const SORTED_SET_AS_ZIPLIST: u8 = 12;
const HASH_AS_ZIPLIST: u8 = 13;
const LIST_OF_ZIPLISTS: u8 = 14;
const STREAM_1: u8 = 15;
const HASH_AS_LISTPACK: u8 = 16;
const SORTED_SET_AS_LISTPACK: u8 = 17;
const LIST_OF_LISTPACKS: u8 = 18;
pub(crate) const STREAM_2: u8 = 19;
const SET_AS_LISTPACK: u8 = 20;
const STREAM_3: u8 = 21;
const STREAM_4: u8 = 26;
const STREAM_5: u8 = 27;
/// Hashes whose names Redis 8.12 keeps in a template. A payload contains that template.
const HASH_AS_TEMPLATE_AND_LISTPACK: u8 = 29;
const HASH_AS_TEMPLATE_AND_STRINGS: u8 = 31;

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
        let content = Content::from_payload(payload, max_bytes)?;
        if !content.expiries.is_empty() {
            return Err(Error::Unsupported(
                "fields and members with their own expiry",
            ));
        }
        if content.attributes.has_module_data {
            return Err(Error::Unsupported("metadata of modules"));
        }
        content.value.ok_or(Error::Unsupported(
            "arrays, path hashes, Roaring bitmaps and values of modules",
        ))
    }

    /// Encodes the value for RESTORE. Equal values have equal payloads.
    pub fn to_payload(&self) -> Vec<u8> {
        payload(|out| {
            out.byte(self.kind())?;
            self.write(out)
        })
    }

    /// Returns the type of the encoding that [`Value::write`] uses.
    pub(super) fn kind(&self) -> u8 {
        match self {
            Self::String(_) => STRING,
            Self::List(_) => LIST,
            Self::Set(_) => SET,
            Self::Hash(_) => HASH,
            Self::SortedSet(_) => SORTED_SET,
            Self::Stream(_) => STREAM_2,
        }
    }

    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        match self {
            Self::String(string) => out.string(string),
            Self::List(elements) => counted(elements.iter(), out, |out, item| out.string(item)),
            Self::Set(members) => counted(members.iter(), out, |out, item| out.string(item)),
            Self::Hash(fields) => counted(fields.iter(), out, |out, (name, value)| {
                out.field(name, value)
            }),
            Self::SortedSet(scores) => counted(scores.iter(), out, |out, (member, &score)| {
                out.scored_member(member, score)
            }),
            Self::Stream(stream) => stream.write(out),
        }
    }
}

/// Writes the number of `elements`, and then each of them.
fn counted<W: Write, T>(
    mut elements: impl ExactSizeIterator<Item = T>,
    out: &mut W,
    write: impl Fn(&mut W, T) -> io::Result<()>,
) -> io::Result<()> {
    out.length(elements.len() as u64)?;
    elements.try_for_each(|element| write(out, element))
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
            HASH_AS_TEMPLATE_AND_LISTPACK => {
                let names = self.template()?;
                let items = self.listpack()?;
                // The first item is the id of the template.
                templated(&names, items.get(1..).unwrap_or_default())
            }
            HASH_AS_TEMPLATE_AND_STRINGS => {
                let names = self.template()?;
                self.values_of(&names)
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

    /// Reads the names of a hash.
    fn template(&mut self) -> Result<Vec<Bytes>> {
        match self.length()? {
            0 => self.listpack(),
            1 => self.counted(Self::string),
            _ => Err(Error::Damaged("a template has an unknown form")),
        }
    }

    /// Reads a hash that consists of a value for each of `names`.
    pub(super) fn values_of(&mut self, names: &[Bytes]) -> Result<Value> {
        let values: Vec<_> = names.iter().map(|_| self.string()).collect::<Result<_>>()?;
        templated(names, &values)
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

pub(super) fn set(members: Vec<Bytes>) -> Result<Value> {
    let len = members.len();
    let members = BTreeSet::from_iter(members);
    ensure(members.len() == len, DUPLICATE)?;
    Ok(Value::Set(members))
}

pub(super) fn hash(fields: Vec<(Bytes, Bytes)>) -> Result<Value> {
    map(fields).map(Value::Hash)
}

pub(super) fn templated(names: &[Bytes], values: &[Bytes]) -> Result<Value> {
    ensure(names.len() == values.len(), "a value is missing")?;
    hash(names.iter().cloned().zip(values.iter().cloned()).collect())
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
