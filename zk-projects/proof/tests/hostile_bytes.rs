//! Hostile files: every reader refuses or accepts them without a panic, and without allocating more
//! than a small multiple of the input's size, whatever sizes the headers claim.

#![allow(unsafe_code, reason = "an allocator that counts")]
#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

#[path = "../../lib/core/ptau/tests/all/common.rs"]
mod ceremony;
#[path = "../fuzz/checks.rs"]
mod checks;
mod common;

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use proof::files::{json, r1cs, wtns, zkey};
use proptest::prelude::*;

use common::{golden, powers_of_tau};

type E = proof::Bn254;

/// An allocator that records the size of allocations and uses the system's allocator.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    /// Size in bytes of the largest single allocation of this thread since the last reset. Allocations of worker threads are not recorded.
    /// These threads decode points only after `Cursor::take` has checked that the input contains them.
    static LARGEST: Cell<usize> = const { Cell::new(0) };
}

// SAFETY: all calls are passed on to the system's allocator unchanged. The cell needs neither an
// allocation nor a destructor.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LARGEST.set(LARGEST.get().max(layout.size()));
        // SAFETY: the caller guarantees for `layout` what `System.alloc` requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: `pointer` came from `alloc` or `realloc`, which use the system's allocator.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Runs a check, and fails if a single allocation is much larger than the input.
fn assert_bounded_allocation(check: Check, bytes: &[u8]) {
    LARGEST.set(0);
    check(bytes);
    let limit = (1 << 16) + 32 * bytes.len();
    assert!(
        LARGEST.get() <= limit,
        "{} bytes at once for {} bytes of input",
        LARGEST.get(),
        bytes.len()
    );
}

type Check = fn(&[u8]);

/// Returns the readers, each with a file that it accepts.
fn readers() -> Vec<(Check, Vec<u8>)> {
    vec![
        (checks::r1cs, golden("multiplier", "circuit.r1cs")),
        (checks::wtns, golden("multiplier", "witness.wtns")),
        (checks::zkey, golden("multiplier", "final.zkey")),
        (checks::ptau, powers_of_tau()),
        (checks::json, golden("multiplier", "proof.json")),
        (checks::json, golden("multiplier", "public.json")),
        (checks::json, golden("multiplier", "verification_key.json")),
    ]
}

#[test]
#[ignore = "slow"]
fn truncated_files_and_files_with_an_extra_byte_are_refused() {
    type Accepts = fn(&[u8]) -> bool;
    let files: [(&str, Accepts); 5] = [
        ("circuit.r1cs", |bytes| r1cs::read(bytes).is_ok()),
        ("witness.wtns", |bytes| wtns::read(bytes).is_ok()),
        ("final.zkey", |bytes| zkey::read(bytes).is_ok()),
        ("proof.json", |bytes| json::read_proof(bytes).is_ok()),
        ("verification_key.json", |bytes| {
            json::read_verifying_key(bytes).is_ok()
        }),
    ];
    for (file, accepts) in files {
        let mut bytes = golden("multiplier", file);
        assert!(accepts(&bytes), "{file}");
        let cut = (0..bytes.len()).find(|cut| accepts(&bytes[..*cut]));
        assert_eq!(cut, None, "{file}");
        bytes.push(0);
        assert!(!accepts(&bytes), "{file}");
    }
}

#[test]
#[ignore = "slow"]
fn huge_numbers_in_files_do_not_cause_a_panic() {
    for (check, bytes) in readers() {
        for at in 0..bytes.len().min(1024) - 4 {
            let mut claimed = bytes.clone();
            claimed[at..at + 4].fill(0xff);
            assert_bounded_allocation(check, &claimed);
        }
    }
}

/// One change to a file. Positions are fractions of the file's length.
#[derive(Debug, Clone)]
enum Change {
    Byte(f64, u8),
    Number(f64, u32),
    Cut(f64),
    Remove(f64, usize),
    Repeat(f64, usize),
}

fn changes() -> impl Strategy<Value = Vec<Change>> {
    let at = 0.0..1.0_f64;
    let number = prop_oneof![
        Just(0),
        Just(1),
        Just(2),
        Just(1 << 28),
        Just(u32::MAX),
        0_u32..64
    ];
    let change = prop_oneof![
        4 => (at.clone(), any::<u8>()).prop_map(|(at, byte)| Change::Byte(at, byte)),
        4 => (at.clone(), number).prop_map(|(at, number)| Change::Number(at, number)),
        1 => at.clone().prop_map(Change::Cut),
        1 => (at.clone(), 1_usize..100).prop_map(|(at, count)| Change::Remove(at, count)),
        1 => (at, 1_usize..100).prop_map(|(at, count)| Change::Repeat(at, count)),
    ];
    prop::collection::vec(change, 1..4)
}

fn apply(bytes: &mut Vec<u8>, change: &Change) {
    let place = |share: f64| (share * bytes.len() as f64) as usize;
    match *change {
        Change::Byte(at, byte) => {
            let at = place(at);
            if let Some(old) = bytes.get_mut(at) {
                *old = byte;
            }
        }
        Change::Number(at, number) => {
            let at = place(at) & !3;
            if let Some(old) = bytes.get_mut(at..at + 4) {
                old.copy_from_slice(&number.to_le_bytes());
            }
        }
        Change::Cut(at) => bytes.truncate(place(at)),
        Change::Remove(at, count) => {
            let at = place(at);
            bytes.drain(at..(at + count).min(bytes.len()));
        }
        Change::Repeat(at, count) => {
            let at = place(at);
            let part = bytes[at..(at + count).min(bytes.len())].to_vec();
            bytes.splice(at..at, part);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn changed_files_cause_no_panic(changes in changes()) {
        for (check, mut bytes) in readers() {
            for change in &changes {
                apply(&mut bytes, change);
            }
            assert_bounded_allocation(check, &bytes);
        }
    }

    #[test]
    fn random_bytes_cause_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..400), known in any::<bool>()) {
        for (check, seed) in readers() {
            let head = if known { &seed[..seed.len().min(12)] } else { &[] };
            assert_bounded_allocation(check, &[head, &bytes[..]].concat());
        }
    }
}
