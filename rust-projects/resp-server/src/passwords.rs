//! Checks passwords, and limits how fast clients can guess them.
//!
//! After a wrong password, the server checks no password from the same IP address for [`PAUSE`], whatever the number of connections. The right
//! password must wait too: otherwise a client could take a missing reply as "wrong". Connections wait in the order of their arrival, so an honest
//! client waits for at most one guess of each other connection. A repeated wrong password causes no pause, because it is not a new guess. So an
//! application with an outdated password does not delay other clients.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::time;

use crate::log_limit::LogLimit;
use crate::{Client, lock};

/// Time after a wrong password in which no password from the same address is checked.
const PAUSE: Duration = Duration::from_millis(100);
/// Time after which a connection stops waiting. Without it, the guesses of closed connections would delay other clients long after an attack.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Number of addresses that the server remembers. A further one replaces the address whose pause ends first.
const MAX_ADDRESSES: usize = 4096;
/// Number of wrong passwords that the server remembers for each address.
const MAX_HASHES: usize = 8;

/// The reply to a client that has waited for [`MAX_WAIT`].
pub(crate) const TOO_MANY_GUESSES: &str = "ERR the password was not checked, because too many wrong passwords come from your IP address: try again later";

/// The recent wrong passwords of all addresses.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    hasher: RandomState,
    by_address: HashMap<IpAddr, Guesses>,
    log: LogLimit,
}

/// The recent wrong passwords of one address.
#[derive(Debug)]
struct Guesses {
    paused_until: Instant,
    /// The hashes of the latest wrong passwords, the newest first.
    hashes: VecDeque<u64>,
    /// The connection that holds this lock is the next one whose password is checked.
    queue: Arc<tokio::sync::Mutex<()>>,
}

impl Failures {
    fn add(&mut self, address: IpAddr, login: [&[u8]; 2], now: Instant) {
        let all = &mut self.by_address;
        if all.len() == MAX_ADDRESSES
            && !all.contains_key(&address)
            && let Some((&oldest, _)) = all.iter().min_by_key(|(_, other)| other.paused_until)
        {
            all.remove(&oldest);
        }
        let guesses = all.entry(address).or_insert_with(|| Guesses {
            paused_until: now,
            hashes: VecDeque::new(),
            queue: Arc::default(),
        });
        let hash = self.hasher.hash_one(login);
        if !guesses.hashes.contains(&hash) {
            guesses.hashes.truncate(MAX_HASHES - 1);
            guesses.hashes.push_front(hash);
            // Several threads can check passwords at the same time. Then their pauses add up.
            guesses.paused_until = guesses.paused_until.max(now) + PAUSE;
        }
    }
}

/// Returns the address for which the passwords of a client count. For IPv6 it is the /64 network, because one machine can use all its addresses.
fn counted_address(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

/// Returns the position from which the arguments of a request may contain a password; `None` if the request has no password.
pub(crate) fn first_secret_argument(args: &[Bytes]) -> Option<usize> {
    match args {
        [name, _, ..] if name.eq_ignore_ascii_case(b"AUTH") => Some(1),
        [name, _, _, ..] if name.eq_ignore_ascii_case(b"HELLO") => Some(2),
        _ => None,
    }
}

impl Client {
    /// Reads a part of the wrong passwords from this client's address. Returns `None` if there were none.
    fn guesses<T>(&self, read: impl FnOnce(&Guesses) -> T) -> Option<T> {
        let address = counted_address(self.peer.ip());
        lock(&self.clients.failures)
            .by_address
            .get(&address)
            .map(read)
    }

    /// Waits until the next password of this client may be checked. Returns false if this takes longer than [`MAX_WAIT`].
    pub(crate) async fn wait_for_password_check(&self) -> bool {
        // A pipeline of many passwords must not keep the thread from serving other connections.
        tokio::task::yield_now().await;
        let Some(queue) = self.guesses(|guesses| Arc::clone(&guesses.queue)) else {
            return true;
        };
        let wait = async {
            let _first = queue.lock().await;
            while let Some(end) = self.guesses(|guesses| guesses.paused_until)
                && end > Instant::now()
            {
                time::sleep_until(end.into()).await;
            }
        };
        time::timeout(MAX_WAIT, wait).await.is_ok()
    }

    /// Returns true if `user` and `password` are right. Otherwise, counts and logs the failure.
    pub(crate) fn check_password(&self, user: &[u8], password: &[u8]) -> bool {
        let clients = &self.clients;
        let expected = clients.config.password.as_ref();
        // Compare the password for every user name, so that the time does not reveal whether the user exists.
        if expected.is_none_or(|expected| expected.matches(password)) & (user == b"default") {
            return true;
        }
        let total = clients.stats.auth_failures.fetch_add(1, Ordering::Relaxed) + 1;
        let (mut failures, now) = (lock(&clients.failures), Instant::now());
        failures.add(counted_address(self.peer.ip()), [user, password], now);
        if failures.log.allows(now) {
            tracing::warn!(peer = %self.peer, total, "a client sent a wrong password");
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn address(number: u32) -> IpAddr {
        Ipv4Addr::from_bits(number).into()
    }

    #[test]
    fn only_a_new_wrong_password_causes_a_pause() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        for password in [b"a", b"b", b"c"].repeat(100) {
            failures.add(address(1), [b"default", password], now);
        }
        assert_eq!(
            failures.by_address[&address(1)].paused_until,
            now + 3 * PAUSE
        );
    }

    #[test]
    fn only_addresses_of_one_ipv6_network_count_together() {
        let counted = |text: &str| counted_address(text.parse().unwrap());
        assert_eq!(counted("fd00::1"), counted("fd00::1:2:3:4"));
        assert_ne!(counted("fd00::1"), counted("fd00:0:0:1::1"));
        assert_ne!(counted("::ffff:10.0.0.1"), counted("::ffff:10.0.0.2"));
    }

    #[test]
    fn many_addresses_take_bounded_memory() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        (0..5000).for_each(|number| failures.add(address(number), [b"", b""], now));
        assert_eq!(failures.by_address.len(), MAX_ADDRESSES);
    }
}
