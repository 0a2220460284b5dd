//! Glob patterns of KEYS, SCAN, PSUBSCRIBE and CONFIG GET.
//!
//! `*` matches any bytes, `?` any single byte, `[abc]`, `[^abc]` and `[a-z]` one byte of a set, and
//! `\x` the byte x. As in Redis, a set without a closing bracket ends at the end of the pattern.
//!
//! # How it works
//!
//! A pattern is compiled once. Each item except `*` matches exactly one byte. State i means that
//! the first i items have matched. The possible states of a text are stored as a row of bits:
//!
//! ```text
//!   a*b?     state 0 --a--> state 1 --b--> state 2 --any--> state 3: the text matches if it ends here
//!                           ^     |
//!                           '-any-'  because of the `*`
//! ```
//!
//! A byte of the text advances all states at once: a shift, an AND with the states that this byte
//! can reach, and an OR with the states that a `*` keeps. So the text is read once without
//! backtracking, and each byte takes one step per 64 items. This is the Shift-And algorithm.

use storage::Limits;

/// Number of steps for each key that do not count towards the limit on slow patterns. They take a
/// few microseconds, about as long as reading a key.
const FREE_STEPS: usize = 4096;

/// Number of values that a byte can have.
const BYTE_VALUES: usize = 256;

/// Case sensitivity of a match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    /// `a` does not match `A`.
    Sensitive,
    /// `a` matches `A`.
    Insensitive,
}

/// A compiled pattern for texts up to the maximum length of a key.
#[derive(Debug)]
pub struct Pattern {
    case: Case,
    /// Number of items in the pattern other than `*`; also the number of the last state.
    items: usize,
    /// Number of 64-bit words in a set of states.
    words: usize,
    /// For each possible byte, the set of states that this byte can reach; `words` words per byte.
    reached_by: Vec<u64>,
    /// The states that stay active for any next byte, because a `*` follows them.
    starred: Vec<u64>,
}

impl Pattern {
    /// Compiles a pattern.
    pub fn new(pattern: &[u8], case: Case) -> Self {
        Self::for_texts(pattern, case, Limits::default().key_bytes)
    }

    /// Returns an upper bound of the memory for the compiled `pattern`, in bytes.
    pub fn max_memory_bytes(pattern: &[u8]) -> usize {
        // `reached_by` has a set of states for each byte, and `starred` is one more.
        (pattern.len() / 64 + 1) * (BYTE_VALUES + 1) * size_of::<u64>()
    }

    /// Compiles a pattern for texts of at most `max_len` bytes.
    pub(crate) fn for_texts(pattern: &[u8], case: Case, max_len: usize) -> Self {
        let mut sets = Vec::new();
        let mut stars = Vec::new();
        let mut rest = pattern;
        // Stop when the pattern has more items than any text has bytes: it can't match.
        while !rest.is_empty() && sets.len() <= max_len {
            if let Some(after) = rest.strip_prefix(b"*") {
                if stars.last() != Some(&sets.len()) {
                    stars.push(sets.len());
                }
                rest = after;
            } else {
                let (set, len) = first_item(rest, case);
                sets.push(set);
                rest = &rest[len..];
            }
        }

        let words = sets.len() / 64 + 1;
        let mut compiled = Self {
            case,
            items: sets.len(),
            words,
            reached_by: vec![0; BYTE_VALUES * words],
            starred: vec![0; words],
        };
        for state in stars {
            compiled.starred[state / 64] |= 1 << (state % 64);
        }

        // For an item such as `?`, it is faster to mark the bytes that it does not match, and to
        // invert all such states at the end.
        let mut inverted = vec![0; words];
        for (mut set, state) in sets.into_iter().zip(1..) {
            if set.len() > 128 {
                set = set.complement();
                inverted[state / 64] |= 1 << (state % 64);
            }
            for byte in set.bytes() {
                compiled.reached_by[byte * words + state / 64] |= 1 << (state % 64);
            }
        }
        for (reached, inverted) in compiled.reached_by.iter_mut().zip(inverted.iter().cycle()) {
            *reached ^= inverted;
        }
        compiled
    }

    /// Returns whether the whole `text` matches.
    pub fn matches(&self, text: &[u8]) -> bool {
        if text.len() < self.items {
            return false;
        }

        let last = 1 << (self.items % 64);
        let last_starred = self.starred[self.items / 64] & last;
        // The possible states of the text read so far. Most patterns need only one word.
        let possible: &mut [u64] = if self.words == 1 {
            &mut [0]
        } else {
            &mut vec![0; self.words]
        };
        possible[0] = 1;

        for &byte in text {
            // All items have matched, and a final `*` matches the rest of the text.
            if possible[self.items / 64] & last_starred != 0 {
                return true;
            }

            let row = usize::from(fold(byte, self.case)) * self.words;
            let reached = &self.reached_by[row..row + self.words];
            // `carry` shifts the highest state of one word into the next word.
            let mut carry = 0;
            let mut live_states = 0;
            for ((states, reached), starred) in possible.iter_mut().zip(reached).zip(&self.starred)
            {
                let next = (*states << 1 | carry) & reached | *states & starred;
                carry = *states >> 63;
                live_states |= next;
                *states = next;
            }
            if live_states == 0 {
                return false;
            }
        }
        possible[self.items / 64] & last != 0
    }

    /// Returns the number of steps beyond [`FREE_STEPS`] that are needed to match a text of `len`
    /// bytes.
    pub(crate) fn extra_steps(&self, len: usize) -> usize {
        if len < self.items {
            0
        } else {
            (len * (self.words - 1)).saturating_sub(FREE_STEPS)
        }
    }
}

/// Returns the bytes with which every match of `pattern` begins.
pub(crate) fn literal_prefix(pattern: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::new();
    let mut rest = pattern;
    loop {
        match rest {
            [] | [b'*' | b'?' | b'[', ..] => return prefix,
            [b'\\', byte, after @ ..] | [byte, after @ ..] => {
                prefix.push(*byte);
                rest = after;
            }
        }
    }
}

/// A set of bytes: bit b % 64 of word b / 64 stands for byte b.
#[derive(Debug, Clone, Copy, Default)]
struct ByteSet([u64; 4]);

impl ByteSet {
    fn single(byte: u8) -> Self {
        let mut set = Self::default();
        set.insert(byte, byte);
        set
    }

    /// Adds the bytes from `from` to `to`, inclusive.
    fn insert(&mut self, from: u8, to: u8) {
        for (word, first) in self.0.iter_mut().zip((0..=192).step_by(64)) {
            let from = from.max(first);
            let to = to.min(first + 63);
            if from <= to {
                // Make a run of `to - from + 1` ones, and move it to the bit of `from`.
                *word |= u64::MAX >> (63 - (to - from)) << (from - first);
            }
        }
    }

    fn len(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    fn complement(self) -> Self {
        Self(self.0.map(|word| !word))
    }

    /// Returns the bytes of the set in ascending order.
    fn bytes(&self) -> impl Iterator<Item = usize> {
        self.0.iter().zip(0..).flat_map(|(&word, index)| {
            let mut left = word;
            std::iter::from_fn(move || {
                let bit = (left != 0).then(|| left.trailing_zeros() as usize)?;
                left &= left - 1;
                Some(64 * index + bit)
            })
        })
    }
}

/// Returns the bytes that the first item of `pattern` matches, and the item's length. The item must
/// not be `*`.
fn first_item(pattern: &[u8], case: Case) -> (ByteSet, usize) {
    match pattern {
        [b'?', ..] => (ByteSet::default().complement(), 1),
        [b'[', b'^', inside @ ..] => {
            let (set, len) = parse_set(inside, case);
            (set.complement(), 2 + len)
        }
        [b'[', inside @ ..] => {
            let (set, len) = parse_set(inside, case);
            (set, 1 + len)
        }
        [b'\\', byte, ..] => (ByteSet::single(fold(*byte, case)), 2),
        [byte, ..] => (ByteSet::single(fold(*byte, case)), 1),
        [] => (ByteSet::default(), 0),
    }
}

/// Parses the set whose content begins at `inside`. Returns its length including the closing
/// bracket, if there is one.
fn parse_set(inside: &[u8], case: Case) -> (ByteSet, usize) {
    let mut set = ByteSet::default();
    let mut at = 0;
    loop {
        let (from, to, len) = match &inside[at..] {
            [] => return (set, at),
            [b']', ..] => return (set, at + 1),
            [b'\\', byte, ..] => (byte, byte, 2),
            [from, b'-', to, ..] => (from, to, 3),
            [byte, ..] => (byte, byte, 1),
        };
        let from = fold(*from, case);
        let to = fold(*to, case);
        set.insert(from.min(to), from.max(to));
        at += len;
    }
}

fn fold(byte: u8, case: Case) -> u8 {
    match case {
        Case::Sensitive => byte,
        Case::Insensitive => byte.to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn matches(pattern: &[u8], text: &[u8], case: Case) -> bool {
        Pattern::new(pattern, case).matches(text)
    }

    fn matched(pattern: &[u8], text: &[u8]) -> bool {
        matches(pattern, text, Case::Sensitive)
    }

    /// Returns whether the whole `text` matches `pattern`. This reference implementation is simple,
    /// but recursive and takes exponential time.
    fn naive(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([], _) => text.is_empty(),
            ([b'*', rest @ ..], _) => (0..=text.len()).any(|from| naive(rest, &text[from..])),
            (_, []) => false,
            ([b'?', rest @ ..], [_, after @ ..]) => naive(rest, after),
            ([b'[', b'^', set @ ..], [byte, after @ ..]) => {
                let (is_in, rest) = search_set(set, *byte);
                !is_in && naive(rest, after)
            }
            ([b'[', set @ ..], [byte, after @ ..]) => {
                let (is_in, rest) = search_set(set, *byte);
                is_in && naive(rest, after)
            }
            ([b'\\', wanted, rest @ ..] | [wanted, rest @ ..], [byte, after @ ..]) => {
                wanted == byte && naive(rest, after)
            }
        }
    }

    /// Returns whether the set at the start of `pattern` contains `byte`, and the part of the
    /// pattern after the set.
    fn search_set(pattern: &[u8], byte: u8) -> (bool, &[u8]) {
        let (from, to, rest) = match pattern {
            [] => return (false, pattern),
            [b']', rest @ ..] => return (false, rest),
            [b'\\', one, rest @ ..] => (one, one, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [one, rest @ ..] => (one, one, rest),
        };
        let (is_later, after) = search_set(rest, byte);
        (is_later || (*from..=*to).contains(&byte), after)
    }

    #[test]
    fn glob_patterns_match_as_documented_by_redis() {
        for (pattern, text, expected) in [
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "heeeello", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hallo", true),
            ("h\\*llo", "h*llo", true),
            ("h\\*llo", "hello", false),
            ("h[\\]]llo", "h]llo", true),
            ("*", "", true),
            ("**a**", "a", true),
            ("", "", true),
            ("", "a", false),
            ("a[", "a", false),
            ("a[b", "ab", true),
            ("a[]", "ab", false),
            ("a[^]", "ab", true),
            ("[a-]", "]", true),
            ("a\\", "a\\", true),
        ] {
            assert_eq!(
                matched(pattern.as_bytes(), text.as_bytes()),
                expected,
                "{pattern} {text}"
            );
        }
        assert!(matches(b"MAX*", b"maxmemory", Case::Insensitive));
    }

    #[test]
    fn patterns_with_many_stars_take_no_exponential_time() {
        let pattern = [b"*a".repeat(1000), b"b".to_vec()].concat();
        assert!(!matched(&pattern, &b"a".repeat(20_000)));
    }

    /// Comparing each byte of the text with the whole set would take 10^10 steps.
    #[test]
    fn matching_a_long_character_set_takes_linear_time() {
        let set = [b"*[", &b"b".repeat(1_000_000)[..], b"]"].concat();
        assert!(!matched(&set, &b"a".repeat(10_000)));
        assert!(matched(&set, &[&b"a".repeat(10_000)[..], b"b"].concat()));
    }

    #[test]
    fn patterns_longer_than_64_characters_are_supported() {
        for len in [62, 63, 64, 65, 127, 128, 129, 1000] {
            let text = b"ab".repeat(len)[..len].to_vec();
            assert!(matched(&text, &text));
            assert!(matched(&[&text, &b"*"[..]].concat(), &text));
            assert!(matched(&[b"*", &text[1..]].concat(), &text));
            assert!(!matched(&text, &text[1..]));
            assert!(!matched(&text[1..], &text));
            assert!(!matched(&[&text, &b"?"[..]].concat(), &text));
        }
        let key = vec![b'k'; Limits::default().key_bytes];
        assert!(matched(&key, &key));
        let longer = [&key[..], b"k*", &key].concat();
        assert!(!matched(&longer, &key), "no key can match");
    }

    #[test]
    fn literal_prefix_of_a_pattern_ends_at_the_first_wildcard() {
        assert_eq!(literal_prefix(b"user:*"), b"user:");
        assert_eq!(literal_prefix(b"a\\*b[cd]"), b"a*b");
        assert_eq!(literal_prefix(b"abc"), b"abc");
        assert_eq!(literal_prefix(b"a\\"), b"a\\");
        assert_eq!(literal_prefix(b"?"), b"");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn pattern_matching_agrees_with_a_simple_implementation(
            pattern in "[ab*?\\[\\]^\\\\-]{0,10}", text in "[ab\\]^-]{0,10}",
        ) {
            let pattern = pattern.as_bytes();
            let text = text.as_bytes();
            let expected = naive(pattern, text);
            prop_assert_eq!(matched(pattern, text), expected);
            // A text in capitals gives the same result if the case is ignored. Patterns with ranges are left out, because a range depends on the case
            // of its ends.
            if !pattern.contains(&b'-') {
                let capitals = text.to_ascii_uppercase();
                prop_assert_eq!(matches(pattern, &capitals, Case::Insensitive), expected);
            }
            if expected {
                prop_assert!(text.starts_with(&literal_prefix(pattern)));
            }
        }
    }
}
