//! The hash chain with which a client finds all events of a contract (`EventChecksum.sol`).

use alloy_primitives::aliases::U40;
use alloy_primitives::{B128, B256, Keccak256, keccak256};

use crate::abi::EventChecksum::EventLinked;
use crate::evm::Event;

/// A value of `eventChecksum`: the block number of the last event, and a hash of all events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Checksum(pub B128);

impl Checksum {
    /// The checksum of a contract without events.
    pub const EMPTY: Self = Self(B128::with_last_byte(1));

    /// Returns the checksum of a contract that has emitted exactly these events and their links.
    #[must_use]
    pub fn of(events: &[Event]) -> Self {
        events.iter().fold(Self::EMPTY, Self::append)
    }

    /// Returns the checksum in an `EventLinked`, or `None` for any other event.
    #[must_use]
    pub fn from_link(event: &Event) -> Option<Self> {
        let link: EventLinked = event.decode(event.log.address)?;
        Some(Self(link.previous))
    }

    /// Returns the checksum after one more event.
    #[must_use]
    pub fn append(self, event: &Event) -> Self {
        // The first topic names the event, and the others are its indexed arguments.
        let mut content = Keccak256::new();
        for argument in event.log.topics().iter().skip(1) {
            content.update(argument);
        }
        content.update(&event.log.data.data);

        // Solidity's `abi.encode` pads a `bytes16` on the right.
        let previous = B256::right_padding_from(self.0.as_slice());
        let hash = keccak256([previous, content.finalize()].concat());

        let mut bytes = U40::wrapping_from(event.block).to_be_bytes_vec();
        bytes.extend(hash);
        Self(B128::from_slice(&bytes[..B128::len_bytes()]))
    }

    /// Returns the block number of the last event, or 0 if there is none.
    #[must_use]
    pub fn block(self) -> u64 {
        U40::from_be_slice(&self.0[..U40::BYTES]).to()
    }
}

/// Returns the application's own events, without the `EventLinked` that follows each.
pub fn without_links(events: impl IntoIterator<Item = Event>) -> Vec<Event> {
    let is_own = |event: &Event| Checksum::from_link(event).is_none();
    events.into_iter().filter(is_own).collect()
}
