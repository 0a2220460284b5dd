//! The simulated network, which delays, loses, duplicates and blocks messages.

use std::collections::BTreeSet;

use crate::{NodeId, Random, Time};

/// The behaviour of the network. A directed link is a pair of sender and receiver.
#[derive(Clone, Debug)]
pub struct Network {
    /// Minimum delay of a message in microseconds.
    pub delay_low_us: u64,
    /// Maximum delay of a message in microseconds. Messages can overtake each other if it is
    /// greater than the minimum.
    pub delay_high_us: u64,
    /// Number of messages per thousand that are lost.
    pub loss: u64,
    /// Number of messages per thousand that arrive twice.
    pub duplicate: u64,
    /// Number of messages per thousand that are delayed by up to a quarter of a second.
    pub straggle: u64,
    /// Number of messages per thousand of which a copy arrives seconds later.
    pub old: u64,
    blocked: BTreeSet<(NodeId, NodeId)>,
}

/// Returns a network that loses, duplicates and blocks no messages.
impl Default for Network {
    fn default() -> Self {
        Self {
            delay_low_us: 300,
            delay_high_us: 1500,
            loss: 0,
            duplicate: 0,
            straggle: 0,
            old: 0,
            blocked: BTreeSet::new(),
        }
    }
}

impl Network {
    /// Returns the unreliable network of the course's labs. It loses one message in ten. The others
    /// take up to 27 ms, and some of them up to a quarter of a second.
    #[must_use]
    pub fn unreliable() -> Self {
        Self {
            delay_high_us: 27_000,
            loss: 100,
            straggle: 100,
            ..Self::default()
        }
    }

    /// Blocks the link from one server to another, but not the opposite direction.
    pub fn block(&mut self, from: NodeId, to: NodeId) {
        self.blocked.insert((from, to));
    }

    /// Unblocks all links.
    pub fn unblock_all(&mut self) {
        self.blocked.clear();
    }

    /// Returns whether the link from one server to another is blocked.
    #[must_use]
    pub fn is_blocked(&self, from: NodeId, to: NodeId) -> bool {
        self.blocked.contains(&(from, to))
    }

    /// Returns whether at least one link is blocked.
    #[must_use]
    pub fn is_partitioned(&self) -> bool {
        !self.blocked.is_empty()
    }

    /// Returns the delay after which a copy of a snapshot arrives, or `None` if no copy arrives.
    pub fn old_snapshot(&self, random: &mut Random) -> Option<Time> {
        let again = self.old > 0 && random.chance(400);
        again.then(|| random.micros(20_000, 3_000_000))
    }

    /// Returns the delay of each copy of a message: none if the message is lost, and several if it
    /// is duplicated. The second result is true if the last copy arrives seconds later.
    pub fn arrivals(&self, random: &mut Random) -> (Vec<Time>, bool) {
        let mut arrivals = Vec::with_capacity(1);
        if !random.chance(self.loss) {
            arrivals.push(self.delay(random));
        }
        if random.chance(self.duplicate) {
            arrivals.push(self.delay(random));
        }

        let old = random.chance(self.old);
        if old {
            arrivals.push(random.micros(500_000, 10_000_000));
        }
        (arrivals, old)
    }

    fn delay(&self, random: &mut Random) -> Time {
        let usual = random.micros(self.delay_low_us, self.delay_high_us);
        if random.chance(self.straggle) {
            return usual + random.micros(0, 250_000);
        }
        usual
    }
}
