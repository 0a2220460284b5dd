//! The content of a key in Redis or Valkey, which may have more than keyproof can store.
//!
//! In these encodings, a member of a set is like a field without a value:
//!
//! ```text
//!   Valkey 9          count, (field, value, time or -1) ...
//!   Redis 7.4, 8.12   earliest time, count, (time minus earliest time plus 1, or 0; field, value) ...
//!   or                earliest time, a listpack of (field, value, time or 0) ...
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;

use super::input::{Input, Numbers, payload_body};
use super::value::{hash, set};
use super::{Error, Result, Value, ensure};

const MODULE: u8 = 7;

// From the type 22 on, the two servers differ.
const VALKEY_EXPIRING_HASH: u8 = 22;
const VALKEY_PATH_HASH: u8 = 23;
const EXPIRING_HASH: u8 = 24;
const EXPIRING_HASH_AS_LISTPACK: u8 = 25;
const ARRAY: u8 = 28;
const ROARING_BITMAP: u8 = 33;
const EXPIRING_SET_AS_LISTPACK: u8 = 34;
const EXPIRING_SET: u8 = 35;
/// In Redis, the metadata of modules precedes the type of a key.
pub(super) const KEY_METADATA: u8 = 0xf3;

/// The versions from this one on belong to Valkey.
const FIRST_VALKEY_VERSION: u16 = 80;

/// A value, and what keyproof cannot store of it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Content {
    /// `None` for a type that keyproof lacks.
    pub value: Option<Value>,
    /// The expiry times of those fields or members that have their own, in milliseconds since
    /// 1970.
    pub expiries: BTreeMap<Bytes, u64>,
    /// The other properties of the key.
    pub attributes: Attributes,
}

/// The properties of a key that only Redis has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attributes {
    /// True if BLESS protects the key from eviction.
    pub is_protected: bool,
    /// True if a module has attached metadata to the key.
    pub has_module_data: bool,
    /// True for a stream in which `XADD IDMP` would detect duplicates.
    pub has_idempotency_keys: bool,
}

impl Content {
    /// Decodes a reply of DUMP, using about `max_bytes` of memory at most.
    ///
    /// # Errors
    /// The payload is damaged, or its value is too large or has an unknown type.
    pub fn from_payload(payload: &[u8], max_bytes: usize) -> Result<Self> {
        let (mut body, version) = payload_body(payload)?;
        let is_valkey = version >= FIRST_VALKEY_VERSION;
        let mut input = Input::new(&mut body, max_bytes);

        let mut kind = input.bytes.byte()?;
        if kind == KEY_METADATA && !is_valkey {
            input.skip_key_metadata()?;
            kind = input.bytes.byte()?;
        }
        let content = input.content(kind, is_valkey)?;

        ensure(body.is_empty(), "bytes follow the value")?;
        ensure(!content.is_void(), "a collection is empty")?;
        Ok(content)
    }

    /// Returns true for a collection without elements.
    pub fn is_void(&self) -> bool {
        self.value.as_ref().is_some_and(Value::is_void)
    }

    /// Removes the fields or members that have expired at `now_ms`.
    pub fn remove_expired(&mut self, now_ms: u64) {
        for (name, _) in self.expiries.extract_if(.., |_, at| *at < now_ms) {
            match &mut self.value {
                Some(Value::Hash(fields)) => _ = fields.remove(&name),
                Some(Value::Set(members)) => _ = members.remove(&name),
                _ => {}
            }
        }
    }
}

/// A field of a hash, or a member of a set.
struct Element {
    name: Bytes,
    /// `None` in a set.
    value: Option<Bytes>,
    expires_at_ms: Option<u64>,
}

impl Input<'_> {
    /// Works like [`Input::value`], and also reads what keyproof cannot store.
    pub(super) fn content(&mut self, kind: u8, is_valkey: bool) -> Result<Content> {
        let is_hash = !matches!(kind, EXPIRING_SET | EXPIRING_SET_AS_LISTPACK);
        let elements = match (kind, is_valkey) {
            (VALKEY_EXPIRING_HASH, true) => self.counted(Self::valkey_field)?,
            (EXPIRING_HASH | EXPIRING_SET, false) => {
                let earliest_ms = self.bytes.signed(8)?.cast_unsigned();
                self.counted(|input| input.redis_element(earliest_ms, is_hash))?
            }
            (EXPIRING_HASH_AS_LISTPACK | EXPIRING_SET_AS_LISTPACK, false) => {
                let _earliest_ms = self.bytes.signed(8)?;
                listed_elements(&self.listpack()?, is_hash)?
            }
            _ => {
                let value = self.value_if_supported(kind, is_valkey)?;
                return Ok(self.with_attributes(value));
            }
        };

        let expiry = |element: &Element| Some((element.name.clone(), element.expires_at_ms?));
        let expiries = elements.iter().filter_map(expiry).collect();
        let elements = elements.into_iter();
        let value = if is_hash {
            hash(
                elements
                    .map(|it| (it.name, it.value.unwrap_or_default()))
                    .collect(),
            )?
        } else {
            set(elements.map(|it| it.name).collect())?
        };
        Ok(Content {
            expiries,
            ..self.with_attributes(Some(value))
        })
    }

    /// Returns `value` with the attributes that were read before it or within it.
    pub(super) fn with_attributes(&mut self, value: Option<Value>) -> Content {
        Content {
            value,
            expiries: BTreeMap::new(),
            attributes: std::mem::take(&mut self.attributes),
        }
    }

    /// Skips what follows [`KEY_METADATA`]: the id of each class, and its items.
    pub(super) fn skip_key_metadata(&mut self) -> Result<()> {
        self.attributes.has_module_data = true;
        self.skip_counted(|input| {
            input.bytes.array::<4>()?;
            input.skip_module_items()
        })
    }

    /// Skips the items of a module, each of which begins with its kind.
    pub(super) fn skip_module_items(&mut self) -> Result<()> {
        const END_OF_ITEMS: u64 = 0;
        const SIGNED: u64 = 1;
        const UNSIGNED: u64 = 2;
        const FLOAT: u64 = 3;
        const DOUBLE: u64 = 4;
        const STRING: u64 = 5;

        loop {
            match self.length()? {
                END_OF_ITEMS => return Ok(()),
                SIGNED | UNSIGNED => _ = self.length()?,
                FLOAT => _ = self.bytes.array::<4>()?,
                DOUBLE => _ = self.bytes.array::<8>()?,
                STRING => _ = self.string()?,
                _ => return Err(Error::Damaged("a module's item has an unknown form")),
            }
        }
    }

    /// Reads a count, and skips so many items.
    pub(super) fn skip_counted<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<()> {
        (0..self.length()?).try_for_each(|_| item(self).map(drop))
    }

    /// Reads a value, or skips one of a type that keyproof lacks.
    fn value_if_supported(&mut self, kind: u8, is_valkey: bool) -> Result<Option<Value>> {
        match (kind, is_valkey) {
            (MODULE, _) => {
                let _type_id = self.length()?;
                self.skip_module_items()?;
            }
            (VALKEY_PATH_HASH, true) => self.skip_counted(|input| {
                let _path = input.string()?;
                input.skip_counted(|input| Ok((input.string()?, input.string()?)))
            })?,
            (ARRAY, false) => self.skip_array()?,
            (ROARING_BITMAP, false) => _ = (self.length()?, self.string()?),
            (VALKEY_EXPIRING_HASH.., true) => return Err(Error::UnknownType(kind)),
            _ => return self.value(kind).map(Some),
        }
        Ok(None)
    }

    fn skip_array(&mut self) -> Result<()> {
        const STRING: u64 = 0;
        const INTEGER: u64 = 1;
        const DOUBLE: u64 = 2;
        const SHORT_STRING: u64 = 3;

        let count = self.length()?;
        if self.length()? != 0 {
            let _insertion_index = self.length()?;
        }

        for _ in 0..count {
            let _index = self.length()?;
            match self.length()? {
                STRING | SHORT_STRING => _ = self.string()?,
                INTEGER | DOUBLE => _ = self.bytes.array::<8>()?,
                _ => return Err(Error::Damaged("an array's element has an unknown form")),
            }
        }
        Ok(())
    }

    fn valkey_field(&mut self) -> Result<Element> {
        Ok(Element {
            name: self.string()?,
            value: Some(self.string()?),
            expires_at_ms: u64::try_from(self.bytes.signed(8)?).ok(),
        })
    }

    fn redis_element(&mut self, earliest_ms: u64, has_value: bool) -> Result<Element> {
        let offset_ms = self.length()?.checked_sub(1);
        Ok(Element {
            name: self.string()?,
            value: has_value.then(|| self.string()).transpose()?,
            expires_at_ms: offset_ms.map(|offset_ms| earliest_ms.saturating_add(offset_ms)),
        })
    }
}

fn listed_elements(items: &[Bytes], has_values: bool) -> Result<Vec<Element>> {
    let width = 2 + usize::from(has_values);
    ensure(items.len().is_multiple_of(width), "a value is missing")?;

    let element = |items: &[Bytes]| {
        let time = str::from_utf8(&items[width - 1]).ok();
        let time_ms = time.and_then(|text| text.parse().ok());
        let time_ms: u64 = time_ms.ok_or(Error::Damaged("an expiry time is not a number"))?;
        Ok(Element {
            name: items[0].clone(),
            value: has_values.then(|| items[1].clone()),
            expires_at_ms: (time_ms > 0).then_some(time_ms),
        })
    };
    items.chunks(width).map(element).collect()
}
