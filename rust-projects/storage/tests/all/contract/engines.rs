//! The engines under test. To add an engine, add a line here, a line to `mod.rs` with the
//! capabilities that it has, and a line at the end of `../model.rs`.

use std::path::Path;

use storage::kvs::{LogEngine, Options};
use storage::{EngineKind, MemoryEngine, Result, SyncPolicy};

macro_rules! subject {
    ($name:ident, $kind:ident, $engine:ty, $open:expr) => {
        pub(crate) struct $name;

        impl super::Subject for $name {
            type Engine = $engine;
            const KIND: EngineKind = EngineKind::$kind;

            fn open(dir: &Path, policy: SyncPolicy) -> Result<$engine> {
                $open(dir, policy)
            }
        }
    };
}

subject!(Memory, Memory, MemoryEngine, |_, _| Ok(MemoryEngine::new()));
#[cfg(feature = "sled")]
subject!(Sled, Sled, storage::SledEngine, Self::Engine::open);
subject!(Fjall, Fjall, storage_fjall::FjallEngine, |dir, policy| {
    Self::Engine::open(dir, policy, 0)
});
subject!(Kvs, Kvs, LogEngine, |dir, policy| {
    LogEngine::open(dir, Options::default().with_sync(policy))
});
// Very small segments are constantly sealed and compacted.
subject!(KvsSmall, Kvs, LogEngine, |dir, policy| {
    let options = Options {
        segment_bytes: 4 << 10,
        garbage_percent: 10,
        ..Options::small()
    };
    LogEngine::open(dir, options.with_sync(policy))
});
