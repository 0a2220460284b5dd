//! A collection in memory. It chooses random commands, and knows their correct replies.

use std::ops::Range;

use rand::RngExt;
use rand::rngs::SmallRng;

/// Number of elements above which a collection does not grow.
const MAX_LEN: usize = 6000;

/// The type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    List,
    Stream,
    SortedSet,
    Hash,
    Set,
}

/// A command and its correct reply.
pub(super) struct Command {
    pub(super) words: Vec<String>,
    /// The strings and numbers of the reply, without the structure of its arrays.
    pub(super) reply: Vec<String>,
}

#[derive(Clone)]
struct Element {
    /// The score, the id of the entry, or the name of the field.
    number: u64,
    /// The element, member or value. No two elements ever have the same one.
    text: String,
}

/// The elements that a key must have.
pub(super) struct Model {
    pub(super) kind: Kind,
    pub(super) key: String,
    /// The elements in the order of the collection, if it has one.
    elements: Vec<Element>,
    last_number: u64,
    rng: SmallRng,
}

impl Model {
    pub(super) fn new(kind: Kind, key: String, rng: SmallRng) -> Self {
        Self {
            kind,
            key,
            elements: Vec::new(),
            last_number: 0,
            rng,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.elements.len()
    }

    /// Makes a random change, and returns the commands that make the same change in the store.
    pub(super) fn change(&mut self) -> Vec<Command> {
        let len = self.len();
        if len == 0 {
            return self.add();
        }

        let index = self.rng.random_range(0..len);
        let few = self.rng.random_range(1..=len.min(20));
        let command = match self.rng.random_range(0..2000) {
            0 => {
                self.elements.clear();
                self.command("DEL", [], [1])
            }
            1..8 => self.trim(1 + index / 2),
            8..80 => self.trim(1 + index / 30),
            80..400 => self.pop(few),
            400..800 => self.remove(index..index + 1),
            800..1300 if self.kind != Kind::Stream => self.put_in_the_middle(index),
            _ if len < MAX_LEN => return self.add(),
            _ => self.pop(few),
        };
        vec![command]
    }

    /// Returns a command that reads all elements. For a hash or a set, its reply is sorted.
    pub(super) fn read_all(&self) -> Command {
        let mut reply = self.listed(&self.elements);
        if matches!(self.kind, Kind::Hash | Kind::Set) {
            reply.sort();
        }

        let name = match self.kind {
            Kind::List => "LRANGE 0 -1",
            Kind::Stream => "XRANGE - +",
            Kind::SortedSet => "ZRANGE 0 -1 WITHSCORES",
            Kind::Hash => "HVALS",
            Kind::Set => "SMEMBERS",
        };
        self.command(name, [], reply)
    }

    /// Returns a command that finds a few elements by their position or their name.
    pub(super) fn read_some(&mut self) -> Command {
        if self.elements.is_empty() {
            return self.read_all();
        }

        let first = self.rng.random_range(0..self.len());
        let last = (first + 9).min(self.len() - 1);
        let some = &self.elements[first..=last];
        let reply = self.listed(some);

        match self.kind {
            Kind::List => self.command(&format!("LRANGE {first} {last}"), [], reply),
            Kind::Stream => {
                let start = self.name_of(&some[0]);
                self.command(&format!("XRANGE {start} + COUNT 10"), [], reply)
            }
            Kind::SortedSet => {
                self.command(&format!("ZRANGE {first} {last} WITHSCORES"), [], reply)
            }
            Kind::Hash => self.command("HMGET", self.names_of(some), reply),
            Kind::Set => self.command("SMISMEMBER", self.names_of(some), vec![1; some.len()]),
        }
    }

    /// Adds some elements.
    fn add(&mut self) -> Vec<Command> {
        let count = self.rng.random_range(1..=60);
        let new: Vec<_> = (0..count).map(|_| self.new_element()).collect();
        let texts = new.iter().map(|element| element.text.clone());
        let pairs = new.iter().flat_map(Element::pair);
        let new_len = self.len() + count;

        if self.kind == Kind::List && self.rng.random() {
            self.elements.splice(..0, new.iter().rev().cloned());
            return vec![self.command("LPUSH", texts, [new_len])];
        }

        self.elements.extend(new.iter().cloned());
        self.sort_by_score();
        match self.kind {
            Kind::List => vec![self.command("RPUSH", texts, [new_len])],
            Kind::SortedSet => vec![self.command("ZADD", pairs, [count])],
            Kind::Hash => vec![self.command("HSET", pairs, [count])],
            Kind::Set => vec![self.command("SADD", texts, [count])],
            Kind::Stream => {
                let add_entry = |entry: &Element| {
                    let words = self.listed(std::slice::from_ref(entry));
                    self.command("XADD", words, [self.name_of(entry)])
                };
                new.iter().map(add_entry).collect()
            }
        }
    }

    /// Inserts an element before the one at `index`, or changes that one.
    fn put_in_the_middle(&mut self, index: usize) -> Command {
        let new = self.new_element();
        let old = self.elements[index].clone();

        match self.kind {
            Kind::List if self.rng.random() => {
                self.elements.insert(index, new.clone());
                self.command("LINSERT BEFORE", [old.text, new.text], [self.len()])
            }
            Kind::List => {
                self.elements[index] = new.clone();
                self.command(&format!("LSET {index}"), [new.text], ["OK"])
            }
            Kind::SortedSet => {
                self.elements[index].number = new.number;
                self.sort_by_score();
                self.command(
                    &format!("ZADD CH {}", new.number),
                    [old.text],
                    [u8::from(new.number != old.number)],
                )
            }
            Kind::Hash => {
                self.elements[index].text = new.text;
                self.command("HSET", self.elements[index].pair(), [0])
            }
            Kind::Set | Kind::Stream => self.remove(index..index + 1),
        }
    }

    /// Removes `count` elements from one end, and returns them if the type has a command for that.
    fn pop(&mut self, count: usize) -> Command {
        let from_start = self.rng.random();
        let name = match (self.kind, from_start) {
            (Kind::List, true) => "LPOP",
            (Kind::List, false) => "RPOP",
            (Kind::SortedSet, true) => "ZPOPMIN",
            (Kind::SortedSet, false) => "ZPOPMAX",
            _ => return self.remove(0..count),
        };

        let popped: Vec<_> = if from_start {
            self.elements.drain(..count).collect()
        } else {
            self.elements.drain(self.len() - count..).rev().collect()
        };
        self.command(name, [count.to_string()], self.listed(&popped))
    }

    /// Removes `count` neighbouring elements, by their position if the type has a command for that.
    fn trim(&mut self, count: usize) -> Command {
        let kept = self.len() - count;
        match self.kind {
            Kind::List => {
                let first = self.rng.random_range(0..=count);
                let from_end = count - first + 1;
                self.elements.drain(..first);
                self.elements.truncate(kept);
                self.command(&format!("LTRIM {first} -{from_end}"), [], ["OK"])
            }
            Kind::Stream => {
                self.elements.drain(..count);
                self.command(&format!("XTRIM MAXLEN {kept}"), [], [count])
            }
            Kind::SortedSet => {
                let first = self.rng.random_range(0..=kept);
                let last = first + count - 1;
                self.elements.drain(first..=last);
                self.command(&format!("ZREMRANGEBYRANK {first} {last}"), [], [count])
            }
            Kind::Hash | Kind::Set => self.remove(0..count),
        }
    }

    /// Removes elements by their names. For a list, `range` must have one element.
    fn remove(&mut self, range: Range<usize>) -> Command {
        let name = match self.kind {
            Kind::List if self.rng.random() => "LREM 1",
            Kind::List => "LREM -1",
            Kind::Stream => "XDEL",
            Kind::SortedSet => "ZREM",
            Kind::Hash => "HDEL",
            Kind::Set => "SREM",
        };

        let removed: Vec<_> = self.elements.drain(range).collect();
        self.command(name, self.names_of(&removed), [removed.len()])
    }

    /// Creates an element. Most are small, and a few are larger than a page.
    fn new_element(&mut self) -> Element {
        let max_bytes = match self.rng.random_range(0..100) {
            0 => 20_000,
            1..15 => 1500,
            _ => 100,
        };
        let padding = "x".repeat(self.rng.random_range(0..max_bytes));

        self.last_number += 1;
        let number = match self.kind {
            Kind::SortedSet => self.rng.random_range(0..2000),
            _ => self.last_number,
        };
        Element {
            number,
            text: format!("{}:{padding}", self.last_number),
        }
    }

    fn sort_by_score(&mut self) {
        if self.kind == Kind::SortedSet {
            self.elements
                .sort_by(|a, b| (a.number, &a.text).cmp(&(b.number, &b.text)));
        }
    }

    /// Returns the word by which a command finds `element`.
    fn name_of(&self, element: &Element) -> String {
        match self.kind {
            Kind::Stream => format!("{}-0", element.number),
            Kind::Hash => element.number.to_string(),
            Kind::List | Kind::SortedSet | Kind::Set => element.text.clone(),
        }
    }

    fn names_of(&self, elements: &[Element]) -> Vec<String> {
        elements.iter().map(|one| self.name_of(one)).collect()
    }

    /// Returns `elements` as a reply lists them.
    fn listed(&self, elements: &[Element]) -> Vec<String> {
        let words = |element: &Element| {
            let text = element.text.clone();
            match self.kind {
                Kind::Stream => vec![self.name_of(element), "job".to_owned(), text],
                Kind::SortedSet => vec![text, element.number.to_string()],
                Kind::List | Kind::Hash | Kind::Set => vec![text],
            }
        };
        elements.iter().flat_map(words).collect()
    }

    /// Builds a command from `start`, which has its name and first arguments, and from the `rest`
    /// of its arguments. Inserts the key after the name.
    fn command(
        &self,
        start: &str,
        rest: impl IntoIterator<Item = String>,
        reply: impl IntoIterator<Item = impl ToString>,
    ) -> Command {
        let mut words: Vec<_> = start.split(' ').map(str::to_owned).collect();
        words.insert(1, self.key.clone());
        words.extend(rest);

        let reply = reply.into_iter().map(|item| item.to_string()).collect();
        Command { words, reply }
    }
}

impl Element {
    fn pair(&self) -> [String; 2] {
        [self.number.to_string(), self.text.clone()]
    }
}
