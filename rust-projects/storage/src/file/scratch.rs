//! A file system for dry runs: it shows the files of another one, and keeps all changes in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::{DirLock, DiskSpace, File, FileSystem};
use crate::{Error, Result};

/// A copy-on-write view of a file system. It never writes to the original, and needs no permission
/// to. A file takes memory from its first change on.
#[derive(Debug)]
pub struct ScratchFs {
    original: Arc<dyn FileSystem>,
    /// The files that were opened for writing, created or renamed; `None` for a removed one.
    changed: Mutex<BTreeMap<PathBuf, Option<Arc<ScratchFile>>>>,
}

#[derive(Debug)]
struct ScratchFile {
    original: Arc<dyn FileSystem>,
    /// The path in the original file system. For a new file, only error messages use it.
    path: PathBuf,
    /// The whole content, once the file is changed.
    copy: Mutex<Option<Vec<u8>>>,
}

impl ScratchFs {
    /// Creates a view of `original` without changes.
    pub fn new(original: Arc<dyn FileSystem>) -> Self {
        Self {
            original,
            changed: Mutex::default(),
        }
    }

    fn file(&self, path: &Path) -> Result<Arc<ScratchFile>> {
        if !self.exists(path)? {
            return Err(Error::io("open", path, io::ErrorKind::NotFound.into()));
        }

        let known = self.changed.lock().get(path).cloned().flatten();
        Ok(known.unwrap_or_else(|| self.add(path, None)))
    }

    fn add(&self, path: &Path, copy: Option<Vec<u8>>) -> Arc<ScratchFile> {
        let file = Arc::new(ScratchFile {
            original: Arc::clone(&self.original),
            path: path.to_owned(),
            copy: Mutex::new(copy),
        });
        self.changed
            .lock()
            .insert(path.to_owned(), Some(Arc::clone(&file)));
        file
    }
}

impl FileSystem for ScratchFs {
    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        Ok(self.add(path, Some(Vec::new())))
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn File>> {
        Ok(self.file(path)?)
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        match self.changed.lock().get(path) {
            Some(file) => Ok(file.is_some()),
            None => self.original.exists(path),
        }
    }

    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>> {
        let mut paths = BTreeSet::from_iter(self.original.list(dir)?);
        for (path, file) in &*self.changed.lock() {
            if file.is_none() {
                paths.remove(path);
            } else if path.parent() == Some(dir) {
                paths.insert(path.clone());
            }
        }
        Ok(paths.into_iter().collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.hard_link(from, to)?;
        self.remove(from)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.changed.lock().insert(path.to_owned(), None);
        Ok(())
    }

    fn hard_link(&self, from: &Path, to: &Path) -> Result<()> {
        let file = self.file(from)?;
        self.changed.lock().insert(to.to_owned(), Some(file));
        Ok(())
    }

    fn has_other_names(&self, _path: &Path) -> bool {
        false
    }

    fn create_dir_all(&self, _dir: &Path) -> Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _dir: &Path) -> Result<()> {
        Ok(())
    }

    fn lock_dir(&self, dir: &Path) -> Result<Box<dyn DirLock>> {
        self.original.lock_dir_to_read(dir)
    }

    fn space(&self, dir: &Path) -> DiskSpace {
        self.original.space(dir)
    }
}

impl ScratchFile {
    /// Calls `change` with the content, which it reads into memory at the first call.
    fn change(&self, change: impl FnOnce(&mut Vec<u8>)) -> Result<()> {
        let mut copy = self.copy.lock();
        let content = match copy.take() {
            Some(content) => content,
            None => self.original.read(&self.path)?,
        };
        change(copy.insert(content));
        Ok(())
    }
}

impl File for ScratchFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> Result<()> {
        let Some(content) = &*self.copy.lock() else {
            return self
                .original
                .open_to_read(&self.path)?
                .read_exact_at(buffer, offset);
        };

        let start = offset as usize;
        let too_short = || Error::io("read", &self.path, io::ErrorKind::UnexpectedEof.into());
        buffer.copy_from_slice(
            content
                .get(start..start + buffer.len())
                .ok_or_else(too_short)?,
        );
        Ok(())
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> Result<()> {
        let range = offset as usize..offset as usize + data.len();
        self.change(|content| {
            content.resize(content.len().max(range.end), 0);
            content[range].copy_from_slice(data);
        })
    }

    fn len(&self) -> Result<u64> {
        match &*self.copy.lock() {
            Some(content) => Ok(content.len() as u64),
            None => self.original.open_to_read(&self.path)?.len(),
        }
    }

    fn set_len(&self, len: u64) -> Result<()> {
        if len == self.len()? {
            return Ok(());
        }
        self.change(|content| content.resize(len as usize, 0))
    }

    fn sync_data(&self) -> Result<()> {
        Ok(())
    }

    fn allocate(&self, _len: u64) -> Result<()> {
        Ok(())
    }

    fn drop_cache(&self) {}
}
