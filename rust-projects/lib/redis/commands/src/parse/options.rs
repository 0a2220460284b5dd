//! Options of SET, GETEX and EXPIRE. The rules for combining them and the error messages are those
//! of Redis.

use bytes::Bytes;
use resp::Reply;

use crate::Context;
use crate::context::TimeBase;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::parse::arguments::{integer, one_line};

/// The unit of a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeUnit {
    Seconds,
    Milliseconds,
}

impl TimeUnit {
    /// Converts `number` from this unit to milliseconds. Returns `None` if the result is out of
    /// range.
    pub(crate) fn in_ms(self, number: i64) -> Option<i64> {
        match self {
            Self::Seconds => number.checked_mul(1000),
            Self::Milliseconds => Some(number),
        }
    }
}

/// An expiry as given by the client. As in Redis, the number is parsed only after all options.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Expiry<'a> {
    unit: TimeUnit,
    base: TimeBase,
    text: &'a [u8],
}

impl<'a> Expiry<'a> {
    /// Creates an expiry relative to the current time.
    pub(crate) fn after(unit: TimeUnit, text: &'a [u8]) -> Self {
        Self {
            unit,
            base: TimeBase::Now,
            text,
        }
    }

    /// Returns true for a point in time, false for a duration.
    pub(crate) fn is_absolute(&self) -> bool {
        self.base == TimeBase::Epoch
    }

    /// Returns the expiry for the option called `name`, ignoring case.
    fn named(name: &[u8], text: &'a [u8]) -> Option<Self> {
        let (unit, base) = match &upper(name)[..] {
            b"EX" => (TimeUnit::Seconds, TimeBase::Now),
            b"PX" => (TimeUnit::Milliseconds, TimeBase::Now),
            b"EXAT" => (TimeUnit::Seconds, TimeBase::Epoch),
            b"PXAT" => (TimeUnit::Milliseconds, TimeBase::Epoch),
            _ => return None,
        };
        Some(Self { unit, base, text })
    }

    /// Returns true if this expiry and `other` were given by the same option.
    fn is_same_option(&self, other: &Self) -> bool {
        self.unit == other.unit && self.base == other.base
    }

    /// Returns the expiry time to store. Refuses a number that is not positive or out of range; the
    /// error message names `command`.
    pub(crate) fn deadline_ms(&self, context: &Context<'_>, command: &str) -> CommandResult<u64> {
        let number = integer(self.text)?;
        let at = self
            .unit
            .in_ms(number)
            .and_then(|ms| context.expiry(ms, self.base));
        match at {
            Some(at) if number > 0 => Ok(at),
            _ => invalid_expire_time(command),
        }
    }
}

pub(crate) fn invalid_expire_time<T>(command: &str) -> CommandResult<T> {
    Err(Stop::Refuse(Reply::error(format!(
        "ERR invalid expire time in '{command}' command"
    ))))
}

/// The condition under which SET or DELEX changes a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition<'a> {
    /// NX: write only if the key does not exist.
    Absent,
    /// XX: write only if the key exists.
    Present,
    /// IFEQ: write only if the key has this value.
    Equal(&'a [u8]),
    /// IFNE: write only if the key has another value, or does not exist.
    Different(&'a [u8]),
}

impl<'a> Condition<'a> {
    /// Returns the condition for the option IFEQ or IFNE, ignoring case.
    pub(crate) fn comparison(name: &[u8], value: &'a [u8]) -> Option<Self> {
        match &upper(name)[..] {
            b"IFEQ" => Some(Self::Equal(value)),
            b"IFNE" => Some(Self::Different(value)),
            _ => None,
        }
    }
}

/// The options of SET.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SetOptions<'a> {
    pub(crate) condition: Option<Condition<'a>>,
    pub(crate) returns_old: bool,
    pub(crate) keeps_expiry: bool,
    pub(crate) expiry: Option<Expiry<'a>>,
}

impl<'a> SetOptions<'a> {
    /// Parses the arguments after the value. Refuses options that exclude each other.
    pub(crate) fn parse(mut args: &'a [Bytes]) -> CommandResult<Self> {
        let mut options = Self::default();
        while let [name, rest @ ..] = args {
            args = rest;
            match &upper(name)[..] {
                b"NX" if matches!(options.condition, None | Some(Condition::Absent)) => {
                    options.condition = Some(Condition::Absent);
                }
                b"XX" if matches!(options.condition, None | Some(Condition::Present)) => {
                    options.condition = Some(Condition::Present);
                }
                b"IFEQ" | b"IFNE" if options.condition.is_none() && !rest.is_empty() => {
                    options.condition = Condition::comparison(name, &rest[0]);
                    args = &rest[1..];
                }
                b"GET" => options.returns_old = true,
                b"KEEPTTL" if options.expiry.is_none() => options.keeps_expiry = true,
                _ if !options.keeps_expiry => {
                    args = take_expiry(name, rest, &mut options.expiry)?;
                }
                _ => return refuse(SYNTAX),
            }
        }
        Ok(options)
    }

    /// Returns true if SET must read the old value, which it does with any option.
    pub(crate) fn needs_old(&self) -> bool {
        self.condition.is_some() || self.returns_old || self.keeps_expiry || self.expiry.is_some()
    }
}

/// The option of GETEX.
#[derive(Debug, Clone, Copy)]
pub(crate) enum GetexOptions<'a> {
    Leave,
    Persist,
    Expire(Expiry<'a>),
}

impl<'a> GetexOptions<'a> {
    pub(crate) fn parse(mut args: &'a [Bytes]) -> CommandResult<Self> {
        let mut persists = false;
        let mut expiry = None;
        while let [name, rest @ ..] = args {
            if name.eq_ignore_ascii_case(b"PERSIST") && expiry.is_none() {
                persists = true;
                args = rest;
            } else if persists {
                return refuse(SYNTAX);
            } else {
                args = take_expiry(name, rest, &mut expiry)?;
            }
        }

        Ok(match expiry {
            Some(expiry) => Self::Expire(expiry),
            None if persists => Self::Persist,
            None => Self::Leave,
        })
    }
}

/// Parses the expiry option `name`, whose number is the first of `rest`. Returns the arguments
/// after the number. If an option is repeated, the last one counts.
fn take_expiry<'a>(
    name: &[u8],
    rest: &'a [Bytes],
    expiry: &mut Option<Expiry<'a>>,
) -> CommandResult<&'a [Bytes]> {
    let Some((text, rest)) = rest.split_first() else {
        return refuse(SYNTAX);
    };
    match (Expiry::named(name, text), &expiry) {
        (Some(new), Some(old)) if !new.is_same_option(old) => refuse(SYNTAX),
        (Some(new), _) => {
            *expiry = Some(new);
            Ok(rest)
        }
        (None, _) => refuse(SYNTAX),
    }
}

/// The condition under which EXPIRE and related commands change the expiry.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ExpireOptions {
    if_none: bool,
    if_any: bool,
    if_later: bool,
    if_sooner: bool,
}

impl ExpireOptions {
    pub(crate) fn parse(args: &[Bytes]) -> CommandResult<Self> {
        let mut options = Self::default();
        for name in args {
            match &upper(name)[..] {
                b"NX" => options.if_none = true,
                b"XX" => options.if_any = true,
                b"GT" => options.if_later = true,
                b"LT" => options.if_sooner = true,
                _ => {
                    let message = format!("ERR Unsupported option {}", one_line(name));
                    return Err(Stop::Refuse(Reply::error(message)));
                }
            }
        }

        if options.if_none && (options.if_any || options.if_later || options.if_sooner) {
            return refuse("ERR NX and XX, GT or LT options at the same time are not compatible");
        }
        if options.if_later && options.if_sooner {
            return refuse("ERR GT and LT options at the same time are not compatible");
        }
        Ok(options)
    }

    /// Returns true if the TTL `current` may be replaced by the TTL `new`, which may be negative. A
    /// key without an expiry counts as if it expired after all other keys.
    pub(crate) fn allow(&self, current: Option<i64>, new: i64) -> bool {
        let is_later = current.is_some_and(|current| new > current);
        let is_sooner = current.is_none_or(|current| new < current);
        (!self.if_none || current.is_none())
            && (!self.if_any || current.is_some())
            && (!self.if_later || is_later)
            && (!self.if_sooner || is_sooner)
    }
}

/// Length of the longest option name.
const MAX_OPTION_BYTES: usize = 16;

/// Converts `name` to capitals without allocating. Returns an empty name if it is too long to be an
/// option.
pub(crate) fn upper(name: &[u8]) -> Upper {
    let mut upper = Upper {
        bytes: [0; MAX_OPTION_BYTES],
        len: 0,
    };
    if let Some(bytes) = upper.bytes.get_mut(..name.len()) {
        bytes.copy_from_slice(name);
        bytes.make_ascii_uppercase();
        upper.len = name.len();
    }
    upper
}

/// A short name in capitals.
pub(crate) struct Upper {
    bytes: [u8; MAX_OPTION_BYTES],
    len: usize,
}

impl std::ops::Deref for Upper {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}
