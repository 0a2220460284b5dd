//! The program `test-server`: `kvs-server --store` for the tests of this crate. It exits when its
//! standard input is closed.
//!
//! If the variable `TEST_CLOCK` names a file, the server takes its time from there. Each line has a
//! timestamp of the cluster, and the time in milliseconds that applies from this timestamp on. The
//! variables `TEST_BATCH_BYTES` and `TEST_REPLY_BYTES` must then contain its limits.

#[cfg(debug_assertions)]
mod test_hooks;

use kvs_server::server::{self, Config, StoreTest};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    std::thread::spawn(|| {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        std::process::exit(0);
    });
    #[cfg(debug_assertions)]
    test_hooks::install();
    let mut config = Config::new(&server::parse_args(std::env::args_os().collect())?)?;
    if std::env::var_os("TEST_CLOCK").is_some() {
        config.store_test = Some(StoreTest {
            clock: |timestamp| scripted_ms(timestamp).expect("the test has written the clock"),
            batch_bytes: std::env::var("TEST_BATCH_BYTES")?.parse()?,
            reply_bytes: std::env::var("TEST_REPLY_BYTES")?.parse()?,
        });
    }
    Ok(server::run(&config)?)
}

fn scripted_ms(timestamp: u64) -> Option<u64> {
    let text = std::fs::read_to_string(std::env::var_os("TEST_CLOCK")?).ok()?;
    let mut lines = text.lines().filter_map(|line| line.split_once(' '));
    let (_, ms) = lines.rfind(|(from, _)| from.parse().is_ok_and(|from: u64| from <= timestamp))?;
    ms.parse().ok()
}
