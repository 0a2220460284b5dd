//! A small disk for one node. A test can fill it, and cut its power. Mounting it requires root
//! permissions.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{FallocateFlags, fallocate, major, minor, statvfs};
use rustix::ioctl::{Opcode, Setter, ioctl, opcode};

const FILLER: &str = "filler";

/// A mounted disk. Dropping it unmounts the disk.
#[derive(Debug)]
pub struct SmallDisk {
    dir: PathBuf,
    /// The file behind the loop device; `None` for a disk in memory.
    image: Option<PathBuf>,
}

impl SmallDisk {
    /// Creates the directory `dir` and mounts a disk of `mib` MiB there, in memory.
    ///
    /// # Errors
    /// The reason why no disk can be mounted.
    pub fn mount(dir: &Path, mib: u32) -> Result<Self, String> {
        std::fs::create_dir_all(dir).map_err(|error| error.to_string())?;
        let options = ["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"];
        run(Command::new("mount").args(options).arg(dir)).map_err(|error| error.to_string())?;
        Ok(Self {
            dir: dir.to_owned(),
            image: None,
        })
    }

    /// Like [`SmallDisk::mount`], but with ext4 in a file beside `dir`.
    ///
    /// # Errors
    /// The reason why no disk can be mounted, such as a lack of loop devices.
    pub fn mount_ext4(dir: &Path, mib: u32) -> io::Result<Self> {
        let image = dir.with_extension("ext4");
        std::fs::create_dir_all(dir)?;
        File::create(&image)?.set_len(u64::from(mib) << 20)?;
        // Without blocks reserved for root, a full disk is full for all users.
        run(Command::new("mkfs.ext4")
            .args(["-q", "-m", "0"])
            .arg(&image))?;
        run(Command::new("mount").arg("-oloop").args([&image, dir]))?;
        Ok(Self {
            dir: dir.to_owned(),
            image: Some(image),
        })
    }

    /// Loses all data and journal entries that have not reached the device, and mounts the disk
    /// again. No process may have files open on it.
    ///
    /// # Errors
    /// The disk is in memory; I/O errors.
    #[allow(unsafe_code, reason = "only an ioctl stops ext4 without a sync")]
    pub fn cut_power(&self) -> io::Result<()> {
        const EXT4_IOC_SHUTDOWN: Opcode = opcode::read::<u32>(b'X', 125);
        const NO_LOG_FLUSH: u32 = 2;

        let image = self.image.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        // After a failed mount, the call would stop the file system of the parent directory.
        if self.dir.metadata()?.dev() == image.metadata()?.dev() {
            return Err(io::Error::other("the disk is not mounted"));
        }

        let root = File::open(&self.dir)?;
        // SAFETY: this request only reads a `u32` with flags.
        unsafe { ioctl(root, Setter::<EXT4_IOC_SHUTDOWN, u32>::new(NO_LOG_FLUSH)) }?;
        run(Command::new("umount").arg(&self.dir))?;
        run(Command::new("mount").arg("-oloop").args([image, &self.dir]))
    }

    /// Returns how often the loop device has flushed its cache.
    ///
    /// # Errors
    /// The disk is in memory; I/O errors.
    pub fn flushes(&self) -> io::Result<u64> {
        // See `Documentation/block/stat.rst` in Linux.
        const FLUSH_FIELD: usize = 15;

        let device = self.dir.metadata()?.dev();
        let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
        let stat = std::fs::read_to_string(path)?;
        let field = stat.split_whitespace().nth(FLUSH_FIELD).unwrap_or_default();
        field.parse().map_err(io::Error::other)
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
                Err(rustix::io::Errno::NOSPC) => length = file.metadata()?.len(),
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
        run(Command::new("mount").args(["-o", &options]).arg(&self.dir))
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

/// Runs `command`. An error contains its messages.
fn run(command: &mut Command) -> io::Result<()> {
    let why = match command.stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("{}: {error}", command.get_program().display()),
    };
    Err(io::Error::other(why))
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg(&self.dir).status();
        if !unmounted.is_ok_and(|status| status.success()) {
            eprintln!("cannot unmount {}", self.dir.display());
        }
    }
}
