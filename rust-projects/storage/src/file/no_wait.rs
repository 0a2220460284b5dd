//! Reads that fail instead of waiting for the disk.

use std::cell::Cell;

thread_local! {
    static MAY_WAIT: Cell<bool> = const { Cell::new(true) };
}

/// Calls `work`. If it reads bytes of a [`File`](super::File) that the operating system has not
/// cached, the read fails with an error for which [`crate::Error::would_block`] is true.
///
/// This needs Linux and a file system with `RWF_NOWAIT`, such as ext4, XFS or btrfs. Elsewhere, and
/// in the engines sled and fjall, reads wait as usual.
#[inline]
pub fn without_waiting<T>(work: impl FnOnce() -> T) -> T {
    /// Restores the earlier mode, also after a panic.
    struct Restore(bool);
    impl Drop for Restore {
        #[inline]
        fn drop(&mut self) {
            MAY_WAIT.set(self.0);
        }
    }

    let _restore = Restore(MAY_WAIT.replace(false));
    work()
}

pub(super) fn may_wait() -> bool {
    MAY_WAIT.get()
}
