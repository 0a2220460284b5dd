//! `string.find` with the patterns of the Lua 5.1 manual, section 5.4.1.
//!
//! A short pattern can need exponential time, and a long one deep recursion. Unlike Lua's own
//! matcher, this one checks the time and the depth.

use mlua::{Error, IntoLua, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Value};

use crate::limits::Guard;

const MAX_DEPTH: usize = 200;
const MAX_CAPTURES: usize = 32;
/// Number of compared bytes between two checks of the time.
const CHECK_STEPS: usize = 4096;

/// Returns the positions of the first and the last byte of the first match, counted from 1, and the
/// captures. Returns nil if there is no match.
pub(crate) fn find(
    lua: &Lua,
    (text, pattern, init, is_plain): (LuaString, LuaString, Option<f64>, bool),
    guard: &Guard,
) -> Result<MultiValue> {
    guard.check()?;
    let (text, pattern) = (&text.as_bytes()[..], &pattern.as_bytes()[..]);
    let from = match init.unwrap_or(1.0).trunc() {
        init if init < 0.0 => text.len().saturating_sub(-init as usize),
        init => text.len().min((init - 1.0) as usize),
    };
    if is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        return match memchr::memmem::find(&text[from..], pattern) {
            Some(at) => (from + at + 1, from + at + pattern.len()).into_lua_multi(lua),
            None => Value::Nil.into_lua_multi(lua),
        };
    }
    let (pattern, last_start) = match pattern {
        [b'^', rest @ ..] => (rest, from),
        _ => (pattern, text.len()),
    };
    let mut matcher = Matcher {
        text,
        guard,
        captures: Vec::new(),
        steps: 0,
    };
    for start in from..=last_start {
        let Some(end) = matcher.matches(start, pattern, 0)? else {
            continue;
        };
        let mut values = (start + 1, end).into_lua_multi(lua)?;
        for capture in matcher.captures {
            values.push_back(match capture {
                Capture::Open(_) => return Err(Error::runtime("unfinished capture")),
                Capture::Position(at) => (at + 1).into_lua(lua)?,
                Capture::Text(text) => Value::String(lua.create_string(text)?),
            });
        }
        return Ok(values);
    }
    Value::Nil.into_lua_multi(lua)
}

#[derive(Clone, Copy)]
enum Capture<'a> {
    /// A capture that begins at this position and has not ended yet.
    Open(usize),
    /// The capture `()`.
    Position(usize),
    Text(&'a [u8]),
}

struct Matcher<'a> {
    text: &'a [u8],
    guard: &'a Guard,
    captures: Vec<Capture<'a>>,
    steps: usize,
}

/// The position after a match, or `None` if the pattern does not match.
type Match = Result<Option<usize>>;

impl<'a> Matcher<'a> {
    fn spend(&mut self, steps: usize) -> Result<()> {
        self.steps += steps + 1;
        if self.steps < CHECK_STEPS {
            return Ok(());
        }
        self.steps = 0;
        self.guard.check()
    }

    /// Matches `pattern` at position `at` of the text. Leaves the captures unchanged if it does not
    /// match.
    fn matches(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> Match {
        if depth > MAX_DEPTH {
            return Err(Error::runtime("pattern too complex"));
        }
        let depth = depth + 1;
        loop {
            self.spend(0)?;
            let (end, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'(', b')', rest @ ..] => {
                    return self.open(Capture::Position(at), at, rest, depth);
                }
                [b'(', rest @ ..] => return self.open(Capture::Open(at), at, rest, depth),
                [b')', rest @ ..] => return self.close(at, rest, depth),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return Err(Error::runtime("unbalanced pattern")),
                [b'%', b'f', b'[', ..] => {
                    let (class, rest) = split_class(&pattern[2..])?;
                    self.spend(class.len())?;
                    let has = |at: usize| contains(class, self.text.get(at).copied().unwrap_or(0));
                    ((!has(at.wrapping_sub(1)) && has(at)).then_some(at), rest)
                }
                [b'%', b'f', ..] => {
                    return Err(Error::runtime("missing '[' after '%f' in pattern"));
                }
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.captured(at, *digit)?, rest),
                _ => match split_class(pattern)? {
                    (class, [sign @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.repeat(at, class, *sign, rest, depth);
                    }
                    (class, rest) => (self.accepts(class, at)?.then_some(at + 1), rest),
                },
            };
            let Some(end) = end else { return Ok(None) };
            (at, pattern) = (end, rest);
        }
    }

    /// Returns true if the text has a byte of `class` at position `at`.
    fn accepts(&mut self, class: &[u8], at: usize) -> Result<bool> {
        self.spend(class.len())?;
        Ok(self.text.get(at).is_some_and(|&byte| contains(class, byte)))
    }

    /// Matches bytes of `class` as often as `sign` allows, and then `rest`.
    fn repeat(&mut self, at: usize, class: &[u8], sign: u8, rest: &[u8], depth: usize) -> Match {
        let mut end = at;
        if sign == b'-' {
            loop {
                let found = self.matches(end, rest, depth)?;
                if !self.accepts(class, end)? || found.is_some() {
                    return Ok(found);
                }
                end += 1;
            }
        }
        while (sign != b'?' || end == at) && self.accepts(class, end)? {
            end += 1;
        }
        let mut ends = (at + usize::from(sign == b'+')..=end).rev();
        ends.find_map(|end| self.matches(end, rest, depth).transpose())
            .transpose()
    }

    fn open(&mut self, capture: Capture<'a>, at: usize, rest: &[u8], depth: usize) -> Match {
        if self.captures.len() == MAX_CAPTURES {
            return Err(Error::runtime("too many captures"));
        }
        self.captures.push(capture);
        let found = self.matches(at, rest, depth)?;
        self.captures.pop_if(|_| found.is_none());
        Ok(found)
    }

    fn close(&mut self, at: usize, rest: &[u8], depth: usize) -> Match {
        for index in (0..self.captures.len()).rev() {
            if let Capture::Open(start) = self.captures[index] {
                self.captures[index] = Capture::Text(&self.text[start..at]);
                let found = self.matches(at, rest, depth)?;
                if found.is_none() {
                    self.captures[index] = Capture::Open(start);
                }
                return Ok(found);
            }
        }
        Err(Error::runtime("invalid pattern capture"))
    }

    /// Matches `%1` to `%9`: the same text as an earlier capture.
    fn captured(&mut self, at: usize, digit: u8) -> Match {
        match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
            Some(&Capture::Text(text)) => {
                self.spend(text.len())?;
                Ok(self.text[at..].starts_with(text).then_some(at + text.len()))
            }
            Some(Capture::Position(_)) => Ok(None),
            _ => Err(Error::runtime("invalid capture index")),
        }
    }

    /// Matches `%b`: text from the byte `open` to the corresponding byte `close`.
    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Match {
        if self.text.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut level = 1;
        for end in at + 1..self.text.len() {
            self.spend(0)?;
            match self.text[end] {
                byte if byte == close && level == 1 => return Ok(Some(end + 1)),
                byte if byte == close => level -= 1,
                byte if byte == open => level += 1,
                _ => {}
            }
        }
        Ok(None)
    }
}

/// Splits a pattern after its first character class, such as `a`, `%d` or `[^a-z]`.
fn split_class(pattern: &[u8]) -> Result<(&[u8], &[u8])> {
    let mut end = match pattern {
        [b'%'] => return Err(Error::runtime("malformed pattern (ends with '%')")),
        [b'%', ..] => return Ok(pattern.split_at(2)),
        [b'[', b'^', ..] => 2,
        [b'[', ..] => 1,
        _ => return Ok(pattern.split_at(1)),
    };
    // The first byte of a set belongs to the set, even if it is `]`.
    while let Some(&byte) = pattern.get(end) {
        end += if byte == b'%' { 2 } else { 1 };
        if pattern.get(end) == Some(&b']') {
            return Ok(pattern.split_at(end + 1));
        }
    }
    Err(Error::runtime("malformed pattern (missing ']')"))
}

fn contains(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', name] => named_class_contains(*name, byte),
        [b'[', b'^', set @ .., _] => !set_contains(set, byte),
        [b'[', set @ .., _] => set_contains(set, byte),
        _ => class == [byte],
    }
}

fn set_contains(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_inside, rest) = match set {
            [] => return false,
            [b'%', name, rest @ ..] => (named_class_contains(*name, byte), rest),
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [single, rest @ ..] => (*single == byte, rest),
        };
        if is_inside {
            return true;
        }
        set = rest;
    }
}

fn named_class_contains(name: u8, byte: u8) -> bool {
    let is_inside = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_inside != name.is_ascii_uppercase()
}
