use std::path::Path;
use std::process::{self, Command};
use std::{env, fs};

use kvs::{Changes, Engine, SledEngine};

const BATCHES: [&[(&str, Option<&str>)]; 3] = [
    &[("a", Some("1")), ("b", Some("1")), ("missing", None)],
    &[],
    &[("a", Some("café")), ("b", None), ("empty", Some(""))],
];

fn check() {
    let directory = Path::new("data");
    if env::args().any(|argument| argument == "--writer") {
        write_and_exit(&mut SledEngine::open(directory).unwrap());
    }

    let _ = fs::remove_dir_all(directory);
    fs::create_dir(directory).unwrap();
    let mut writer = Command::new(env::current_exe().unwrap());
    if !writer.arg("--writer").status().unwrap().success() {
        process::exit(1);
    }

    let has_sled_file = directory.join("db").is_file();
    expect("`sled has created data/db`", has_sled_file, true);
    compare("after a crash", &mut SledEngine::open(directory).unwrap());
}

fn write_and_exit(engine: &mut impl Engine) -> ! {
    for batch in BATCHES {
        let own = |(key, value): &(&str, Option<&str>)| (key.to_string(), value.map(String::from));
        let changes: Changes = batch.iter().map(own).collect();
        engine.write(changes).unwrap();
    }
    compare("after the writes", engine);

    // Like a crash, this runs no destructor that could flush.
    process::exit(0)
}

fn compare(moment: &str, engine: &mut impl Engine) {
    for &(key, value) in BATCHES[2] {
        let found = engine.get(key).unwrap();
        expect(&format!("{moment}, get({key:?})"), found.as_deref(), value);
    }

    let mut keys = engine.keys();
    keys.sort();
    let expected = vec!["a".into(), "empty".into()];
    expect(&format!("{moment}, keys()"), keys, expected);
}
