//! Hashes whose fields have their own expiry times.
//!
//! ```text
//!   Valkey 9    count, (field, value, time or -1) ...
//!   Redis 7.4   earliest time, count, (time minus earliest time plus 1, or 0; field, value) ...
//!   or          earliest time, a listpack of (field, value, time or 0) ...
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;

use super::input::{Input, Numbers};
use super::value::hash;
use super::{Error, Result, Value, ensure};

/// In files of Redis, this type belongs to a release candidate, and has another form.
const VALKEY_TABLE: u8 = 22;
const REDIS_TABLE: u8 = 24;
const REDIS_LISTPACK: u8 = 25;

/// The expiry times of some fields of a hash, in milliseconds since 1970.
pub(super) type FieldExpiries = BTreeMap<Bytes, u64>;

struct Field {
    name: Bytes,
    value: Bytes,
    expires_at_ms: Option<u64>,
}

impl Input<'_> {
    /// Works like [`Input::value`], and also reads a hash with expiring fields.
    pub(super) fn value_with_expiries(
        &mut self,
        kind: u8,
        is_valkey: bool,
    ) -> Result<(Value, FieldExpiries)> {
        let fields = match kind {
            VALKEY_TABLE if is_valkey => self.counted(Self::valkey_field)?,
            REDIS_TABLE if !is_valkey => {
                let earliest_ms = self.bytes.signed(8)?.cast_unsigned();
                self.counted(|input| input.redis_field(earliest_ms))?
            }
            REDIS_LISTPACK if !is_valkey => {
                let _earliest_ms = self.bytes.signed(8)?;
                listed_fields(&self.listpack()?)?
            }
            _ => return Ok((self.value(kind)?, FieldExpiries::new())),
        };

        let expiry = |field: &Field| Some((field.name.clone(), field.expires_at_ms?));
        let expiries = fields.iter().filter_map(expiry).collect();
        let pairs = fields.into_iter().map(|field| (field.name, field.value));
        Ok((hash(pairs.collect())?, expiries))
    }

    fn valkey_field(&mut self) -> Result<Field> {
        Ok(Field {
            name: self.string()?,
            value: self.string()?,
            expires_at_ms: u64::try_from(self.bytes.signed(8)?).ok(),
        })
    }

    fn redis_field(&mut self, earliest_ms: u64) -> Result<Field> {
        let offset_ms = self.length()?.checked_sub(1);
        Ok(Field {
            name: self.string()?,
            value: self.string()?,
            expires_at_ms: offset_ms.map(|offset_ms| earliest_ms.saturating_add(offset_ms)),
        })
    }
}

fn listed_fields(items: &[Bytes]) -> Result<Vec<Field>> {
    let (triples, rest) = items.as_chunks();
    ensure(rest.is_empty(), "a value is missing")?;

    let field = |[name, value, time]: &[Bytes; 3]| {
        let time_ms = str::from_utf8(time).ok().and_then(|text| text.parse().ok());
        let time_ms: u64 = time_ms.ok_or(Error::Damaged("an expiry time is not a number"))?;
        Ok(Field {
            name: name.clone(),
            value: value.clone(),
            expires_at_ms: (time_ms > 0).then_some(time_ms),
        })
    };
    triples.iter().map(field).collect()
}
