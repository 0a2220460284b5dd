//! A clock that only a test advances, and a key that makes commands panic.

use std::path::PathBuf;
use std::sync::LazyLock;

use storage::clock::StoreTime;

static FILE: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    let dir =
        std::env::args().find_map(|arg| arg.strip_prefix("--data-dir=").map(PathBuf::from))?;
    Some(dir.with_file_name("fixed-clock")).filter(|path| path.exists())
});

/// Makes each command panic that reads the key `panic`.
///
/// If a file `fixed-clock` lies next to the data directory, its last complete line is the time of
/// all requests, in milliseconds since 1970.
pub(crate) fn install() {
    executor::TEST_PANIC_KEY.get_or_init(|| b"rpanic");
    if FILE.is_some() {
        executor::TEST_CLOCK.get_or_init(|| || read().expect("the test has written the clock"));
    }
}

fn read() -> Option<StoreTime> {
    let text = std::fs::read_to_string(FILE.as_ref()?).ok()?;
    text.rsplit('\n').nth(1)?.parse().ok().map(StoreTime::at)
}
