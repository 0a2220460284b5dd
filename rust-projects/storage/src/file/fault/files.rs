//! The traits of the file layer, implemented for the simulated disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::MutexGuard;

use super::disk::InodeId;
use super::state::{Refusal, State};
use super::{Fault, FaultFs, Operation, Record};
use crate::file::{DirLock, DiskSpace, File, FileSystem};
use crate::{Error, Result};

/// Runs an operation that can change the disk, counts it and logs it. If the operation must fail,
/// `run` receives a [`Refusal`], which says how.
fn perform<T>(
    mut state: MutexGuard<'_, State>,
    operation: Operation,
    run: impl FnOnce(&mut State, Option<Refusal>) -> io::Result<T>,
) -> Result<T> {
    let refusal = state.refusal(&operation);
    let outcome = run(&mut state, refusal).map_err(|source| operation.fail(source));
    let ok = outcome.is_ok();
    state.log.push(Record { operation, ok });
    outcome
}

impl FaultFs {
    /// Runs an operation that has no effect if it fails.
    fn change<T>(
        &self,
        operation: Operation,
        run: impl FnOnce(&mut State) -> io::Result<T>,
    ) -> Result<T> {
        perform(self.state(), operation, |state, refusal| match refusal {
            Some(refusal) => Err(refusal.error),
            None => run(state),
        })
    }

    fn file(&self, state: &mut State, id: InodeId, path: &Path) -> Arc<dyn File> {
        state.disk.inode_mut(id).handles += 1;
        Arc::new(FaultFile {
            fs: self.clone(),
            id,
            path: path.to_owned(),
            reported_errors: state.disk.inode(id).errors.into(),
        })
    }

    /// Runs an operation that only reads. It is neither counted nor logged, but fails when the
    /// power is off or a fault was requested.
    fn observe<T>(&self, operation: &Operation, run: impl FnOnce(&mut State) -> T) -> Result<T> {
        let mut state = self.state();
        match state.refusal(operation) {
            Some(refusal) => Err(operation.fail(refusal.error)),
            None => Ok(run(&mut state)),
        }
    }
}

impl FileSystem for FaultFs {
    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        let operation = Operation::Create { path: path.into() };
        self.change(operation, |state| {
            let id = state.create(path)?;
            Ok(self.file(state, id, path))
        })
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn File>> {
        let operation = Operation::Open { path: path.into() };
        self.observe(&operation, |state| {
            let id = state.find(path)?;
            Ok(self.file(state, id, path))
        })?
        .map_err(|source| operation.fail(source))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        let operation = Operation::Open { path: path.into() };
        self.observe(&operation, |state| {
            state.disk.lookup(path).is_some() || state.disk.is_dir(path)
        })
    }

    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>> {
        let operation = Operation::Open { path: dir.into() };
        let paths = self.observe(&operation, |state| {
            state.disk.is_dir(dir).then(|| state.disk.list(dir))
        })?;
        paths.ok_or_else(|| Error::io("list", dir, io::ErrorKind::NotFound.into()))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let operation = Operation::Rename {
            from: from.into(),
            to: to.into(),
        };
        self.change(operation, |state| {
            let id = state.find(from)?;
            state.check_parent(to)?;
            // POSIX: renaming a file to another name of the same file does nothing.
            if state.disk.lookup(to) != Some(id) {
                let change = vec![(from.to_owned(), None), (to.to_owned(), Some(id))];
                state.disk.rename(change);
            }
            Ok(())
        })
    }

    fn remove(&self, path: &Path) -> Result<()> {
        let operation = Operation::Remove { path: path.into() };
        self.change(operation, |state| {
            state.find(path)?;
            state.disk.rename(vec![(path.to_owned(), None)]);
            Ok(())
        })
    }

    fn hard_link(&self, from: &Path, to: &Path) -> Result<()> {
        let operation = Operation::HardLink {
            from: from.into(),
            to: to.into(),
        };
        self.change(operation, |state| {
            let id = state.find(from)?;
            state.check_parent(to)?;
            if state.disk.lookup(to).is_some() {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            state.disk.rename(vec![(to.to_owned(), Some(id))]);
            Ok(())
        })
    }

    fn has_other_names(&self, path: &Path) -> bool {
        self.state().disk.count_names(path) > 1
    }

    fn create_dir_all(&self, dir: &Path) -> Result<()> {
        let operation = Operation::CreateDir { dir: dir.into() };
        self.change(operation, |state| {
            if dir
                .ancestors()
                .any(|path| state.disk.lookup(path).is_some())
            {
                return Err(io::ErrorKind::NotADirectory.into());
            }
            state.disk.create_dir_all(dir);
            Ok(())
        })
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        let operation = Operation::SyncDir { dir: dir.into() };
        self.change(operation, |state| {
            if !state.disk.is_dir(dir) {
                return Err(io::ErrorKind::NotFound.into());
            }
            state.disk.sync_dir(dir);
            Ok(())
        })
    }

    fn space(&self, _: &Path) -> DiskSpace {
        let state = self.state();
        DiskSpace {
            total: state.capacity.unwrap_or(u64::MAX),
            available: state.free_bytes(),
        }
    }

    fn lock_dir(&self, dir: &Path) -> Result<Box<dyn DirLock>> {
        let operation = Operation::Lock { dir: dir.into() };
        let free = self.change(operation, |state| {
            let path = dir.join("LOCK");
            if state.disk.lookup(&path).is_none() {
                state.create(&path)?;
            }
            Ok(state.locks.insert(dir.to_owned()))
        })?;

        if free {
            Ok(Box::new(FaultLock {
                fs: self.clone(),
                dir: dir.to_owned(),
            }))
        } else {
            Err(Error::Locked {
                dir: dir.to_owned(),
            })
        }
    }
}

#[derive(Debug)]
struct FaultFile {
    fs: FaultFs,
    id: InodeId,
    path: PathBuf,
    reported_errors: AtomicU64,
}

impl FaultFile {
    fn wait_while_reads_are_held(&self) -> Result<()> {
        let mut state = self.fs.state();
        if state.reads_held && !crate::file::no_wait::may_wait() {
            return Err(Error::io(
                "read",
                &self.path,
                io::ErrorKind::WouldBlock.into(),
            ));
        }

        state.waiting_reads += 1;
        self.fs
            .shared
            .released
            .wait_while(&mut state, |state| state.reads_held);
        state.waiting_reads -= 1;
        Ok(())
    }
}

impl File for FaultFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> Result<()> {
        self.wait_while_reads_are_held()?;

        let operation = Operation::Read {
            path: self.path.clone(),
            offset,
            len: buffer.len(),
        };
        let complete = self.fs.observe(&operation, |state| {
            let pages = &state.disk.inode(self.id).cached;
            let end = offset.checked_add(buffer.len() as u64);
            let complete = end.is_some_and(|end| end <= pages.len());
            if complete {
                pages.read(offset, buffer);
            }
            complete
        })?;

        if complete {
            Ok(())
        } else {
            Err(operation.fail(io::ErrorKind::UnexpectedEof.into()))
        }
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> Result<()> {
        let path = self.path.clone();
        let len = data.len();
        let operation = Operation::Write { path, offset, len };
        perform(self.fs.state(), operation, |state, refusal| match refusal {
            Some(refusal) => {
                state.write(self.id, &data[..refusal.written.min(len)], offset)?;
                Err(refusal.error)
            }
            None => state.write(self.id, data, offset),
        })
    }

    fn len(&self) -> Result<u64> {
        let path = self.path.clone();
        let operation = Operation::Open { path };
        self.fs
            .observe(&operation, |state| state.disk.inode(self.id).cached.len())
    }

    fn set_len(&self, len: u64) -> Result<()> {
        let path = self.path.clone();
        self.fs.change(Operation::SetLen { path, len }, |state| {
            state.with_room(self.id, len)?.set_len(len);
            Ok(())
        })
    }

    fn sync_data(&self) -> Result<()> {
        let path = self.path.clone();
        let mut state = self.fs.state();
        let changes = state.disk.inode(self.id).changes;
        if let Some(held) = &mut state.held_syncs {
            let number = held.len();
            held.push(true);
            self.fs.shared.released.wait_while(&mut state, |state| {
                let is_held = state.held_syncs.as_ref().and_then(|held| held.get(number));
                is_held == Some(&true) && !state.crashed
            });
        }

        perform(state, Operation::SyncData { path }, |state, refusal| {
            let inode = state.disk.inode_mut(self.id);
            match &refusal {
                None => inode.sync(changes),
                Some(refusal) if refusal.loses_data => inode.drop_pending(),
                Some(_) => {}
            }

            let reported = self.reported_errors.swap(inode.errors, Ordering::Relaxed);
            match refusal {
                Some(refusal) => Err(refusal.error),
                None if reported < inode.errors => Err(Fault::Io.error()),
                None => Ok(()),
            }
        })
    }

    fn allocate(&self, len: u64) -> Result<()> {
        let path = self.path.clone();
        self.fs.change(Operation::Allocate { path, len }, |state| {
            state.with_room(self.id, len)?.allocate(len);
            Ok(())
        })
    }

    fn drop_cache(&self) {
        self.fs.state().disk.inode_mut(self.id).drop_cache();
    }
}

impl Drop for FaultFile {
    fn drop(&mut self) {
        self.fs.state().disk.release(self.id);
    }
}

#[derive(Debug)]
struct FaultLock {
    fs: FaultFs,
    dir: PathBuf,
}

impl DirLock for FaultLock {}

impl Drop for FaultLock {
    fn drop(&mut self) {
        self.fs.state().locks.remove(&self.dir);
    }
}
