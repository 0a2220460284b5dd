use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use kvs::{Changes, Engine, Store};

type Model = BTreeMap<String, String>;

const KEYS: [&str; 5] = ["a", "entry 1", "a=b\t%e", "line\nbreak", "café"];
const VALUES: [Option<&str>; 6] = [
    None,
    None,
    Some(""),
    Some("1"),
    Some("{\"a\":\"\\n\"}"),
    Some("=\t\r\n%p\0"),
];

fn check() {
    let mut seed = 1;
    exercise("BTreeMap", &mut Model::new(), &mut Model::new(), &mut seed);

    for directory in ["first", "second"].map(Path::new) {
        let _ = fs::remove_dir_all(directory);
        fs::create_dir(directory).unwrap();
        let mut model = Model::new();

        for _ in 0..2 {
            let mut store = Store::open(directory).unwrap();
            compare(
                &format!("after Store::open({directory:?})"),
                &mut store,
                &model,
            );
            cause_compaction(&mut store);
            exercise("Store", &mut store, &mut model, &mut seed);
        }
    }
}

/// Writes generated batches to the engine and to the model.
fn exercise(name: &str, engine: &mut impl Engine, model: &mut Model, seed: &mut u64) {
    let mut below = |limit: usize| {
        *seed = *seed * 48271 % 0x7fff_ffff;
        *seed as usize % limit
    };

    for _ in 0..30 {
        let mut changes = Changes::new();
        for _ in 0..below(4) {
            let key = KEYS[below(KEYS.len())];
            let value = VALUES[below(VALUES.len())];
            changes.insert(key.into(), value.map(String::from));
            match value {
                Some(value) => model.insert(key.into(), value.into()),
                None => model.remove(key),
            };
        }

        let moment = format!("after {name}::write({changes:?})");
        engine.write(changes).unwrap();
        compare(&moment, engine, model);
    }
}

fn cause_compaction(engine: &mut impl Engine) {
    for value in vec![Some("x".repeat(1_000_000)); 6]
        .into_iter()
        .chain([None])
    {
        engine
            .write(Changes::from([("large".into(), value)]))
            .unwrap();
    }
}

fn compare(moment: &str, engine: &mut impl Engine, model: &Model) {
    for key in KEYS {
        let expected = Model::get(model, key).cloned();
        expect(
            &format!("{moment}, get({key:?})"),
            engine.get(key).unwrap(),
            expected,
        );
    }

    let mut keys = engine.keys();
    keys.sort();
    expect(
        &format!("{moment}, keys()"),
        keys,
        model.keys().cloned().collect(),
    );
}
