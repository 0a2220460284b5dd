//! The engines under test. To add an engine, write a type that implements [`Subject`] here, add a
//! line to `main.rs` with the capabilities that it has, and a line at the end of `../model.rs`.

use std::path::Path;

use storage::kvs::{LogEngine, Options};
use storage::{EngineKind, FjallEngine, MemoryEngine, Result, SledEngine, SyncPolicy};

use crate::subject::Subject;

/// The [`MemoryEngine`] under test.
pub(crate) struct Memory;

impl Subject for Memory {
    type Engine = MemoryEngine;

    const KIND: EngineKind = EngineKind::Memory;

    fn open(_dir: &Path, _policy: SyncPolicy) -> Result<Self::Engine> {
        Ok(MemoryEngine::new())
    }
}

/// The [`SledEngine`] under test.
pub(crate) struct Sled;

impl Subject for Sled {
    type Engine = SledEngine;

    const KIND: EngineKind = EngineKind::Sled;

    fn open(dir: &Path, policy: SyncPolicy) -> Result<Self::Engine> {
        SledEngine::open(dir, policy)
    }
}

/// The [`FjallEngine`] under test.
pub(crate) struct Fjall;

impl Subject for Fjall {
    type Engine = FjallEngine;

    const KIND: EngineKind = EngineKind::Fjall;

    fn open(dir: &Path, policy: SyncPolicy) -> Result<Self::Engine> {
        FjallEngine::open(dir, policy)
    }
}

/// The [`LogEngine`] under test, with the default options.
pub(crate) struct Kvs;

impl Subject for Kvs {
    type Engine = LogEngine;

    const KIND: EngineKind = EngineKind::Kvs;

    fn open(dir: &Path, policy: SyncPolicy) -> Result<Self::Engine> {
        LogEngine::open(dir, Options::default().with_sync(policy))
    }
}

/// The [`LogEngine`] under test, with very small segments, so that segments are constantly sealed
/// and compacted.
pub(crate) struct KvsSmall;

impl Subject for KvsSmall {
    type Engine = LogEngine;

    const KIND: EngineKind = EngineKind::Kvs;

    fn open(dir: &Path, policy: SyncPolicy) -> Result<Self::Engine> {
        let options = Options {
            segment_bytes: 4 << 10,
            garbage_percent: 10,
            ..Options::small()
        };
        LogEngine::open(dir, options.with_sync(policy))
    }
}
