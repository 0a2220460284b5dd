//! Checks passwords, and slows down clients that guess them.
//!
//! After a few wrong passwords from an IP address, the server waits before it checks each further
//! password from this address. It waits before the check, and also for the right password:
//! otherwise a client could take a missing reply as "wrong", and try again on a new connection. The
//! delay is limited, so a client that knows the right password still gets in, unless new
//! connections take its place while it waits. Protecting only the connections with the right
//! password would reveal the result before the delay ends.
//!
//! Parallel connections wait at the same time. So the server also pauses briefly after each wrong
//! password from the address, and the connections whose delay ends in this pause wait again.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::log_limit::LogLimit;
use crate::{Client, lock};

/// Number of wrong passwords after which the delay begins.
const FREE_FAILURES: u32 = 5;
/// The first delay. It doubles with each further wrong password, up to [`MAX_DELAY`].
const FIRST_DELAY: Duration = Duration::from_millis(50);
/// The longest delay. It is below the usual timeouts of client libraries.
const MAX_DELAY: Duration = Duration::from_secs(1);
/// Time after a wrong password in which no delayed password from the same address is checked. A
/// longer time would let a few hundred guessing connections keep out the other clients of their
/// address.
const PAUSE: Duration = Duration::from_millis(1);
/// Time without a wrong password after which an address has no delay any more.
const FORGET_AFTER: Duration = Duration::from_secs(60);
/// Number of counters. Addresses with the same hash share one, so an attacker with many addresses
/// can neither fill the memory nor avoid the delay.
const COUNTERS: u64 = 4096;

/// The recent wrong passwords of all addresses.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    hasher: RandomState,
    /// The number of wrong passwords and the time of the last one, by the hash of the address.
    counters: HashMap<u64, (u32, Instant)>,
    log: LogLimit,
}

impl Failures {
    fn key(&self, address: IpAddr) -> u64 {
        self.hasher.hash_one(network_of(address)) % COUNTERS
    }

    fn count(&self, address: IpAddr, now: Instant) -> u32 {
        match self.counters.get(&self.key(address)) {
            Some(&(count, last)) if now < last + FORGET_AFTER => count,
            _ => 0,
        }
    }

    fn add(&mut self, address: IpAddr, now: Instant) {
        let count = self.count(address, now).saturating_add(1);
        self.counters.insert(self.key(address), (count, now));
    }

    fn delay(&self, address: IpAddr, now: Instant) -> Option<Duration> {
        let doublings = self.count(address, now).checked_sub(FREE_FAILURES)?;
        Some((FIRST_DELAY * 2_u32.saturating_pow(doublings)).min(MAX_DELAY))
    }

    fn further_delay(&self, address: IpAddr, now: Instant) -> Option<Duration> {
        let &(_, last) = self.counters.get(&self.key(address))?;
        // The delay is random, so that each connection has the same chance.
        let random_ms = self.hasher.hash_one(now) % MAX_DELAY.as_millis() as u64;
        (now < last + PAUSE).then(|| PAUSE + Duration::from_millis(random_ms))
    }
}

/// Returns the same address for all addresses that one machine can usually choose from: an IPv6 /64
/// network, or 127.0.0.0/8.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address if address.is_loopback() => Ipv4Addr::LOCALHOST.into(),
        address => address,
    }
}

/// Returns the position from which the arguments of a request may contain a password; `None` if the
/// request has no password.
pub(crate) fn first_secret_argument(args: &[Bytes]) -> Option<usize> {
    match args {
        [name, _, ..] if name.eq_ignore_ascii_case(b"AUTH") => Some(1),
        [name, _, _, ..] if name.eq_ignore_ascii_case(b"HELLO") => Some(2),
        _ => None,
    }
}

impl Client {
    /// Returns the time that the next password of this client must wait; `None` if it can be
    /// checked at once.
    pub(crate) fn password_delay(&self) -> Option<Duration> {
        lock(&self.clients.failures).delay(self.peer.ip(), Instant::now())
    }

    /// Returns the time that a password must wait again after its delay; `None` if it can be
    /// checked now.
    pub(crate) fn further_password_delay(&self) -> Option<Duration> {
        lock(&self.clients.failures).further_delay(self.peer.ip(), Instant::now())
    }

    /// Returns true if `user` and `password` are right. Otherwise, counts and logs the failure.
    pub(crate) fn check_password(&self, user: &[u8], password: &[u8]) -> bool {
        let clients = &self.clients;
        let expected = clients.config.password.as_ref();
        // Compare the password for every user name, so that the time does not reveal whether the
        // user exists.
        if expected.is_none_or(|expected| expected.matches(password)) & (user == b"default") {
            return true;
        }
        let total = clients.stats.auth_failures.fetch_add(1, Ordering::Relaxed) + 1;
        let (mut failures, now) = (lock(&clients.failures), Instant::now());
        failures.add(self.peer.ip(), now);
        if failures.log.allows(now) {
            tracing::warn!(peer = %self.peer, total, "a client sent a wrong password");
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        Ipv4Addr::from_bits(number).into()
    }

    #[test]
    fn delay_grows_to_one_second_and_ends_after_a_minute() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        let mut delays_ms = Vec::new();
        for _ in 0..100 {
            let delay = failures.delay(address(1), now);
            delays_ms.push(delay.unwrap_or_default().as_millis());
            failures.add(address(1), now);
        }
        assert_eq!(delays_ms[..10], [0, 0, 0, 0, 0, 50, 100, 200, 400, 800]);
        assert_eq!(delays_ms[10..], [1000; 90]);
        assert_eq!(failures.delay(address(1), now + FORGET_AFTER), None);
    }

    #[test]
    fn parallel_connections_get_1000_guesses_per_second() {
        let (mut failures, start) = (Failures::default(), Instant::now());
        for number in 0..10_000 {
            let now = start + Duration::from_micros(100 * number);
            if failures.further_delay(address(1), now).is_none() {
                failures.add(address(1), now);
            }
        }
        assert_eq!(failures.count(address(1), start), 1000);
    }

    #[test]
    fn wrong_passwords_do_not_delay_other_addresses() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        (0..100).for_each(|_| failures.add(address(0), now));
        let delayed = (1..1000).filter_map(|other| failures.delay(address(other), now));
        assert!(delayed.count() < 20, "only addresses with the same hash");
    }

    #[test]
    fn addresses_of_one_machine_share_one_counter() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        for number in 0..200 {
            for prefix in ["127.1.1.", "::ffff:127.2.2.", "2001:db8::"] {
                failures.add(format!("{prefix}{number}").parse().unwrap(), now);
            }
        }
        assert!(failures.counters.len() <= 2);
    }

    #[test]
    fn many_addresses_take_bounded_memory() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        (0..10_000).for_each(|number| failures.add(address(number), now));
        assert!(failures.counters.len() <= 4096);
    }
}
