//! Batches reads from the page cache with Linux's `io_uring`. For a short read, the system call
//! costs as much as the read itself.

#![allow(
    unsafe_code,
    reason = "io_uring writes to buffers through raw pointers"
)]

use std::cell::Cell;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::{fs, io, mem};

use bytes::Bytes;
use io_uring::{IoUring, opcode, types};
use rustix::io::ReadWriteFlags;

use super::MAX_BATCHED_READS;

/// Maximum length of a read that is worth batching.
const MAX_READ_BYTES: usize = 8 << 10;

thread_local! {
    /// An idle ring; `None` if the kernel lacks `io_uring`, or forbids it as in most containers.
    static RING: Cell<Option<IoUring>> = Cell::new(IoUring::new(MAX_BATCHED_READS as u32).ok());
}

/// Implements [`super::File::read_many_cached`].
pub(super) fn read_many_cached(file: &fs::File, ranges: &[Range<usize>]) -> Vec<Option<Bytes>> {
    let mut results = vec![None; ranges.len()];
    let Some(mut ring) = RING.take() else {
        return results;
    };

    // Each read gets its own slot in one buffer.
    let mut slots = Vec::new();
    let mut buffer_len = 0;
    for (index, range) in ranges.iter().enumerate().take(MAX_BATCHED_READS) {
        if range.len() <= MAX_READ_BYTES {
            slots.push((index, buffer_len..buffer_len + range.len()));
            buffer_len += range.len();
        }
    }
    let mut buffer = vec![0_u8; buffer_len];

    for (number, (index, slot)) in (0..).zip(&slots) {
        let target = buffer.as_mut_ptr().wrapping_add(slot.start);
        let read = opcode::Read::new(types::Fd(file.as_raw_fd()), target, slot.len() as u32)
            .offset(ranges[*index].start as u64)
            .rw_flags(ReadWriteFlags::NOWAIT.bits().cast_signed())
            .build()
            .user_data(number);
        // SAFETY: The slot lies within `buffer`, which is neither used nor freed until all reads
        // have completed.
        unsafe { ring.submission().push(&read) }.expect("an idle ring has room for a batch");
    }

    while ring.completion().len() < slots.len() {
        if let Err(error) = ring.submit_and_wait(slots.len())
            && error.kind() != io::ErrorKind::Interrupted
        {
            // The kernel may still write to the buffer. This thread will not use a ring again.
            mem::forget(buffer);
            return results;
        }
    }

    let buffer = Bytes::from(buffer);
    for completion in ring.completion() {
        let (index, slot) = &slots[completion.user_data() as usize];
        if usize::try_from(completion.result()) == Ok(slot.len()) {
            results[*index] = Some(buffer.slice(slot.clone()));
        }
    }
    RING.set(Some(ring));
    results
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_read_yields_all_of_its_range_or_nothing() {
        let content = Vec::from_iter((0..2 * MAX_READ_BYTES).map(|at| (at % 251) as u8));
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&content).unwrap();

        let past_the_end = content.len() - 1..content.len() + 1;
        let mut ranges = vec![1..MAX_READ_BYTES + 1, 0..MAX_READ_BYTES + 1, past_the_end];
        ranges.extend((0..MAX_BATCHED_READS).map(|at| 3 * at..4 * at + 1));

        // The second batch reuses the ring. Without support from the kernel, none has results.
        let is_supported = read_many_cached(&file, &ranges)[0].is_some();
        for (index, result) in read_many_cached(&file, &ranges).iter().enumerate() {
            let is_read = is_supported && matches!(index, 0 | 3..MAX_BATCHED_READS);
            let expected = is_read.then(|| &content[ranges[index].clone()]);
            assert_eq!(result.as_deref(), expected, "read {index}");
        }
    }
}
