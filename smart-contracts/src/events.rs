//! The checksum with which a client knows that it has all events of a contract.

use alloy_primitives::{B256, FixedBytes, Keccak256, keccak256};

use crate::evm::Event;

/// A value of `eventChecksum` in `EventChecksum.sol`.
pub type Checksum = FixedBytes<11>;

/// Returns the checksum of a contract that has emitted exactly these events.
pub fn event_checksum<'a>(events: impl IntoIterator<Item = &'a Event>) -> Checksum {
    // The contract begins at 1, so that its first user does not pay for a new storage slot.
    let mut checksum = Checksum::with_last_byte(1);

    for Event { log, .. } in events {
        // The first topic names the event, and the others are its indexed arguments.
        let mut content = Keccak256::new();
        for argument in log.topics().iter().skip(1) {
            content.update(argument);
        }
        content.update(&log.data.data);

        // Solidity's `abi.encode` pads a `bytes11` on the right.
        let previous = B256::right_padding_from(checksum.as_slice());
        let next = keccak256([previous, content.finalize()].concat());
        checksum = Checksum::from_slice(&next[..Checksum::len_bytes()]);
    }

    checksum
}
