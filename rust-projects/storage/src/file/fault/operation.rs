//! The operations of the simulated disk, and the faults that tests can request.

use std::io;
use std::path::{Path, PathBuf};

use crate::Error;
#[cfg(doc)]
use crate::file::{File, FileSystem, fault::FaultFs};

/// A small, fast random generator (Steele, Lea and Flood, OOPSLA 2014). A seed gives the same
/// sequence on every machine.
#[derive(Debug, Clone)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// Creates a generator whose sequence is determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a random number below `limit`, or 0 if `limit` is 0. Small numbers are slightly more
    /// likely, which does not matter in tests.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.next_u64() % limit.max(1)
    }
}

/// The effect of a power loss on unsynced data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashMode {
    /// All unsynced data is lost.
    LoseAll,
    /// All unsynced data survives.
    KeepAll,
    /// Any part of the unsynced data survives; the seed chooses which.
    Random(u64),
}

/// The unit in which unsynced bytes survive or are lost under [`CrashMode::Random`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tearing {
    /// Pages of 4,096 bytes, as page caches write.
    Page,
    /// Sectors of 512 bytes, as disks write.
    Sector,
    /// Sectors of 512 bytes. A sector can consist of the start of one version and the end of
    /// another.
    Byte,
}

impl Tearing {
    pub(super) fn granule(self) -> u64 {
        match self {
            Self::Page => 4096,
            Self::Sector | Self::Byte => 512,
        }
    }
}

/// A call of a method of [`File`] or [`FileSystem`], with the path under which the caller opened
/// the file.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are the call's arguments")]
pub enum Operation {
    /// A call of [`FileSystem::create`].
    Create { path: PathBuf },
    /// A call of [`FileSystem::open`] or of another method that only reads names. Neither counted
    /// nor logged.
    Open { path: PathBuf },
    /// A call of [`File::read_exact_at`]. Neither counted nor logged.
    Read {
        path: PathBuf,
        offset: u64,
        len: usize,
    },
    /// A call of [`File::write_all_at`].
    Write {
        path: PathBuf,
        offset: u64,
        len: usize,
    },
    /// A call of [`File::set_len`].
    SetLen { path: PathBuf, len: u64 },
    /// A call of [`File::allocate`].
    Allocate { path: PathBuf, len: u64 },
    /// A call of [`File::sync_data`].
    SyncData { path: PathBuf },
    /// A call of [`FileSystem::rename`].
    Rename { from: PathBuf, to: PathBuf },
    /// A call of [`FileSystem::remove`].
    Remove { path: PathBuf },
    /// A call of [`FileSystem::hard_link`].
    HardLink { from: PathBuf, to: PathBuf },
    /// A call of [`FileSystem::create_dir_all`].
    CreateDir { dir: PathBuf },
    /// A call of [`FileSystem::sync_dir`].
    SyncDir { dir: PathBuf },
    /// A call of [`FileSystem::lock_dir`].
    Lock { dir: PathBuf },
}

impl Operation {
    /// Returns the file or directory that the operation uses; for a rename or link, the new name.
    pub fn path(&self) -> &Path {
        match self {
            Self::Create { path }
            | Self::Open { path }
            | Self::Read { path, .. }
            | Self::Write { path, .. }
            | Self::SetLen { path, .. }
            | Self::Allocate { path, .. }
            | Self::SyncData { path }
            | Self::Remove { path }
            | Self::Rename { to: path, .. }
            | Self::HardLink { to: path, .. } => path,
            Self::CreateDir { dir } | Self::SyncDir { dir } | Self::Lock { dir } => dir,
        }
    }

    fn verb(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create",
            Self::Open { .. } => "open",
            Self::Read { .. } => "read",
            Self::Write { .. } => "write",
            Self::SetLen { .. } => "resize",
            Self::Allocate { .. } => "allocate",
            Self::SyncData { .. } => "sync",
            Self::Rename { .. } => "rename",
            Self::Remove { .. } => "remove",
            Self::HardLink { .. } => "link",
            Self::CreateDir { .. } => "create directory",
            Self::SyncDir { .. } => "sync directory",
            Self::Lock { .. } => "lock",
        }
    }

    pub(super) fn fail(&self, source: io::Error) -> Error {
        Error::io(self.verb(), self.path(), source)
    }
}

/// An operation that was called and whether it returned `Ok`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The operation.
    pub operation: Operation,
    /// True if the operation succeeded.
    pub ok: bool,
}

/// The way in which an operation fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// EIO; the operation has no effect.
    Io,
    /// A sync fails with EIO, and the unsynced data of the file is lost, as on Linux: programs
    /// still read it, but later syncs do not write it, and a power loss removes it. Other
    /// operations fail as with [`Fault::Io`].
    IoLosingData,
    /// ENOSPC; the operation has no effect.
    NoSpace,
}

impl Fault {
    pub(super) fn error(self) -> io::Error {
        match self {
            Self::NoSpace => rustix::io::Errno::NOSPC.into(),
            Self::Io | Self::IoLosingData => rustix::io::Errno::IO.into(),
        }
    }
}
