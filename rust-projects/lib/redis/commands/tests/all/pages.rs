//! Lists and streams of many pages, compared with simple models.

use std::collections::{BTreeMap, VecDeque};

use commands::integrity;
use proptest::prelude::*;
use resp::Reply;

use crate::collections::{reclaim, record_count};
use crate::support::store::{MeteredReader, Store};
use crate::support::words;

/// Sizes below and above the limits of the head, the tail and the inner pages.
const SIZES: [usize; 8] = [0, 3, 3, 40, 300, 600, 1100, 3000];

/// Returns one of 800 different values.
fn value(number: usize) -> String {
    format!("{}{}", number / 8 % 100, "x".repeat(SIZES[number % 8]))
}

fn array<'a>(values: impl IntoIterator<Item = &'a String>) -> Reply {
    Reply::Array(values.into_iter().cloned().map(Reply::bulk).collect())
}

fn entries<'a>(entries: impl IntoIterator<Item = (&'a usize, &'a String)>) -> Reply {
    let entry = |(id, value): (&usize, &String)| {
        let contents = array([&"f".to_owned(), value]);
        Reply::Array(vec![Reply::bulk(format!("{id}-0")), contents])
    };
    Reply::Array(entries.into_iter().map(entry).collect())
}

/// Applies the change that `choice` and `number` stand for to the list `l` and to its model.
fn change_list(store: &mut Store, model: &mut VecDeque<String>, choice: u8, number: usize) {
    let element = value(number);
    let index = number / 800 % model.len().max(1);
    let count = number % 5;
    let many = Vec::from_iter((number..).take(number % 300).map(value));

    let line = match choice {
        0 | 1 => {
            model.push_front(element.clone());
            format!("LPUSH l {element}")
        }
        2 | 3 => {
            model.push_back(element.clone());
            format!("RPUSH l {element}")
        }
        4 if !many.is_empty() => {
            many.iter().for_each(|it| model.push_front(it.clone()));
            format!("LPUSH l {}", many.join(" "))
        }
        5 if !many.is_empty() => {
            model.extend(many.clone());
            format!("RPUSH l {}", many.join(" "))
        }
        _ if model.len() < 10 => return,
        6 => {
            let popped = Vec::from_iter(model.drain(..count));
            return assert!(store.call(&format!("LPOP l {count}")) == array(&popped));
        }
        7 => {
            let popped = Vec::from_iter(model.drain(model.len() - count..).rev());
            return assert!(store.call(&format!("RPOP l {count}")) == array(&popped));
        }
        8 => {
            model[index].clone_from(&element);
            format!("LSET l {index} {element}")
        }
        9 | 10 => {
            let pivot = model[index].clone();
            let first = model.iter().position(|it| *it == pivot).unwrap();
            model.insert(first + usize::from(choice == 10), element.clone());
            let side = if choice == 10 { "AFTER" } else { "BEFORE" };
            format!("LINSERT l {side} {pivot} {element}")
        }
        11 => {
            let wanted = model[index].clone();
            model.remove(model.iter().rposition(|it| *it == wanted).unwrap());
            format!("LREM l -1 {wanted}")
        }
        12 => {
            model.retain(|it| *it != element);
            format!("LREM l 0 {element}")
        }
        _ => {
            let kept = index / 3..=index.max(model.len() * count / 5);
            *model = model.drain(kept.clone()).collect();
            format!("LTRIM l {} {}", kept.start(), kept.end())
        }
    };
    assert!(!matches!(store.call(&line), Reply::Error(_)), "{line}");
}

/// Does the same for the stream `s`. Its last id is `last`.
fn change_stream(
    store: &mut Store,
    model: &mut BTreeMap<usize, String>,
    last: &mut usize,
    (choice, number): (u8, usize),
) {
    let before = model.len();
    let id = *last - number / 800 % (2 * before + 1).min(*last + 1);

    let line = match choice {
        0..5 => {
            for number in (number..).take(if choice == 0 { 200 } else { 3 }) {
                *last += 1 + number % 2;
                model.insert(*last, value(number / 3));
                store.call(&format!("XADD s {last} f {}", value(number / 3)));
            }
            return;
        }
        5..9 => {
            model.retain(|other, _| !(id..id + 3).contains(other));
            format!("XDEL s {} {id} {}", id + 1, id + 2)
        }
        9 | 10 => {
            model.pop_first();
            format!("XTRIM s MAXLEN {}", model.len())
        }
        _ => {
            *model = model.split_off(&id);
            format!("XTRIM s MINID {id}")
        }
    };
    let removed = Reply::Integer((before - model.len()) as i64);
    assert_eq!(store.call(&line), removed, "{line}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn list_equals_its_model(steps in prop::collection::vec((0..14_u8, 0..usize::MAX / 2), 200)) {
        let store = &mut Store::new();
        let mut model = VecDeque::new();

        for (choice, number) in steps {
            change_list(store, &mut model, choice, number);

            let first = number % model.len().max(1);
            let part = store.call(&format!("LRANGE l {first} {}", first + 9));
            prop_assert!(part == array(model.iter().skip(first).take(10)));
            prop_assert_eq!(integrity::check(&store.data).unwrap(), []);
        }
        prop_assert!(store.call("LRANGE l 0 -1") == array(&model));
    }

    #[test]
    fn stream_equals_its_model(steps in prop::collection::vec((0..12_u8, 0..usize::MAX / 2), 100)) {
        let store = &mut Store::new();
        let mut model = BTreeMap::new();
        let mut last = 0;

        for step in steps {
            change_stream(store, &mut model, &mut last, step);

            let first = last - step.1 % (2 * model.len() + 1).min(last + 1);
            let ids = first..=first + 20;
            let forward = store.call(&format!("XRANGE s {first} {}", ids.end()));
            let reverse = store.call(&format!("XREVRANGE s {} {first}", ids.end()));
            prop_assert!(forward == entries(model.range(ids.clone())));
            prop_assert!(reverse == entries(model.range(ids).rev()));
            prop_assert_eq!(integrity::check(&store.data).unwrap(), []);
        }
        prop_assert!(store.call("XRANGE s - +") == entries(&model));
        prop_assert!(store.call("XREVRANGE s + -") == entries(model.iter().rev()));
    }
}

#[test]
fn insertions_at_one_place_move_few_pages() {
    const INSERTIONS: usize = 3000;
    let store = &mut Store::new();
    let job = |number: usize| format!("{number:01500}");
    store.call(&format!("RPUSH l {} {}", job(0), job(1)));

    let mut written_bytes = 0;
    for number in (2..INSERTIONS).rev() {
        let line = format!("LINSERT l AFTER {} {}", job(0), job(number));
        let (_, batch) = store.run(&words(&line));
        written_bytes += batch
            .ops()
            .iter()
            .map(commands::keyspace::op_bytes)
            .sum::<usize>();
    }

    let expected = Vec::from_iter([0].into_iter().chain(2..INSERTIONS).chain([1]).map(job));
    assert!(store.call("LRANGE l 0 -1") == array(&expected));
    assert_eq!(integrity::check(&store.data).unwrap(), []);
    assert!(written_bytes < 15 * 1500 * INSERTIONS, "{written_bytes}");
}

#[test]
fn small_elements_share_their_records() {
    let store = &mut Store::new();
    for job in 1..=5000 {
        store.call(&format!("LPUSH l {job}"));
        store.call(&format!("XADD s {job} job {job}"));
    }
    assert!(record_count(store) < 150, "{}", record_count(store));
}

#[test]
fn removal_does_not_load_large_values() {
    let store = &mut Store::new();
    let large = |number: usize| format!("{number}{}", "x".repeat(10_000));
    for number in 1..=300 {
        let value = large(number);
        store.call(&format!("RPUSH l {value} {number}"));
        store.call(&format!("XADD s {number} job {value}"));
        store.call(&format!("HSET h {number} {value}"));
        store.call(&format!("ZADD z {number} {value}"));
    }
    store.call("XGROUP CREATE s g 0");
    store.call("XREADGROUP GROUP g a STREAMS s >");

    let lines = "LTRIM l 200 400, LSET l 0 a, LREM l 0 7, XTRIM s MAXLEN 9, XTRIM s MINID 200, \
        XDEL s 1 7, XCLAIM s g b 0 7 JUSTID, HDEL h 7, HSET h 7 a, HEXISTS h 7, HSTRLEN h 7, \
        ZREMRANGEBYSCORE z 7 200, DEL l s h z";
    for line in lines.split(", ") {
        let reader = MeteredReader::new(&store.data);
        let (reply, _) = store.dry_run(&reader, &words(line));
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
        assert!(reader.read().bytes < 10_000, "{line}: {:?}", reader.read());
    }
}

#[test]
fn trim_that_exceeds_a_batch_copies_what_is_left() {
    let store = &mut Store::new();
    store.limits.batch_keys = 1000;
    let jobs = Vec::from_iter((0..2000).map(|number| format!("{number:01100}")));
    store.call(&format!("RPUSH l {}", jobs.join(" ")));

    let before = record_count(store);
    store.call("LTRIM l -10 -1");
    assert!(
        record_count(store) > before,
        "the old pages are deleted in the background"
    );

    reclaim(store);
    assert!(record_count(store) < 20);
    assert!(store.call("LRANGE l 0 -1") == array(&jobs[1990..]));
}

#[test]
fn trim_removes_thousands_of_pages_at_both_ends() {
    // Each element fills a page.
    let element = |index: usize| format!("{index:01100}");
    let mut store = Store::new();
    let command = ["RPUSH".to_owned(), "l".to_owned()].into_iter();
    store.run(&Vec::from_iter(command.chain((0..18_000).map(element))));

    assert_eq!(store.call("LTRIM l 8500 9499"), Reply::OK);
    let kept = (8500..9500).map(|index| Reply::bulk(element(index)));
    assert!(store.call("LRANGE l 0 -1") == Reply::Array(kept.collect()));
    assert_eq!(store.call("LINDEX l 700"), Reply::bulk(element(9200)));
}
