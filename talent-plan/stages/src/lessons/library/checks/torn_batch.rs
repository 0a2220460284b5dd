use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kvs::{Changes, Store};

type Files = BTreeMap<PathBuf, Vec<u8>>;
type Values = [Option<String>; 3];

const KEYS: [&str; 3] = ["a", "b", "c"];

fn check() {
    let directory = Path::new("data");
    let old: Values = [Some("1".into()), Some("1".into()), None];
    let new: Values = [Some("2".into()), None, Some("2".into())];

    restore(directory, &Files::new());
    let mut store = Store::open(directory).unwrap();
    write(&mut store, &old);
    let before = read_files(directory);
    write(&mut store, &new);
    let after = read_files(directory);
    drop(store);

    for (path, start) in &before {
        // Only an append is cut off. Milestone 2 has tested renames.
        let Some(whole) = after.get(path).filter(|whole| whole.starts_with(start)) else {
            continue;
        };

        for length in start.len()..whole.len() {
            restore(directory, &before);
            fs::write(path, &whole[..length]).unwrap();

            let mut store = Store::open(directory).unwrap();
            let values = KEYS.map(|key| kvs::Engine::get(&mut store, key).unwrap());
            if values != new {
                let subject = format!(
                    "with {length} of the {} bytes of {path:?}, {KEYS:?}",
                    whole.len()
                );
                expect(&subject, &values, &old);
            }
        }
    }
}

fn write(engine: &mut impl kvs::Engine, values: &Values) {
    let changes = KEYS.map(String::from).into_iter().zip(values.clone());
    engine.write(Changes::from_iter(changes)).unwrap();
}

fn read_files(path: &Path) -> Files {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flat_map(|entry| read_files(&entry.unwrap().path()))
            .collect(),
        Err(_) => Files::from([(path.into(), fs::read(path).unwrap())]),
    }
}

fn restore(directory: &Path, files: &Files) {
    let _ = fs::remove_dir_all(directory);
    fs::create_dir(directory).unwrap();
    for (path, bytes) in files {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}
