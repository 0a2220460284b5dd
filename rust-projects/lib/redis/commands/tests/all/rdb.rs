//! Reads files that Redis and Valkey have written, and damaged copies of them.

use std::collections::BTreeMap;
use std::io::Cursor;

use bytes::Bytes;
use commands::Database;
use commands::rdb::{
    Error, File, Group, Header, PendingEntry, Record, Stream, StreamId, Value, Writer,
};
use proptest::prelude::*;
use proptest::sample::Index;

/// The results of `files/fill.lua`. Only the first one has streams without counters.
const FILES: [&[u8]; 6] = [
    include_bytes!("../rdb/redis-6.2.rdb"),
    include_bytes!("../rdb/redis-7.0.rdb"),
    include_bytes!("../rdb/redis-7.4.rdb"),
    include_bytes!("../rdb/redis-8.8.rdb"),
    include_bytes!("../rdb/redis-8.12.rdb"),
    include_bytes!("../rdb/valkey-9.1.rdb"),
];
const REDIS_8_12_LOSSES: &[u8] = include_bytes!("../rdb/redis-8.12-losses.rdb");

fn read(file: &[u8]) -> Result<Vec<Record>, Error> {
    let mut file = File::open(Cursor::new(file))?;
    std::iter::from_fn(|| file.read().transpose()).collect()
}

/// Returns the payload for a type and a value.
fn payload(body: &[u8]) -> Vec<u8> {
    let checked = [body, &[10, 0]].concat();
    let checksum = crc::Crc::<u64>::new(&crc::CRC_64_REDIS).checksum(&checked);
    [&checked[..], &checksum.to_le_bytes()].concat()
}

/// Splits `text` at the commas. `x70` stands for 70 times `x`.
fn strings<T: FromIterator<Bytes>>(text: &str) -> T {
    let string = |word: &str| match word.strip_prefix('x') {
        Some(len) => "x".repeat(len.parse().unwrap()).into(),
        None => word.to_owned().into(),
    };
    text.split(',').map(string).collect()
}

fn map<T>(names: &str, values: impl IntoIterator<Item = T>) -> BTreeMap<Bytes, T> {
    strings::<Vec<_>>(names).into_iter().zip(values).collect()
}

fn expected_stream(has_counters: bool) -> Stream {
    let id = |ms, seq| StreamId { ms, seq };
    let pending = PendingEntry {
        consumer: "worker".into(),
        delivered_ms: 1000,
        deliveries: 4,
    };
    let group = Group {
        last_id: id(2, 0),
        entries_read: None,
        consumers: map("worker", [0]),
        pending: [(id(1, 5), pending.clone()), (id(2, 0), pending)].into(),
    };
    Stream {
        entries: [(id(1, 5), strings("a,1")), (id(3, 1), strings("b,3,b,x70"))].into(),
        last_id: id(3, 1),
        max_deleted_id: if has_counters { id(2, 0) } else { id(0, 0) },
        entries_added: if has_counters { 3 } else { 2 },
        groups: map("group", [group]),
    }
}

fn expected_values(has_counters: bool) -> BTreeMap<Bytes, Value> {
    let list = ",0,12,127,-100,-4096,30000,-8000000,2000000000,-9223372036854775808,007,x70,x5000,x16378,x20000,last";
    let hash = |names, values| Value::Hash(map(names, strings::<Vec<_>>(values)));
    let zset = |names, scores: &[f64]| Value::SortedSet(map(names, scores.to_vec()));
    let collections = [
        ("list", Value::List(strings(list))),
        ("set16", Value::Set(strings("1,-2"))),
        ("set32", Value::Set(strings("1,-70000"))),
        ("set64", Value::Set(strings("1,5000000000"))),
        ("small set", Value::Set(strings("a,1"))),
        ("large set", Value::Set(strings("a,x70"))),
        ("small hash", hash("a,2", "1,b")),
        ("large hash", hash("a", "x70")),
        ("small zset", zset("a,b,4", &[-f64::INFINITY, 0.1, 3.0])),
        ("large zset", zset("a,x70", &[f64::INFINITY, -1e300])),
        (
            "stream",
            Value::Stream(expected_stream(has_counters).into()),
        ),
    ];
    let values = strings::<Vec<_>>("hello,-7,300,-70000,x500,").into_iter();
    let mut all = map(
        "text,i8,i16,i32,compressed,other",
        values.map(Value::String),
    );
    all.extend(collections.map(|(key, value)| (key.into(), value)));
    all
}

#[test]
fn files_of_all_versions_give_the_same_values() {
    for (index, file) in FILES.into_iter().enumerate() {
        let mut expected = expected_values(index > 0);
        for mut record in read(file).unwrap() {
            if let Some(Value::Stream(stream)) = &mut record.content.value {
                // This is the time at which the file was made.
                let group = stream.groups.values_mut().next().unwrap();
                group.consumers.values_mut().for_each(|ms| *ms = 0);
            }
            let key = &record.key;
            assert_eq!(record.content.value, expected.remove(key), "file {index}");
            assert_eq!(record.expires_at_ms, (key == "text").then_some(1 << 42));
            assert_eq!(record.database, if key == "other" { 3 } else { 0 });
        }
        assert_eq!(expected, BTreeMap::new());
    }
}

#[test]
fn entries_that_redis_8_has_released_stay_pending() {
    // The DUMP of three entries. XNACK has released two, and `XADD IDMP` has added the third.
    let value = Value::from_payload(include_bytes!("../rdb/redis-8.8-stream.dump"), usize::MAX);
    let Ok(value @ Value::Stream(stream)) = &value else {
        panic!("{value:?}");
    };
    assert_eq!(stream.entries.len(), 3);
    assert_eq!(stream.groups[&b"g"[..]].pending.len(), 2);
    check_round_trip(value);
}

#[test]
fn hashes_with_templates_are_plain_hashes() {
    let records = read(REDIS_8_12_LOSSES).unwrap();
    for (key, second, dump) in [
        (
            "small-template",
            "1,two",
            &include_bytes!("../rdb/redis-8.12-small-template.dump")[..],
        ),
        (
            "large-template",
            "1,x70",
            include_bytes!("../rdb/redis-8.12-large-template.dump"),
        ),
    ] {
        let expected = Value::Hash(map("first,second", strings::<Vec<_>>(second)));
        assert_eq!(Value::from_payload(dump, usize::MAX).unwrap(), expected);

        let record = records.iter().find(|record| record.key == key).unwrap();
        assert_eq!(record.content.value, Some(expected));
    }
}

#[test]
fn written_file_has_its_values_functions_and_time() {
    let expected = expected_values(true);
    let libraries = strings::<Vec<_>>("one,two");
    let mut writer = Writer::new(Vec::new(), 1234, &libraries).unwrap();
    for (number, (key, value)) in (0..).zip(&expected) {
        let database = Database::new(number % 3).unwrap();
        writer
            .add(database, key, value, (number == 1).then_some(u64::MAX))
            .unwrap();
    }
    let file = writer.finish().unwrap();

    let records = read(&file).unwrap();
    assert_eq!(records.len(), expected.len());
    for (number, record) in (0..).zip(records) {
        assert_eq!(record.content.value.as_ref(), expected.get(&record.key));
        assert_eq!(record.database, number % 3);
        assert_eq!(record.expires_at_ms, (number == 1).then_some(u64::MAX >> 1));
    }

    let opened = File::open(Cursor::new(&file)).unwrap();
    assert_eq!(opened.into_libraries().unwrap(), libraries);
    let header = Header::read(&file[..]).unwrap();
    assert_eq!(header.taken_at_s, Some(1234));
    assert!(header.is_from_keyproof && !header.is_empty);
    assert!(!Header::read(FILES[1]).unwrap().is_from_keyproof);
}

#[test]
fn unknown_opcode_is_not_blamed_on_a_key() {
    let error = read(b"REDIS0099\xf0\x00\xff\0\0\0\0\0\0\0\0").unwrap_err();
    assert!(matches!(error, Error::UnknownType(0xf0)), "{error}");
}

#[test]
fn file_with_a_changed_or_missing_byte_is_refused() {
    let file = FILES[1];
    for at in 0..file.len() {
        let mut changed = file.to_vec();
        changed[at] ^= 1;
        assert!(
            read(&changed).is_err() && read(&file[..at]).is_err(),
            "{at}"
        );
    }
}

#[test]
fn invalid_payloads_get_a_reason() {
    let huge = b"\x81\x7f\xff\xff\xff\xff\xff\xff\xff";
    for (body, reason) in [
        (&[b"\x00", &huge[..], b"a"].concat()[..], "ends too early"),
        (&[b"\x01", &huge[..], b"\x01a"].concat(), "ends too early"),
        (&[b"\x00\xc3\x02", &huge[..], b"\0a"].concat(), "compressed"),
        (b"\x00\xc3\x02\x03\x20\x00", "compressed"),
        (b"\x00\x01ab", "bytes follow"),
        (b"\x01\x00", "is empty"),
        (b"\x02\x02\x01a\x01a", "occurs twice"),
        (b"\x05\x01\x01a\xff\xff\xff\xff\xff\xff\xff\xff", "score"),
        (b"\x07\x01\x00", "modules"),
        (b"\xf3\x01name\x00\x00\x01a", "metadata of modules"),
        (b"\x23\x01\0\0\0\0\0\0\0\x01\x01\x01a", "their own expiry"),
        (b"\x63", "type 99 is unknown"),
    ] {
        let error = Value::from_payload(&payload(body), usize::MAX).unwrap_err();
        assert!(error.to_string().contains(reason), "{body:?}: {error}");
    }
}

#[test]
fn compressed_value_counts_with_its_full_size() {
    // One literal byte, and a repetition of 264 bytes.
    let payload = payload(b"\x00\xc3\x05\x41\x09\x00a\xe0\xff\x00");
    assert!(Value::from_payload(&payload, 400).is_ok());
    let refused = Value::from_payload(&payload, 200);
    assert!(matches!(refused, Err(Error::TooLarge)));
}

/// Checks that `value` survives being written and read.
fn check_round_trip(value: &Value) {
    let again = Value::from_payload(&value.to_payload(), usize::MAX);
    assert_eq!(&again.unwrap(), value);
}

/// Replaces, inserts or removes some bytes.
fn mutate(bytes: &[u8], changes: &[(Index, u8, u8)]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for &(at, action, byte) in changes {
        let at = at.index(bytes.len());
        match action {
            0 => bytes.insert(at, byte),
            1 if bytes.len() > 1 => _ = bytes.remove(at),
            2..5 => bytes[at] ^= 1 << (byte % 8),
            _ => bytes[at] = byte,
        }
    }
    bytes
}

fn changes() -> impl Strategy<Value = Vec<(Index, u8, u8)>> {
    prop::collection::vec((any::<Index>(), 0..8_u8, any::<u8>()), 0..4)
}

proptest! {
    #[test]
    fn mutated_file_is_refused_or_has_valid_values(file: Index, changes in changes()) {
        let file = *file.get(&[&FILES[..], &[REDIS_8_12_LOSSES]].concat());
        // With the checksum 0, the changes reach the parser.
        let file = [mutate(&file[..file.len() - 8], &changes), vec![0; 8]].concat();
        for record in read(&file).unwrap_or_default() {
            record.content.value.inspect(check_round_trip);
        }
    }

    #[test]
    fn mutated_payload_is_refused_or_has_a_valid_value(changes in changes()) {
        for value in expected_values(true).values() {
            let valid = value.to_payload();
            let mutated = payload(&mutate(&valid[..valid.len() - 10], &changes));
            match Value::from_payload(&mutated, 1 << 20) {
                Ok(read) if changes.is_empty() => assert_eq!(&read, value),
                Ok(read) => check_round_trip(&read),
                Err(error) => assert!(!changes.is_empty(), "{error}"),
            }
        }
    }
}
