//! The components that can own a data directory.

use std::fmt;
use std::str::FromStr;

/// The kinds of storage engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum EngineKind {
    /// keyproof's log-structured engine.
    Kvs,
    /// sled 0.34.
    Sled,
    /// fjall 3.
    Fjall,
    /// The engine in memory, which has no directory.
    Memory,
    /// A cluster that speaks TiKV's protocol. It has an address and no directory.
    Tikv,
}

impl EngineKind {
    /// Every kind that can be chosen for a directory, in the order in which help texts list them.
    pub const ALL: [Self; 3] = [Self::Kvs, Self::Sled, Self::Fjall];

    /// Returns the name used in flags and in the identity file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kvs => "kvs",
            Self::Sled => "sled",
            Self::Fjall => "fjall",
            Self::Memory => "memory",
            Self::Tikv => "tikv",
        }
    }
}

impl fmt::Display for EngineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for EngineKind {
    type Err = String;

    /// Parses the name of a kind in [`EngineKind::ALL`].
    fn from_str(name: &str) -> Result<Self, String> {
        Self::ALL
            .into_iter()
            .find(|kind| kind.name() == name)
            .ok_or_else(|| format!("unknown engine `{name}`: use kvs, sled or fjall"))
    }
}

/// The component that writes the files of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Owner {
    /// An engine.
    Engine(EngineKind),
    /// The Raft log.
    RaftLog,
    /// The small Bitcask of milestone 4.
    Bitcask,
}

impl Owner {
    /// Returns the name used in the identity file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Engine(engine) => engine.name(),
            Self::RaftLog => "raft-log",
            Self::Bitcask => "bitcask",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        let engines = EngineKind::ALL.into_iter().map(Self::Engine);
        engines
            .chain([Self::RaftLog, Self::Bitcask])
            .find(|owner| owner.name() == name)
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Engine(engine) => write!(f, "engine `{engine}`"),
            Self::RaftLog => f.write_str("the Raft log"),
            Self::Bitcask => f.write_str("the Bitcask of kvs-server-4"),
        }
    }
}
