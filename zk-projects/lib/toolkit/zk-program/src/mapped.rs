//! Large files that are mapped into memory.

#![allow(unsafe_code, reason = "maps files into memory")]

use std::fs::File;
use std::io;
use std::ops::{Deref, Range};
use std::path::Path;

use memmap2::{Mmap, UncheckedAdvice};

/// The bytes of a file. Only the parts that are used are read.
#[derive(Debug)]
pub struct MappedFile(Mmap);

impl MappedFile {
    /// Maps a file for reading.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        if path.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }

        // SAFETY: this program never writes to the mapping, and readers copy the bytes that they
        // check. If another process changes the file meanwhile, numbers can be wrong, which the
        // checks on the copies detect. If another process truncates the file, this process is
        // killed.
        unsafe { Mmap::map(&file) }.map(Self)
    }

    /// Gives the memory of a range of bytes back to the operating system. They stay readable.
    pub fn release(&self, range: Range<usize>) {
        let map = &self.0;
        let advice = UncheckedAdvice::DontNeed;
        // SAFETY: the mapping is shared and never written. So a page that is used again is read
        // from the file again, and has the same content.
        let released = unsafe { map.unchecked_advise_range(advice, range.start, range.len()) };
        // An error only means that the process needs more memory.
        drop(released);
    }
}

impl Deref for MappedFile {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}
