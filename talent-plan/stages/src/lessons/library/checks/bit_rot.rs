use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use kvs::{Changes, Engine, Store};

fn check() {
    let directory = Path::new("data");
    let _ = fs::remove_dir_all(directory);
    fs::create_dir(directory).unwrap();

    let value = "b".repeat(100_000);
    let mut store = Store::open(directory).unwrap();
    let changes = Changes::from([("key".into(), Some(value.clone()))]);
    Engine::write(&mut store, changes).unwrap();

    flip_middle_bits(directory);

    // A cache may still hold the right value.
    if let Ok(found) = Engine::get(&mut store, "key") {
        let subject = "after a bit flip, `get returns an error or the right value`";
        expect(subject, found == Some(value), true);
    }
}

/// Flips one bit in the middle of each file.
fn flip_middle_bits(path: &Path) {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.for_each(|entry| flip_middle_bits(&entry.unwrap().path()));
    }

    let bytes = fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    if let Some(byte) = bytes.get(middle) {
        let file = File::options().write(true).open(path).unwrap();
        file.write_all_at(&[byte ^ 1], middle as u64).unwrap();
    }
}
