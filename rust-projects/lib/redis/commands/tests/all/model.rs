//! Compares the string commands with a simple model, one by one and in transactions. Expired keys
//! are removed at random times.

use std::collections::BTreeMap;

use commands::{Database, Overlay, keyspace};
use proptest::collection::vec;
use proptest::prelude::*;
use resp::Reply;
use storage::{Batch, Engine, Reader, Snapshots};

use crate::support::store::Store;
use crate::support::stored;

/// A value in the model, and the last millisecond in which it exists; `None` if it does not expire.
type Entry = (Vec<u8>, Option<u64>);

#[derive(Default)]
struct Model {
    /// The keys of the selected database.
    entries: BTreeMap<String, Entry>,
    selected: usize,
    /// The keys of the other databases.
    others: [BTreeMap<String, Entry>; 16],
}

/// The words of a request.
type Words = Vec<String>;

fn nil_or(value: Option<Vec<u8>>) -> Reply {
    value.map_or(Reply::Null, Reply::bulk)
}

fn count(number: usize) -> Reply {
    Reply::Integer(number as i64)
}

impl Model {
    fn bytes(&self, key: &str) -> Option<Vec<u8>> {
        self.entries.get(key).map(|(bytes, _)| bytes.clone())
    }

    fn put(&mut self, key: &str, bytes: &[u8], at: Option<u64>) {
        self.entries.insert(key.to_owned(), (bytes.to_vec(), at));
    }

    /// Changes the value of `key` and keeps the expiry.
    fn edit(&mut self, key: &str, bytes: Vec<u8>) {
        self.entries.entry(key.to_owned()).or_default().0 = bytes;
    }

    fn run(&mut self, words: &[String], now: u64) -> Reply {
        for entries in self.others.iter_mut().chain([&mut self.entries]) {
            entries.retain(|_, (_, at)| at.is_none_or(|at| now <= at));
        }
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        self.read(&words, now)
            .or_else(|| self.replace(&words, now))
            .or_else(|| self.change(&words))
            .or_else(|| self.transfer(&words))
            .or_else(|| self.expire(&words, now))
            .unwrap_or_else(|| panic!("{words:?}"))
    }

    /// Executes commands that change nothing. Returns `None` for other commands.
    fn read(&self, words: &[&str], now: u64) -> Option<Reply> {
        Some(match *words {
            ["GET", key] => nil_or(self.bytes(key)),
            ["MGET", ref keys @ ..] => {
                Reply::Array(keys.iter().map(|key| nil_or(self.bytes(key))).collect())
            }
            ["EXISTS", ref keys @ ..] => count(
                keys.iter()
                    .filter(|key| self.entries.contains_key(**key))
                    .count(),
            ),
            ["STRLEN", key] => count(self.bytes(key).unwrap_or_default().len()),
            ["GETRANGE", key, start, end] => {
                let bytes = self.bytes(key).unwrap_or_default();
                let at = |text: &str| {
                    let at: i64 = text.parse().unwrap();
                    if at < 0 { at + bytes.len() as i64 } else { at }
                };
                let range = at(start)..=at(end);
                let inside = |index: usize| range.contains(&(index as i64));
                let part = bytes.iter().enumerate().filter(|(index, _)| inside(*index));
                Reply::bulk(part.map(|(_, byte)| *byte).collect::<Vec<u8>>())
            }
            ["PTTL", key] => Reply::Integer(match self.entries.get(key) {
                None => -2,
                Some((_, None)) => -1,
                Some((_, Some(at))) => (at - now) as i64,
            }),
            ["DBSIZE"] => count(self.entries.len()),
            ["KEYS", "*"] => Reply::Array(
                self.entries
                    .keys()
                    .map(|key| Reply::bulk(key.clone()))
                    .collect(),
            ),
            _ => return None,
        })
    }

    /// Executes commands that write or remove whole values. Returns `None` for other commands.
    fn replace(&mut self, words: &[&str], now: u64) -> Option<Reply> {
        Some(match *words {
            ["SET", key, value, ref options @ ..] => self.set(key, value, options, now),
            ["SETNX", key, value] => {
                let is_new = self.set(key, value, &["NX"], now) == Reply::OK;
                Reply::Integer(i64::from(is_new))
            }
            ["GETSET", key, value] => self.set(key, value, &["GET"], now),
            ["MSET", ref pairs @ ..] => {
                for pair in pairs.chunks(2) {
                    self.put(pair[0], pair[1].as_bytes(), None);
                }
                Reply::OK
            }
            ["MSETNX", ref pairs @ ..] => {
                if pairs
                    .iter()
                    .step_by(2)
                    .any(|key| self.entries.contains_key(*key))
                {
                    return Some(Reply::Integer(0));
                }
                for pair in pairs.chunks(2) {
                    self.put(pair[0], pair[1].as_bytes(), None);
                }
                Reply::Integer(1)
            }
            ["DEL", ref keys @ ..] => count(
                keys.iter()
                    .filter(|key| self.entries.remove(**key).is_some())
                    .count(),
            ),
            ["GETDEL", key] => nil_or(self.entries.remove(key).map(|(bytes, _)| bytes)),
            ["FLUSHDB"] => {
                self.entries.clear();
                Reply::OK
            }
            _ => return None,
        })
    }

    /// Executes commands that change a value and keep its expiry. Returns `None` for other
    /// commands.
    fn change(&mut self, words: &[&str]) -> Option<Reply> {
        Some(match *words {
            ["APPEND", key, suffix] => {
                let bytes = [&self.bytes(key).unwrap_or_default(), suffix.as_bytes()].concat();
                let len = bytes.len();
                self.edit(key, bytes);
                count(len)
            }
            ["SETRANGE", key, offset, patch] => {
                let mut bytes = self.bytes(key).unwrap_or_default();
                let offset: usize = offset.parse().unwrap();
                if !patch.is_empty() {
                    bytes.resize(bytes.len().max(offset + patch.len()), 0);
                    bytes[offset..offset + patch.len()].copy_from_slice(patch.as_bytes());
                    self.edit(key, bytes.clone());
                }
                count(bytes.len())
            }
            ["GETBIT" | "SETBIT", key, offset, ref bit @ ..] => {
                let mut bytes = self.bytes(key).unwrap_or_default();
                let offset: usize = offset.parse().unwrap();
                let index = offset / 8;
                let shift = 7 - offset % 8;
                bytes.resize(bytes.len().max(index + 1), 0);
                let old = bytes[index] >> shift & 1;
                if let [bit] = bit {
                    bytes[index] ^= (old ^ bit.parse::<u8>().unwrap()) << shift;
                    self.edit(key, bytes);
                }
                count(old.into())
            }
            ["INCRBY", key, by] => {
                let text = self.bytes(key).unwrap_or_else(|| b"0".to_vec());
                let text = String::from_utf8(text).unwrap_or_default();
                let Some(old) = text
                    .parse()
                    .ok()
                    .filter(|old: &i64| old.to_string() == text)
                else {
                    return Some(Reply::error("ERR value is not an integer or out of range"));
                };
                let Some(sum) = old.checked_add(by.parse().unwrap()) else {
                    return Some(Reply::error("ERR increment or decrement would overflow"));
                };
                self.edit(key, sum.to_string().into_bytes());
                Reply::Integer(sum)
            }
            _ => return None,
        })
    }

    /// Executes commands that concern two keys or several databases. Returns `None` for other
    /// commands.
    fn transfer(&mut self, words: &[&str]) -> Option<Reply> {
        Some(match *words {
            ["SELECT", index] => {
                self.others[self.selected] = std::mem::take(&mut self.entries);
                self.selected = index.parse().unwrap();
                self.entries = std::mem::take(&mut self.others[self.selected]);
                Reply::OK
            }
            ["FLUSHALL"] => {
                (self.entries, self.others) = Default::default();
                Reply::OK
            }
            ["RENAME" | "RENAMENX", from, _] if !self.entries.contains_key(from) => {
                Reply::error("ERR no such key")
            }
            ["RENAMENX", _, to] if self.entries.contains_key(to) => count(0),
            [name @ ("RENAME" | "RENAMENX"), from, to] => {
                let entry = self.entries.remove(from).unwrap();
                self.entries.insert(to.to_owned(), entry);
                if name == "RENAME" {
                    Reply::OK
                } else {
                    count(1)
                }
            }
            ["COPY", from, to, "DB", index, ref replace @ ..] => {
                let entry = self.entries.get(from).cloned();
                let target = match index.parse::<usize>().unwrap() {
                    index if index != self.selected => &mut self.others[index],
                    _ if from != to => &mut self.entries,
                    _ => {
                        return Some(Reply::error(
                            "ERR source and destination objects are the same",
                        ));
                    }
                };
                let entry = entry.filter(|_| !replace.is_empty() || !target.contains_key(to));
                let reply = count(entry.is_some().into());
                target.extend(entry.map(|entry| (to.to_owned(), entry)));
                reply
            }
            _ => return None,
        })
    }

    /// Executes commands that change the expiry. Returns `None` for other commands.
    fn expire(&mut self, words: &[&str], now: u64) -> Option<Reply> {
        Some(match *words {
            ["GETEX", key, ref options @ ..] => {
                if let Some((_, at)) = self.entries.get_mut(key) {
                    match options {
                        ["PERSIST"] => *at = None,
                        ["PX", millis] => *at = Some(now + millis.parse::<u64>().unwrap()),
                        _ => {}
                    }
                }
                nil_or(self.bytes(key))
            }
            ["PEXPIRE", key, millis, ref options @ ..] => {
                let new = now as i64 + millis.parse::<i64>().unwrap();
                let Some((_, at)) = self.entries.get_mut(key) else {
                    return Some(Reply::Integer(0));
                };
                let old = at.map(|at| at as i64);
                let changes = match options {
                    ["NX"] => old.is_none(),
                    ["XX"] => old.is_some(),
                    ["GT"] => old.is_some_and(|old| new > old),
                    ["LT"] => old.is_none_or(|old| new < old),
                    _ => true,
                };
                if changes {
                    *at = Some(new as u64);
                    if new <= now as i64 {
                        self.entries.remove(key);
                    }
                }
                Reply::Integer(i64::from(changes))
            }
            ["PERSIST", key] => {
                let at = self.entries.get_mut(key).and_then(|(_, at)| at.take());
                Reply::Integer(i64::from(at.is_some()))
            }
            _ => return None,
        })
    }

    fn set(&mut self, key: &str, value: &str, options: &[&str], now: u64) -> Reply {
        let old = self.entries.get(key).cloned();
        let has = |name| options.contains(&name);
        let holds = !(has("NX") && old.is_some() || has("XX") && old.is_none());
        if holds {
            let at = match options.iter().position(|option| *option == "PX") {
                Some(px) => Some(now + options[px + 1].parse::<u64>().unwrap()),
                None if has("KEEPTTL") => old.as_ref().and_then(|(_, at)| *at),
                None => None,
            };
            self.put(key, value.as_bytes(), at);
        }
        match (has("GET"), holds) {
            (true, _) => nil_or(old.map(|(bytes, _)| bytes)),
            (false, true) => Reply::OK,
            (false, false) => Reply::Null,
        }
    }
}

/// A step of a random test: run a command, advance the time, remove expired keys, or restart the
/// server.
#[derive(Debug, Clone)]
enum Step {
    Run(Words),
    Advance(u64),
    Sweep(usize),
    Restart,
}

fn word(words: &'static [&'static str]) -> BoxedStrategy<Words> {
    proptest::sample::select(words)
        .prop_map(|word| vec![word.to_owned()])
        .boxed()
}

fn join(parts: Vec<BoxedStrategy<Words>>) -> BoxedStrategy<Words> {
    parts.prop_map(|parts| parts.concat()).boxed()
}

fn request() -> BoxedStrategy<Words> {
    let key = || word(&["a", "b", "c", ""]);
    let value = || word(&["0", "7", "-3", "x", "", "9223372036854775807", "long text"]);
    let millis = || word(&["1", "2", "5", "20"]);
    let set_options = prop_oneof![
        3 => Just(Words::new()),
        1 => word(&["NX", "XX", "GET", "KEEPTTL"]),
        2 => join(vec![word(&["PX"]), millis()]),
        1 => join(vec![word(&["PX"]), millis(), word(&["NX", "XX", "GET"])]),
        1 => join(vec![word(&["KEEPTTL"]), word(&["NX", "XX", "GET"]), word(&["GET"])]),
    ]
    .boxed();
    let getex_options = prop_oneof![
        Just(Words::new()),
        word(&["PERSIST"]),
        join(vec![word(&["PX"]), millis()]),
    ]
    .boxed();
    let expire_options = prop_oneof![Just(Words::new()), word(&["NX", "XX", "GT", "LT"])].boxed();
    let replace = prop_oneof![Just(Words::new()), word(&["REPLACE"])].boxed();
    let keys = vec(key(), 1..4).prop_map(|keys| keys.concat()).boxed();
    let pairs = vec(join(vec![key(), value()]), 1..4)
        .prop_map(|pairs| pairs.concat())
        .boxed();
    prop_oneof![
        4 => join(vec![word(&["SET"]), key(), value(), set_options]),
        2 => join(vec![word(&["SETNX", "GETSET", "APPEND"]), key(), value()]),
        2 => join(vec![word(&["GET", "GETDEL", "STRLEN", "PTTL", "PERSIST"]), key()]),
        1 => join(vec![word(&["GETEX"]), key(), getex_options]),
        1 => join(vec![word(&["MGET", "DEL", "EXISTS"]), keys]),
        1 => join(vec![word(&["MSET", "MSETNX"]), pairs]),
        1 => join(vec![word(&["SETRANGE"]), key(), word(&["0", "1", "12"]), value()]),
        1 => join(vec![word(&["GETRANGE"]), key(), word(&["0", "-2", "3", "-99"]), word(&["0", "-1", "2", "99"])]),
        1 => join(vec![word(&["INCRBY"]), key(), word(&["1", "-1", "9223372036854775807"])]),
        3 => join(vec![word(&["PEXPIRE"]), key(), word(&["-1", "0", "1", "3", "30"]), expire_options]),
        2 => prop_oneof![word(&["DBSIZE"]), join(vec![word(&["KEYS"]), word(&["*"])])],
        1 => prop_oneof![4 => word(&["DBSIZE"]), 1 => word(&["FLUSHDB", "FLUSHALL"])],
        1 => join(vec![word(&["SELECT"]), word(&["0", "15"])]),
        1 => join(vec![word(&["RENAME", "RENAMENX"]), key(), key()]),
        1 => join(vec![word(&["COPY"]), key(), key(), word(&["DB"]), word(&["0", "15"]), replace]),
    ]
    .boxed()
}

/// Returns requests with lengths and offsets around the sizes of pages and chunks. [`expand`]
/// replaces the word `#N` by N bytes.
fn large_request() -> BoxedStrategy<Words> {
    let key = || word(&["a", "b"]);
    let value = || {
        word(&[
            "#1", "#9000", "#16384", "#20000", "#65536", "#65537", "#140000",
        ])
    };
    let offset = || {
        word(&[
            "0", "8191", "8192", "30000", "65535", "65536", "131072", "200000",
        ])
    };
    prop_oneof![
        2 => join(vec![word(&["SET", "APPEND"]), key(), value()]),
        1 => join(vec![word(&["MSET", "MSETNX"]), key(), value(), key(), value()]),
        3 => join(vec![word(&["SETRANGE"]), key(), offset(), value()]),
        1 => join(vec![word(&["GETRANGE"]), key(), offset(), offset()]),
        1 => join(vec![word(&["SETBIT"]), key(), offset(), word(&["0", "1"])]),
        1 => join(vec![word(&["GETBIT"]), key(), offset()]),
        2 => join(vec![word(&["GET"]), key()]),
        14 => request(),
    ]
    .boxed()
}

fn expand(words: &[String]) -> Words {
    let expand = |word: &String| match word.strip_prefix('#').map(|len| len.parse().unwrap()) {
        Some(len) => format!("{word:->13}").repeat(len / 13 + 1)[..len].to_owned(),
        None => word.clone(),
    };
    words.iter().map(expand).collect()
}

fn steps(request: BoxedStrategy<Words>) -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        24 => request.prop_map(Step::Run),
        6 => (1_u64..8).prop_map(Step::Advance),
        3 => (1_usize..4).prop_map(Step::Sweep),
        1 => Just(Step::Restart),
    ];
    vec(step, 1..60)
}

fn compare_with_model(steps: Vec<Step>) {
    let mut store = Store::new();
    let mut model = Model::default();
    for step in steps {
        match step {
            Step::Run(words) => {
                let expanded = expand(&words);
                assert!(
                    store.run(&expanded).0 == model.run(&expanded, store.now_ms),
                    "{words:?}"
                );
            }
            Step::Advance(millis) => store.now_ms += millis,
            Step::Sweep(limit) => drop(store.sweep(limit)),
            Step::Restart => store.restart(),
        }
    }

    // The engine contains all records of the existing keys, and no other records.
    store.sweep(usize::MAX);
    let mut expected_bytes = 0;
    for index in ["0", "15"] {
        let select = ["SELECT", index].map(str::to_owned);
        assert_eq!(store.run(&select).0, model.run(&select, store.now_ms));
        for (key, (value, _)) in &model.entries {
            assert!(
                store.run(&["GET", key]).0 == Reply::bulk(value.clone()),
                "{key}"
            );
            let Reply::Integer(bytes) = store.run(&["MEMORY", "USAGE", key]).0 else {
                panic!("{key} has no size");
            };
            expected_bytes += bytes as u64;
        }
    }
    assert_eq!(keyspace::used_bytes(&store.data).unwrap(), expected_bytes);

    // When all expiry times have passed, a single call removes all keys with an expiry.
    store.now_ms += 1000;
    store.sweep(usize::MAX);
    model.run(&["DBSIZE".to_owned()], store.now_ms);
    let records = stored(&store.data)
        .into_iter()
        .filter(|(key, _)| Database::of_value_key(key).is_some());
    assert_eq!(records.count(), model.entries.len() + model.others[0].len());
    assert_eq!(
        keyspace::next_expiry(&store.data, Default::default()).unwrap(),
        None
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(800))]

    #[test]
    fn string_commands_agree_with_a_simple_model(steps in steps(request())) {
        compare_with_model(steps);
    }

    #[test]
    fn commands_on_large_values_agree_with_a_simple_model(steps in steps(large_request())) {
        compare_with_model(steps);
    }

    #[test]
    fn commands_read_unwritten_changes_as_if_they_were_written(
        before in vec(large_request(), 0..10), requests in vec(large_request(), 1..20), later in 0_u64..8,
    ) {
        let mut store = Store::new();
        let at_once = Store::new().data;
        for words in &before {
            at_once.write(&store.run(&expand(words)).1).unwrap();
        }
        store.now_ms += later;

        // `store` writes after each command. The overlay only collects the same changes.
        let below = store.data.snapshot().unwrap();
        let mut all = Batch::new();
        let mut overlay = Overlay::new(&*below);
        for words in &requests {
            let over = store.dry_run(&overlay, &expand(words));
            prop_assert!(over == store.run(&expand(words)), "{:?}", words);
            overlay.apply(over.1.ops());
            prop_assert_eq!(overlay.usage(b'e').unwrap(), store.data.usage(b'e').unwrap());
            all.extend(over.1);
        }

        // As one batch, the changes give the same data.
        at_once.write(&all).unwrap();
        prop_assert!(stored(&at_once) == stored(&store.data));
    }
}
