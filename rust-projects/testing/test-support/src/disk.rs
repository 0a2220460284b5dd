//! A small disk in memory for one node. The test can fill the disk. Mounting it requires root
//! permissions.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

const FILLER: &str = "filler";

/// A mounted disk. Dropping it unmounts the disk.
#[derive(Debug)]
pub struct SmallDisk {
    dir: PathBuf,
}

impl SmallDisk {
    /// Creates the directory `dir` and mounts a disk of `mib` MiB there.
    ///
    /// # Errors
    /// The reason why no disk can be mounted.
    pub fn mount(dir: &Path, mib: u32) -> Result<Self, String> {
        std::fs::create_dir_all(dir).map_err(|error| error.to_string())?;
        let output = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"])
            .arg(dir)
            .stdin(Stdio::null())
            .output()
            .map_err(|error| format!("`mount`: {error}"))?;
        if output.status.success() {
            Ok(Self {
                dir: dir.to_owned(),
            })
        } else {
            Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
        }
    }

    fn filler(&self) -> PathBuf {
        self.dir.join(FILLER)
    }

    /// Fills the disk completely.
    ///
    /// # Errors
    /// I/O errors.
    pub fn fill(&self) -> io::Result<()> {
        let file = File::create(self.filler())?;
        let mut length = 0;
        loop {
            let disk = statvfs(&self.dir)?;
            let room = disk.f_bavail * disk.f_frsize;
            if room == 0 {
                return Ok(());
            }
            match fallocate(&file, FallocateFlags::empty(), length, room) {
                Ok(()) => length += room,
                // The node has used some of the space in the meantime, so try again with the
                // remaining space.
                Err(rustix::io::Errno::NOSPC) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Lets the creation of files fail as on a full disk, although the disk reports free space.
    ///
    /// # Errors
    /// I/O errors.
    pub fn forbid_new_files(&self) -> io::Result<()> {
        let disk = statvfs(&self.dir)?;
        let options = format!("remount,nr_inodes={}", disk.f_files - disk.f_ffree);
        let mut mount = Command::new("mount");
        let status = mount.args(["-o", &options]).arg(&self.dir).status()?;
        if status.success() {
            Ok(())
        } else {
            Err(io::Error::other(format!("`mount`: {status}")))
        }
    }

    /// Frees the space again.
    ///
    /// # Errors
    /// I/O errors.
    pub fn free(&self) -> io::Result<()> {
        // Truncate the file first. A process that another test is starting may still have it open,
        // and would keep its space in use.
        let filler = File::options().write(true).open(self.filler());
        let truncated = filler.and_then(|file| file.set_len(0));
        match truncated.and_then(|()| std::fs::remove_file(self.filler())) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg(&self.dir).status();
        if !unmounted.is_ok_and(|status| status.success()) {
            eprintln!("cannot unmount {}", self.dir.display());
        }
    }
}
