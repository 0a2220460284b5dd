//! A model of a file system that knows what a crash may leave behind.
//!
//! Source: Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014, section 2.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::store::Files;

/// A change by one system call. Files are identified by numbers, because their names can change.
pub(super) enum Change {
    Create(PathBuf),
    CreateDirectory(PathBuf),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
    Resize {
        file: usize,
        length: usize,
    },
    Write {
        file: usize,
        offset: usize,
        data: Vec<u8>,
        syncs: bool,
    },
    Sync(usize),
    SyncDirectory(PathBuf),
    SyncAll,
}

/// For each path, the number of its file, or `None` for a directory.
type Names = BTreeMap<PathBuf, Option<usize>>;

/// The kind of sync that saves the names in a directory.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum NameSync {
    /// Only a sync of that directory, as POSIX says.
    DirectorySync,
    /// Every sync, as on ext4.
    AnySync,
}

/// The version of the names or of the contents that survives a crash.
#[derive(Clone, Copy)]
pub(super) enum Version {
    /// The version that programs see.
    Written,
    /// The version at the last sync.
    Synced,
}

#[derive(Clone)]
pub(super) struct Disk {
    /// The names and the contents of the files, for each [`Version`].
    names: [Names; 2],
    contents: Vec<[Vec<u8>; 2]>,
    /// The names that the program has deleted, with their files.
    deleted: Vec<(PathBuf, Option<usize>)>,
    name_sync: NameSync,
}

const WRITTEN: usize = Version::Written as usize;
const SYNCED: usize = Version::Synced as usize;

impl Disk {
    /// Returns a disk on which `files` are synced.
    pub(super) fn new(files: &Files, name_sync: NameSync) -> Self {
        let mut names = Names::new();
        let mut contents = Vec::new();
        for (name, bytes) in files {
            names.insert(name.clone(), bytes.as_ref().map(|_| contents.len()));
            contents.extend(bytes.iter().map(|bytes| [bytes.clone(), bytes.clone()]));
        }

        let names = [names.clone(), names];
        Self {
            names,
            contents,
            deleted: Vec::new(),
            name_sync,
        }
    }

    pub(super) fn file(&self, name: &Path) -> Option<usize> {
        *self.names[WRITTEN].get(name)?
    }

    /// Returns the number that the next new file gets.
    pub(super) fn next_file(&self) -> usize {
        self.contents.len()
    }

    pub(super) fn length(&self, file: usize) -> usize {
        self.contents[file][WRITTEN].len()
    }

    pub(super) fn is_directory(&self, name: &Path) -> bool {
        name.as_os_str().is_empty() || self.names[WRITTEN].get(name) == Some(&None)
    }

    pub(super) fn apply(&mut self, change: &Change) {
        let [names, synced_names] = &mut self.names;

        match change {
            Change::Create(name) => {
                names.insert(name.clone(), Some(self.contents.len()));
                self.contents.push(Default::default());
            }
            Change::CreateDirectory(name) => drop(names.insert(name.clone(), None)),
            Change::Rename(old, new) => {
                // A directory takes its contents along.
                let moved: Vec<_> = names
                    .extract_if(.., |name, _| name.starts_with(old))
                    .collect();
                for (name, file) in moved {
                    let inside = name.iter().skip(old.iter().count());
                    let target: PathBuf = new.iter().chain(inside).collect();
                    // The names in a synced directory stay synced. They count once its new name is
                    // synced too.
                    if let Some(synced) = synced_names.get(&name).filter(|_| name != *old) {
                        synced_names.insert(target.clone(), *synced);
                    }
                    names.insert(target, file);
                }
            }
            Change::Remove(name) => self.deleted.extend(names.remove_entry(name)),
            Change::Resize { file, length } => self.contents[*file][WRITTEN].resize(*length, 0),
            Change::Write {
                file,
                offset,
                data,
                syncs,
            } => {
                self.write(*file, *offset, data);
                if *syncs {
                    self.sync(*file);
                }
            }
            Change::Sync(file) => self.sync(*file),
            Change::SyncDirectory(directory) if self.name_sync == NameSync::DirectorySync => {
                synced_names.retain(|name, _| name.parent() != Some(directory));
                let inside = names
                    .iter()
                    .filter(|(name, _)| name.parent() == Some(directory));
                synced_names.extend(inside.map(|(name, file)| (name.clone(), *file)));
            }
            Change::SyncDirectory(_) => synced_names.clone_from(names),
            Change::SyncAll => {
                synced_names.clone_from(names);
                (0..self.contents.len()).for_each(|file| self.sync(file));
            }
        }
    }

    pub(super) fn write(&mut self, file: usize, offset: usize, data: &[u8]) {
        let bytes = &mut self.contents[file][WRITTEN];
        bytes.resize(bytes.len().max(offset + data.len()), 0);
        bytes[offset..][..data.len()].copy_from_slice(data);
    }

    fn sync(&mut self, file: usize) {
        self.contents[file][SYNCED] = self.contents[file][WRITTEN].clone();
        if self.name_sync == NameSync::AnySync {
            self.names[SYNCED] = self.names[WRITTEN].clone();
        }
    }

    /// Returns the files with these versions of their names and their contents.
    pub(super) fn files(&self, names: Version, contents: Version) -> Files {
        let mut files = Files::new();
        for (name, file) in &self.names[names as usize] {
            // A file is lost if its directory is lost. The map yields a directory before its files.
            if name
                .parent()
                .is_some_and(|parent| parent.as_os_str().is_empty() || files.contains_key(parent))
            {
                files.insert(
                    name.clone(),
                    file.map(|file| self.contents[file][contents as usize].clone()),
                );
            }
        }
        files
    }

    /// Returns a disk on which the deletions are saved, but not the other changes of names.
    pub(super) fn with_deletions(&self) -> Self {
        let mut disk = self.clone();
        let is_deleted = |name: &PathBuf, file: Option<usize>| {
            file.is_some() && self.deleted.contains(&(name.clone(), file))
        };
        disk.names[SYNCED].retain(|name, file| !is_deleted(name, *file));
        disk
    }

    /// Returns the directories whose names have changed since their last sync, as a text.
    pub(super) fn unsynced_directories(&self) -> String {
        let [written, synced] = &self.names;
        let changed = written
            .keys()
            .chain(synced.keys())
            .filter(|name| written.get(*name) != synced.get(*name));
        let directories: BTreeSet<_> = changed
            .filter_map(|name| Some(format!("./{}", name.parent()?.display())))
            .collect();
        Vec::from_iter(directories).join(" and ")
    }

    /// Returns a line for the timeline. Call it before [`Self::apply`].
    pub(super) fn describe(&self, change: &Change) -> String {
        let name = |file: &usize| {
            let found = self.names[WRITTEN]
                .iter()
                .find(|(_, other)| **other == Some(*file));
            found.map_or_else(
                || "a deleted file".to_owned(),
                |(name, _)| name.display().to_string(),
            )
        };

        match change {
            Change::Create(path) | Change::CreateDirectory(path) => {
                format!("create {}", path.display())
            }
            Change::Rename(old, new) => format!("rename {} to {}", old.display(), new.display()),
            Change::Remove(path) => format!("delete {}", path.display()),
            Change::Resize { file, length } => {
                format!("set the length of {} to {length} bytes", name(file))
            }
            Change::Write {
                file, offset, data, ..
            } => {
                format!(
                    "write {} bytes to {}, at offset {offset}",
                    data.len(),
                    name(file)
                )
            }
            Change::Sync(file) => format!("sync {}", name(file)),
            Change::SyncDirectory(path) => format!("sync the directory ./{}", path.display()),
            Change::SyncAll => "sync all files".to_owned(),
        }
    }
}
